//! A connection to either side of a migration, a comparison or a copy.

use bytes::Bytes;
use sqlstate::ErrorKind;
use tokio_postgres::{Client, CopyInSink, CopyOutStream, Error, SimpleQueryMessage};

use crate::connect::{self, Config};
use crate::verb::Failure;

/// Both sides must write a value as the same text, and no default of a role or a database may get in the way.
const SETTINGS: &str = "SET search_path = ''; SET TimeZone = 'UTC'; SET DateStyle = 'ISO, YMD'; \
    SET IntervalStyle = postgres; SET extra_float_digits = 3; SET bytea_output = hex; SET lc_monetary = 'C'; \
    SET row_security = off; SET statement_timeout = 0; SET idle_in_transaction_session_timeout = 0; \
    SET default_transaction_read_only = off; SET synchronous_commit = local; \
    SET standard_conforming_strings = on; SET lock_timeout = 0; SET quote_all_identifiers = off; SET array_nulls = on";

/// Undoes those of [`SETTINGS`] on which the application's expressions can depend, until the end of the transaction.
pub const APPLICATION_SETTINGS: &str = "SET LOCAL search_path = DEFAULT; SET LOCAL TimeZone = DEFAULT; \
    SET LOCAL DateStyle = DEFAULT; SET LOCAL IntervalStyle = DEFAULT; SET LOCAL extra_float_digits = DEFAULT; \
    SET LOCAL bytea_output = DEFAULT; SET LOCAL lc_monetary = DEFAULT; SET LOCAL row_security = DEFAULT";

/// Not every version has these settings. Compiling a query of the catalog takes longer than running it.
const NEWER_SETTINGS: &str = "SELECT set_config(name, '0', false) FROM pg_settings
    WHERE name IN ('jit', 'idle_session_timeout', 'transaction_timeout')";

/// The OID of the connection's database, as SQL.
pub const DATABASE: &str = "(SELECT oid FROM pg_database WHERE datname = current_database())";

pub struct Peer {
    pub config: Config,
    client: Client,
    /// For messages.
    pub name: &'static str,
}

impl Peer {
    pub async fn connect(config: &Config, name: &'static str) -> Result<Peer, Failure> {
        let peer = Peer { config: config.clone(), client: connect::connect(config).await?, name };
        peer.run(&format!("{SETTINGS}; {NEWER_SETTINGS}")).await.map(|()| peer)
    }

    pub async fn run(&self, sql: &str) -> Result<(), Failure> {
        self.try_run(sql).await.map_err(|error| self.failure(&error))
    }

    pub async fn try_run(&self, sql: &str) -> Result<(), Error> {
        self.client.batch_execute(sql).await
    }

    /// NULL is returned as the empty string.
    pub async fn rows<const N: usize>(&self, sql: &str) -> Result<Vec<[String; N]>, Failure> {
        let messages = self.client.simple_query(sql).await.map_err(|error| self.failure(&error))?;
        let values = |message| match message {
            SimpleQueryMessage::Row(row) => Some(std::array::from_fn(|at| row.get(at).unwrap_or_default().to_owned())),
            _ => None,
        };
        Ok(messages.into_iter().filter_map(values).collect())
    }

    pub async fn column(&self, sql: &str) -> Result<Vec<String>, Failure> {
        Ok(self.rows(sql).await?.into_iter().map(|[value]| value).collect())
    }

    /// The first value of the last row, or the empty string.
    pub async fn value(&self, sql: &str) -> Result<String, Failure> {
        Ok(self.column(sql).await?.pop().unwrap_or_default())
    }

    pub async fn copy_out(&self, sql: &str) -> Result<CopyOutStream, Failure> {
        self.client.copy_out(sql).await.map_err(|error| self.failure(&error))
    }

    pub async fn copy_in(&self, sql: &str) -> Result<CopyInSink<Bytes>, Failure> {
        self.client.copy_in(sql).await.map_err(|error| self.failure(&error))
    }

    /// Within a transaction, runs statements that the server may refuse. Returns its reason if it does.
    pub async fn attempt(&self, sql: &str) -> Result<Option<String>, Failure> {
        self.run("SAVEPOINT attempt").await?;
        let Err(error) = self.try_run(sql).await else { return self.run("RELEASE attempt").await.map(|()| None) };
        let is_refusal = |code: &str| !ErrorKind::of(code).is_interruption();
        let refusal =
            error.as_db_error().filter(|it| is_refusal(it.code().code())).ok_or_else(|| self.failure(&error))?;
        self.run("ROLLBACK TO attempt; RELEASE attempt").await.map(|()| Some(refusal.message().to_owned()))
    }

    pub fn failure(&self, error: &Error) -> Failure {
        Failure::new(format!("{}: {}", self.name, connect::describe(error).0))
    }
}
