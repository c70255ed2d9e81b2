//! Locks the parents of new rows together with their unique keys (protocol.md, rule 20).
//!
//! PostgreSQL checks foreign keys after unique keys. So the parents are locked only once all claims have succeeded, and never
//! with a wait. The sender checks the remaining ones with a request of their own.

use bytes::Bytes;
use keyspace::{Key, Timestamp, TxnId};
use rpc::range::{GetMode, GetRequest, KeyValue, LockMode, LockSpec, LockWait, RangeBody, ReadReply, ReadResult};

use super::{Evaluation, local};

const LOCK: LockSpec =
    LockSpec { mode: LockMode::KeyShare, wait: LockWait::Block { timeout: None }, absent_too: false };

/// The part of a [`RangeBody::ClaimWithParents`] that follows its claim.
pub struct Parents {
    keys: Vec<Key>,
    at: Timestamp,
    txn: Option<TxnId>,
    claims: usize,
}

/// Turns a [`RangeBody::ClaimWithParents`] into an ordinary read. Any other request stays as it is.
pub fn split_off(body: RangeBody) -> (RangeBody, Option<Parents>) {
    let RangeBody::ClaimWithParents { claim, parents } = body else { return (body, None) };
    let parents = Parents { keys: parents, at: claim.at, txn: claim.txn, claims: claim.reads.len() };
    (RangeBody::Read(claim), Some(parents))
}

impl Parents {
    /// Adds a result for each parent to the reply of a claim that has succeeded.
    pub fn lock(self, request: &Evaluation<'_>, reply: &mut ReadReply) {
        let Parents { keys, at, txn, claims } = self;
        let are_free = reply.newer.is_none() && reply.results.iter().all(|result| result.rows.is_empty());
        if !are_free || reply.results.len() < claims {
            return;
        }
        for key in keys {
            let get = GetRequest::new(key, GetMode::At { at, txn, lock: Some(LOCK) });
            // The reply names only one lock table.
            let is_locked = local::get_for(request, &get)
                .is_some_and(|found| found.value.is_some() && found.lock_table == reply.lock_table);
            reply.results.push(ReadResult::of_key(is_locked.then(|| KeyValue {
                key: get.key,
                value: Bytes::new(),
                at,
            })));
        }
    }
}
