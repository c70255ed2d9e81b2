//! The messages of a change feed, and the interface of the sinks that deliver them.

use std::fmt::Display;
use std::sync::Arc;

use async_trait::async_trait;
use sqlstate::{SqlError, SqlResult};

/// The key and the value are JSON texts of one line.
pub(in crate::feed) struct Message {
    /// `None` if it concerns all topics.
    pub topic: Option<Arc<str>>,
    /// `None` if it concerns all rows.
    pub key: Option<String>,
    pub value: String,
    #[cfg_attr(not(feature = "kafka"), expect(dead_code, reason = "only Kafka has tombstones"))]
    pub is_delete: bool,
}

impl Message {
    /// The form for sinks without topics and keys of their own.
    pub(super) fn to_json(&self) -> String {
        let (topic, key) = (serde_json::Value::from(self.topic.as_deref()), self.key.as_deref().unwrap_or("null"));
        format!(r#"{{"topic":{topic},"key":{key},"value":{}}}"#, self.value)
    }
}

#[async_trait]
pub(in crate::feed) trait Sink: Send + Sync {
    /// The destination without its secrets.
    fn name(&self) -> &str;

    /// Returns once all messages are durable, in order for each key. After a failure it gets the same batch again.
    /// An empty batch only tests the connection, if the sink keeps one.
    async fn send(&mut self, batch: &[Message]) -> SqlResult<()>;
}

pub(super) fn invalid(problem: impl Display) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid destination of a change feed: {problem}"))
}

pub(super) fn failed(name: &str, problem: impl Display) -> SqlError {
    SqlError::new(sqlstate::IO_ERROR, format!("could not deliver to {name}: {problem}"))
}
