//! What the entries that one turn applies change: a batch for the engine, and effects in memory.

use keyspace::{Key, RangeId, ReplicaId, Timestamp, TxnId};
use rpc::KvError;
use rpc::range::RangeDescriptor;
use storage::Batch;

use crate::replica::checksums::ChecksumRequest;
use crate::replica::intents::IntentHead;

/// An effect of an entry outside the engine. Effects are processed in log order.
pub enum Effect {
    /// An intent was written, or removed if `head` is `None`.
    Intent {
        range: RangeId,
        key: Key,
        head: Option<IntentHead>,
    },
    /// The record of a transaction was written. One that was removed counts as decided.
    Record {
        range: RangeId,
        txn: TxnId,
        is_decided: bool,
    },
    /// The descriptor has changed.
    Described {
        range: RangeId,
        index: u64,
    },
    Split {
        left: RangeId,
        right: RangeDescriptor,
        right_replica: ReplicaId,
    },
    /// `left` has subsumed `right`.
    Subsumed {
        left: RangeId,
        right: RangeDescriptor,
        low_water: Timestamp,
    },
    /// A consistency check wants the checksum of the current state.
    Compare {
        range: RangeId,
        request: ChecksumRequest,
    },
    /// An entry that followers must apply promptly: a split needs their votes, a merge and a comparison their state.
    BroadcastCommit {
        range: RangeId,
    },
    /// The entry at this index is completely applied.
    Done {
        range: RangeId,
        index: u64,
        term: u64,
        response: ApplyResult,
    },
}

/// The combined changes of one turn.
#[derive(Default)]
pub struct Changes {
    pub batch: Batch,
    /// The initial log state of ranges that splits create.
    pub logs: Batch,
    pub effects: Vec<Effect>,
    /// The replicas of subsumed ranges, each with the descriptor to store for it.
    pub subsumed: Vec<(ReplicaId, RangeDescriptor)>,
    /// The bytes of values that the batch deletes.
    pub freed_bytes: u64,
}

/// The result for the proposers of an entry.
#[derive(Clone)]
pub enum ApplyResult {
    Applied,
    /// The entry had no effect, and never will.
    NoOp(KvError),
}
