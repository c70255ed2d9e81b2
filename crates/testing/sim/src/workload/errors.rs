//! The errors that a workload's clients may see. Any other error is a violation.

use sqlstate::SqlError;
use txn::TxnError;

use crate::gateway::Outcome;
use crate::{Fault, World};

/// Faults can make any transaction lose its locks, its outcome or a quorum.
const CAUSED_BY_FAULTS: [&str; 3] =
    [sqlstate::SERIALIZATION_FAILURE, sqlstate::STATEMENT_COMPLETION_UNKNOWN, sqlstate::CANNOT_CONNECT_NOW];

/// The SQLSTATEs that a workload permits, beside those that the injected faults explain.
#[derive(Clone, Copy)]
pub(super) struct PermittedErrors {
    /// The name under which other errors are reported.
    invariant: &'static str,
    states: &'static [&'static str],
}

impl PermittedErrors {
    pub const fn new(invariant: &'static str, states: &'static [&'static str]) -> PermittedErrors {
        PermittedErrors { invariant, states }
    }

    pub fn invariant(self) -> &'static str {
        self.invariant
    }

    /// Reports a violation unless the error is permitted. `request` says what has failed.
    pub fn check_sql(self, world: &World, error: &SqlError, request: &str) {
        let state = error.state();
        tracing::debug!(target: "sim::errors", invariant = self.invariant, "{error}");
        let is_permitted = self.states.contains(&state)
            || CAUSED_BY_FAULTS.contains(&state)
            || state == sqlstate::DISK_FULL && world.had(Fault::LowDisk)
            || is_injected_damage(world, &error.0.message);
        if !is_permitted {
            let detail = error.0.detail.as_ref().map_or_else(String::new, |detail| format!(" ({detail})"));
            world.violation(self.invariant, format!("{error}{detail} in: {request}"));
        }
    }

    /// Like [`PermittedErrors::check_sql`], for a key-value client.
    pub fn check(self, world: &World, error: &TxnError) {
        match error {
            // Unlike a session, such a client does not protect its reads from garbage collection.
            TxnError::SnapshotTooOld { .. } => {}
            // It has the SQLSTATE of a conflict, but such a client uses no schema.
            TxnError::SchemaChanged { .. } => world.violation(self.invariant, error.to_string()),
            _ => self.check_sql(world, &error.clone().into(), "a key-value transaction"),
        }
    }

    /// The result of a transaction that has committed. The error of one that has failed is checked.
    pub fn committed<T>(self, world: &World, outcome: Outcome<T>) -> Option<T> {
        match outcome {
            Outcome::Committed(value) => return Some(value),
            Outcome::Failed(error) => self.check(world, &error),
            Outcome::Unknown => {}
        }
        None
    }
}

/// A bad block reaches a client if no other replica can take over.
pub(super) fn is_injected_damage(world: &World, message: &str) -> bool {
    world.had(Fault::BadBlock) && message.contains("simulated")
}
