//! The SQL layer's events in the audit log: committed schema and privilege changes, operator commands, and denials.
//!
//! They are `tracing` events of the target `audit`, which the node writes to its audit file.

mod entry;

use sqlstate::SqlError;

pub use self::entry::{Entry, Event};
use super::{SessionContext, StatementContext};

/// A denied statement can be of any size, and any role can send one.
const DENIED_BYTES_MAX: usize = 4096;

/// Logs a statement if and when its transaction commits.
pub fn at_commit(cx: &StatementContext, event: Event, tag: &str, text: &str) {
    let entry = Entry::new(cx.state(), event, tag, text);
    cx.session.block(|block| block.audit.push(entry));
}

/// Logs a statement whose effect does not depend on its transaction.
pub fn now(cx: &StatementContext, event: Event, tag: &str, text: &str) {
    Entry::new(cx.state(), event, tag, text).write(&cx.server().monitor.events, cx.state());
}

/// Logs the error of a client's statement, if it is a denial.
pub fn failure(session: &SessionContext, error: &SqlError, text: &str) {
    if error.state() != sqlstate::INSUFFICIENT_PRIVILEGE {
        return;
    }
    let (state, text) = (&session.state, syntax::redact(text));
    tracing::info!(
        target: "audit",
        event = "denied",
        user = &*state.user.name,
        role = &*state.role().name,
        database = &*state.database.name,
        session = state.id,
        statement = &text[..text.floor_char_boundary(DENIED_BYTES_MAX)],
        "{}",
        error.0.message
    );
}
