//! Turns the conditions that hold at each round of checks into events about their beginning and end.

use std::collections::BTreeMap;

use monitor::EventLog;
use monitor::proto::EventKind;

/// The sentences of conditions, each under a key that stays the same while it lasts.
pub type Conditions = BTreeMap<String, String>;

pub fn record(events: &EventLog, before: &Conditions, now: &Conditions) {
    for (_, text) in now.iter().filter(|(key, _)| !before.contains_key(*key)) {
        tracing::warn!(problem = text.as_str(), "a health check fails");
        events.record(EventKind::Health, true, text);
    }
    for (_, text) in before.iter().filter(|(key, _)| !now.contains_key(*key)) {
        tracing::info!(problem = text.as_str(), "a health check passes again");
        events.record(EventKind::Health, false, &format!("Resolved: {text}"));
    }
}
