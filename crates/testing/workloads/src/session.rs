//! A workload client's connection, which tells a failed operation from one with an unknown outcome.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error, SimpleQueryMessage};

use crate::error::describe;

/// How long a client waits for a response.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The outcome of an operation that was not acknowledged.
#[derive(Debug)]
pub enum Ended {
    /// The workload chose to roll it back.
    RolledBack,
    /// It certainly had no effect.
    Failed(String),
    /// The outcome is unknown.
    Unknown(String),
}

/// Why a transaction stops before its COMMIT.
pub enum Stop {
    Error(Error),
    /// The workload chose to roll it back.
    RolledBack,
    /// The response has an unexpected shape.
    Unexpected(String),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        Stop::Error(error)
    }
}

/// Before the COMMIT is sent, every failure is definite.
impl From<Stop> for Ended {
    fn from(stop: Stop) -> Ended {
        match stop {
            Stop::RolledBack => Ended::RolledBack,
            stop => Ended::Failed(stop.to_string()),
        }
    }
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stop::Error(error) => f.write_str(&describe(error)),
            Stop::RolledBack => f.write_str("rolled back"),
            Stop::Unexpected(what) => write!(f, "an unexpected response: {what}"),
        }
    }
}

pub struct Session {
    client: Client,
    broken: AtomicBool,
}

/// The result of a statement.
pub struct Response {
    pub rows: Vec<Vec<String>>,
    pub affected: u64,
}

impl Session {
    pub fn new(client: Client) -> Session {
        Session { client, broken: AtomicBool::new(false) }
    }

    /// True if the connection must be replaced.
    pub fn is_broken(&self) -> bool {
        self.broken.load(Ordering::Relaxed) || self.client.is_closed()
    }

    /// For statements with parameters.
    pub fn client(&self) -> &Client {
        &self.client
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

    /// Runs a transaction block, whose `body` uses this session.
    pub async fn in_block<T, E: Into<Ended>>(
        &self,
        begin: &str,
        body: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Ended> {
        self.in_block_with(begin, proves_failure, body).await
    }

    /// Like [`Session::in_block`], with another test of the SQLSTATE with which COMMIT fails.
    pub async fn in_block_with<T, E: Into<Ended>>(
        &self,
        begin: &str,
        proves_failure: fn(&str) -> bool,
        body: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Ended> {
        let work = async {
            self.query(begin).await?;
            body.await.map_err(Into::<Ended>::into)
        };
        let value = match tokio::time::timeout(TIMEOUT, work).await {
            Ok(Ok(value)) => value,
            Ok(Err(ended)) => {
                self.roll_back().await;
                return Err(ended);
            }
            Err(_) => {
                self.broken.store(true, Ordering::Relaxed);
                return Err(Ended::Failed("no response to a statement".to_owned()));
            }
        };
        self.decide("COMMIT", proves_failure).await.map(|_| value)
    }

    /// Runs a statement in autocommit mode.
    pub async fn single(&self, statement: &str) -> Result<Response, Ended> {
        self.decide(statement, proves_failure).await
    }

    /// Sends a statement that commits. Its outcome is unknown unless the server reports success or a definite failure.
    async fn decide(&self, statement: &str, proves_failure: fn(&str) -> bool) -> Result<Response, Ended> {
        match tokio::time::timeout(TIMEOUT, self.query(statement)).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(Stop::Error(error))) if error.code().is_some_and(|code| proves_failure(code.code())) => {
                Err(Ended::Failed(describe(&error)))
            }
            Ok(Err(stop)) => {
                self.broken.store(true, Ordering::Relaxed);
                Err(Ended::Unknown(stop.to_string()))
            }
            Err(_) => {
                self.broken.store(true, Ordering::Relaxed);
                Err(Ended::Unknown(format!("no response to {statement}")))
            }
        }
    }

    /// If the rollback fails, the connection is dropped, which also ends the transaction.
    async fn roll_back(&self) {
        let rolled_back = tokio::time::timeout(TIMEOUT, self.client.batch_execute("ROLLBACK")).await;
        if !matches!(rolled_back, Ok(Ok(()))) {
            self.broken.store(true, Ordering::Relaxed);
        }
    }
}

/// True if the class of the error proves that the transaction had no effect: conflicts (40, but for 40003:
/// "statement completion unknown"), constraints (23), data (22), states and syntax (25, 42), locks (55).
fn proves_failure(code: &str) -> bool {
    code != "40003" && ["40", "23", "22", "25", "42", "55"].iter().any(|class| code.starts_with(class))
}

pub fn is_missing_table(error: &Error) -> bool {
    error.code() == Some(&SqlState::UNDEFINED_TABLE)
}

/// Runs the statements that create a workload's tables. Returns false if the server refused those with `SPLIT AT`, as
/// PostgreSQL does.
pub async fn create_tables(client: &Client, statements: &[String]) -> Result<bool, Error> {
    let mut is_split = true;
    for statement in statements {
        match client.batch_execute(statement).await {
            Err(error) if statement.contains("SPLIT AT") && error.as_db_error().is_some() => is_split = false,
            outcome => outcome?,
        }
    }
    Ok(is_split)
}

/// A number in a row.
pub fn number<T: std::str::FromStr>(row: &[String], column: usize) -> Result<T, Stop> {
    let text = row.get(column).ok_or_else(|| Stop::Unexpected(format!("{row:?} has no column {column}")))?;
    text.parse().map_err(|_| Stop::Unexpected(format!("{text:?} is not a number")))
}

/// The first column of all rows.
pub fn numbers<T: std::str::FromStr>(response: &Response) -> Result<Vec<T>, Stop> {
    response.rows.iter().map(|row| number(row, 0)).collect()
}

/// The statements that begin the transactions of these workloads.
pub const SERIALIZABLE: &str = "BEGIN ISOLATION LEVEL SERIALIZABLE";
pub const READ_ONLY: &str = "BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY";
