//! Follower reads, which any replica serves at a closed timestamp ([`closed`](crate::replica::closed)).
//!
//! Data that is closed and applied changes only by garbage collection, so the read neither waits nor raises the
//! timestamp cache. It must only check that the engine still has that state, since replicas can be removed, split or
//! replaced by a snapshot at any time. Each of those is recorded no later than its effect on the data, so the engine's
//! snapshot shows it.

use std::time::Duration;

use env::{Mono, probe};
use keyspace::{Epoch, Timestamp};
use rpc::range::{CloseRequest, FollowerReadRequest, RangeBody, RangeReply, RangeRequest, ReadReply, ReadRequest};
use rpc::{KvError, KvResult, Request, Response};
use storage::Snapshot;

use super::read::{self, is_within};
use super::{Evaluation, engine_error};
use crate::format::state::{self, Identity};
use crate::replica::Replica;

/// How long a read waits for its timestamp to be closed.
const TIMEOUT: Duration = Duration::from_millis(500);
/// The pause after a failed request to close a timestamp.
const RETRY_PAUSE: Duration = Duration::from_secs(3);

/// # Errors
/// `NotLeader` if this replica cannot serve the read, and the errors of any read.
pub async fn read(request: &Evaluation<'_>, follower_read: FollowerReadRequest) -> KvResult<ReadReply> {
    let FollowerReadRequest { read, further } = follower_read;
    if read.txn.is_some() || read.lock.is_some() {
        return Err(KvError::NotSupported { what: "a read of a transaction at a follower".to_owned() });
    }
    let replica = &request.replica;
    if replica.leadership.ticket().is_some() {
        return read::read(request, read).await;
    }
    let epoch = replica.descriptor().epoch;
    if !is_closed(replica, read.at, epoch) {
        let closing = env::urgent(Box::pin(close(request, epoch, read.at, further)));
        let closed = request.shared.env.timeout(TIMEOUT, closing).await;
        if !matches!(closed, Some(Ok(()))) {
            probe!("follower_read_redirected");
            return Err(replica.not_leader());
        }
    }
    let snapshot = request.shared.engine.snapshot();
    check_state(replica, &read, &*snapshot)?;
    let reply = read::read_final(request, &read, &*snapshot)?;
    replica.check_gc_threshold(read.at)?;
    probe!("follower_read_served");
    request.shared.metrics.follower_reads.inc();
    Ok(reply)
}

fn is_closed(replica: &Replica, at: Timestamp, epoch: Epoch) -> bool {
    replica.closed.covers(at, epoch.span) || env::sabotage("follower_reads_without_closing")
}

/// Asks the leader to close a timestamp, and waits until the entries up to it are applied here. Concurrent reads share
/// one request.
async fn close(request: &Evaluation<'_>, epoch: Epoch, at: Timestamp, further: Timestamp) -> KvResult<()> {
    let (replica, env) = (&request.replica, &request.shared.env);
    let mut not_before = replica.closed.asking.lock().await;
    if is_closed(replica, at, epoch) {
        return Ok(());
    }
    let leader = replica.leader().filter(|leader| *leader != request.shared.node && env.now() >= *not_before);
    let Some(leader) = leader else { return Err(replica.not_leader()) };
    // Stays set if the request fails or is cancelled.
    *not_before = env.now() + RETRY_PAUSE;
    let body = RangeBody::Close(CloseRequest { at, further });
    let question = Request::Range(RangeRequest { range: replica.range, epoch, body });
    let response = request.shared.network.call(leader, question).await;
    let Ok(Response::Range(Ok(RangeReply::Closed { at, index }))) = response else { return Err(replica.not_leader()) };
    replica.until_applied(index).await;
    replica.closed.learn(at, epoch.span);
    *not_before = Mono::default();
    Ok(())
}

/// Checks that the engine's snapshot has the complete state of this replica, for the span that was closed.
fn check_state(replica: &Replica, read: &ReadRequest, snapshot: &dyn Snapshot) -> KvResult<()> {
    let is_whole =
        replica.defect().is_none() && !state::is_installing(snapshot, replica.range).map_err(engine_error)?;
    let is_fit = |identity: &Identity| {
        let descriptor = &identity.descriptor;
        is_whole
            && identity.replica == replica.id
            && is_closed(replica, read.at, descriptor.epoch)
            && read.reads.iter().all(|op| is_within(op, &descriptor.spans))
    };
    let identity = state::identity(snapshot, replica.range).map_err(engine_error)?.filter(is_fit);
    let Some(Identity { gc_threshold: threshold, .. }) = identity else { return Err(replica.not_leader()) };
    // A raft snapshot brings its own GC threshold, which reaches memory slightly later.
    if read.at <= threshold { Err(KvError::BelowGcThreshold { at: read.at, threshold }) } else { Ok(()) }
}
