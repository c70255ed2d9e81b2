//! A workload client's connection, which tells a failed operation from one with an unknown outcome.

use std::cell::Cell;
use std::fmt;
use std::time::Duration;

use tokio_postgres::{Client, Error, SimpleQueryMessage};

use crate::connect;

/// How long a client waits for a response.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The outcome of an operation that was not acknowledged.
#[derive(Debug)]
pub enum Ended {
    /// It certainly had no effect.
    Failed(String),
    /// The outcome is unknown.
    Unknown(String),
}

/// Why a transaction stops before its COMMIT.
pub enum Stop {
    Error(Error),
    /// The workload chose to roll it back.
    RolledBack(&'static str),
    /// The response has an unexpected shape.
    Unexpected(String),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        Stop::Error(error)
    }
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stop::Error(error) => {
                let crate::Failure(why) = connect::describe(error);
                f.write_str(&why)
            }
            Stop::RolledBack(why) => f.write_str(why),
            Stop::Unexpected(what) => write!(f, "an unexpected response: {what}"),
        }
    }
}

pub struct Session {
    client: Client,
    broken: Cell<bool>,
}

/// The result of a statement.
pub struct Response {
    pub rows: Vec<Vec<String>>,
    pub affected: u64,
}

impl Session {
    pub fn new(client: Client) -> Session {
        Session { client, broken: Cell::new(false) }
    }

    /// True if the connection must be replaced.
    pub fn is_broken(&self) -> bool {
        self.broken.get() || self.client.is_closed()
    }

    /// Runs a simple query. The statements of these workloads contain only numbers, so they need no parameters.
    pub async fn query(&self, statement: &str) -> Result<Response, Stop> {
        let mut response = Response { rows: Vec::new(), affected: 0 };
        for message in self.client.simple_query(statement).await? {
            match message {
                SimpleQueryMessage::Row(row) => {
                    response.rows.push((0..row.len()).map(|column| row.get(column).unwrap_or("").to_owned()).collect());
                }
                SimpleQueryMessage::CommandComplete(count) => response.affected = count,
                _ => {}
            }
        }
        Ok(response)
    }

    /// Runs a transaction block. Any error before COMMIT is sent is a definite failure.
    pub async fn transact<T>(
        &self,
        begin: &str,
        body: impl AsyncFnOnce(&Session) -> Result<T, Stop>,
    ) -> Result<T, Ended> {
        let work = async {
            self.query(begin).await?;
            body(self).await
        };
        let value = match tokio::time::timeout(TIMEOUT, work).await {
            Ok(Ok(value)) => value,
            Ok(Err(stop)) => {
                self.roll_back().await;
                return Err(Ended::Failed(stop.to_string()));
            }
            Err(_) => {
                self.broken.set(true);
                return Err(Ended::Failed("no response to a statement".to_owned()));
            }
        };
        self.decide("COMMIT").await.map(|_| value)
    }

    /// Runs a statement in autocommit mode.
    pub async fn single(&self, statement: &str) -> Result<Response, Ended> {
        self.decide(statement).await
    }

    /// Sends a statement that commits. Its outcome is unknown unless the server reports success or a definite failure.
    async fn decide(&self, statement: &str) -> Result<Response, Ended> {
        match tokio::time::timeout(TIMEOUT, self.query(statement)).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(stop)) if is_definite(&stop) => Err(Ended::Failed(stop.to_string())),
            Ok(Err(stop)) => {
                self.broken.set(true);
                Err(Ended::Unknown(stop.to_string()))
            }
            Err(_) => {
                self.broken.set(true);
                Err(Ended::Unknown(format!("no response to {statement}")))
            }
        }
    }

    /// If the rollback fails, the connection is dropped, which also ends the transaction.
    async fn roll_back(&self) {
        let rolled_back = tokio::time::timeout(TIMEOUT, self.client.batch_execute("ROLLBACK")).await;
        if !matches!(rolled_back, Ok(Ok(()))) {
            self.broken.set(true);
        }
    }
}

/// True if the class of the error proves that the transaction had no effect: conflicts (40, but for 40003:
/// "statement completion unknown"), constraints (23), data (22), states and syntax (25, 42), locks (55).
fn is_definite(stop: &Stop) -> bool {
    let Stop::Error(error) = stop else { return false };
    let Some(code) = error.code().map(|code| code.code()) else { return false };
    code != "40003" && ["40", "23", "22", "25", "42", "55"].contains(&&code[..2])
}

/// A number in a row.
pub fn number<T: std::str::FromStr>(row: &[String], column: usize) -> Result<T, Stop> {
    let text = row.get(column).ok_or_else(|| Stop::Unexpected(format!("{row:?} has no column {column}")))?;
    text.parse().map_err(|_| Stop::Unexpected(format!("{text:?} is no number")))
}

/// The first column of all rows.
pub fn numbers<T: std::str::FromStr>(response: &Response) -> Result<Vec<T>, Stop> {
    response.rows.iter().map(|row| number(row, 0)).collect()
}

/// The statements that begin the transactions of these workloads.
pub const SERIALIZABLE: &str = "BEGIN ISOLATION LEVEL SERIALIZABLE";
pub const READ_ONLY: &str = "BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY";
