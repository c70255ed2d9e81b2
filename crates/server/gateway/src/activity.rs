//! What a session is doing, as other sessions see it.

use std::sync::Arc;

use monitor::proto::Progress;
use monitor::truncated;

/// A text up to this size is copied into a buffer that the session reuses. A longer one is shared.
const COPIED_BYTES_MAX: usize = 1024;

/// `track_activity_query_size`.
const SHOWN_BYTES_MAX: usize = 16 << 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    Active,
    #[default]
    Idle,
    InTransaction,
    InFailedTransaction,
}

impl Phase {
    pub const ALL: [Phase; 4] = [Phase::Active, Phase::Idle, Phase::InTransaction, Phase::InFailedTransaction];

    /// `pg_stat_activity.state`.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Active => "active",
            Phase::Idle => "idle",
            Phase::InTransaction => "idle in transaction",
            Phase::InFailedTransaction => "idle in transaction (aborted)",
        }
    }
}

/// Times are microseconds since 2000.
#[derive(Clone, Default)]
pub struct Activity {
    pub phase: Phase,
    pub query_start: Option<i64>,
    pub state_change: i64,
    pub progress: Option<Progress>,
    block_start: Option<i64>,
    copied: String,
    shared: Option<Arc<str>>,
}

impl Activity {
    pub fn new(now: i64) -> Activity {
        Activity { state_change: now, ..Activity::default() }
    }

    /// `source` is an allocation that the text may already have.
    pub fn begin(&mut self, text: &str, source: &Arc<str>, now: i64) {
        self.copied.clear();
        self.shared = None;
        if text.len() <= COPIED_BYTES_MAX {
            self.copied.push_str(text);
        } else {
            self.shared = Some(if std::ptr::eq(text, &**source) { source.clone() } else { text.into() });
        }
        (self.phase, self.query_start, self.state_change) = (Phase::Active, Some(now), now);
    }

    pub fn end(&mut self, phase: Phase, block_start: Option<i64>, now: i64) {
        (self.phase, self.block_start, self.state_change) = (phase, block_start, now);
        self.progress = None;
    }

    /// The running statement, or else the last one.
    pub fn query(&self) -> &str {
        self.shared.as_deref().unwrap_or(&self.copied)
    }

    /// The same without passwords, and of a limited size.
    pub fn shown_query(&self) -> String {
        if self.query().len() > syntax::QUOTED_BYTES_MAX {
            return syntax::abridge(self.query());
        }
        truncated(&syntax::redact(self.query()), SHOWN_BYTES_MAX).to_owned()
    }

    /// `None` for a text that is too long to read for each query of `pg_stat_activity`.
    pub fn query_id(&self) -> Option<i64> {
        let text = self.query();
        (self.query_start.is_some() && text.len() <= syntax::QUOTED_BYTES_MAX).then(|| syntax::statement_id(text))
    }

    /// A statement outside a transaction block is a transaction of its own.
    pub fn transaction_start(&self) -> Option<i64> {
        self.block_start.or(self.query_start.filter(|_| self.phase == Phase::Active))
    }
}
