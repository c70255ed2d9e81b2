//! The requests of a driver to a cluster. A client sends them as the parameter of `BACKUP PROTOCOL $1`.
//!
//! Every request but [`Call::Start`] can be repeated, at any node. Field numbers are the format: add new ones, and
//! never change one.

use bytes::Bytes;
use env::BoxFuture;
use jobs::{Job, JobError, Lease};
use prost::Message;
use sqlstate::{SqlError, SqlResult};

use crate::archive::{DataFile, Delta, Layer, Manifest};
use crate::selection::scope::Scope;

/// How a driver reaches the cluster.
pub trait Cluster: Send + Sync {
    /// Returns the encoded response.
    fn call<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, SqlResult<Bytes>>;

    /// Lets the node that has the rows write a file itself. `None` if it cannot.
    fn delegate<'a>(&'a self, _backup: &'a str, _pack: &'a Pack) -> BoxFuture<'a, Option<Written>> {
        Box::pin(async move { None })
    }

    /// The most files that are written at once.
    fn parallel_files(&self) -> usize {
        4
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Request {
    #[prost(message, required, tag = "1")]
    pub lease: Lease,
    #[prost(oneof = "Call", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13")]
    pub call: Option<Call>,
}

/// Each comment names the response.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Call {
    /// [`Started`]. Creates a job whose lease the client holds.
    #[prost(message, tag = "2")]
    Start(Start),
    /// [`Job`]. Stores the progress, from 0 to 1, and renews a client's lease.
    #[prost(float, tag = "3")]
    Report(f32),
    /// [`Job`]. Fails the job.
    #[prost(message, tag = "4")]
    Abort(JobError),
    /// [`ActiveJobs`].
    #[prost(message, tag = "5")]
    ListJobs(()),
    /// [`BackupPlan`]. Protects the history that the backup reads.
    #[prost(message, tag = "6")]
    PlanBackup(PlanBackup),
    /// [`Packed`].
    #[prost(message, tag = "7")]
    Pack(Pack),
    /// [`Job`].
    #[prost(message, tag = "8")]
    FinishBackup(FinishBackup),
    /// [`RestorePlan`]. Allocates the new ids.
    #[prost(message, tag = "9")]
    PlanRestore(Selection),
    /// Empty.
    #[prost(message, tag = "10")]
    Load(Load),
    /// [`Job`]. Stores a checkpoint.
    #[prost(message, tag = "11")]
    Advance(Position),
    /// [`Job`]. Creates the restored objects and ends the job, in one transaction.
    #[prost(message, tag = "12")]
    Publish(Selection),
    /// Empty.
    #[prost(message, tag = "13")]
    Link(LinkStorages),
}

pub(crate) fn decode<M: Message + Default>(bytes: Bytes) -> SqlResult<M> {
    M::decode(bytes)
        .map_err(|_| SqlError::new(sqlstate::PROTOCOL_VIOLATION, "malformed message of the backup protocol"))
}

#[derive(Clone, PartialEq, Message)]
pub struct Start {
    #[prost(bool, tag = "1")]
    pub is_restore: bool,
    #[prost(string, tag = "2")]
    pub description: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct Started {
    #[prost(message, required, tag = "1")]
    pub job: Job,
    /// The value of the statement's AS OF SYSTEM TIME.
    #[prost(fixed64, optional, tag = "2")]
    pub as_of: Option<u64>,
    /// The database of the client's session.
    #[prost(string, tag = "3")]
    pub database: String,
}

/// The field number 4 is reserved.
#[derive(Clone, PartialEq, Message)]
pub struct ActiveJobs {
    #[prost(fixed64, tag = "1")]
    pub cluster: u64,
    #[prost(uint64, repeated, tag = "2")]
    pub jobs: Vec<u64>,
    #[prost(uint64, tag = "3")]
    pub now_ms: u64,
    /// One of the jobs is a restore.
    #[prost(bool, tag = "5")]
    pub is_restoring: bool,
    /// When each of the jobs was created.
    #[prost(btree_map = "uint64, uint64", tag = "6")]
    pub created_ms: std::collections::BTreeMap<u64, u64>,
    /// Zero from a node that does not know this field.
    #[prost(uint32, tag = "7")]
    pub cluster_version: u32,
    /// True if the store of the responding node is encrypted.
    #[prost(bool, tag = "8")]
    pub is_encrypted: bool,
}

// ---- backup ----

#[derive(Clone, PartialEq, Message)]
pub struct PlanBackup {
    #[prost(fixed64, optional, tag = "1")]
    pub as_of: Option<u64>,
    /// The timestamp of the previous backup. The new one continues from there if the cluster still has the history.
    #[prost(fixed64, optional, tag = "2")]
    pub previous_at: Option<u64>,
    /// The name of the previous backup, if an increment is wanted.
    #[prost(string, optional, tag = "3")]
    pub parent: Option<String>,
    /// The id of the job that made the previous backup.
    #[prost(uint64, tag = "4")]
    pub parent_job: u64,
    /// When that job was created, or zero if that is unknown.
    #[prost(uint64, tag = "5")]
    pub parent_job_created_ms: u64,
    /// The driver knows [`Manifest::deltas`]. That of an older release would drop them from the plan.
    #[prost(bool, tag = "6")]
    pub accepts_deltas: bool,
    /// [`BackupOptions::exclude`](crate::BackupOptions::exclude).
    #[prost(string, repeated, tag = "7")]
    pub exclude: Vec<String>,
    /// [`Manifest::excluded`] of the previous backup.
    #[prost(uint32, repeated, tag = "8")]
    pub parent_excluded: Vec<u32>,
}

/// The state of a backup in progress. It is also the content of the file `progress`.
#[derive(Clone, PartialEq, Message)]
pub struct BackupPlan {
    /// With the files that are written so far.
    #[prost(message, required, tag = "1")]
    pub manifest: Manifest,
    /// What remains to be exported.
    #[prost(message, repeated, tag = "2")]
    pub tasks: Vec<Task>,
    /// The initial sum of [`Task::bytes`].
    #[prost(uint64, tag = "3")]
    pub total_bytes: u64,
}

/// The part of one layer that was in one span of a range when the backup was planned.
#[derive(Clone, PartialEq, Message)]
pub struct Task {
    #[prost(enumeration = "Layer", tag = "1")]
    pub layer: i32,
    #[prost(message, repeated, tag = "2")]
    pub spans: Vec<KeySpan>,
    /// Set if the first span starts at a key whose versions from this timestamp on are in an earlier file.
    #[prost(fixed64, optional, tag = "3")]
    pub superseded_at: Option<u64>,
    /// The leader of the range.
    #[prost(uint64, optional, tag = "4")]
    pub node: Option<u64>,
    /// An estimate of the remaining size, for the progress.
    #[prost(uint64, tag = "5")]
    pub bytes: u64,
    /// For a base layer, the deltas of the storages in the spans.
    #[prost(message, repeated, tag = "6")]
    pub deltas: Vec<Delta>,
}

#[derive(Clone, PartialEq, Message)]
pub struct KeySpan {
    #[prost(bytes = "bytes", tag = "1")]
    pub start: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub end: Bytes,
}

/// Exports one block from the start of a task.
#[derive(Clone, PartialEq, Message)]
pub struct Pack {
    #[prost(message, required, tag = "1")]
    pub task: Task,
    #[prost(fixed64, tag = "2")]
    pub since: u64,
    #[prost(fixed64, tag = "3")]
    pub at: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Packed {
    #[prost(bytes = "bytes", tag = "1")]
    pub block: Bytes,
    /// The layer and the key bounds. `None` if there were no versions.
    #[prost(message, optional, tag = "2")]
    pub file: Option<DataFile>,
    #[prost(message, optional, tag = "3")]
    pub rest: Option<Task>,
}

/// A [`Packed`] whose block is stored.
#[derive(Clone, PartialEq, Message)]
pub struct Written {
    #[prost(message, optional, tag = "1")]
    pub file: Option<DataFile>,
    #[prost(message, optional, tag = "2")]
    pub rest: Option<Task>,
}

#[derive(Clone, PartialEq, Message)]
pub struct FinishBackup {
    /// The timestamp to protect for the next increment.
    #[prost(fixed64, tag = "1")]
    pub at: u64,
    #[prost(uint64, tag = "2")]
    pub hold_ms: u64,
    /// The job whose protection is no longer needed.
    #[prost(uint64, optional, tag = "3")]
    pub previous_job: Option<u64>,
    #[prost(string, tag = "4")]
    pub result: String,
    /// The jobs of all earlier backups. If backups have overlapped, several of them may still have a protection.
    #[prost(uint64, repeated, tag = "5")]
    pub earlier_jobs: Vec<u64>,
}

// ---- restore ----

/// What to restore. The field number 7 is reserved.
#[derive(Clone, PartialEq, Message)]
pub struct Selection {
    /// The blocks of the backup's catalog, the base layer first.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub catalog: Vec<Bytes>,
    #[prost(fixed64, tag = "2")]
    pub at: u64,
    #[prost(message, required, tag = "3")]
    pub scope: Scope,
    /// [`Manifest::cluster_version`].
    #[prost(uint32, tag = "4")]
    pub cluster_version: u32,
    /// [`Manifest::cluster`].
    #[prost(fixed64, tag = "5")]
    pub cluster: u64,
    /// Set if that cluster may be only a copy of this other one.
    #[prost(fixed64, optional, tag = "6")]
    pub original: Option<u64>,
    /// [`Manifest::excluded`].
    #[prost(uint32, repeated, tag = "8")]
    pub excluded: Vec<u32>,
    /// For a whole cluster, the deltas of the chain. Only such a restore has both a branch and its parent.
    #[prost(message, repeated, tag = "9")]
    pub deltas: Vec<Delta>,
}

#[derive(Clone, PartialEq, Message)]
pub struct RestorePlan {
    /// Sorted by the old storage id.
    #[prost(message, repeated, tag = "1")]
    pub relocations: Vec<Relocation>,
    /// The user-defined types that get new OIDs, by the OIDs of their defining objects.
    #[prost(btree_map = "uint32, uint32", tag = "2")]
    pub types: std::collections::BTreeMap<u32, u32>,
    /// Where an earlier run of the job stopped.
    #[prost(message, required, tag = "3")]
    pub position: Position,
    /// The new OIDs for [`Relocation::oids`] and [`Relocation::kept_oids`], by defining object. It is a permutation.
    #[prost(btree_map = "uint32, uint32", tag = "4")]
    pub objects: std::collections::BTreeMap<u32, u32>,
}

/// Where the rows of one relation go.
#[derive(Clone, PartialEq, Message)]
pub struct Relocation {
    #[prost(uint64, tag = "1")]
    pub old_storage: u64,
    /// In a restore, the id of a branch's storage asks the driver to link it to the source of its delta.
    #[prost(uint64, tag = "2")]
    pub new_storage: u64,
    /// The indexes that the relation has at the restored time.
    #[prost(uint64, repeated, tag = "3")]
    pub indexes: Vec<u64>,
    /// Its values may hold type OIDs.
    #[prost(bool, tag = "4")]
    pub has_user_types: bool,
    /// For the large objects of a database that is restored by itself: the cluster's OID for each of the backup's roles that
    /// it has. Otherwise empty.
    #[prost(btree_map = "uint32, uint32", tag = "5")]
    pub roles: std::collections::BTreeMap<u32, u32>,
    #[prost(message, optional, tag = "6")]
    pub oids: Option<OidColumns>,
    #[prost(message, optional, tag = "7")]
    pub kept_oids: Option<KeptOids>,
}

/// Where the rows of a relation hold another cluster's OIDs that cannot be replaced. A row that needs a new OID fails the restore.
#[derive(Clone, PartialEq, Message)]
pub struct KeptOids {
    /// The part of the schema that the error names.
    #[prost(string, tag = "1")]
    pub obstacle: String,
    #[prost(uint32, repeated, tag = "2")]
    pub columns: Vec<u32>,
    /// `None` if the OIDs cannot be read from a stored row, so that every row fails.
    #[prost(message, optional, tag = "3")]
    pub primary_key: Option<OidKey>,
}

/// Where the entries of a relation hold values of `regclass` and similar types, which are replaced.
#[derive(Clone, PartialEq, Message)]
pub struct OidColumns {
    #[prost(uint32, repeated, tag = "1")]
    pub columns: Vec<u32>,
    #[prost(message, repeated, tag = "2")]
    pub keys: Vec<OidKey>,
    /// If set, a value outside its row fails the restore, because it would keep its OIDs. It is the table's name.
    #[prost(string, optional, tag = "3")]
    pub refused_table: Option<String>,
}

/// The key of an index, up to the last part that is replaced.
#[derive(Clone, PartialEq, Message)]
pub struct OidKey {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(message, repeated, tag = "2")]
    pub parts: Vec<KeyPart>,
}

#[derive(Clone, PartialEq, Message)]
pub struct KeyPart {
    /// The OID of a built-in type with the same encoding.
    #[prost(uint32, tag = "1")]
    pub ty: u32,
    #[prost(bool, tag = "2")]
    pub descending: bool,
    #[prost(bool, tag = "3")]
    pub nulls_first: bool,
    #[prost(bool, tag = "4")]
    pub is_replaced: bool,
}

/// The driver divides a restore into phases, which run one after another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Position {
    #[prost(uint64, tag = "1")]
    pub phase: u64,
    /// The number of the phase's first files that are loaded.
    #[prost(uint64, tag = "2")]
    pub files: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Load {
    #[prost(bytes = "bytes", tag = "1")]
    pub block: Bytes,
    #[prost(fixed64, tag = "2")]
    pub at: u64,
    /// With the relocations that concern the block, and its phase.
    #[prost(message, required, tag = "3")]
    pub plan: RestorePlan,
    /// The versions up to this timestamp are skipped.
    #[prost(fixed64, optional, tag = "4")]
    pub after: Option<u64>,
    /// If there are any, only the rows of their sources are loaded, as rows of their storages. Sorted by source.
    #[prost(message, repeated, tag = "5")]
    pub deltas: Vec<Delta>,
    /// The storages were empty before this phase, as they are before phase 0.
    #[prost(bool, tag = "6")]
    pub is_first: bool,
}

/// Makes restored storages inherit the rows that their sources have now.
#[derive(Clone, PartialEq, Message)]
pub struct LinkStorages {
    #[prost(uint64, tag = "1")]
    pub phase: u64,
    /// With the new storage ids.
    #[prost(message, repeated, tag = "2")]
    pub deltas: Vec<Delta>,
}
