//! A differential SQL fuzzer (docs/internals/fuzzing.md).
//!
//! Random statements run on a Cairn server, the *subject*, and on a *reference*: PostgreSQL, or Cairn with its
//! optimiser or its fast paths off. A difference is shrunk to a short script. The fuzzer is an ordinary client and
//! shares no code with the server.
#![expect(clippy::disallowed_methods, reason = "a client of real servers uses the real clock and runtime")]

mod binary;
mod campaign;
mod compare;
mod generate;
mod pair;
mod session;
mod shrink;
mod sql;
mod statement;

pub use campaign::{Finding, Options, Report, run};
pub use pair::Reference;
pub use session::Error;
