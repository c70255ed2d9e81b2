//! A connection to a server, which turns results and the notices of routines into responses.

use std::future::poll_fn;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;
use tokio_postgres::{AsyncMessage, Client, Config, NoTls, SimpleQueryMessage};

use crate::history::{Failure, Response, Row};

/// A request that takes longer, with no session left to wait for, hangs. Generated statements need milliseconds.
pub const HANG_TIMEOUT: Duration = Duration::from_secs(120);

/// A failure of the fuzzer's own commands, which ends the run.
#[derive(Debug, thiserror::Error)]
#[error("could not {action}: {cause}")]
pub struct Error {
    action: String,
    cause: String,
}

impl Error {
    pub(crate) fn new(action: impl Into<String>, cause: impl ToString) -> Error {
        Error { action: action.into(), cause: cause.to_string() }
    }
}

pub struct Connection {
    client: Client,
    notices: Mutex<mpsc::UnboundedReceiver<String>>,
}

impl Connection {
    pub async fn open(config: &Config) -> Result<Connection, Error> {
        let opened = timeout(HANG_TIMEOUT, config.connect(NoTls)).await.map_err(|why| Error::new("connect", why))?;
        let (client, mut socket) = opened.map_err(|why| Error::new("connect", failure(&why)))?;
        let (sender, notices) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some(Ok(message)) = poll_fn(|cx| socket.poll_message(cx)).await {
                if let AsyncMessage::Notice(notice) = message {
                    // The receiver is gone only if the connection is being closed.
                    let _ = sender.send(notice.message().to_owned());
                }
            }
        });
        Ok(Connection { client, notices: Mutex::new(notices) })
    }

    /// Runs a request that may wait for other sessions indefinitely.
    pub async fn send(&self, sql: &str) -> Response {
        let mut response = Response::default();
        match self.client.simple_query(sql).await {
            Ok(messages) => {
                messages.iter().filter_map(row_of).for_each(|row| response.rows.entry(0).or_default().push(row));
            }
            Err(error) => response.failure = Some(failure(&error)),
        }
        let mut notices = self.notices.lock().await;
        while let Ok(notice) = notices.try_recv() {
            add_report(&mut response, &notice);
        }
        response
    }

    /// Runs a request that has no session to wait for.
    pub async fn send_alone(&self, sql: &str) -> Response {
        timeout(HANG_TIMEOUT, self.send(sql)).await.unwrap_or_else(|_| Response::failed(Failure::Hang))
    }

    /// Runs a command that must succeed, and returns the values of its rows.
    pub async fn command(&self, sql: &str) -> Result<Vec<String>, Error> {
        let response = self.send_alone(sql).await;
        match response.failure {
            Some(failure) => Err(Error::new(format!("run \"{sql}\""), failure)),
            None => Ok(response.rows.into_values().flatten().flat_map(Row::into_values).flatten().collect()),
        }
    }

    pub async fn cancel(&self) {
        // The round has failed already, whether or not the server can still be reached.
        let _ = timeout(HANG_TIMEOUT, self.client.cancel_token().cancel_query(NoTls)).await;
    }
}

/// Leaves out the result of a function that returns `void`.
fn row_of(message: &SimpleQueryMessage) -> Option<Row> {
    let SimpleQueryMessage::Row(row) = message else { return None };
    let values = (0..row.len()).map(|at| (row.columns()[at].name().to_owned(), row.get(at).map(str::to_owned)));
    let is_void = row.len() == 1 && row.get(0).is_none_or(str::is_empty);
    (!is_void).then(|| values.collect())
}

/// Adds the report of a [`Routine`](crate::script::Routine), and ignores the server's own notices.
fn add_report(response: &mut Response, notice: &str) {
    let Some((Ok(position), report)) = notice.split_once(' ').map(|(first, rest)| (first.parse(), rest)) else {
        return;
    };
    if report == "committed" {
        response.committed = Some(position);
    } else if report == "failed" {
        response.caught.insert(position);
    } else if let Ok(Value::Object(fields)) = serde_json::from_str(report) {
        let text = |value| match value {
            Value::Null => None,
            Value::String(text) => Some(text),
            other => Some(other.to_string()),
        };
        let row = fields.into_iter().map(|(name, value)| (name, text(value))).collect();
        response.rows.entry(position).or_default().push(row);
    }
}

fn failure(error: &tokio_postgres::Error) -> Failure {
    let Some(error) = error.as_db_error() else {
        let cause = std::error::Error::source(error).unwrap_or(error);
        return Failure::Disconnected(cause.to_string());
    };
    let message = [Some(error.message()), error.detail()].into_iter().flatten().collect::<Vec<_>>().join(": ");
    match error.severity() {
        "ERROR" => Failure::Sql { code: error.code().code().into(), message: message.replace('\n', "; ") },
        _ => Failure::Disconnected(message),
    }
}
