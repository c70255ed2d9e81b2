//! One record of the audit log and the event log, which a transaction keeps until it commits.

use std::sync::Arc;

use gateway::SessionState;
use monitor::proto::EventKind;
use monitor::{EventLog, truncated};
use tracing::Level;

/// The event log keeps only the beginning of a statement.
const SUMMARIZED_BYTES_MAX: usize = 4096;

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
    /// `None` if the node writes no audit log.
    statement: Option<String>,
    /// The statement in the event log. Only an operator's command keeps its constants there, except for secrets.
    summary: String,
}

impl Entry {
    pub(super) fn new(state: &SessionState, event: Event, tag: &str, text: &str) -> Entry {
        let redacted = || syntax::redact(text).into_owned();
        let summary = if matches!(event, Event::Admin) {
            redacted()
        } else {
            syntax::normalize(truncated(text, SUMMARIZED_BYTES_MAX))
        };
        let statement = tracing::enabled!(target: "audit", Level::INFO).then(redacted);
        Entry { event, tag: tag.to_owned(), role: state.role().name, statement, summary }
    }

    pub fn write(&self, events: &EventLog, state: &SessionState) {
        let (event, kind) = match self.event {
            Event::Ddl => ("ddl", EventKind::Schema),
            Event::Role => ("role", EventKind::Access),
            Event::Privilege => ("privilege", EventKind::Access),
            Event::Admin => ("admin", EventKind::Operation),
        };
        events.record(kind, false, &format!("{} on {}: {}", state.user.name, state.database.name, self.summary));
        tracing::info!(
            target: "audit",
            event,
            user = &*state.user.name,
            role = &*self.role,
            database = &*state.database.name,
            session = state.id,
            statement = self.statement.as_deref(),
            "{}",
            self.tag
        );
    }
}
