//! The messages of a change feed, and the interface of the sinks that deliver them.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use env::BoxFuture;
use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};

/// The most characters of a key that an error shows.
const SHOWN_KEY_MAX: usize = 200;

/// The key and the value are JSON texts of one line.
pub(in crate::feed) struct Message {
    /// `None` if it concerns all topics.
    pub topic: Option<Arc<str>>,
    pub kind: MessageKind,
    /// The primary key of a row. The other kinds have a key only in Kafka, whose compacted topics require one.
    pub key: String,
    pub value: String,
    /// The commit timestamp, or the resolved one.
    pub at: Timestamp,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::feed) enum MessageKind {
    Write,
    Delete,
    Truncate,
    Resolved,
}

pub(in crate::feed) enum SendError {
    /// The destination works, but does not take these messages, because of their size or their contents.
    Refused(SqlError),
    /// The same request may succeed later.
    Unavailable(SqlError),
}

pub(in crate::feed) trait Sink: Send + Sync {
    /// The destination without its secrets.
    fn name(&self) -> &str;

    /// Tries the destination without delivering a message.
    fn probe(&mut self) -> BoxFuture<'_, SqlResult<()>>;

    /// How much longer the destination has asked the feed to wait before it sends again.
    fn throttle(&self) -> Option<Duration> {
        None
    }

    /// Returns once all messages are durable, in order for each key. The messages of a run are numbered consecutively,
    /// and `first` is the number of `batch[0]`. After an error the sink gets the same messages again, possibly in parts.
    fn send<'a>(&'a mut self, first: u64, batch: &'a [Message]) -> BoxFuture<'a, Result<(), SendError>>;
}

impl Message {
    pub fn resolved(at: Timestamp) -> Message {
        let (key, value) = (r#"{"__cairn":"resolved"}"#.to_owned(), format!(r#"{{"resolved":"{}"}}"#, at.0));
        Message { topic: None, kind: MessageKind::Resolved, key, value, at }
    }

    pub fn is_row(&self) -> bool {
        matches!(self.kind, MessageKind::Write | MessageKind::Delete)
    }

    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }

    /// Names the message in an error.
    pub fn describe(&self) -> String {
        let topic = self.topic.as_deref().unwrap_or_default();
        match self.kind {
            MessageKind::Write | MessageKind::Delete => describe_row(topic, &self.key, self.at),
            MessageKind::Truncate => format!("the truncation of {topic} at {}", self.at.0),
            MessageKind::Resolved => format!("the resolved timestamp {}", self.at.0),
        }
    }

    /// The form for sinks without topics and keys of their own.
    pub(super) fn to_json(&self) -> String {
        let topic = serde_json::Value::from(self.topic.as_deref());
        let key = if self.is_row() { self.key.as_str() } else { "null" };
        format!(r#"{{"topic":{topic},"key":{key},"value":{}}}"#, self.value)
    }
}

impl SendError {
    pub fn into_cause(self) -> SqlError {
        let (SendError::Refused(error) | SendError::Unavailable(error)) = self;
        error
    }
}

impl From<SqlError> for SendError {
    fn from(error: SqlError) -> SendError {
        SendError::Unavailable(error)
    }
}

pub(in crate::feed) fn describe_row(topic: &str, key: &str, at: Timestamp) -> String {
    format!("the row {key:.SHOWN_KEY_MAX$} of {topic} at {}", at.0)
}

pub(super) fn invalid(problem: impl Display) -> SqlError {
    SqlError::invalid_parameter(format!("invalid destination of a change feed: {problem}"))
}

pub(super) fn failed(name: &str, problem: impl Display) -> SqlError {
    SqlError::new(sqlstate::IO_ERROR, format!("could not deliver to {name}: {problem}"))
}
