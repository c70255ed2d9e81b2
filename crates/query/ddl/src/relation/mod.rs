//! The parts of a relation's descriptor, and the work on its existing rows. The statements on tables, indexes, views and
//! types are built from these.

pub mod checks;
pub mod columns;
pub mod foreign_keys;
pub mod generated;
pub mod incremental;
pub mod index;
pub mod inheritance;
pub mod not_null;
pub mod partitions;
pub mod proof;
pub mod rewrite;
pub mod row_type;
pub mod sequences;
pub mod stored_calls;
pub mod tenant_layout;
pub mod tenant_members;
pub mod triggers;
pub mod whole_row;
