//! The event log of one node: what has changed, for an operator who looks for the cause of trouble.

use std::collections::{BTreeMap, VecDeque};

use env::Env;
use env::sync::Mutex;

use crate::proto::{Event, EventKind};
use crate::truncated;

/// Of each kind, so that a flood of schema changes does not displace the rare events.
const EVENTS_MAX: usize = 200;
const TEXT_BYTES_MAX: usize = 512;

pub struct EventLog {
    env: Env,
    /// By kind, oldest first.
    events: Mutex<BTreeMap<i32, VecDeque<Event>>>,
}

impl EventLog {
    pub fn new(env: Env) -> EventLog {
        EventLog { env, events: Mutex::default() }
    }

    /// Members of `pg_monitor` can read `text`, so it must have no secrets.
    pub fn record(&self, kind: EventKind, is_warning: bool, text: &str) {
        let (at_ms, text) = (self.env.wall_ms(), truncated(text, TEXT_BYTES_MAX).to_owned());
        let mut events = self.events.lock();
        let sequence = events.values().filter_map(VecDeque::back).map(|last| last.sequence + 1).max().unwrap_or(0);
        let of_kind = events.entry(i32::from(kind)).or_default();
        if of_kind.len() >= EVENTS_MAX {
            // An event that repeats, such as the creation of a temporary table, displaces only its own earlier records.
            let displaced = of_kind.iter().position(|event| event.text == text).unwrap_or(0);
            of_kind.remove(displaced);
        }
        of_kind.push_back(Event { sequence, at_ms, kind: kind.into(), is_warning, text });
    }

    /// Takes the events of earlier processes, oldest first, before this one records any.
    pub fn restore(&self, stored: Vec<Event>) {
        let mut events = self.events.lock();
        assert!(events.is_empty(), "events are restored before the first is recorded");
        for event in stored {
            events.entry(event.kind).or_default().push_back(event);
        }
    }

    pub fn list(&self) -> Vec<Event> {
        self.events.lock().values().flatten().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_repeated_event_does_not_displace_others() {
        let log = EventLog::new(Env::os());
        log.record(EventKind::Schema, false, "rare");
        (0..2 * EVENTS_MAX).for_each(|_| log.record(EventKind::Schema, false, "frequent"));
        let events = log.list();
        assert_eq!((events.len(), events[0].text.as_str()), (EVENTS_MAX, "rare"));
    }
}
