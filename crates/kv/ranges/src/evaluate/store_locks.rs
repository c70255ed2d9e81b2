//! Storing the durable locks of a transaction that is being prepared (protocol.md, rule 57).
//!
//! ```text
//!   this request                                    a writer (`writes.rs`)
//!   1. store the locks                              1. register its keys as in flight
//!   2. look for in-flight writes and intents        2. look for durable locks
//! ```
//!
//! Either the writer finds the lock, or it is decided before this request succeeds. In that case its version is below every
//! timestamp that the coordinator fetches afterwards, so the coordinator's refresh finds it.

use keyspace::{LockMode, Span, Timestamp, TxnId};
use mvcc::DurableLock;
use rpc::prepared::{KeySpan, StoreLocks, decision_key};
use rpc::{KvError, KvResult};
use storage::Batch;

use super::recovery::{Purpose, settle_for};
use super::{Evaluation, Obstacle, WaitPolicy};
use crate::proposal::Held;

pub async fn store_locks(request: &Evaluation<'_>, locks: StoreLocks) -> KvResult<()> {
    let unknown = || KvError::NotSupported { what: format!("the lock mode {}", locks.mode) };
    let (txn, mode) = (TxnId(locks.txn), LockMode::ALL.get(locks.mode as usize).copied().ok_or_else(unknown)?);
    let spans: Vec<Span> = locks.spans.iter().map(KeySpan::to_span).collect();
    loop {
        let ticket = request.admit().await?;
        if request.replica.locks.is_over(txn, request.from) {
            return Err(KvError::TxnAborted);
        }
        let (range, anchor, mut batch) = (request.replica.descriptor(), decision_key(txn), Batch::new());
        for span in &spans {
            if !range.spans.contains_span(span) {
                return Err(request.stale_epoch());
            }
            if let Some(own) = range.spans.span_at(&span.start)
                && let Some((key, intent)) = (DurableLock { span: span.clone(), mode }).intent_within(own, txn, &anchor)
            {
                mvcc::put_intent(&mut batch, &key, &intent);
            }
        }
        request.propose(&ticket, batch, Held::default()).await?;
        // KEY SHARE admits some writers. The validation of that lock finds the others (rule 19).
        if mode != LockMode::KeyShare {
            for span in &spans {
                wait_for_writers(request, span, txn).await?;
            }
        }
        if request.confirm(&ticket).await {
            return Ok(());
        }
    }
}

async fn wait_for_writers(request: &Evaluation<'_>, span: &Span, txn: TxnId) -> KvResult<()> {
    while let Some(obstacle) = request.obstacle(span, Timestamp::MAX, Some(txn)) {
        match obstacle {
            Obstacle::InFlightWrite(waiting) => request.await_writer(waiting).await,
            Obstacle::Intent { key, intent, until } => {
                settle_for(request, &key, &until, intent, Some(txn), WaitPolicy::WaitDie, Purpose::Commit).await?;
            }
        }
    }
    Ok(())
}
