//! Requests to one range, answered by its leader.

mod sequence;

use std::time::Duration;

use bytes::Bytes;
use keyspace::{Epoch, Key, NodeId, RangeId, ReplicaId, Span, Timestamp, TxnId};

pub use self::sequence::{Allocation, SequenceOptions, SequenceRequest, SequenceState};
use crate::KvResult;

/// Where a range lies and who holds it. The range itself is the only authority on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeDescriptor {
    pub id: RangeId,
    pub epoch: Epoch,
    pub span: Span,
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

/// A request under the descriptor its sender knows.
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
    Refresh(RefreshRequest),
    ReleaseLocks(ReleaseLocksRequest),
    KeepLocks(KeepLocksRequest),
    CommitOneRange(CommitRequest),
    Prewrite(PrewriteRequest),
    Record(RecordRequest),
    Resolve(ResolveRequest),
    CheckKeys(CheckKeysRequest),
    Admin(AdminRequest),
    FollowerRead(FollowerReadRequest),
    Close(CloseRequest),
    SkipLocked(SkipLockedRequest),
    Sequence(SequenceRequest),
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
    /// Whatever was and will ever be committed at or below `at` is applied at `index` of the range's log.
    Closed {
        at: Timestamp,
        index: u64,
    },
    Allocated(Allocation),
}

// ---- reading and locking ----

/// Gets and scans at one timestamp, with or without locks. Repeating it is harmless.
///
/// The leader first raises the read-timestamp cache over everything read, then waits for announced
/// writers and foreign intents at or below `at`, then takes its snapshot, reads, and confirms that it
/// still leads under the same epoch (protocol.md, rule 12).
#[derive(Clone, Debug)]
pub struct ReadRequest {
    pub at: Timestamp,
    /// Who reads: its own intents are visible to it and its own reads do not push its own writes.
    /// `None` for readers outside a transaction, which push everyone (rule 17).
    pub txn: Option<TxnId>,
    pub reads: Vec<ReadOp>,
    /// Lock each key that is returned (for a scan: each row the program lets through).
    pub lock: Option<LockSpec>,
    /// Bytes of rows after which the answer stops and says where to resume.
    pub bytes_max: usize,
}

#[derive(Clone, Debug)]
pub enum ReadOp {
    Get {
        key: Key,
        program: Option<Bytes>,
    },
    Scan(ScanOp),
    /// Who wrote the row that `Get` finds: a row without a value, whose number is the start of its writer.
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
    /// An `expr` push-down program: filter, projection, partial aggregate. The value of a returned row is
    /// then what the program made of it.
    pub program: Option<Bytes>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockSpec {
    pub mode: LockMode,
    pub wait: LockWait,
    /// Lock the keys of `Get`s also where no row is (an INSERT that is about to create it).
    pub absent_too: bool,
}

/// PostgreSQL's four row lock modes, weakest first, then its eight table lock modes in their order. A key is locked in modes
/// of one kind only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockMode {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
    AccessShare,
    RowShare,
    RowExclusive,
    ShareUpdateExclusive,
    TableShare,
    ShareRowExclusive,
    Exclusive,
    AccessExclusive,
}

impl LockMode {
    pub const ALL: [LockMode; 12] = [
        LockMode::KeyShare,
        LockMode::Share,
        LockMode::NoKeyUpdate,
        LockMode::Update,
        LockMode::AccessShare,
        LockMode::RowShare,
        LockMode::RowExclusive,
        LockMode::ShareUpdateExclusive,
        LockMode::TableShare,
        LockMode::ShareRowExclusive,
        LockMode::Exclusive,
        LockMode::AccessExclusive,
    ];

    /// May two transactions hold these two at once?
    pub fn is_compatible_with(self, other: LockMode) -> bool {
        use LockMode::{
            AccessExclusive, AccessShare, Exclusive, KeyShare, NoKeyUpdate, RowExclusive, RowShare, Share,
            ShareUpdateExclusive, TableShare, Update,
        };
        // Of the stronger one, by PostgreSQL's tables ("Explicit Locking").
        let (weaker, stronger) = (self.min(other), self.max(other));
        match stronger {
            KeyShare | Share => true,
            NoKeyUpdate => weaker == KeyShare,
            Update => false,
            AccessShare | RowShare | RowExclusive => true,
            ShareUpdateExclusive => weaker <= RowExclusive,
            TableShare => matches!(weaker, AccessShare | RowShare | TableShare),
            LockMode::ShareRowExclusive => matches!(weaker, AccessShare | RowShare),
            Exclusive => weaker == AccessShare,
            AccessExclusive => false,
        }
    }

    /// What somebody holds who holds both.
    pub fn with(self, other: LockMode) -> LockMode {
        use LockMode::{RowExclusive, ShareRowExclusive, ShareUpdateExclusive, TableShare};
        match (self.min(other), self.max(other)) {
            // The only two of which neither keeps away all that the other does.
            (RowExclusive | ShareUpdateExclusive, TableShare) => ShareRowExclusive,
            (_, stronger) => stronger,
        }
    }

    pub fn includes(self, other: LockMode) -> bool {
        self.with(other) == self
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockWait {
    /// Wait in the key's queue, at most this long if a limit is given.
    Block {
        timeout: Option<Duration>,
    },
    NoWait,
    SkipLocked,
}

#[derive(Clone, Debug, Default)]
pub struct ReadReply {
    /// One for each entry of `reads`, in order; fewer when `bytes_max` cut the answer (the missing ones
    /// were not read and not locked).
    pub results: Vec<ReadResult>,
    /// A locked key has a version above `at`: the newest such version. The locks are held; the statement
    /// must run again at a fresh number above this one (unless its level says 40001).
    pub newer: Option<Newer>,
    /// The request waited for a lock.
    pub waited: bool,
    /// How long it waited, for those who want to see why a statement is slow.
    pub waits: Waits,
    /// The table that holds the locks; see [`LockTableId`].
    pub lock_table: LockTableId,
}

/// Which table of locks it is. They lie in the memory of a range's leader: where another one begins with an empty table it has
/// another number, so that a commit finds out whether a lock was held all along (rule 19). Zero: not held in any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LockTableId(pub u32);

impl LockTableId {
    pub const NONE: LockTableId = LockTableId(0);
}

/// A version that a statement did not know of, and who wrote it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Newer {
    pub at: Timestamp,
    pub key: Key,
    pub by: TxnId,
}

/// Time spent behind others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waits {
    /// For locks.
    pub locks: Duration,
    /// For writers that were about to commit, and for intents.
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
    /// What is left of the scan when a limit cut it.
    pub resume: Option<Span>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    pub key: Key,
    pub value: Bytes,
    /// When this version was committed; for one's own intents the transaction's start.
    pub at: Timestamp,
}

/// Locks the first candidates that are available (protocol.md, rule 38). A row is available if no other transaction has
/// locked it, is writing it, or has changed it above `at`. Only the rows returned count as read at `at`. A repeated request
/// may lock further rows, which are released with the transaction. Requires cluster version 3.
#[derive(Clone, Debug)]
pub struct SkipLockedRequest {
    pub at: Timestamp,
    pub txn: TxnId,
    pub mode: LockMode,
    pub candidates: Candidates,
}

#[derive(Clone, Debug)]
pub enum Candidates {
    /// The reply has one result, as for a scan.
    Scan(ScanOp),
    /// Rows that the transaction has read at `at`. The reply has one result for each key that was tried, in order: a row
    /// without a value if the key was locked.
    Keys { keys: Vec<Key>, rows_max: u64 },
}

/// A read of the past by any replica, leader or not, of a reader outside a transaction and without locks. The answer is
/// the leader's. A replica that cannot give it says so with whatever error, and the leader is to be asked.
#[derive(Clone, Debug)]
pub struct FollowerReadRequest {
    pub read: ReadRequest,
    /// See [`CloseRequest::further`].
    pub further: Timestamp,
}

/// Asks the leader to let nobody commit at or below `at` in the range any more, for ever: what others call a closed
/// timestamp. A number above `at` has been issued. Repeating it is harmless.
#[derive(Clone, Debug)]
pub struct CloseRequest {
    pub at: Timestamp,
    /// Closed up to here if nobody has to be waited for: a number that lies so far back that hardly anybody commits
    /// there.
    pub further: Timestamp,
}

/// Nobody else committed into `spans` in `(from, to]`, and nobody will: the cache is raised to `to` first
/// (rule 14). Else [`KvError::ReadChanged`](crate::KvError::ReadChanged). Repeating it is harmless.
#[derive(Clone, Debug)]
pub struct RefreshRequest {
    pub txn: TxnId,
    pub spans: Vec<Span>,
    pub from: Timestamp,
    pub to: Timestamp,
}

/// Gives up locks and places in queues of a transaction that ended, or rolled back to a savepoint. Locks
/// go by themselves when writes of the transaction are applied or its intents are resolved.
#[derive(Clone, Debug)]
pub struct ReleaseLocksRequest {
    pub txn: TxnId,
    /// `None`: all that the transaction has in this range, and it is over: what it still asks for here, a lock
    /// request that was delayed on its way, is refused with `TxnAborted`.
    pub keys: Option<Vec<Key>>,
    /// Keys that are held in this mode from now on, where they were in a stronger one.
    pub weaken: Vec<(Key, LockMode)>,
}

/// The transaction goes on with these locks only, as far as `within` reaches: it gave up a statement, and cannot know what that had
/// locked already. Places in queues go, too.
#[derive(Clone, Debug)]
pub struct KeepLocksRequest {
    pub txn: TxnId,
    /// Rises with each request of the transaction: a copy that comes late does nothing.
    pub round: u64,
    pub within: Vec<Span>,
    /// With the modes they are held in from now on; in key order.
    pub locks: Vec<(Key, LockMode)>,
}

// ---- committing ----

/// One key's new value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mutation {
    pub key: Key,
    /// `None` deletes.
    pub value: Option<Bytes>,
    /// The row was deleted or a column of one of its keys changed: what KEY SHARE locks guard (rule 20).
    pub changes_key: bool,
    /// Fail with [`KvError::KeyExists`](crate::KvError::KeyExists) if a live version is there.
    pub must_be_absent: bool,
    /// What a statement found out about the key holds because it was locked in this table from then on; if it was lost the
    /// commit fails.
    pub lock_table: LockTableId,
    /// The number up to which the transaction knows the key's versions, in place of [`Writes::snapshot`].
    pub seen: Option<Timestamp>,
}

/// A key that was locked and is not written; validated at commit (rule 19).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockedKey {
    pub key: Key,
    pub mode: LockMode,
    /// The number up to which the transaction knew the key's versions when the lock was granted. A version above it (for
    /// `KeyShare`: one that changes a key) means that the lock was lost in between.
    pub seen: Timestamp,
    /// Where it must have been held all along. Not asked of `KeyShare`, whose only rivals leave a version.
    pub lock_table: LockTableId,
}

/// What prewrites and one-range commits have in common.
#[derive(Clone, Debug)]
pub struct Writes {
    pub txn: TxnId,
    /// The number to commit at; the oracle gave it to this transaction.
    pub at: Timestamp,
    /// The number up to which the transaction knows what it overwrites: a version above it is
    /// [`KvError::WriteTooOld`](crate::KvError::WriteTooOld).
    pub snapshot: Timestamp,
    pub mutations: Vec<Mutation>,
    pub locked: Vec<LockedKey>,
    /// Counts the tries of one transaction to commit; a higher one replaces a lower one.
    pub attempt: u32,
}

/// All of a transaction in one range: final versions in one consensus round, no intents, no record.
///
/// Repeated: waits for its own first attempt, finds its own start number among the versions of its keys
/// and answers `Committed` again (rule 7).
#[derive(Clone, Debug)]
pub struct CommitRequest {
    pub writes: Writes,
}

/// Intents for this range's part of a transaction. Repeated: finds its own intent at that number and
/// answers `Prewritten` before any other check (rule 4).
#[derive(Clone, Debug)]
pub struct PrewriteRequest {
    pub writes: Writes,
    /// The key whose range holds the transaction record; the same for the life of the id (rule 8).
    pub anchor: Key,
    /// When this prewrite's range is the anchor's: stage the record in the same command (one-round
    /// commit). The keys of all ranges are listed.
    pub stage: Option<StageRecord>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StageRecord {
    pub keys: Vec<Key>,
}

/// About the transaction record at `anchor`. Each is a compare-and-set that is repeated without harm.
#[derive(Clone, Debug)]
pub struct RecordRequest {
    pub txn: TxnId,
    pub anchor: Key,
    pub op: RecordOp,
}

#[derive(Clone, Debug)]
pub enum RecordOp {
    /// Pending → Committed (two rounds); so does Staging of this attempt and number, or of an earlier attempt. `at` is not below
    /// the number of any intent.
    Commit { at: Timestamp, attempt: u32 },
    /// Anything undecided → Aborted. Answers with the record as it then is: it may say Committed.
    Abort,
    /// "I am alive": writes or refreshes a Pending record.
    Heartbeat,
    /// What is known. Waits up to `wait` for a decision while the transaction is alive; when it has shown
    /// no sign of life for `txn_expiry` a missing or Pending record is made Aborted; a Staging one is
    /// returned for the asker to recover.
    Query { wait: Duration },
    /// Verdict of a recovery: only if the record still is Staging with this attempt and number.
    Recover { commit: bool, at: Timestamp, attempt: u32 },
    /// All intents are resolved and applied: the record may go once it is below the garbage floor.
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

/// Turns the intents of a decided transaction into versions, or removes them. Only after the decision is
/// applied at the anchor (rule 2). Repeating it is harmless: what is not there is skipped.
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

/// Recovery's question (rule 1): is the intent of `txn` there at a number not above `at`? Each key that is
/// absent is fenced before the answer: its read cache is raised above `at` as a foreign read.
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
    /// A version with the transaction's start number is there: it is committed (rule 2).
    Committed {
        at: Timestamp,
    },
}

// ---- administration ----

#[derive(Clone, Debug)]
pub enum AdminRequest {
    Describe,
    /// Cuts the range in two at `at`, which becomes the first key of `right`. Repeated: answers with the
    /// descriptors as they are.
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
    /// Counts the range; says how large it is and where its middle is.
    Measure,
    /// A hash over the versions at or above the garbage floor, by this replica, at its applied index.
    Checksum,
    /// Removes some of what the range has of a span that nobody can reach above `floor`, nor will again (rule 35). Who
    /// began at or below `floor` writes nothing in the range any more. To be repeated from [`AdminReply::Cleared::until`].
    Clear {
        span: Span,
        floor: Timestamp,
    },
    /// To a replica, leader or not: its checksum of this comparison (`ranges/consistency.rs`).
    Comparison {
        id: u64,
    },
    /// To a replica: its state is not that of the majority, and it is to take part in nothing any more.
    Condemn {
        replica: ReplicaId,
        why: String,
    },
    /// Compares the replicas, which takes as long as it takes to read all of the range. Repeated with the same `id`: how far it is.
    Compare {
        id: u64,
    },
    Merge(MergeStep),
    /// The range was cut off on purpose: it is not merged because it is small.
    KeepApart,
    /// What it was cut off for is gone.
    LetMerge,
}

/// A step of the merge of two neighbours, of which the left one takes the right one in (`ranges/merging.rs` has the whole story).
/// Each can be repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MergeStep {
    /// To the right range, before anything is done for it: it is refused if `Freeze` would be, because somebody has used the
    /// range within that time or it was cut off on purpose. The answer is `Quiet`.
    Consider { quiet: Duration },
    /// To the left range, which answers with its descriptor.
    Begin { right: Key, right_epoch: Epoch, attempt: u64 },
    /// To the right range, which answers nothing from then on. It is refused if its epoch is not `epoch` any more, or, where `quiet` is
    /// given, if somebody has used it within that time or it was cut off on purpose.
    Freeze { left: RangeId, left_start: Key, epoch: Epoch, quiet: Option<Duration>, attempt: u64 },
    /// To a replica, leader or not: makes durable what it has applied, which must be all up to this epoch.
    Settle { epoch: Epoch },
    /// To the left range. `low_water`: nothing may be written at or below it any more where the right range was.
    TakeIn { right: RangeDescriptor, low_water: Timestamp, attempt: u64 },
    /// To the left range: the attempt must not succeed any more.
    Cancel { attempt: u64 },
    /// To the right range, once the attempt is canceled: it goes on alone. `epoch`: the one under which it was to be frozen.
    Thaw { epoch: Epoch, attempt: u64 },
    /// To the left range, at last.
    Forget { attempt: u64 },
}

#[derive(Clone, Debug)]
pub enum AdminReply {
    Descriptors(Vec<RangeDescriptor>),
    Done,
    /// Nobody uses the range, and nothing speaks against a merge.
    Quiet {
        range: RangeDescriptor,
        bytes: u64,
    },
    Checksum {
        applied: u64,
        hash: u64,
    },
    /// `middle`: a row at which a cut leaves both sides about as large, if there are two rows.
    Measured {
        bytes: u64,
        versions: u64,
        middle: Option<Key>,
    },
    /// Nothing is left of the span below `until`, which may be its end.
    Cleared {
        versions: u64,
        until: Key,
    },
    /// `None`: it is being taken.
    Comparison {
        hash: Option<u64>,
    },
    /// To be asked for again.
    Comparing,
    Compared {
        /// They have what a majority of the voters has.
        agree: Vec<ReplicaId>,
        /// They have something else, and are out of use from now on.
        differ: Vec<ReplicaId>,
        /// They did not answer, or are behind.
        silent: Vec<ReplicaId>,
    },
    /// Whether there was such an attempt: else it has succeeded, or others have ended it.
    Canceled {
        was_open: bool,
    },
}
