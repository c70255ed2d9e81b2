//! The encoding of range requests. The tags below are the format: add new ones, and never change one.

use super::wire::{wire_enum, wire_protobuf, wire_struct};
use crate::branch::Layer;
use crate::prepared::StoreLocks;
use crate::range::*;

wire_struct!(RangeDescriptor { id, epoch, spans, replicas });
wire_struct!(ReplicaDescriptor { node, replica, role });
wire_enum!(ReplicaRole {
    1 => Voter,
    2 => Learner,
});

wire_struct!(RangeRequest { range, epoch, body });
// `get.rs` has the tags of a get. 11 and 25 are retired.
wire_enum!(RangeBody {
    1 => Read(request),
    2 => Refresh(request),
    3 => ReleaseLocks(request),
    4 => CommitOneRange(request),
    5 => Prewrite(request),
    6 => Record(request),
    7 => Resolve(request),
    8 => CheckKeys(request),
    9 => Admin(request),
    10 => KeepLocks(request),
    12 => Close(request),
    13 => SkipLocked(request),
    14 => Sequence(request),
    15 => Export(request),
    20 => Ingest(request),
    21 => PrewriteRun(request),
    24 => Changes(request),
    50 => StoreLocks(request),
    26 => IntendInserts { txn, keys },
    27 => ResolveLater(request),
    29 => IntendDeletes { txn, keys },
    30 => Fence { span, at, txn },
    31 => ClaimWithParents { claim, parents },
} or Get(GetRequest));
wire_enum!(RangeReply {
    1 => Read(reply),
    2 => Refreshed,
    3 => Released,
    4 => Committed { at },
    5 => Prewritten,
    6 => Record(record),
    7 => Resolved,
    8 => Checked(reply),
    9 => Admin(reply),
    10 => Closed { at, index },
    11 => Allocated(allocation),
    12 => Exported(reply),
    17 => Ingested,
    18 => RunPrewritten(outcome),
    13 => Reread(reread),
    14 => FreshValue { timestamp, value },
    40 => FreshLock { timestamp, read },
    21 => Changed(reply),
    22 => Intended(intention),
    23 => LatestValue { value },
});

wire_struct!(ReadRequest { at, txn, reads, lock, bytes_max, layer });
wire_protobuf!(Layer);
wire_enum!(ReadOp {
    1 => Get { key, program },
    2 => Scan(scan),
    3 => Writer { key },
});
wire_struct!(ScanOp { span, reverse, rows_max, program });
wire_struct!(Intention { span, are_keys_free, is_span_free });
wire_struct!(LockSpec { mode, wait, absent_too });
wire_enum!(LockMode {
    1 => KeyShare,
    2 => Share,
    3 => NoKeyUpdate,
    4 => Update,
    5 => AccessShare,
    6 => RowShare,
    7 => RowExclusive,
    8 => ShareUpdateExclusive,
    9 => TableShare,
    10 => ShareRowExclusive,
    11 => Exclusive,
    12 => AccessExclusive,
});
wire_enum!(LockWait {
    1 => Block { timeout },
    2 => NoWait,
    3 => SkipLocked,
});
wire_struct!(ReadReply { results, newer, waited, waits, lock_table, overwritten_at });
wire_struct!(Reread { first, timestamp, second });
wire_struct!(Newer { at, key, by });
wire_struct!(Waits { locks, writers });
wire_struct!(ReadResult { rows, resume, filtered });
wire_struct!(KeyValue { key, value, at });

wire_struct!(SkipLockedRequest { at, txn, mode, candidates, layer });
wire_enum!(Candidates {
    1 => Scan(scan),
    2 => Keys { keys, rows_max },
});

wire_struct!(SequenceRequest { key, options, count });
wire_struct!(SequenceOptions { start, increment, min, max, cycle });
wire_struct!(SequenceState { last_value, is_called });
wire_struct!(Allocation { state, count });

wire_struct!(IngestRequest { at, run, is_inherited });
wire_struct!(PrewriteRunRequest { txn, at, attempt, anchor, unchanged_since, lock_table, run });
wire_enum!(RunOutcome {
    1 => Accepted,
    2 => Pushed,
    3 => Declined,
});

wire_struct!(ExportRequest { span, after, at, first_key_at });
wire_struct!(ExportReply { versions, resume });
wire_struct!(ExportedVersion { key, at, value });
wire_struct!(ChangesRequest { spans, after, at, first_key_at, stream });
wire_struct!(ChangesReply { changes, resume });
wire_struct!(KeyChange { key, at, old, new });

wire_struct!(CloseRequest { at, further });

wire_struct!(RefreshRequest { txn, spans, from, to });
wire_struct!(ReleaseLocksRequest { txn, keys, weaken });
wire_struct!(KeepLocksRequest { txn, round, within, locks });

wire_struct!(Mutation { key, value, changes_key, must_be_absent, lock_table, seen });
wire_struct!(LockedKey { key, mode, seen, lock_table });
wire_struct!(Writes { txn, at, snapshot, mutations, locked, attempt });
wire_struct!(CommitRequest { writes });
wire_struct!(PrewriteRequest { writes, anchor, stage, ignores_pushes });
wire_struct!(StageRecord { keys });

wire_protobuf!(StoreLocks);
wire_struct!(RecordRequest { txn, anchor, op });
wire_enum!(RecordOp {
    1 => Commit { at, attempt },
    2 => Abort,
    3 => Heartbeat,
    4 => Query { wait },
    5 => Recover { commit, at, attempt },
    6 => Forget,
    10 => Prepare,
    11 => Conclude { commit_at },
    12 => CommitAndResolve { at, attempt, keys, is_acknowledged },
});
wire_struct!(TxnRecord { state });
wire_enum!(TxnState {
    1 => Missing,
    2 => Pending,
    3 => Staging { at, attempt, keys },
    4 => Committed { at },
    5 => Aborted,
    10 => Prepared,
});

wire_struct!(ResolveRequest { txn, commit_at, keys });
wire_enum!(ResolveKeys {
    1 => These(keys),
    2 => Within(span),
});
wire_struct!(CheckKeysRequest { txn, at, keys });
wire_enum!(CheckKeysReply {
    1 => AllPresent,
    2 => Absent { key },
    3 => Committed { at },
});

wire_enum!(AdminRequest {
    1 => Describe,
    2 => Split { at, right, right_replicas },
    3 => ChangeReplicas { add, remove },
    4 => TransferLeader { to },
    5 => Checksum,
    6 => Measure,
    40 => Estimate { spans },
    7 => Clear { span, threshold },
    30 => RaiseGcThreshold { within, threshold },
    8 => Comparison { id },
    9 => MarkDamaged { replica, why },
    10 => Compare { id },
    11 => Merge(step),
    12 => KeepApart,
    13 => LetMerge,
    14 => SplitOff { spans, right, right_replicas },
});
wire_enum!(AdminReply {
    1 => Descriptors(descriptors),
    2 => Done,
    3 => Checksum { applied, hash },
    4 => Measured { bytes, versions, middle },
    40 => Estimated { bytes },
    5 => Cleared { versions, until },
    6 => Comparison { hash },
    7 => Comparing,
    8 => Compared { agree, differ, silent },
    9 => Canceled { was_open },
    10 => Quiet { range, bytes },
});
wire_enum!(MergeStep {
    1 => Begin { right, right_epoch, attempt },
    2 => Freeze { left, left_start, epoch, quiet, attempt },
    3 => Settle { epoch },
    4 => Subsume { right, low_water, attempt },
    5 => Cancel { attempt },
    6 => Thaw { epoch, attempt },
    7 => Forget { attempt },
    8 => Consider { quiet },
});
