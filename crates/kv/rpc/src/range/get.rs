//! The read of a single key, whose leader can save the sender a round trip (protocol.md, rules 45, 46 and 63).

use keyspace::{Key, LockMode, Timestamp, TxnId};

use super::{LockSpec, ReadReply};
use crate::branch::Layer;
use crate::cluster::TimestampReply;

/// Reads one key, and may lock it. A call of a leader on the same node [borrows](crate::local::LocalRanges::get) the request.
#[derive(Clone, Debug)]
pub struct GetRequest {
    pub key: Key,
    pub mode: GetMode,
    /// The row that the key inherits. The router sets it for a key of a branch, unless the request begins a transaction.
    pub layer: Option<Box<Layer>>,
}

/// The timestamp of a [`GetRequest`], and its lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GetMode {
    /// The sender's timestamp, as in a [`ReadRequest`](super::ReadRequest). The leader waits for a blocking lock before it reads,
    /// so the statement must be able to restart. The response is [`Read`](super::RangeReply::Read) or
    /// [`Reread`](super::RangeReply::Reread).
    At { at: Timestamp, txn: Option<TxnId>, lock: Option<LockSpec> },
    /// A fresh timestamp, which the leader fetches. The response is [`FreshValue`](super::RangeReply::FreshValue).
    ///
    /// With `lock`, the timestamp begins a transaction, which locks the row unless it is locked already. The response is then
    /// [`FreshLock`](super::RangeReply::FreshLock). A repeated request leaves an orphaned lock, which the next waiter removes.
    Fresh { lock: Option<LockMode> },
    /// The newest version. The response is [`LatestValue`](super::RangeReply::LatestValue), or that of `Fresh` if the leader
    /// needs a timestamp.
    Latest,
}

impl GetRequest {
    #[inline]
    pub fn new(key: Key, mode: GetMode) -> GetRequest {
        GetRequest { key, mode, layer: None }
    }

    /// The lock that an existing transaction requests.
    #[inline]
    pub fn lock(&self) -> Option<(TxnId, LockSpec)> {
        match self.mode {
            GetMode::At { txn, lock, .. } => txn.zip(lock),
            GetMode::Fresh { .. } | GetMode::Latest => None,
        }
    }
}

/// The response to a locking [`GetRequest`] whose statement must restart, with what the restart needs.
#[derive(Clone, Debug)]
pub struct Reread {
    pub first: ReadReply,
    /// Issued to the transaction after the lock was granted.
    pub timestamp: TimestampReply,
    /// The response to the same request at that timestamp.
    pub second: ReadReply,
}
