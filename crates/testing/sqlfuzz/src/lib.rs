//! A differential SQL fuzzer (docs/internals/testing.md).
//!
//! Random statements run on a Cairn server, the *subject*, and on a *reference*: PostgreSQL, or Cairn with its
//! optimiser or its fast paths off. A difference is shrunk to a short script. The fuzzer is an ordinary client and
//! shares no code with the server.
//!
//! It does not cover COPY, templates, role memberships, column privileges, several owners, most cursors and deferred constraints, or
//! functions that its generator does not name. About once in 15,000 statements it reports a needless error of privileges
//! (docs/reference/known-faults.md).
//!
//! # What SQL leaves open
//!
//! * Rows are compared as multisets unless ORDER BY is total.
//! * 1.0 and 1.00 count as equal in statements that group, sort or deduplicate, and so do caseless `x` and `X`.
//! * An error that an unguarded operation may raise makes its statement inconclusive. So does a unique violation that
//!   depends on the order of updates.
//! * In multi-row writes any two data, constraint or policy errors match. An error never matches success.
//! * A function that writes may be called for fewer rows than on the reference, but for no other row and no more often.
//! * 0A000 and 53200 are only counted. An error of class XX, a lost connection or a minute without a response is always
//!   a finding.
//!
//! # Faults of the reference
//!
//! PostgreSQL 15 skips the sort on a column that WHERE fixes, even if grouping sets make it NULL. It can prune a
//! default partition wrongly under an OR, and cannot add a column to a partitioned table and set it NOT NULL in one
//! statement. Its PL/pgSQL keeps stale plans after a column's type has changed. The fuzzer recognises only the last.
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
