//! Durable locks, which keep what a prepared transaction has read or locked unchanged.
//!
//! Each is stored as an intent without a write, so it is replicated and moved like one. Its key directly follows the start of its
//! span, and is never the key of a row.

use keyspace::{Key, LockMode, Span, TxnId};

use crate::Intent;

/// A range boundary between a span's start and its lock consists of that start and zeros. Stored keys are prefix-free, so the part
/// of the span before such a boundary has no rows.
const SEPARATOR: [u8; 16] = [0; 16];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DurableLock {
    pub span: Span,
    pub mode: LockMode,
}

impl DurableLock {
    /// The key of its intent.
    pub fn key(&self, txn: TxnId) -> Key {
        let parts: [&[u8]; 5] =
            [&self.span.start, &SEPARATOR, &txn.0.to_be_bytes(), &[self.mode as u8], &self.span.end];
        parts.concat().into()
    }

    /// The intent for the part of this lock that is in a range, if that part can have rows.
    pub fn intent_within(&self, range: &Span, txn: TxnId, anchor: &Key) -> Option<(Key, Intent)> {
        let lock = DurableLock { span: self.span.intersection(range), mode: self.mode };
        let key = lock.key(txn);
        if lock.span.is_empty() || !range.contains(&key) {
            return None;
        }
        let (at, anchor, lock) = (txn.start(), anchor.clone(), Some(Box::new(lock)));
        Some((
            key,
            Intent { txn, at, anchor, attempt: 0, sequence: 0, value: None, changes_key: false, run_last: None, lock },
        ))
    }
}
