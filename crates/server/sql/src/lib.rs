//! Sessions and the statements that they run. Each module uses only those below it in this list.
//!
//! * [`session`]: one connection, in the terms of the wire protocol, or the session of a job.
//! * `commands`: statements without a plan, such as SET, COPY and EXPLAIN.
//! * `routines`: SQL and PL/pgSQL functions, procedures and triggers.
//! * `statement`: the one runner of statements, with transaction blocks, portals and retries.
//!
//! What the sessions of a node share is in the crate `gateway`, and the jobs that drive sessions are in `background`. The one
//! call upwards is REFRESH of an incremental view, through `Server::catch_up_view`.
//!
//! The public asynchronous functions return boxed futures, so their code is generated here and not in each caller's crate.

mod commands;
pub mod fuzzing;
pub mod proto;
mod routines;
pub mod session;
mod statement;

pub use sqlstate::{NO_QUORUM, Retry, Severity, SqlError, SqlFailure, SqlResult};
