//! Calls of the replicas on the caller's own node, which borrow their arguments and build no message.

use std::any::Any;

use bytes::Bytes;
use keyspace::{Epoch, Key, RangeId, Span, Timestamp, TxnId};

use crate::range::{Allocation, GetRequest, LockTableId, ReadReply, ReadRequest, ScanOp, SequenceRequest, Writes};
use crate::{BoxFuture, KvResult};

/// The result of [`LocalRanges::get`]. If the key was locked, it has no version above the read timestamp.
#[derive(Clone, Debug)]
pub struct LocalValue {
    pub value: Option<Bytes>,
    pub lock_table: LockTableId,
}

/// A [`ReadRequest`](crate::range::ReadRequest) for one scan that has no program, no lock and no base.
#[derive(Clone, Copy, Debug)]
pub struct LocalScan<'s> {
    pub scan: &'s ScanOp,
    pub at: Timestamp,
    pub txn: Option<TxnId>,
}

/// A [`ReadRequest`](crate::range::ReadRequest) for keys that have no base, without a lock.
#[derive(Clone, Copy, Debug)]
pub struct LocalGets<'k> {
    pub keys: &'k [Key],
    pub at: Timestamp,
    pub txn: Option<TxnId>,
}

/// Takes the position of a key that has a row, and the value. It returns false to abandon the read.
pub type ValueVisitor<'v> = &'v mut dyn FnMut(usize, &[u8]) -> bool;

/// Takes the key and the value of a row. It returns false to abandon the page.
pub type RowVisitor<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> bool;

/// The result of a [`LocalScan`].
#[derive(Clone, Debug)]
pub struct LocalPage {
    /// The number of rows that were visited, and the size of their keys and values.
    pub rows: u64,
    pub bytes: u64,
    /// The part of the span that is left.
    pub resume: Option<Span>,
}

/// What [`LocalRanges::read_replica`] waits for, and thereby which versions it finds.
#[derive(Clone, Debug)]
pub enum Freshness {
    /// All versions up to the read timestamp, which the leader of `range` must have closed (protocol.md, rule 17). For `further`,
    /// see [`CloseRequest`](crate::range::CloseRequest).
    Closed { range: RangeId, further: Timestamp },
    /// Whatever the replica has applied, which may be outdated (rule 71). There is a result for the leading reads that are in one
    /// range, and a scan stops at that range's end.
    ///
    /// The read first waits briefly for `own_commits`: keys that this node has just committed, each with its writer.
    Applied { own_commits: Vec<(Key, TxnId)> },
}

/// One range's share of a [one-phase commit](LocalRanges::commit).
#[derive(Clone, Debug)]
pub struct CommitPart {
    pub range: RangeId,
    pub epoch: Epoch,
    pub writes: Writes,
}

/// The replicas of this node. Each method has the effect of the request that it names, and returns `None` if the caller must
/// send that request instead. A read declines whenever it would wait or fail, and the request then reports the error.
pub trait LocalRanges: Send + Sync + 'static {
    /// [`RangeBody::Get`](crate::range::RangeBody::Get). The lock may have been granted even if the result is `None`.
    fn get(&self, range: RangeId, epoch: Epoch, get: &GetRequest) -> Option<LocalValue>;

    /// [`RangeBody::Sequence`](crate::range::RangeBody::Sequence).
    fn allocate(&self, range: RangeId, epoch: Epoch, wanted: &SequenceRequest) -> Option<Allocation>;

    /// [`RangeBody::Read`](crate::range::RangeBody::Read). If the result is `None`, the rows that were visited are invalid.
    fn scan(&self, _: RangeId, _: Epoch, _: LocalScan<'_>, _: RowVisitor<'_>) -> Option<LocalPage> {
        None
    }

    /// Like [`LocalRanges::scan`], but adds the rows to `page`, which is a `columnar::BlockPage`.
    fn scan_blocks(&self, _: RangeId, _: Epoch, _: LocalScan<'_>, _page: &mut dyn Any) -> Option<LocalPage> {
        None
    }

    /// Waits briefly until the replica has applied its log up to `index`. Returns false if it has not.
    fn catch_up(&self, _: RangeId, _index: u64) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Like [`LocalRanges::scan_blocks`] at any replica, for a span that the leader has [fenced](crate::range::RangeBody::Fence)
    /// under this epoch and at this log `index`.
    fn scan_fenced(&self, _: RangeId, _: Epoch, _index: u64, _: LocalScan<'_>, _: &mut dyn Any) -> Option<LocalPage> {
        None
    }

    /// Like [`LocalRanges::scan`] for the leading keys that are in the range. Returns their count, which is not 0.
    fn get_many(&self, _: RangeId, _: Epoch, _: LocalGets<'_>, _: ValueVisitor<'_>) -> Option<usize> {
        None
    }

    /// Reads this node's replica, whether or not it is the leader, without a transaction or locks. After any error the caller must
    /// ask the leader.
    fn read_replica(&self, read: ReadRequest, freshness: Freshness) -> BoxFuture<'_, KvResult<ReadReply>>;

    /// [`RangeBody::CommitOneRange`](crate::range::RangeBody::CommitOneRange) for each part. The first part has mutations.
    ///
    /// Several parts commit together, with one write to the node's log (rule 52). Unless this node is the sole voter of all their
    /// ranges under these epochs, they fail with [`KvError::Refused`](crate::KvError::Refused), and nothing is written.
    fn commit<'a>(&'a self, parts: &'a [CommitPart]) -> BoxFuture<'a, KvResult<Timestamp>>;
}
