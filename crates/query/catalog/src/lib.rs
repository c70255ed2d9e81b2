//! The catalog: descriptors of all schema objects, their storage, and snapshots of them.
//!
//! The catalog is stored as rows in the system range, which ordinary transactions read and write. A [`Catalog`] is a
//! decoded snapshot at one version, shared by all sessions of a node. Every timestamp from the oracle comes with the
//! catalog version that holds at it, so a node knows without a further message whether its snapshot is current.
//!
//! * [`Descriptor`]: one object. [`StoredExpr`] and [`StoredQuery`] are the expressions and queries in it.
//! * [`Catalog`]: lookups by name and OID, the dependency graph, and the reads that a plan depends on.
//! * [`Principal`]: what a role may do. A [`Requirement`] is a privilege that a statement needs.
//! * [`CatalogCache`]: a node's snapshots, loaded incrementally. [`rows`] has the keys.
//! * [`Deparser`]: stored expressions, queries and object names as SQL text.
//! * [`UsedTables`]: the tables that a transaction used, checked when its commit timestamp moves.
//! * [`SqlError`]: the error type of the whole SQL layer.
//!
//! `docs/internals/catalog.md` describes the design.

mod bootstrap;
pub mod builtin;
pub mod cluster_version;
mod deparse;
mod descriptor;
mod error;
mod format;
mod guard;
mod load;
pub mod locale;
mod lsn;
pub mod quote;
pub mod rows;
pub mod sequence;
mod snapshot;
mod system_column;
pub mod temporary;
pub mod testing;
pub mod tsv;

pub use bootstrap::{bootstrap, public_schema, public_schema_acl, superuser};
pub use builtin::virtual_relations;
pub use deparse::{Deparser, action_keywords};
pub use descriptor::min_version::SHARDED_SINCE;
pub use descriptor::*;
pub use error::{NO_QUORUM, Notice, Retry, SCHEMA_CHANGED, Severity, SqlError, SqlFailure, SqlResult, TRY_AGAIN};
pub use guard::{Recorded, TableModes, TableUse, UsedTables};
pub use load::{CatalogCache, Converter, record_changes};
pub use lsn::Lsn;
pub use snapshot::{
    Catalog, CatalogDefinitions, CatalogReads, Named, Principal, Protection, Published, RequiredColumns, Requirement,
    RoleUse, SearchPath,
};
pub use system_column::SystemColumn;

/// A hash map whose iteration order is the same in every run.
pub type Map<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;
