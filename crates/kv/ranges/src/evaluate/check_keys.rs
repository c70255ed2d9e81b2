//! The check of transaction recovery: has the transaction written these keys (rule 1)?
//!
//! An intent counts only at the staged timestamp. A range may reject that timestamp while the intent of an earlier
//! attempt is still there, and the coordinator then retries at a later one (rule 4). If the old intent counted,
//! recovery could commit at the abandoned timestamp while the coordinator moves that intent above readers that must see
//! it.

use keyspace::{Key, Timestamp};
use rpc::KvResult;
use rpc::range::{CheckKeysReply, CheckKeysRequest};

use super::{Evaluation, engine_error};
use crate::replica::timestamp_cache::Read;

/// Fences an absent key before reporting it: the timestamp cache is raised above the staged timestamp, so that a
/// delayed prewrite is rejected. A prewrite that was already evaluated is in flight, and is waited for.
pub async fn check_keys(request: &Evaluation<'_>, check: CheckKeysRequest) -> KvResult<CheckKeysReply> {
    loop {
        let ticket = request.admit().await?;
        request.check_keys_inside(&check.keys)?;
        let mut response = CheckKeysReply::AllPresent;
        for key in &check.keys {
            match check_key(request, &check, key).await? {
                CheckKeysReply::AllPresent => {}
                committed @ CheckKeysReply::Committed { .. } => {
                    response = committed;
                    break;
                }
                absent @ CheckKeysReply::Absent { .. } => {
                    response = absent;
                    break;
                }
            }
        }
        if request.confirm(&ticket).await {
            // A version that is found is reliable. One that is not found may have been garbage-collected.
            if matches!(response, CheckKeysReply::Absent { .. }) {
                request.replica.check_gc_threshold(check.txn.start())?;
            }
            return Ok(response);
        }
    }
}

async fn check_key(request: &Evaluation<'_>, check: &CheckKeysRequest, key: &Key) -> KvResult<CheckKeysReply> {
    if let Some(found) = look(request, check, key)? {
        return Ok(found);
    }
    if !env::sabotage("recover_without_fence") {
        let fence = Read { at: Timestamp(check.at.0.saturating_add(1)), reader: None };
        request.replica.cache.raise_point(key, fence);
    }
    while let Some(waiting) = request.replica.in_flight.active(key) {
        request.await_writer(waiting).await;
    }
    if let Some(found) = look(request, check, key)? {
        return Ok(found);
    }
    env::probe!("fenced_key_absent");
    Ok(CheckKeysReply::Absent { key: key.clone() })
}

fn look(request: &Evaluation<'_>, check: &CheckKeysRequest, key: &Key) -> KvResult<Option<CheckKeysReply>> {
    let snapshot = request.shared.engine.snapshot();
    let intent = mvcc::get_intent(&*snapshot, key).map_err(engine_error)?;
    if let Some(intent) = intent.filter(|intent| intent.txn == check.txn) {
        let is_older = intent.at < check.at;
        if intent.at == check.at || (is_older && env::sabotage("count_an_older_attempt")) {
            return Ok(Some(CheckKeysReply::AllPresent));
        }
        if is_older {
            env::probe!("intent_of_older_attempt_ignored");
        }
    }
    if env::sabotage("resolve_before_committed") {
        return Ok(None);
    }
    let version = mvcc::version_by_writer(&*snapshot, key, check.txn).map_err(engine_error)?;
    Ok(version.map(|head| CheckKeysReply::Committed { at: head.at }))
}
