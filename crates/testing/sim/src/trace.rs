//! The trace: a hash of all events, and the most recent events themselves.

use std::collections::VecDeque;
use std::fmt;
use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::fast::FixedState;

/// The count of events that are kept for the report of a failure.
const KEPT: usize = 300;

/// A hash of everything that has happened in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceHash(pub u64);

impl fmt::Display for TraceHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// One event, with its time.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Event {
    /// Simulated nanoseconds since the start.
    pub at: u64,
    pub what: TraceEvent,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TraceEvent {
    /// A message was sent. `content` is a hash of its bytes, and `what` names its kind.
    Sent {
        kind: MessageKind,
        what: &'static str,
        from: Arc<str>,
        to: Arc<str>,
        content: u64,
    },
    /// A message has arrived.
    Arrived {
        kind: MessageKind,
        what: &'static str,
        from: Arc<str>,
        to: Arc<str>,
        content: u64,
    },
    /// A message was lost.
    Lost {
        kind: MessageKind,
        what: &'static str,
        from: Arc<str>,
        to: Arc<str>,
    },
    /// A process has started on a host.
    Started {
        host: Box<str>,
    },
    Crashed {
        host: Box<str>,
    },
    Paused {
        host: Box<str>,
    },
    Resumed {
        host: Box<str>,
    },
    /// A note from a workload or an invariant check.
    Note(Box<str>),
    /// A fault, or a change in the state of a process.
    Milestone(Box<str>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MessageKind {
    Request,
    Answer,
    Raft,
}

impl fmt::Display for MessageKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            MessageKind::Request => "request",
            MessageKind::Answer => "answer",
            MessageKind::Raft => "raft",
        })
    }
}

impl TraceEvent {
    /// True for the events about faults and processes, which are few enough to keep all of them.
    fn is_milestone(&self) -> bool {
        use TraceEvent::{Crashed, Milestone, Paused, Resumed, Started};
        matches!(self, Started { .. } | Crashed { .. } | Paused { .. } | Resumed { .. } | Milestone(_))
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>10.3} ms  ", self.at as f64 / 1e6)?;
        match &self.what {
            TraceEvent::Sent { kind, what, from, to, content } => {
                write!(f, "{from} → {to}  {kind} {what} {:04x} sent", *content as u16)
            }
            TraceEvent::Arrived { kind, what, from, to, content } => {
                write!(f, "{from} → {to}  {kind} {what} {:04x} arrived", *content as u16)
            }
            TraceEvent::Lost { kind, what, from, to } => write!(f, "{from} → {to}  {kind} {what} lost"),
            TraceEvent::Started { host } => write!(f, "{host} starts"),
            TraceEvent::Crashed { host } => write!(f, "{host} crashes"),
            TraceEvent::Paused { host } => write!(f, "{host} is paused"),
            TraceEvent::Resumed { host } => write!(f, "{host} goes on"),
            TraceEvent::Note(note) | TraceEvent::Milestone(note) => f.write_str(note),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Trace {
    hash: u64,
    last: VecDeque<Event>,
    milestones: Vec<Event>,
    count: u64,
}

impl Trace {
    pub(crate) fn record(&mut self, event: Event) {
        self.hash = FixedState::with_seed(self.hash).hash_one(&event);
        self.count += 1;
        if event.what.is_milestone() {
            self.milestones.push(event.clone());
        }
        if self.last.len() == KEPT {
            self.last.pop_front();
        }
        self.last.push_back(event);
    }

    pub(crate) fn hash(&self) -> TraceHash {
        TraceHash(self.hash)
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn milestones(&self) -> &[Event] {
        &self.milestones
    }

    pub(crate) fn last(&self) -> impl Iterator<Item = &Event> {
        self.last.iter()
    }
}

/// A hash of bytes that is the same in every run.
pub(crate) fn content_hash(bytes: &[u8]) -> u64 {
    FixedState::default().hash_one(bytes)
}
