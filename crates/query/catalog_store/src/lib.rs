//! The stored catalog: everything about descriptors that needs a transaction.
//!
//! The catalog is stored as rows in the system range, which ordinary transactions read and write. Every timestamp from the
//! oracle comes with the catalog version that holds at it, so a node knows without a further message whether its snapshot is
//! current.
//!
//! * [`rows`] has the keys, and [`bootstrap()`] writes the first rows of a cluster.
//! * [`CatalogCache`]: a node's snapshots, loaded incrementally from what [`record_changes`] has listed.
//! * [`TransactionCatalog`]: what the statements of a session see, and which version each part of that comes from.
//! * [`store_conversions`] rewrites the descriptors of older releases.
//! * [`UsedTables`]: the tables that a transaction used, checked when its commit timestamp moves.
//! * [`schema_diff`]: which changes of a descriptor affect which uses.
//! * [`unlisted_rules`]: the placement rules of storage that no descriptor lists.
//! * [`sequence`] and [`temporary`]: the values of sequences, and the storage of temporary relations.
//!
//! `docs/internals/catalog.md` describes the design.

mod bootstrap;
mod cache;
mod change_log;
mod guard;
mod reader;
pub mod rows;
pub mod schema_diff;
pub mod sequence;
pub mod temporary;
mod transaction;
pub mod unlisted_rules;
mod upgrade;

pub use bootstrap::{LikePostgres, Setup, bootstrap};
pub use cache::{CatalogCache, SchemaAnnouncements};
pub use change_log::record_changes;
pub use guard::{Recorded, TableModes, UsedTables, weak_mode};
pub use transaction::{CatalogMark, TransactionCatalog};
pub use upgrade::store_conversions;
