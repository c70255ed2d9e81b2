//! Reads that any replica serves: at a closed timestamp ([`closed`](crate::replica::closed)), in a span that the leader has
//! fenced, or of whatever is applied ([`speculative`](super::speculative)).
//!
//! Closed and fenced data changes only by garbage collection, so the read neither waits for writers nor raises the timestamp cache.
//! It must only check that the engine has had that state throughout, since replicas can be removed, split or replaced by a snapshot
//! at any time. Each of those is recorded no later than its effect on the data, so a snapshot of the engine after the read shows it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use columnar::BlockPage;
use env::{Env, Mono, probe};
use keyspace::{Epoch, Span, Timestamp};
use rpc::local::{Freshness, LocalPage, LocalScan};
use rpc::range::{CloseRequest, RangeBody, RangeDescriptor, RangeReply, RangeRequest, ReadOp, ReadReply, ReadRequest};
use rpc::{KvError, KvResult, Request, Response};
use storage::Snapshot;

use super::page::{KnownIntents, Page};
use super::read::{self, is_within, span_of};
use super::{Evaluation, engine_error, speculative};
use crate::format::state::{self, Identity};
use crate::replica::Replica;
use crate::shared::Shared;

/// How long a read waits for its timestamp to be closed, or for the log index of a fence.
const TIMEOUT: Duration = Duration::from_millis(500);
/// The pause after either has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(3);

/// This node's replica for [`read`].
pub fn replica_for(shared: &Shared, read: &ReadRequest, freshness: &Freshness) -> Option<Arc<Replica>> {
    match (freshness, read.reads.first()) {
        (Freshness::Closed { range, .. }, _) => shared.replica(*range),
        (Freshness::Applied { .. }, Some(ReadOp::Scan(scan))) if scan.reverse => shared.replica_before(&scan.span.end),
        (Freshness::Applied { .. }, first) => shared.replica_of(&span_of(first?).start),
    }
}

/// # Errors
/// `NotLeader` if this replica cannot serve the read, and the errors of any read.
pub async fn read(request: &Evaluation<'_>, mut read: ReadRequest, freshness: Freshness) -> KvResult<ReadReply> {
    if read.txn.is_some() || read.lock.is_some() {
        return Err(KvError::NotSupported { what: "a read of a transaction at a follower".to_owned() });
    }
    let (replica, must_be_closed) = (&request.replica, matches!(freshness, Freshness::Closed { .. }));
    let (intents, beyond) = match freshness {
        Freshness::Closed { .. } if replica.leadership.ticket().is_some() => return read::read(request, read).await,
        Freshness::Closed { further, .. } => {
            await_closed(request, read.at, further).await?;
            (KnownIntents::default(), None)
        }
        Freshness::Applied { own_commits } => {
            let beyond = speculative::cut_at_range_end(&mut read.reads, &replica.descriptor());
            let beyond = beyond.ok_or_else(|| replica.not_leader())?;
            (speculative::await_writers(request, &read.reads, own_commits).await, beyond)
        }
    };
    let is_final = |descriptor: &RangeDescriptor| {
        (!must_be_closed || is_closed(replica, read.at, descriptor.epoch))
            && read.reads.iter().all(|op| is_within(op, &descriptor.spans))
    };
    let mut reply = read_stable(request, read.at, is_final, |it| read::read_final(request, &read, it, intents))?;
    if let (Some(beyond), Some(result)) = (beyond, reply.results.first_mut()) {
        let rest = result.resume.take().unwrap_or_else(|| beyond.clone());
        result.resume = Some(Span::new(rest.start.min(beyond.start), rest.end.max(beyond.end)));
    }
    if must_be_closed {
        probe!("follower_read_served");
        request.shared.metrics.follower_reads.inc();
    }
    Ok(reply)
}

async fn await_closed(request: &Evaluation<'_>, at: Timestamp, further: Timestamp) -> KvResult<()> {
    if is_closed(&request.replica, at, request.epoch) {
        return Ok(());
    }
    let closing = env::urgent(Box::pin(close(request, request.epoch, at, further)));
    if matches!(request.shared.env.timeout(TIMEOUT, closing).await, Some(Ok(()))) {
        return Ok(());
    }
    probe!("follower_read_redirected");
    Err(request.replica.not_leader())
}

/// Reads a page of blocks in a span that the leader has fenced under the request's epoch, at the log `index`.
pub fn read_fenced_blocks(
    request: &Evaluation<'_>,
    index: u64,
    scan: LocalScan<'_>,
    page: &mut BlockPage,
) -> KvResult<LocalPage> {
    let (replica, span) = (&request.replica, &scan.scan.span);
    if replica.applied() < index && !env::sabotage("read_before_the_fence_is_applied") {
        return Err(replica.not_leader());
    }
    let is_final = |descriptor: &RangeDescriptor| descriptor.epoch == request.epoch;
    let page = read_stable(request, scan.at, is_final, |_| Page::read_blocks(request, None, scan, span, page))?;
    probe!("follower_scanned_blocks");
    Ok(page)
}

/// Waits until the log is applied up to `index`. A replica that has just failed at that is not waited for.
pub async fn catch_up(env: &Env, replica: &Replica, index: u64) -> bool {
    if replica.applied() < index
        && env.now() >= *replica.closed.lagging_until.lock()
        && env.timeout(TIMEOUT, replica.until_applied(index)).await.is_none()
    {
        *replica.closed.lagging_until.lock() = env.now() + RETRY_PAUSE;
    }
    replica.applied() >= index || env::sabotage("read_before_the_fence_is_applied")
}

/// Runs `read`, which may use the snapshot or the engine's current state, and checks the replica before and after it.
fn read_stable<T>(
    request: &Evaluation<'_>,
    at: Timestamp,
    is_final: impl Fn(&RangeDescriptor) -> bool,
    read: impl FnOnce(&dyn Snapshot) -> KvResult<T>,
) -> KvResult<T> {
    let (replica, engine) = (&request.replica, &request.shared.engine);
    let (last_snapshot, before) = (replica.last_snapshot.load(Ordering::SeqCst), engine.snapshot());
    check_state(replica, at, &is_final, &*before)?;
    let had_state = replica.has_state();
    let result = read(&*before);
    check_state(replica, at, &is_final, &*engine.snapshot())?;
    replica.check_gc_threshold(at)?;
    // A raft snapshot may have been installed between the two checks.
    let is_stable = had_state && replica.last_snapshot.load(Ordering::SeqCst) == last_snapshot;
    if is_stable { result } else { Err(replica.not_leader()) }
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

/// Checks that the engine's snapshot has the complete state of this replica, with a descriptor under which the rows are final.
fn check_state(
    replica: &Replica,
    at: Timestamp,
    is_final: impl Fn(&RangeDescriptor) -> bool,
    snapshot: &dyn Snapshot,
) -> KvResult<()> {
    let is_whole =
        replica.defect().is_none() && !state::is_installing(snapshot, replica.range).map_err(engine_error)?;
    let is_fit = |identity: &Identity| is_whole && identity.replica == replica.id && is_final(&identity.descriptor);
    let identity = state::identity(snapshot, replica.range).map_err(engine_error)?.filter(is_fit);
    let Some(Identity { gc_threshold: threshold, .. }) = identity else { return Err(replica.not_leader()) };
    // A raft snapshot brings its own GC threshold, which reaches memory slightly later.
    if at <= threshold { Err(KvError::BelowGcThreshold { at, threshold }) } else { Ok(()) }
}
