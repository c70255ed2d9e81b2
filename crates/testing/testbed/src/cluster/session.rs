//! A blocking SQL session.

use std::io::{Cursor, Read};
use std::pin::pin;
use std::str::FromStr;
use std::time::Duration;

use futures::SinkExt;
use tokio::runtime::Runtime;
use tokio_postgres::{Client, Config, SimpleQueryMessage, Statement};
use workloads::Connector;

use crate::error::{Context, Error, Result};
use crate::system::wait;

/// The limit for one statement, unless the caller chooses another.
const TIMEOUT: Duration = Duration::from_secs(300);

pub struct Session {
    client: Client,
    runtime: Runtime,
    timeout: Duration,
}

impl Session {
    pub fn connect(url: &str) -> Result<Session> {
        Session::with_timeout(url, TIMEOUT)
    }

    /// `timeout` applies to connecting, and to each statement.
    pub fn with_timeout(url: &str, timeout: Duration) -> Result<Session> {
        let (config, runtime) = (url.parse::<Config>()?, wait::runtime()?);
        let client = in_time(&runtime, timeout, Connector::connect(&config)).context(url)?;
        Ok(Session { client, runtime, timeout })
    }

    /// The rows of all statements in `sql`, with NULL as an empty string.
    pub fn rows(&self, sql: &str) -> Result<Vec<Vec<String>>> {
        let messages =
            in_time(&self.runtime, self.timeout, self.client.simple_query(sql)).context(format_args!("{sql:.100}"))?;
        let row = |message| match message {
            SimpleQueryMessage::Row(row) => {
                Some((0..row.len()).map(|at| row.get(at).unwrap_or("").to_owned()).collect())
            }
            _ => None,
        };
        Ok(messages.into_iter().filter_map(row).collect())
    }

    pub fn execute(&self, sql: &str) -> Result<()> {
        self.rows(sql).map(drop)
    }

    /// The first column of a query.
    pub fn column<T: FromStr>(&self, sql: &str) -> Result<Vec<T>> {
        self.rows(sql)?.iter().map(|row| parse(&row[0])).collect::<Result<_>>().context(sql)
    }

    /// The first column of the first row.
    pub fn value<T: FromStr>(&self, sql: &str) -> Result<T> {
        self.column(sql)?.into_iter().next().ok_or_else(|| Error::Failed(format!("{sql}: no row")))
    }

    pub fn prepare(&self, sql: &str) -> Result<Statement> {
        in_time(&self.runtime, self.timeout, self.client.prepare(sql)).context(sql)
    }

    /// Runs a prepared statement whose only parameter is an `int`.
    pub fn execute_prepared(&self, statement: &Statement, parameter: i32) -> Result<()> {
        in_time(&self.runtime, self.timeout, self.client.execute(statement, &[&parameter])).map(drop)
    }

    /// Runs a `COPY … FROM STDIN`.
    pub fn copy(&self, statement: &str, mut data: impl Read) -> Result<()> {
        in_time(&self.runtime, self.timeout, async {
            let mut sink = pin!(self.client.copy_in(statement).await?);
            let mut chunk = vec![0; 1 << 16];
            while let length @ 1.. = data.read(&mut chunk)? {
                sink.feed(Cursor::new(chunk[..length].to_vec())).await?;
            }
            sink.finish().await?;
            Ok::<(), Error>(())
        })
    }
}

pub(super) fn parse<T: FromStr>(text: &str) -> Result<T> {
    text.parse().map_err(|_| Error::Failed(format!("unexpected value {text:?}")))
}

fn in_time<T, E: Into<Error>>(
    runtime: &Runtime,
    timeout: Duration,
    work: impl Future<Output = std::result::Result<T, E>>,
) -> Result<T> {
    wait::block_on(runtime, async {
        match tokio::time::timeout(timeout, work).await {
            Ok(outcome) => outcome.map_err(Into::into),
            Err(_) => Err(Error::Failed(format!("no response in {} s", timeout.as_secs()))),
        }
    })
}
