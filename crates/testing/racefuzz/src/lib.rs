//! A fuzzer of concurrent sessions (docs/internals/race-fuzzing.md).
//!
//! A seed gives a *script*: a schema, and the interleaved steps of two or three sessions. Running it gives a *history*
//! of requests and responses, which a *model* checks. A script that fails is shrunk. The fuzzer is an ordinary client
//! and shares no code with the server.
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
