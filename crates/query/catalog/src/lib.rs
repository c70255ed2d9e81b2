//! The catalog: descriptors of all schema objects, and snapshots of them.
//!
//! A [`Catalog`] is a decoded snapshot at one version, shared by all sessions of a node. This crate knows no transactions:
//! `catalog_store` reads and writes the rows in which descriptors are stored.
//!
//! * [`Descriptor`]: one object. [`StoredExpr`] and [`StoredQuery`] are the expressions and queries in it.
//! * [`Catalog`]: lookups by name and OID, the dependency graph, and the reads that a plan depends on.
//! * [`Principal`]: what a role may do. A [`Requirement`] is a privilege that a statement needs.
//! * [`Deparser`]: stored expressions, queries and object names as SQL text.
//! * [`upgrade`]: the descriptors of older releases.
//!
//! `docs/internals/catalog.md` describes the design.

mod body_text;
pub mod builtin;
mod deparse;
mod descriptor;
mod format;
pub mod generated_name;
mod initial;
pub mod locale;
mod lsn;
pub mod quote;
mod server_version;
mod snapshot;
pub mod sql_json;
mod system_column;
mod table_use;
pub mod testing;
pub mod tsv;
pub mod upgrade;

pub use body_text::BodyText;
pub use builtin::virtual_relations;
pub use deparse::{Deparser, action_keywords};
pub use descriptor::*;
pub use initial::{public_schema, public_schema_acl, superuser};
pub use lsn::Lsn;
pub use server_version::ServerVersion;
pub use snapshot::{
    Catalog, CatalogDefinitions, CatalogReads, ColocationGroup, DescriptorSet, KeyLimits, LeadingColumn, Mark,
    NameMatch, Named, NotNull, Principal, Protection, Published, RequiredColumns, Requirement, RoleUse, RowTracer,
    SearchPath, ValueEncoding, check_job_count, check_other_nodes, converts_to_json,
};
pub use system_column::SystemColumn;
pub use table_use::{TableUse, TableUses};

/// A hash map whose iteration order is the same in every run.
pub type Map<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;
