//! Sessions and the statements that they run. Each module uses only those below it in this list.
//!
//! * `background`: the kinds of jobs, and their runner.
//! * [`session`]: one connection, in the terms of the wire protocol.
//! * `commands`: statements without a plan, such as SET, COPY and EXPLAIN.
//! * `routines`: SQL and PL/pgSQL functions, procedures and triggers.
//! * `statement`: the one runner of statements, with transaction blocks, portals and retries.
//! * `functions`: built-in functions that need the session, the catalog or the cluster.
//! * [`system_views`]: the rows of `pg_catalog`, `information_schema` and `cairn`.
//! * [`services`]: what the sessions of a node share, and how they reach other nodes.
//! * `prepared`: parsed statements, their plans, and the statement cache.
//! * [`monitor`]: statement statistics, table usage, and the names of keys.
//! * [`ddl`]: statements that change the catalog.
//! * `settings`: configuration parameters.

mod background;
mod commands;
pub mod ddl;
mod functions;
pub mod fuzzing;
pub mod monitor;
mod prepared;
mod routines;
pub mod services;
pub mod session;
mod settings;
mod statement;
pub mod system_views;

pub use catalog::{NO_QUORUM, Retry, Severity, SqlError, SqlFailure, SqlResult};
