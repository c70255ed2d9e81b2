//! Request evaluation, with one file per kind of request. [`rpc::range`] documents the requests, and the numbered rules
//! are those of protocol.md.
//!
//! ```text
//!   admit ──► a ticket: this replica serves the range under the sender's epoch
//!     │
//!   evaluate against memory (timestamp cache, in-flight writes, intents, locks) and a snapshot of the engine
//!     │            └── on a conflict: wait for it, and evaluate again
//!   reads: confirm ──► the ticket is still valid, and a lease or a quorum confirms the leadership
//!   writes: propose ─► through the log; the response is the result of the apply
//! ```

mod admin;
mod changes;
mod check_keys;
mod clear;
pub mod close;
mod commit;
mod committed_runs;
pub mod consistency;
mod context;
mod cost;
mod defer;
mod export;
mod fence;
mod follower;
pub mod garbage;
mod implicit_locks;
mod layer;
pub mod local;
mod local_scan;
mod lock;
mod locking_read;
mod merge;
mod page;
mod parents;
mod point;
mod prefetch;
mod prewrite;
mod read;
mod record;
mod recovery;
mod refresh;
mod release;
mod resolve;
mod run;
mod run_intent;
mod run_locks;
pub mod sequence;
pub mod size;
mod skip_locked;
mod speculative;
mod split;
mod store_locks;
mod writes;

use std::sync::Arc;

use keyspace::{NodeId, RangeId};
use rpc::range::{AdminRequest, CommitRequest, RangeBody, RangeReply, RangeRequest, RangeResponse};
use rpc::{KvError, KvResult};
use sqlstate::SqlError;

use crate::shared::{HOUSEKEEPING_TICKS, Shared};
pub use context::{Evaluation, engine_error};
use context::{Obstacle, WaitPolicy};
use defer::Urgency;

pub async fn handle(shared: &Arc<Shared>, from: NodeId, request: RangeRequest) -> RangeResponse {
    let RangeRequest { range, epoch, body } = request;
    let Some(replica) = shared.replica(range) else { return Err(KvError::RangeNotFound { range }) };
    let request = Evaluation { shared, replica, from, epoch };
    let (body, parents) = parents::split_off(body);
    let scans = cost::note_request(&request, &body);
    check_lock_memory(&request, &body)?;
    let inquiries = implicit_locks::inquiries(&request, &body);
    if !inquiries.is_empty() {
        Box::pin(implicit_locks::make_explicit(&request, inquiries)).await;
    }
    // A failed consistency check does not show that this replica is damaged. It may be the only correct one.
    let is_comparison = matches!(body, RangeBody::Admin(AdminRequest::Compare { .. }));
    let at_once = match &body {
        RangeBody::Read(read) => point::at_once(&request, read).map(|reply| reply.map(RangeReply::Read)).transpose(),
        RangeBody::Get(get) => point::get_at_once(&request, get).map(|found| found.map(|it| it.reply(get))).transpose(),
        _ => None,
    };
    let mut response = match at_once {
        Some(response) => response,
        None => Box::pin(dispatch(request, body)).await,
    };
    scans.note_rows(shared, range, from, &response);
    if let (Some(parents), Ok(RangeReply::Read(reply))) = (parents, &mut response)
        && let Some(replica) = shared.replica(range)
    {
        parents.lock(&Evaluation { shared, replica, from, epoch }, reply);
    }
    match response {
        Err(error) if !is_comparison => Err(Box::pin(after_error(shared, range, error)).await),
        response => response,
    }
}

/// Does what a failed request calls for, and returns the error for its sender.
async fn after_error(shared: &Arc<Shared>, range: RangeId, error: KvError) -> KvError {
    match error {
        KvError::Corrupt { what } => damage(shared, range, what).await,
        KvError::Pushed { key, above } => {
            point::date_read(shared, &key).await;
            KvError::Pushed { key, above }
        }
        error => error,
    }
}

/// Handles unreadable data: if other replicas can take over, this one is quarantined and the sender is redirected.
async fn damage(shared: &Arc<Shared>, range: RangeId, what: String) -> KvError {
    let Some(replica) = shared.replica(range) else { return KvError::Corrupt { what } };
    if !replica.can_be_spared() && replica.descriptor().replicas.len() > 2 {
        // Damage is usually found by a new leader, which does not know yet which followers are up.
        let env = &shared.env;
        env.sleep(env.knobs().raft_tick * (HOUSEKEEPING_TICKS as u32 + 2)).await;
    }
    if !replica.can_be_spared() {
        return KvError::Corrupt { what };
    }
    shared.mark_damaged(range, replica.id, what);
    KvError::NotLeader { range, leader: None }
}

/// While the node has too many locks, a large transaction gets no more. It can still commit.
fn check_lock_memory(request: &Evaluation<'_>, body: &RangeBody) -> KvResult<()> {
    let Err(exceeded) = request.shared.pinned_memory.check() else { return Ok(()) };
    let locker = match body {
        RangeBody::Read(read) => read.lock.and(read.txn),
        RangeBody::Get(get) => get.lock().map(|(txn, _)| txn),
        RangeBody::SkipLocked(wanted) => Some(wanted.txn),
        _ => None,
    };
    if locker.is_none_or(|txn| !request.replica.locks.is_large(txn)) {
        return Ok(());
    }
    // Gateways of all releases can report an error in this form.
    let error = SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(exceeded.to_string());
    Err(page::evaluation_error(error))
}

async fn dispatch(request: Evaluation<'_>, body: RangeBody) -> RangeResponse {
    prefetch::prefetch_checks(&request, &body).await;
    match body {
        RangeBody::Read(read) => read::read(&request, read).await.map(RangeReply::Read),
        RangeBody::Get(get) => point::get(&request, get).await,
        RangeBody::ClaimWithParents { .. } => unreachable!("its parents have been split off"),
        RangeBody::Refresh(refresh) => refresh::refresh(&request, refresh).await.map(|()| RangeReply::Refreshed),
        RangeBody::ReleaseLocks(release) => release::release(&request, release).await.map(|()| RangeReply::Released),
        RangeBody::KeepLocks(keep) => release::keep(&request, keep).await.map(|()| RangeReply::Released),
        RangeBody::CommitOneRange(CommitRequest { writes }) => {
            commit::commit(&[commit::Part { request, writes: &writes }]).await.map(|at| RangeReply::Committed { at })
        }
        RangeBody::Prewrite(prewrite) => prewrite::prewrite(&request, prewrite).await.map(|()| RangeReply::Prewritten),
        RangeBody::StoreLocks(locks) => {
            store_locks::store_locks(&request, locks).await.map(|()| RangeReply::Prewritten)
        }
        RangeBody::Record(record) => record::record(&request, record).await.map(RangeReply::Record),
        RangeBody::Resolve(resolve) => {
            resolve::resolve(&request, resolve, Urgency::Now).await.map(|()| RangeReply::Resolved)
        }
        RangeBody::ResolveLater(resolve) => {
            resolve::resolve(&request, resolve, Urgency::Later).await.map(|()| RangeReply::Resolved)
        }
        RangeBody::CheckKeys(check) => check_keys::check_keys(&request, check).await.map(RangeReply::Checked),
        RangeBody::Admin(admin) => admin::admin(&request, admin).await.map(RangeReply::Admin),
        RangeBody::Close(close) => close::close(&request, close).await,
        RangeBody::Fence { span, at, txn } => close::fence_span(&request, &span, at, txn).await,
        RangeBody::SkipLocked(wanted) => skip_locked::lock_available(&request, wanted).await.map(RangeReply::Read),
        RangeBody::Sequence(wanted) => sequence::allocate(&request, wanted).await.map(RangeReply::Allocated),
        RangeBody::Ingest(ingest) => run::ingest(&request, ingest).await.map(|()| RangeReply::Ingested),
        RangeBody::PrewriteRun(prewrite) => run::prewrite(&request, prewrite).await.map(RangeReply::RunPrewritten),
        RangeBody::IntendInserts { txn, keys } => {
            implicit_locks::intend(&request, txn, keys, false).await.map(RangeReply::Intended)
        }
        RangeBody::IntendDeletes { txn, keys } => {
            implicit_locks::intend(&request, txn, keys, true).await.map(RangeReply::Intended)
        }
        RangeBody::Export(export) => export::export(&request, export).await.map(RangeReply::Exported),
        RangeBody::Changes(wanted) => changes::changes(&request, wanted).await.map(RangeReply::Changed),
    }
}
