//! Sessions and the statements that they run.
//!
//! * [`session`]: one connection: its transaction block, settings, prepared statements and portals.
//! * [`ddl`]: statements that change the catalog.
//! * [`system_views`]: the rows of `pg_catalog`, `information_schema` and `cairn`.
//! * [`services`]: what the sessions of a node share.

pub mod ddl;
mod functions;
pub mod services;
pub mod session;
pub mod system_views;

pub use catalog::{NO_QUORUM, Retry, Severity, SqlError, SqlFailure, SqlResult};
