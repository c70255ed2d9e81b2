//! A connection to a scratch database on one server.

use std::time::Duration;

use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use crate::binary;
use crate::compare::{Outcome, ResultSet};
use crate::statement::{Kind, ROLE, Statement};

/// A statement that takes longer counts as a hang. Generated statements need milliseconds.
const HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// A failure of the fuzzer's own commands, which ends the run.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("could not {action}: {}", describe(.cause))]
    Command { action: String, cause: tokio_postgres::Error },
    #[error("the server did not respond to {0}")]
    Timeout(String),
    #[error("SET cairn.optimizer = off does not change the plan of a primary key lookup")]
    OptimiserStaysOn,
    #[error("the server does not have the setting cairn.fast_paths")]
    FastPathsStayOn,
}

/// The commands that prepare a new database. The grant keeps another run from dropping the role.
pub fn database_setup() -> String {
    format!(
        "CREATE EXTENSION citext SCHEMA public; CREATE EXTENSION pg_trgm SCHEMA public; \
         DO 'BEGIN CREATE ROLE {ROLE}; EXCEPTION WHEN duplicate_object THEN NULL; END'; \
         GRANT USAGE ON SCHEMA public TO {ROLE};"
    )
}

fn describe(error: &tokio_postgres::Error) -> String {
    std::error::Error::source(error).map_or_else(|| error.to_string(), ToString::to_string)
}

pub struct Session {
    /// Connects to the database of the user's URL, in which nothing is changed.
    server: Config,
    database: String,
    /// Commands that configure each new connection.
    settings: String,
    client: Client,
    in_transaction: bool,
}

impl Session {
    /// Creates `database` and connects to it.
    pub async fn create(url: &str, database: String, settings: String) -> Result<Session, Error> {
        let server: Config = url.parse().map_err(|cause| Error::Command { action: "parse the URL".into(), cause })?;
        let client = connect(&server).await?;
        command(&client, &format!("CREATE DATABASE {database}")).await?;
        let mut session = Session { server, database, settings, client, in_transaction: false };
        session.reconnect().await?;
        command(&session.client, &database_setup()).await?;
        Ok(session)
    }

    /// Drops the database, and the role unless another database still uses it.
    pub async fn drop_database(mut self) -> Result<(), Error> {
        self.client = connect(&self.server).await?;
        command(&self.client, &format!("DROP DATABASE {} WITH (FORCE)", self.database)).await?;
        match command(&self.client, &format!("DROP ROLE IF EXISTS {ROLE}")).await {
            Err(Error::Command { cause, .. }) if cause.code() == Some(&SqlState::DEPENDENT_OBJECTS_STILL_EXIST) => {
                Ok(())
            }
            outcome => outcome,
        }
    }

    async fn reconnect(&mut self) -> Result<(), Error> {
        self.client = connect(self.server.clone().dbname(&self.database)).await?;
        self.in_transaction = false;
        command(&self.client, &format!("SET search_path = fuzz, public; {}", self.settings)).await
    }

    /// Drops all objects and restores the settings.
    pub async fn reset(&mut self) -> Result<(), Error> {
        if self.client.is_closed() || self.in_transaction {
            self.reconnect().await?;
        }
        command(&self.client, "RESET ROLE; SET TimeZone = 'UTC'; DISCARD TEMP; DISCARD SEQUENCES").await?;
        let schema = "DROP SCHEMA IF EXISTS fuzz CASCADE; CREATE SCHEMA fuzz; GRANT USAGE ON SCHEMA fuzz TO PUBLIC";
        command(&self.client, schema).await
    }

    pub async fn execute(&mut self, statement: &Statement) -> Outcome {
        let Ok(result) = tokio::time::timeout(HANG_TIMEOUT, self.execute_and_clean_up(statement)).await else {
            // The hang is reported whether or not the server can still be reached.
            let _ = self.client.cancel_token().cancel_query(NoTls).await;
            return Outcome::Hang;
        };
        match statement.kind {
            Kind::Begin => self.in_transaction = true,
            Kind::End => self.in_transaction = false,
            _ => {}
        }
        match result {
            Ok(rows) => Outcome::Rows(rows),
            Err(error) => match error.as_db_error() {
                Some(error) => Outcome::Error { code: error.code().code().into(), message: error.message().into() },
                None => Outcome::Disconnected(describe(&error)),
            },
        }
    }

    /// Like psql with `ON_ERROR_ROLLBACK`, a failed statement leaves its transaction usable.
    async fn execute_and_clean_up(&self, statement: &Statement) -> Result<ResultSet, tokio_postgres::Error> {
        if statement.unprivileged {
            self.client.batch_execute(&format!("SET ROLE {ROLE}")).await?;
        }
        let savepoint = self.in_transaction && statement.kind != Kind::End;
        if savepoint {
            self.client.batch_execute("SAVEPOINT statement").await?;
        }
        let (result, is_prepared) = match statement.prepared() {
            None => (self.fetch(statement, &statement.sql.to_string()).await, false),
            Some([prepare, execute]) => match self.client.batch_execute(&prepare).await {
                Ok(()) => (self.fetch(statement, &execute).await, true),
                Err(error) => (Err(error), false),
            },
        };
        if savepoint {
            let end = if result.is_ok() { "RELEASE statement" } else { "ROLLBACK TO statement" };
            self.client.batch_execute(end).await?;
        }
        // The client library keeps statements of its own to look up types, so DEALLOCATE ALL would break it.
        if is_prepared {
            self.client.batch_execute("DEALLOCATE p").await?;
        }
        if statement.unprivileged {
            self.client.batch_execute("RESET ROLE").await?;
        }
        result
    }

    async fn fetch(&self, statement: &Statement, text: &str) -> Result<ResultSet, tokio_postgres::Error> {
        let mut result = ResultSet::default();
        // The client library gives column types only in the extended protocol, and text values only in the simple one.
        if matches!(statement.kind, Kind::Query | Kind::Write) {
            let description = self.client.prepare(text).await?;
            result.columns =
                description.columns().iter().map(|column| (column.name().to_owned(), column.type_().clone())).collect();
            if statement.binary {
                let rows = binary::fetch(&self.client, &description).await?;
                return Ok(ResultSet { count: rows.len() as u64, rows, ..result });
            }
        }
        for message in self.client.simple_query(text).await? {
            match message {
                SimpleQueryMessage::Row(row) => {
                    result.rows.push((0..row.len()).map(|column| row.get(column).map(str::to_owned)).collect());
                }
                SimpleQueryMessage::CommandComplete(count) => result.count = count,
                _ => {}
            }
        }
        Ok(result)
    }
}

async fn connect(config: &Config) -> Result<Client, Error> {
    let (client, connection) = tokio::time::timeout(HANG_TIMEOUT, config.connect(NoTls))
        .await
        .map_err(|_| Error::Timeout("a connection request".into()))?
        .map_err(|cause| Error::Command { action: "connect".into(), cause })?;
    tokio::spawn(connection);
    Ok(client)
}

async fn command(client: &Client, text: &str) -> Result<(), Error> {
    tokio::time::timeout(HANG_TIMEOUT, client.batch_execute(text))
        .await
        .map_err(|_| Error::Timeout(format!("\"{text}\"")))?
        .map_err(|cause| Error::Command { action: format!("run \"{text}\""), cause })
}
