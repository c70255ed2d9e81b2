//! A fuzzer of concurrent sessions (docs/internals/testing.md).
//!
//! A seed gives a *script*: a schema, and the interleaved steps of two or three sessions. Running it gives a *history*
//! of requests and responses, which a *model* checks. A script that fails is shrunk. The fuzzer is an ordinary client
//! and shares no code with the server.
//!
//! A routine, a scan or a schema change can pause at a *gate*, an advisory lock that a control session holds until a
//! later step. A seed does not fix which of two released sessions runs first, so a finding may need several runs.
//!
//! It does not cover needless waits, deadlocks, the effects of triggers, COPY, the extended protocol, roles, large tables, write skew
//! or failures of nodes. It also reports `commit-order`, a difference from PostgreSQL (docs/reference/compatibility.md), and 40001 at
//! READ COMMITTED on an overloaded machine (protocol.md, rule 22).
//!
//! After a change of the model or the generator, run the fuzzer on PostgreSQL 15, where it must find nothing. That
//! needs a superuser, and a `max_prepared_transactions` of at least 3.
#![expect(clippy::disallowed_methods, reason = "a client of real servers uses the real clock and runtime")]

mod campaign;
mod connection;
mod database;
mod generate;
mod history;
mod model;
mod schedule;
mod script;
mod shrink;
mod violation;

pub use campaign::{Length, Options, Report, Round, run};
pub use connection::Error;
pub use generate::Feature;
pub use violation::{Symptom, Violation};
