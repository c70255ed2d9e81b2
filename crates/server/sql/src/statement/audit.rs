//! The SQL layer's events in the audit log: committed schema and privilege changes, operator commands, and denials.
//!
//! They are `tracing` events of the target `audit`, which the node writes to its audit file.

use std::sync::Arc;

use catalog::SqlError;
use tracing::Level;

use super::{SessionContext, StatementContext};

/// A denied statement can be of any size, and any role can send one.
const DENIED_BYTES_MAX: usize = 4096;

#[derive(Clone, Copy)]
pub enum Event {
    Ddl,
    /// A role or a membership was changed.
    Role,
    /// A privilege, an owner or a policy was changed.
    Privilege,
    /// A command that operates the cluster or its jobs.
    Admin,
}

/// A statement that has succeeded.
pub struct Entry {
    event: Event,
    tag: String,
    role: Arc<str>,
    statement: String,
}

impl Entry {
    /// `None` if the node writes no audit log.
    fn new(cx: &StatementContext, event: Event, tag: &str, text: &str) -> Option<Entry> {
        let entry = || Entry {
            event,
            tag: tag.to_owned(),
            role: cx.state().role().name,
            statement: syntax::redact(text).into_owned(),
        };
        tracing::enabled!(target: "audit", Level::INFO).then(entry)
    }

    pub(super) fn write(&self, session: &SessionContext) {
        let event = match self.event {
            Event::Ddl => "ddl",
            Event::Role => "role",
            Event::Privilege => "privilege",
            Event::Admin => "admin",
        };
        let state = &session.state;
        tracing::info!(
            target: "audit",
            event,
            user = &*state.user.name,
            role = &*self.role,
            database = &*state.database.name,
            session = state.id,
            statement = self.statement,
            "{}",
            self.tag
        );
    }
}

/// Logs a statement if and when its transaction commits.
pub fn at_commit(cx: &StatementContext, event: Event, tag: &str, text: &str) {
    let entry = Entry::new(cx, event, tag, text);
    cx.session.block(|block| block.audit.extend(entry));
}

/// Logs a statement whose effect does not depend on its transaction.
pub fn now(cx: &StatementContext, event: Event, tag: &str, text: &str) {
    if let Some(entry) = Entry::new(cx, event, tag, text) {
        entry.write(&cx.session);
    }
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
