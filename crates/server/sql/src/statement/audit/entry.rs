//! One record of the audit log, which a transaction keeps until it commits.

use std::sync::Arc;

use tracing::Level;

use crate::services::SessionState;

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
    pub(super) fn new(state: &SessionState, event: Event, tag: &str, text: &str) -> Option<Entry> {
        let entry = || Entry {
            event,
            tag: tag.to_owned(),
            role: state.role().name,
            statement: syntax::redact(text).into_owned(),
        };
        tracing::enabled!(target: "audit", Level::INFO).then(entry)
    }

    pub fn write(&self, state: &SessionState) {
        let event = match self.event {
            Event::Ddl => "ddl",
            Event::Role => "role",
            Event::Privilege => "privilege",
            Event::Admin => "admin",
        };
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
