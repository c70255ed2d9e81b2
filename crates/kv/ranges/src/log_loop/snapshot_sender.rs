//! Sending snapshots in chunks, with a limit on their count and their total rate. `snapshot.rs` shows the protocol.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::sync::Mutex;
use env::{Mono, probe};
use keyspace::{NodeId, RangeId, ReplicaId, SYSTEM_RANGE};
use rpc::RaftEnvelope;
use tokio::sync::{Semaphore, mpsc};

use super::peer::{Peer, SentSnapshot};
use super::replicas::{Replicas, SnapshotRequest};
use crate::consensus::RaftMessage;
use crate::format::state::{self, Identity, Installing};
use crate::input::Input;
use crate::peer_message::PeerMessage;
use crate::shared::Shared;

/// The most snapshots that a node sends at a time. A small one spends most of that time on waiting for the receiver's flush.
const TRANSFERS_MAX: usize = 256;
/// The most of them that are large.
const LARGE_TRANSFERS_MAX: usize = 2;
/// A snapshot is small if the rate limit allows this many of its size per second. Then no receiver times out, even with
/// the most small snapshots at once.
const SMALL_PER_SECOND: u64 = 32;
/// The most transfers that send chunks to one node at a time.
const STREAMS_MAX: usize = 16;

/// The most unacknowledged chunks of a snapshot. With one, the round trip would limit the rate between regions.
const WINDOW: usize = 8;

/// How often a message is sent without a response before the transfer fails.
pub const TRIES_MAX: u32 = 5;
/// How often a message is sent to a receiver that is [`BUSY`] before the transfer fails.
const BUSY_TRIES_MAX: u32 = 60;

/// The response to a repeated message whose acknowledgement waits for the disk. It covers no message.
pub const BUSY: u64 = 0;

/// The acknowledgement of the whole snapshot.
pub const ALL: u64 = u64::MAX;

/// The outgoing snapshots, each with a channel for its acknowledgements. `None` declines the snapshot.
#[derive(Default)]
pub struct Transfers {
    next_id: u64,
    /// When the rate limit allows the next chunk of any snapshot.
    next_turn: Arc<Mutex<Mono>>,
    active: BTreeMap<u64, mpsc::UnboundedSender<Option<u64>>>,
    large: BTreeSet<u64>,
    /// For each receiver. A transfer that gets no response closes it, which ends those that wait.
    streams: BTreeMap<NodeId, Arc<Semaphore>>,
    /// True if the replicas were last told that no further snapshot may be sent.
    is_full: bool,
    /// The transfer to each replica for which raft waits. One from an earlier term may still be active beside it.
    awaited: BTreeMap<(RangeId, ReplicaId), u64>,
}

fn is_large(shared: &Shared, bytes: u64) -> bool {
    bytes >= shared.env.knobs().snapshot_rate.get() / SMALL_PER_SECOND
}

/// True if the range has several voters, and all have caught up with this leader.
fn has_all_voters(peer: &Peer) -> bool {
    let (voters, caught_up) = (&peer.identity.members.voters, peer.replica.status().caught_up);
    voters.len() > 1 && voters.iter().all(|voter| *voter == peer.replica.id.0 || caught_up.contains(&ReplicaId(*voter)))
}

impl Transfers {
    /// Starts sending the snapshots that raft has requested.
    pub fn take_requests(&mut self, replicas: &mut Replicas) {
        for request in std::mem::take(&mut replicas.snapshot_requests) {
            self.send_snapshot(replicas, request);
        }
    }

    fn send_snapshot(&mut self, replicas: &mut Replicas, request: SnapshotRequest) {
        let SnapshotRequest { range, message: accept, state } = request;
        let to = ReplicaId(accept.to);
        let Some(peer) = replicas.peers.get_mut(&range) else { return };
        let head = state.and_then(|outgoing| {
            let head = head_of(&*outgoing.state, peer, to, outgoing.index).ok()?;
            Some((head, outgoing.state, peer.node_of(to)?))
        });
        // The copies of another region must leave a slot for the snapshots that restore a voter.
        let is_optional = has_all_voters(peer);
        let must_wait = replicas.shared.has_far_readers.load(Ordering::Relaxed)
            && self.large.len() + 1 >= LARGE_TRANSFERS_MAX
            && is_large(&replicas.shared, peer.applied.bytes)
            && is_optional;
        let may_go = |node: NodeId| {
            let has_space = range == SYSTEM_RANGE || !replicas.shared.disk_space.is_low(node);
            has_space && self.has_capacity() && !must_wait
        };
        let Some((head, state, node)) = head.filter(|(_, _, node)| may_go(*node)) else {
            peer.consensus.report_snapshot(to, false);
            return replicas.mark_dirty(range);
        };
        peer.snapshots_sent.insert(to, SentSnapshot { index: head.index, backlog: None });
        let transfer = Transfer { is_optional, ..self.start(&replicas.shared, peer.replica.id, node, head) };
        replicas.shared.env.spawn("snapshot", transfer.run(Arc::from(state), accept));
        self.allow_snapshots(replicas);
    }

    pub fn snapshot_sent(&mut self, replicas: &mut Replicas, range: RangeId, to: ReplicaId, id: u64, arrived: bool) {
        self.finish(id);
        self.allow_snapshots(replicas);
        tracing::info!(%range, %to, arrived, "a snapshot has been sent");
        // A newer transfer makes the receiver decline this one. If raft heard of that, it would start a third, which would
        // end the second, and so on.
        if self.awaited.get(&(range, to)) != Some(&id) {
            return;
        }
        self.awaited.remove(&(range, to));
        if let Some(peer) = replicas.touch(range) {
            peer.consensus.report_snapshot(to, arrived);
            if !arrived {
                peer.snapshots_sent.remove(&to);
            } else if let Some(sent) = peer.snapshots_sent.get_mut(&to) {
                sent.backlog = Some(peer.consensus.last_index().saturating_sub(sent.index));
            }
        }
    }

    fn allow_snapshots(&mut self, replicas: &mut Replicas) {
        let allowed = self.has_capacity();
        let was_allowed = !std::mem::replace(&mut self.is_full, !allowed);
        if allowed == was_allowed {
            return;
        }
        for peer in replicas.peers.values_mut() {
            peer.consensus.allow_snapshots(allowed);
        }
    }

    /// True if another snapshot may be sent now.
    fn has_capacity(&self) -> bool {
        self.active.len() < TRANSFERS_MAX && self.large.len() < LARGE_TRANSFERS_MAX
    }

    /// Registers a transfer, which the caller must run.
    fn start(&mut self, shared: &Arc<Shared>, from: ReplicaId, node: NodeId, head: Installing) -> Transfer {
        assert!(self.has_capacity(), "the count of concurrent snapshots is limited");
        self.next_id += 1;
        // The random part distinguishes it from transfers before a restart, whose acknowledgements may still arrive.
        let id = shared.env.random_u64() & (u64::MAX << 16) | self.next_id & 0xffff;
        let (acknowledge, acknowledged) = mpsc::unbounded_channel();
        self.active.insert(id, acknowledge);
        if is_large(shared, head.applied.bytes) {
            self.large.insert(id);
        }
        self.streams.retain(|_, streams| !streams.is_closed());
        let streams = self.streams.entry(node).or_insert_with(|| Arc::new(Semaphore::new(STREAMS_MAX))).clone();
        let (range, to, next_turn) =
            (head.identity.descriptor.id, (node, head.identity.replica), self.next_turn.clone());
        self.awaited.insert((range, to.1), id);
        tracing::info!(%range, to = %to.1, index = head.index, "sending a snapshot");
        Transfer {
            shared: shared.clone(),
            range,
            from,
            to,
            id,
            head,
            acknowledged,
            next_turn,
            streams,
            in_flight: VecDeque::new(),
            is_optional: false,
        }
    }

    pub fn acknowledge(&self, id: u64, next: Option<u64>) {
        if let Some(transfer) = self.active.get(&id) {
            let _ended = transfer.send(next);
        }
    }

    fn finish(&mut self, id: u64) {
        self.active.remove(&id);
        self.large.remove(&id);
    }
}

/// One outgoing snapshot.
struct Transfer {
    shared: Arc<Shared>,
    range: RangeId,
    from: ReplicaId,
    to: (NodeId, ReplicaId),
    id: u64,
    head: Installing,
    acknowledged: mpsc::UnboundedReceiver<Option<u64>>,
    next_turn: Arc<Mutex<Mono>>,
    streams: Arc<Semaphore>,
    /// The unacknowledged messages in order, each paired with the acknowledgement that covers it.
    in_flight: VecDeque<(u64, RaftEnvelope)>,
    /// True if the range has all its voters, so that the transfer may yield to requests.
    is_optional: bool,
}

impl Transfer {
    /// Sends `state`, followed by raft's message `accept`. It ends with [`Input::SnapshotSent`].
    async fn run(mut self, state: Arc<dyn storage::Snapshot>, accept: RaftMessage) {
        let arrived = self.send_all(state, accept).await;
        let done = Input::SnapshotSent { range: self.range, to: self.to.1, id: self.id, arrived };
        let _stopped = self.shared.inbox.send(done);
    }

    async fn send_all(&mut self, state: Arc<dyn storage::Snapshot>, accept: RaftMessage) -> bool {
        let Ok(stream) = self.streams.clone().acquire_owned().await else { return false };
        let spans = self.head.identity.descriptor.spans.clone();
        let mut cursor = Some(mvcc::Cursor::start());
        let (mut number, part_bytes) = (0, self.shared.env.knobs().snapshot_part_bytes.min(self.bytes_a_second()));
        while let Some(at) = cursor {
            let (state, spans) = (state.clone(), spans.clone());
            let (env, began) = (&self.shared.env, self.shared.env.now());
            let exported = env.blocking(move || mvcc::export_chunk(&*state, &spans, &at, part_bytes)).await;
            let Ok((data, next)) = exported else { return false };
            self.take_turn(data.len(), env.now().since(began)).await;
            self.send(&PeerMessage::Chunk { id: self.id, number, data }, number + 1);
            // The receiver declines a message that overtakes the first chunk, and an end that overtakes any.
            let allowed = if number == 0 || next.is_none() { 0 } else { WINDOW - 1 };
            if !self.until_in_flight(allowed).await {
                return false;
            }
            number += 1;
            cursor = next;
        }
        drop((stream, state));
        self.head.chunks = number;
        let head = self.head.encode().into();
        self.send(&PeerMessage::Finish { id: self.id, chunks: number, head, accept }, ALL);
        self.until_in_flight(0).await
    }

    fn bytes_a_second(&self) -> usize {
        usize::try_from(self.shared.env.knobs().snapshot_rate.get()).unwrap_or(usize::MAX)
    }

    /// Waits for the turn of a chunk whose reading `took` so long. The wait is capped, so that the receiver does not time out.
    async fn take_turn(&self, bytes: usize, took: Duration) {
        let (env, now) = (&self.shared.env, self.shared.env.now());
        let paced = if self.is_optional && env.is_saturated() { env.pace(took) } else { Duration::ZERO };
        let takes = Duration::from_secs_f64(bytes as f64 / self.bytes_a_second() as f64).max(paced);
        let turn = {
            let mut next_turn = self.next_turn.lock();
            let turn = (*next_turn).clamp(now, now + env.knobs().rpc_timeout * TRIES_MAX);
            *next_turn = turn + takes.min(env.knobs().rpc_timeout);
            turn
        };
        if turn > now {
            probe!("snapshot_throttled");
            env.sleep(turn.since(now)).await;
        }
    }

    fn send(&mut self, message: &PeerMessage, acknowledgement: u64) {
        let envelope = message.envelope(self.range, (self.shared.node, self.from), self.to);
        self.shared.network.send_raft(self.to.0, vec![envelope.clone()]);
        self.in_flight.push_back((acknowledgement, envelope));
    }

    /// Waits until at most `allowed` messages are unacknowledged, and resends them all after a timeout. Returns false if the
    /// transfer has failed.
    async fn until_in_flight(&mut self, allowed: usize) -> bool {
        let (env, mut tries, mut tries_max) = (self.shared.env.clone(), 1, TRIES_MAX);
        while self.in_flight.len() > allowed {
            let mut is_busy = false;
            let progress = env.timeout(env.knobs().rpc_timeout, self.progress(&mut is_busy)).await;
            if is_busy {
                tries_max = (tries + TRIES_MAX).min(BUSY_TRIES_MAX);
            }
            match progress {
                Some(true) => (tries, tries_max) = (1, TRIES_MAX),
                None if tries < tries_max => {
                    probe!("snapshot_chunk_resent");
                    tries += 1;
                    let envelopes = self.in_flight.iter().map(|(_, envelope)| envelope.clone());
                    self.shared.network.send_raft(self.to.0, envelopes.collect());
                }
                Some(false) => return false,
                None => {
                    self.streams.close();
                    return false;
                }
            }
        }
        true
    }

    /// Waits for a further message to be acknowledged. Returns false if the snapshot is declined.
    async fn progress(&mut self, is_busy: &mut bool) -> bool {
        while let Some(Some(next)) = self.acknowledged.recv().await {
            *is_busy |= next == BUSY;
            let covered = self.in_flight.partition_point(|(acknowledgement, _)| *acknowledgement <= next);
            if covered > 0 {
                self.in_flight.drain(..covered);
                return true;
            }
        }
        false
    }
}

/// The header of a snapshot for replica `to`.
fn head_of(state: &dyn storage::Snapshot, peer: &Peer, to: ReplicaId, index: u64) -> storage::Result<Installing> {
    let applied = state::applied(state, peer.replica.range)?;
    assert!(applied.index == index, "the engine's state and its applied index are one");
    // Read from the snapshot, because later entries may have changed it.
    let identity = state::identity(state, peer.replica.range)?;
    let missing = || storage::Error::Corrupt(format!("{} has no identity", peer.replica.range));
    let identity = Identity { replica: to, ..identity.ok_or_else(missing)? };
    let metadata_entries = state::metadata_entries(state, peer.replica.range)?;
    Ok(Installing { index, term: applied.term, chunks: 0, identity, applied, metadata_entries })
}
