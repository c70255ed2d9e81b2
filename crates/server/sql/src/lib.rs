//! Sessions and the statements that they run. Each module uses only those below it in this list.
//!
//! * `background`: the kinds of jobs, and their runner.
//! * [`session`]: one connection, in the terms of the wire protocol.
//! * `commands`: statements without a plan, such as SET, COPY and EXPLAIN.
//! * `routines`: SQL and PL/pgSQL functions, procedures and triggers.
//! * `statement`: the one runner of statements, with transaction blocks, portals and retries.
//! * `session_functions`: built-in functions that need the session, the catalog or the cluster.
//! * `server_views`: the system views that show the state of the server.
//! * [`services`]: what the sessions of a node share, and how they reach other nodes.
//! * `prepared`: parsed statements, their plans, and the statement cache.
//! * [`monitor`]: statement statistics, table usage, and the names of keys.
//! * `settings`: configuration parameters.
//!
//! DDL is in the crate `ddl`, and the views of the catalog are in `system_views`.
//!
//! The public asynchronous functions return boxed futures, so their code is generated here and not in each caller's crate.

mod background;
mod commands;
pub mod fuzzing;
pub mod monitor;
mod prepared;
mod routines;
mod server_views;
pub mod services;
pub mod session;
mod session_functions;
mod session_memory;
mod settings;
mod statement;

pub use sqlstate::{NO_QUORUM, Retry, Severity, SqlError, SqlFailure, SqlResult};
