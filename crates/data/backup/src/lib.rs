//! Backup and restore, and the copies and branches of databases.
//!
//! A *driver* moves files between an [`Archive`] and a cluster. It runs as a job on a node if the archive is a URL, and
//! in the command line if it is a folder on the client's machine. Either way it reaches the cluster only through the
//! stateless requests of [`protocol`], so it can continue at another node at any time.
//!
//! ```text
//!   archive ◄── files ──► driver ◄── protocol ──► service ──► Export requests, transactions
//!                                                    └─ selection: the descriptors that a restore creates
//! ```
//!
//! `docs/internals/decisions/0042-backup.md` describes the format and its alternatives.

mod archive;
mod block;
mod delta;
mod detach;
pub mod driver;
mod kinds;
mod options;
pub mod protocol;
mod relocation;
mod selection;
mod service;
mod time;
mod upgrade;

pub use archive::{Access, Archive, BackupSummary, RestorePoint, SourceCluster};
pub use detach::DETACH;
pub use kinds::{BackupDetails, RestoreDetails, SCHEDULE, job_kinds};
pub use options::{BackupOptions, passphrase_required};
pub use selection::scope::Scope;
pub use service::{Branch, Caller, Peers, RangeSpan, Service, Template, copy_database, pause_row_ttl};
pub use time::format_timestamp;
