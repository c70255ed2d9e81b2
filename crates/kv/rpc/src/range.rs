//! Requests to the leader of one range.

mod changes;
mod export;
mod get;
mod run;
mod sequence;

use std::time::Duration;

use bytes::Bytes;
use keyspace::{Epoch, Key, NodeId, RangeId, ReplicaId, Span, SpanSet, Timestamp, TxnId};
pub use keyspace::{LockMode, LockWait};

pub use self::changes::{ChangesReply, ChangesRequest, KeyChange};
pub use self::export::{ExportReply, ExportRequest, ExportedVersion};
pub use self::get::{GetMode, GetRequest, Reread};
pub use self::run::{IngestRequest, PrewriteRunRequest, RunOutcome};
pub use self::sequence::{Allocation, SequenceOptions, SequenceRequest, SequenceState};
use crate::KvResult;
use crate::branch::Layer;
use crate::cluster::TimestampReply;

/// The keys and the replicas of a range. The range itself is the authority on it.
///
/// A range keeps its lowest key until it is subsumed, and of two ranges that have held a key, the later one has the higher
/// `epoch.span`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeDescriptor {
    pub id: RangeId,
    pub epoch: Epoch,
    pub spans: SpanSet,
    pub replicas: Vec<ReplicaDescriptor>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaDescriptor {
    pub node: NodeId,
    pub replica: ReplicaId,
    pub role: ReplicaRole,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaRole {
    Voter,
    /// Receives the log, does not vote: a replica that is catching up.
    Learner,
}

/// A request, with the epoch of the descriptor that its sender used.
#[derive(Clone, Debug)]
pub struct RangeRequest {
    pub range: RangeId,
    pub epoch: Epoch,
    pub body: RangeBody,
}

pub type RangeResponse = KvResult<RangeReply>;

#[derive(Clone, Debug)]
pub enum RangeBody {
    Read(ReadRequest),
    Get(GetRequest),
    /// A read that claims the unique keys of new rows. If all are free, it also locks those `parents` FOR KEY SHARE that need no
    /// wait (protocol.md, rule 20). The reply then has a further result for each parent, with an empty row if it exists and is
    /// locked. It requires cluster version 10.
    ClaimWithParents {
        claim: ReadRequest,
        parents: Vec<Key>,
    },
    Refresh(RefreshRequest),
    ReleaseLocks(ReleaseLocksRequest),
    KeepLocks(KeepLocksRequest),
    CommitOneRange(CommitRequest),
    Prewrite(PrewriteRequest),
    Record(RecordRequest),
    Resolve(ResolveRequest),
    /// A resolution of few keys, which no client waits for, so that it may be deferred (protocol.md, rule 61).
    ResolveLater(ResolveRequest),
    CheckKeys(CheckKeysRequest),
    Admin(AdminRequest),
    Close(CloseRequest),
    /// Fences a span for a reader at any replica, without reading (protocol.md, rule 67). The reply is [`RangeReply::Closed`].
    Fence {
        span: Span,
        at: Timestamp,
        txn: Option<TxnId>,
    },
    SkipLocked(SkipLockedRequest),
    Sequence(SequenceRequest),
    Export(ExportRequest),
    Ingest(IngestRequest),
    PrewriteRun(PrewriteRunRequest),
    Changes(ChangesRequest),
    /// The response is [`RangeReply::Prewritten`].
    StoreLocks(crate::prepared::StoreLocks),
    /// Announces that `txn` inserts into an index without explicit locks, beginning with `keys`, which ascend and are in that
    /// index (protocol.md, rule 50). It is idempotent.
    IntendInserts {
        txn: TxnId,
        keys: Vec<Key>,
    },
    /// The same for deletions. Their implicit locks also exclude KEY SHARE.
    IntendDeletes {
        txn: TxnId,
        keys: Vec<Key>,
    },
}

impl RangeBody {
    /// True if the network may hold the request for a few milliseconds, until another message goes to that node.
    pub fn is_deferrable(&self) -> bool {
        matches!(self, RangeBody::ResolveLater(_) | RangeBody::Record(RecordRequest { op: RecordOp::Forget, .. }))
    }

    /// The same for the response. The commit of a record is sent at once, because only then can a waiter hurry it.
    pub fn has_deferrable_response(&self) -> bool {
        match self {
            RangeBody::Record(RecordRequest { op: RecordOp::CommitAndResolve { is_acknowledged, .. }, .. }) => {
                *is_acknowledged
            }
            other => other.is_deferrable(),
        }
    }
}

#[derive(Clone, Debug)]
pub enum RangeReply {
    Read(ReadReply),
    Refreshed,
    Released,
    /// The final versions are applied at `at`.
    Committed {
        at: Timestamp,
    },
    Prewritten,
    Record(TxnRecord),
    Resolved,
    Checked(CheckKeysReply),
    Admin(AdminReply),
    /// The timestamp `at` is closed. Everything that commits at or below it is applied by log index `index`.
    Closed {
        at: Timestamp,
        index: u64,
    },
    Allocated(Allocation),
    Exported(ExportReply),
    Ingested,
    RunPrewritten(RunOutcome),
    /// The locked row has a newer version.
    Reread(Box<Reread>),
    FreshValue {
        timestamp: TimestampReply,
        value: Option<Bytes>,
    },
    LatestValue {
        value: Option<Bytes>,
    },
    /// Without `read`, the transaction must request the lock again.
    FreshLock {
        timestamp: TimestampReply,
        read: Option<Box<ReadReply>>,
    },
    Changed(ChangesReply),
    Intended(Intention),
}

// ---- reading and locking ----

/// Gets and scans at one timestamp, with or without locks. It is idempotent.
///
/// The leader raises the timestamp cache over the spans, waits for in-flight writes and foreign intents at or below
/// `at`, reads, and confirms that it still leads under the same epoch (protocol.md, rule 12).
#[derive(Clone, Debug)]
pub struct ReadRequest {
    pub at: Timestamp,
    /// The reading transaction, which sees its own intents and does not push its own writes. `None` for a read outside
    /// any transaction (rule 17).
    pub txn: Option<TxnId>,
    pub reads: Vec<ReadOp>,
    /// Lock each key that is returned (for a scan: each row the program lets through).
    pub lock: Option<LockSpec>,
    /// The bytes of rows after which the response ends with a resume span.
    pub bytes_max: usize,
    /// The router sets it for the keys of a branch.
    pub layer: Option<Box<Layer>>,
}

impl ReadRequest {
    /// The timestamp that must be above the GC threshold.
    #[inline]
    pub fn oldest(&self) -> Timestamp {
        match &self.layer {
            None => self.at,
            Some(layer) if layer.is_base => Timestamp(layer.linked_at),
            Some(layer) => self.at.min(Timestamp(layer.linked_at)),
        }
    }
}

#[derive(Clone, Debug)]
pub enum ReadOp {
    Get {
        key: Key,
        program: Option<Bytes>,
    },
    Scan(ScanOp),
    /// Like `Get`, but returns a row without a value whose timestamp is the id of its writer.
    Writer {
        key: Key,
    },
}

#[derive(Clone, Debug)]
pub struct ScanOp {
    pub span: Span,
    pub reverse: bool,
    /// Rows to return at most, after the program; 0 is no limit.
    pub rows_max: u64,
    /// A `columnar` push-down program: filter, projection, partial aggregate. The value of a returned row is then the
    /// program's output.
    pub program: Option<Bytes>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockSpec {
    pub mode: LockMode,
    pub wait: LockWait,
    /// Also lock the keys of `Get`s that find no row, as an INSERT does.
    pub absent_too: bool,
}

#[derive(Clone, Debug, Default)]
pub struct ReadReply {
    /// One result for each entry of `reads`, in order. If `bytes_max` or the range's limit on work is reached, the
    /// remaining reads are neither executed nor locked. The first one always is.
    pub results: Vec<ReadResult>,
    /// The newest version above `at` of any locked key. The locks are held, and the statement must restart at a later
    /// timestamp, or fail with 40001.
    pub newer: Option<Newer>,
    /// The request waited for a lock.
    pub waited: bool,
    /// The time spent waiting, for statement statistics.
    pub waits: Waits,
    /// The table that holds the locks; see [`LockTableId`].
    pub lock_table: LockTableId,
    /// The branch had replaced or deleted all inherited rows of the request by this timestamp.
    pub overwritten_at: Option<Timestamp>,
}

impl ReadReply {
    /// The value that a read of one key has found.
    pub fn into_value(self) -> Option<Bytes> {
        self.results.into_iter().flat_map(|result| result.rows).next().map(|row| row.value)
    }
}

/// The response to a [`RangeBody::IntendInserts`] or a [`RangeBody::IntendDeletes`].
#[derive(Clone, Debug)]
pub struct Intention {
    /// The range's part of the index.
    pub span: Span,
    /// No other transaction has locked one of the keys, explicitly or implicitly.
    pub are_keys_free: bool,
    /// The same is true of all keys in `span`.
    pub is_span_free: bool,
}

/// Identifies a lock table, which exists only in a leader's memory. A leader that starts with an empty table uses a new
/// id, so a commit can tell whether a lock was held continuously (rule 19). Zero means no table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LockTableId(pub u32);

impl LockTableId {
    pub const NONE: LockTableId = LockTableId(0);
}

/// A version above the statement's timestamp, and its writer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Newer {
    pub at: Timestamp,
    pub key: Key,
    pub by: TxnId,
}

/// The time spent waiting for other transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waits {
    /// For locks.
    pub locks: Duration,
    /// For in-flight writes and intents.
    pub writers: Duration,
}

impl std::ops::AddAssign for Waits {
    fn add_assign(&mut self, more: Waits) {
        self.locks += more.locks;
        self.writers += more.writers;
    }
}

#[derive(Clone, Debug, Default)]
pub struct ReadResult {
    pub rows: Vec<KeyValue>,
    /// The rest of the scan's span, if a limit was reached.
    pub resume: Option<Span>,
    /// The rows that were read besides those returned, because a program has filtered them out or reduced them.
    pub filtered: u64,
}

impl ReadResult {
    /// The result of a read of one key.
    pub fn of_key(row: Option<KeyValue>) -> ReadResult {
        ReadResult { rows: row.into_iter().collect(), resume: None, filtered: 0 }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    pub key: Key,
    pub value: Bytes,
    /// The commit timestamp of the version. For an own intent it is the transaction's start timestamp.
    pub at: Timestamp,
}

/// Locks the first candidates that are available (protocol.md, rule 38). A row is available if no other transaction has
/// locked it, is writing it, or has changed it above `at`. Only the rows returned count as read at `at`. A repeated request
/// may lock further rows, which are released with the transaction.
#[derive(Clone, Debug)]
pub struct SkipLockedRequest {
    pub at: Timestamp,
    pub txn: TxnId,
    pub mode: LockMode,
    pub candidates: Candidates,
    /// The inherited rows among the candidates, in their order.
    pub layer: Option<Box<Layer>>,
}

#[derive(Clone, Debug)]
pub enum Candidates {
    /// The reply has one result, as for a scan.
    Scan(ScanOp),
    /// Rows that the transaction has read at `at`. The reply has one result for each key that was tried, in order: a row
    /// without a value if the key was locked.
    Keys { keys: Vec<Key>, rows_max: u64 },
}

/// Asks the leader to close the timestamp `at`, so that nothing ever commits at or below it in the range. The oracle
/// must have issued a later timestamp. It is idempotent.
#[derive(Clone, Debug)]
pub struct CloseRequest {
    pub at: Timestamp,
    /// A later timestamp to close instead if that needs no wait. It is old enough that few transactions still commit
    /// there.
    pub further: Timestamp,
}

/// Checks that no other transaction has committed into `spans` in `(from, to]`, and raises the timestamp cache to `to`
/// so that none will (rule 14). It fails with [`KvError::ReadChanged`](crate::KvError::ReadChanged), and is idempotent.
#[derive(Clone, Debug)]
pub struct RefreshRequest {
    pub txn: TxnId,
    pub spans: Vec<Span>,
    pub from: Timestamp,
    pub to: Timestamp,
}

/// Releases locks and cancels waits of a transaction that has ended or rolled back to a savepoint. Applying its writes
/// or resolving its intents releases its locks too.
#[derive(Clone, Debug)]
pub struct ReleaseLocksRequest {
    pub txn: TxnId,
    /// `None` releases all locks and ends the transaction in this range, so that a delayed lock request fails with
    /// `TxnAborted`.
    pub keys: Option<Vec<Key>>,
    /// Keys whose locks are downgraded to these modes.
    pub weaken: Vec<(Key, LockMode)>,
}

/// Releases all locks and waits in `within` except for the listed locks. A transaction sends it after a failed
/// statement, whose locks it does not know.
#[derive(Clone, Debug)]
pub struct KeepLocksRequest {
    pub txn: TxnId,
    /// Increases with each such request of the transaction, so that a delayed copy has no effect.
    pub round: u64,
    pub within: Vec<Span>,
    /// The locks to keep, with their modes, in key order.
    pub locks: Vec<(Key, LockMode)>,
}

// ---- committing ----

/// One key's new value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mutation {
    pub key: Key,
    /// `None` deletes.
    pub value: Option<Bytes>,
    /// True if the row is deleted or a column of one of its keys changes, which conflicts with KEY SHARE (rule 20).
    pub changes_key: bool,
    /// Fail with [`KvError::KeyExists`](crate::KvError::KeyExists) if a live version exists.
    pub must_be_absent: bool,
    /// The lock table in which the key was locked. The commit fails if that lock was lost.
    pub lock_table: LockTableId,
    /// The timestamp up to which the transaction knows the key's versions. It overrides [`Writes::snapshot`].
    pub seen: Option<Timestamp>,
}

impl Mutation {
    /// The lock that the write needs.
    pub fn lock_mode(&self) -> LockMode {
        if self.changes_key || self.value.is_none() { LockMode::Update } else { LockMode::NoKeyUpdate }
    }
}

/// A key that was locked and is not written; validated at commit (rule 19).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockedKey {
    pub key: Key,
    pub mode: LockMode,
    /// The timestamp up to which the transaction knew the key's versions at the grant. A later version (for `KeyShare`,
    /// one that changes a key) means that the lock was lost.
    pub seen: Timestamp,
    /// The lock table in which it must have been held continuously. `KeyShare` needs none, because every conflicting
    /// transaction leaves a version.
    pub lock_table: LockTableId,
}

/// The common part of prewrites and one-phase commits.
#[derive(Clone, Debug)]
pub struct Writes {
    pub txn: TxnId,
    /// The commit timestamp, which the oracle has issued to this transaction.
    pub at: Timestamp,
    /// The timestamp up to which the transaction knows what it overwrites. A later version causes
    /// [`KvError::WriteTooOld`](crate::KvError::WriteTooOld).
    pub snapshot: Timestamp,
    pub mutations: Vec<Mutation>,
    pub locked: Vec<LockedKey>,
    /// Counts the transaction's commit attempts. A higher one replaces a lower one.
    pub attempt: u32,
}

/// All of a transaction in one range: final versions in one consensus round, no intents, no record.
///
/// A retry waits for the first attempt, finds the transaction's own versions, and returns `Committed` again (rule 7).
#[derive(Clone, Debug)]
pub struct CommitRequest {
    pub writes: Writes,
}

/// Writes the intents of one range. A retry finds its own intents at that timestamp, and returns `Prewritten` before
/// any other check (rule 4).
#[derive(Clone, Debug)]
pub struct PrewriteRequest {
    pub writes: Writes,
    /// The key whose range holds the transaction record. It never changes for a transaction id (rule 8).
    pub anchor: Key,
    /// In the anchor's range, for a one-round commit: the Staging record, which lists the keys of all ranges.
    pub stage: Option<StageRecord>,
    /// True if the intents may be written below reads of their keys. This attempt is then not staged, and the transaction commits
    /// at a timestamp that is fetched while these keys have intents (rule 11).
    pub ignores_pushes: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StageRecord {
    pub keys: Vec<Key>,
}

/// An operation on the transaction record at `anchor`. Each is an idempotent compare-and-set.
#[derive(Clone, Debug)]
pub struct RecordRequest {
    pub txn: TxnId,
    pub anchor: Key,
    pub op: RecordOp,
}

#[derive(Clone, Debug)]
pub enum RecordOp {
    /// Commits a Pending record, or a Staging one of this attempt and timestamp or of an earlier attempt. `at` must not
    /// be below any intent.
    Commit { at: Timestamp, attempt: u32 },
    /// Like `Commit`, and the same entry resolves the intents at `keys`, which are in the anchor's range (rule 60). That entry
    /// may be deferred if the commit `is_acknowledged` to its client.
    CommitAndResolve { at: Timestamp, attempt: u32, keys: Vec<Key>, is_acknowledged: bool },
    /// Makes a missing or Pending record Prepared.
    Prepare,
    /// Copies the decision of a prepared transaction to its record, once its intents are resolved. `None` aborts.
    Conclude { commit_at: Option<Timestamp> },
    /// Aborts an undecided transaction. Returns the resulting record, which may say Committed or Prepared.
    Abort,
    /// Creates or refreshes a Pending record.
    Heartbeat,
    /// Returns the record, after waiting up to `wait` for a decision. If the heartbeats have stopped for `txn_expiry`,
    /// a missing or Pending record is aborted, and a Staging one is returned for the caller to recover.
    Query { wait: Duration },
    /// The verdict of a recovery. It applies only if the record is still Staging with this attempt and timestamp.
    Recover { commit: bool, at: Timestamp, attempt: u32 },
    /// All intents are resolved, so the record may be collected once it is below the GC threshold.
    Forget,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnRecord {
    pub state: TxnState,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnState {
    /// No record, and the transaction is young enough to be alive.
    Missing,
    Pending,
    /// It never expires. The row at its anchor has the decision, if there is one.
    Prepared,
    Staging {
        at: Timestamp,
        attempt: u32,
        keys: Vec<Key>,
    },
    Committed {
        at: Timestamp,
    },
    Aborted,
}

/// Turns the intents of a decided transaction into versions, or removes them. The decision must be applied at the
/// anchor first (rule 2). It is idempotent.
#[derive(Clone, Debug)]
pub struct ResolveRequest {
    pub txn: TxnId,
    /// `None` removes the intents.
    pub commit_at: Option<Timestamp>,
    pub keys: ResolveKeys,
}

#[derive(Clone, Debug)]
pub enum ResolveKeys {
    These(Vec<Key>),
    /// Every intent of the transaction in this span of the range: for transactions of very many keys.
    Within(Span),
}

/// The check of transaction recovery (rule 1): do the intents of `txn` exist at `at`? An absent key is fenced first, by
/// raising its timestamp cache.
#[derive(Clone, Debug)]
pub struct CheckKeysRequest {
    pub txn: TxnId,
    pub at: Timestamp,
    pub keys: Vec<Key>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckKeysReply {
    AllPresent,
    Absent {
        key: Key,
    },
    /// A version of the transaction exists, so it has committed (rule 2).
    Committed {
        at: Timestamp,
    },
}

// ---- administration ----

#[derive(Clone, Debug)]
pub enum AdminRequest {
    Describe,
    /// Gives the range's keys from `at` on to `right`. A retry returns the current descriptors.
    Split {
        at: Key,
        right: RangeId,
        right_replicas: Vec<ReplicaId>,
    },
    ChangeReplicas {
        add: Vec<ReplicaDescriptor>,
        remove: Vec<ReplicaId>,
    },
    TransferLeader {
        to: NodeId,
    },
    /// Measures the range's size and finds its middle key.
    Measure,
    /// Estimates the size of these spans within the range.
    Estimate {
        spans: Vec<Span>,
    },
    /// Computes a checksum of the versions above the GC threshold, at this replica's applied index.
    Checksum,
    /// Removes part of a span that is permanently unreachable above `threshold` (rule 35), and raises the GC threshold to
    /// `threshold`. The caller continues at [`AdminReply::Cleared::until`].
    Clear {
        span: Span,
        threshold: Timestamp,
    },
    /// Raises the GC threshold to a value that is valid only for the keys `within`. It fails if the range has other keys, or
    /// takes part in a merge (rule 42).
    RaiseGcThreshold {
        within: Span,
        threshold: Timestamp,
    },
    /// To any replica: returns its checksum for this consistency check (`ranges/evaluate/consistency.rs`).
    Comparison {
        id: u64,
    },
    /// To a replica: it differs from the majority, and must quarantine itself.
    MarkDamaged {
        replica: ReplicaId,
        why: String,
    },
    /// Starts a consistency check, which reads the whole range. A repetition with the same `id` returns its progress.
    Compare {
        id: u64,
    },
    Merge(MergeStep),
    /// Makes the split at the range's start sticky, so that it is not merged when it is small.
    KeepApart,
    /// Clears the sticky bit.
    LetMerge,
    /// Separates the range's keys in `spans` from its other keys. The side without the range's lowest key becomes `right`. If one
    /// side has no keys, as in a retry, nothing changes. The response has the current descriptors.
    SplitOff {
        spans: SpanSet,
        right: RangeId,
        right_replicas: Vec<ReplicaId>,
    },
}

/// An idempotent step of a merge, in which the left range subsumes the right one (see `ranges/format/merging.rs`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MergeStep {
    /// To the right range, first: returns `Quiet` unless `Freeze` would fail, because of recent use or a sticky split.
    Consider { quiet: Duration },
    /// To the left range: records the attempt. The response is its descriptor.
    Begin { right: Key, right_epoch: Epoch, attempt: u64 },
    /// To the right range, which then serves nothing. It fails if the epoch is not `epoch`, or, with `quiet`, if the
    /// range was used within that time or its split is sticky. Without `quiet` the range may hold locks, if the same node
    /// leads `left`.
    Freeze { left: RangeId, left_start: Key, epoch: Epoch, quiet: Option<Duration>, attempt: u64 },
    /// To any replica: flushes its applied state, which must have reached this epoch.
    Settle { epoch: Epoch },
    /// To the left range: subsumes the right one. Nothing may then be written at or below `low_water` in its spans.
    Subsume { right: RangeDescriptor, low_water: Timestamp, attempt: u64 },
    /// To the left range: cancels the attempt.
    Cancel { attempt: u64 },
    /// To the right range, after a cancellation: unfreezes it. `epoch` is the one under which it was to be frozen.
    Thaw { epoch: Epoch, attempt: u64 },
    /// To the left range, last: clears its merge state.
    Forget { attempt: u64 },
}

#[derive(Clone, Debug)]
pub enum AdminReply {
    Descriptors(Vec<RangeDescriptor>),
    Done,
    /// The range is idle and may be merged.
    Quiet {
        range: RangeDescriptor,
        bytes: u64,
    },
    Checksum {
        applied: u64,
        hash: u64,
    },
    /// `middle` is a split key that gives halves of similar size, if there are at least two rows.
    Measured {
        bytes: u64,
        versions: u64,
        middle: Option<Key>,
    },
    Estimated {
        bytes: u64,
    },
    /// The span is cleared below `until`, which may be its end.
    Cleared {
        versions: u64,
        until: Key,
    },
    /// `None` while the checksum is being computed.
    Comparison {
        hash: Option<u64>,
    },
    /// The check is still running.
    Comparing,
    Compared {
        /// The replicas that agree with a majority of the voters.
        agree: Vec<ReplicaId>,
        /// The replicas that differ, and are quarantined.
        differ: Vec<ReplicaId>,
        /// The replicas that did not respond or are behind.
        silent: Vec<ReplicaId>,
    },
    /// False if there was no such attempt, because it has succeeded or was ended by another node.
    Canceled {
        was_open: bool,
    },
}
