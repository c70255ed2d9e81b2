//! A SQL session of a workload. It reports each error that the workload does not permit.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::BoxFuture;
use gateway::Server;
use planner::plan::Field;
use sql::SqlResult;
use sql::session::replication::Decoder;
use sql::session::{CopyFormat, Mark, Notice, Output, ResultRows, Session, Startup};
use txn::IdKind;
use types::{Datum, EvalContext, Row};
pub(super) use workloads::history::sql::Parameter;

use super::errors::PermittedErrors;
use crate::World;
use crate::gateway::Gateways;

/// The key-value workloads use the first storage ids without allocating them.
const RAW_TABLE_IDS: u32 = 100;

pub(super) async fn reserve_raw_table_ids(gateways: &Gateways, node: usize) -> Option<()> {
    let (gateway, _) = gateways.get_sql(node)?;
    let client = gateway.txn.clone();
    gateway.run(async move { client.oracle().allocate_ids(IdKind::Storage, RAW_TABLE_IDS).await }).await?.ok().map(drop)
}

/// Runs one simple query in a new session. Returns `None` if the node is down, or crashes.
pub(super) async fn run_once(
    world: &World,
    errors: PermittedErrors,
    gateways: &Gateways,
    node: usize,
    database: &str,
    text: &str,
) -> Option<SqlResult<()>> {
    let text = text.to_owned();
    in_session(world, errors, gateways, node, database, |client| Box::pin(async move { client.run(&text).await })).await
}

/// Runs `work` in a new session, in the node's process. Returns `None` if the node is down, or crashes.
pub(super) async fn in_session<T: Send + 'static>(
    world: &World,
    errors: PermittedErrors,
    gateways: &Gateways,
    node: usize,
    database: &str,
    work: impl for<'c> FnOnce(&'c mut SqlClient) -> BoxFuture<'c, SqlResult<T>> + Send + 'static,
) -> Option<SqlResult<T>> {
    let (gateway, server) = gateways.get_sql(node)?;
    let (world, database) = (world.clone(), database.to_owned());
    let session = async move {
        let mut client = SqlClient::connect_to(&world, errors, &server, &database).await?;
        let result = work(&mut client).await;
        client.session.close().await;
        result
    };
    gateway.run(session).await
}

pub(super) struct SqlClient {
    pub session: Session,
    world: World,
    errors: PermittedErrors,
    /// The texts of the prepared statements. The name of each is its index.
    prepared: Vec<String>,
}

impl SqlClient {
    pub async fn connect(world: &World, errors: PermittedErrors, server: &Arc<Server>) -> SqlResult<SqlClient> {
        SqlClient::connect_to(world, errors, server, "cairn").await
    }

    pub async fn connect_to(
        world: &World,
        errors: PermittedErrors,
        server: &Arc<Server>,
        database: &str,
    ) -> SqlResult<SqlClient> {
        let startup = Startup { user: "root".into(), database: database.into(), ..Startup::default() };
        SqlClient::start(world, errors, server, startup).await
    }

    pub async fn start(
        world: &World,
        errors: PermittedErrors,
        server: &Arc<Server>,
        startup: Startup,
    ) -> SqlResult<SqlClient> {
        let session =
            Session::connect(server, startup).await.inspect_err(|error| errors.check_sql(world, error, "a login"))?;
        Ok(SqlClient { session, world: world.clone(), errors, prepared: Vec::new() })
    }

    /// The caller checks the errors of the stream, and those of its start.
    pub async fn start_replication(&mut self, command: &str) -> SqlResult<Decoder> {
        let mut replication = self.session.begin_replication().await?;
        let streaming = self.session.replication_query(&mut replication, command, &mut Response::default()).await?;
        Ok(streaming.expect("the command is START_REPLICATION").decoder)
    }

    /// Runs one simple query message.
    pub async fn query(&mut self, text: &str) -> SqlResult<Response> {
        let (mut response, mut timer) = (Response::default(), Timer::start(&self.world, text));
        let result = self.session.simple(text, &mut response).await;
        timer.outcome = result.as_ref().map_or_else(|error| error.state().to_owned(), |()| "ok".to_owned());
        self.checked(text, result).map(|()| response)
    }

    /// Like [`SqlClient::query`], and returns the first value of the last row, if that is a text.
    pub async fn text(&mut self, text: &str) -> SqlResult<Option<String>> {
        Ok(match self.query(text).await?.rows.last().and_then(|row| row.first()) {
            Some(Datum::Text(text)) => Some(str::to_owned(text)),
            _ => None,
        })
    }

    pub async fn run(&mut self, text: &str) -> SqlResult<()> {
        self.query(text).await.map(drop)
    }

    /// Runs a statement as a driver does, with Bind, Execute and Sync. It is prepared at its first use.
    pub async fn execute_prepared(&mut self, text: &str, parameters: &[Parameter]) -> SqlResult<Response> {
        let mut response = Response::default();
        let executed = self.bind_and_execute(text, parameters, &mut response).await;
        if executed.is_err() {
            self.session.fail().await;
        }
        let synced = self.session.sync(&mut response).await;
        self.checked(text, executed.and(synced)).map(|()| response)
    }

    async fn bind_and_execute(&mut self, text: &str, parameters: &[Parameter], out: &mut Response) -> SqlResult<()> {
        let index = self.prepared.iter().position(|prepared| prepared == text);
        let name = index.unwrap_or(self.prepared.len()).to_string();
        if index.is_none() {
            self.session.parse(&name, text, &[]).await?;
            self.prepared.push(text.to_owned());
        }
        let values = parameters.iter().map(|parameter| Some(Bytes::from(parameter.text()))).collect();
        self.session.bind("", &name, values, &[]).await?;
        self.session.sync_follows();
        self.session.execute("", 0, out).await
    }

    fn checked(&self, text: &str, result: SqlResult<()>) -> SqlResult<()> {
        result.inspect_err(|error| self.errors.check_sql(&self.world, error, text))
    }
}

/// Logs how long a message has taken, also if its node crashes. `--log sim::statements=debug` shows where a slow workload waits.
struct Timer<'t> {
    world: World,
    text: &'t str,
    began: Duration,
    outcome: String,
}

impl<'t> Timer<'t> {
    fn start(world: &World, text: &'t str) -> Timer<'t> {
        Timer { world: world.clone(), text, began: world.elapsed(), outcome: "crash".to_owned() }
    }
}

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        let Timer { world, text, began, outcome } = self;
        let (began_ms, took_ms) = (began.as_millis(), world.elapsed().saturating_sub(*began).as_millis());
        tracing::debug!(target: "sim::statements", began_ms, took_ms, %outcome, ?text);
    }
}

/// The rows of all statements of a message, and the command tag of the last.
#[derive(Default)]
pub(super) struct Response {
    pub rows: Vec<Row>,
    tag: String,
}

impl Response {
    /// For a write of at most one row.
    pub fn has_changed_a_row(&self) -> bool {
        self.tag.ends_with(" 1")
    }
}

fn done<'a, T: Send + 'a>(value: T) -> BoxFuture<'a, SqlResult<T>> {
    Box::pin(std::future::ready(Ok(value)))
}

impl Output for Response {
    fn fields(&mut self, _: &[Field]) -> SqlResult<()> {
        Ok(())
    }

    fn rows(&mut self, _: &[Field], rows: &mut ResultRows<'_>, _: &EvalContext<'_>) -> SqlResult<()> {
        self.rows.extend(rows.map(<[Datum]>::to_vec));
        Ok(())
    }

    fn complete(&mut self, tag: &str) -> SqlResult<()> {
        tag.clone_into(&mut self.tag);
        Ok(())
    }

    fn empty_query(&mut self) -> SqlResult<()> {
        Ok(())
    }

    fn suspended(&mut self) -> SqlResult<()> {
        Ok(())
    }

    fn notice(&mut self, _: &Notice) -> SqlResult<()> {
        Ok(())
    }

    fn parameter(&mut self, _: &str, _: &str) -> SqlResult<()> {
        Ok(())
    }

    fn copy_in(&mut self, _: CopyFormat, _: usize) -> BoxFuture<'_, SqlResult<()>> {
        done(())
    }

    fn copy_data(&mut self) -> BoxFuture<'_, SqlResult<Option<Bytes>>> {
        done(None)
    }

    fn copy_out(&mut self, _: CopyFormat, _: usize) -> SqlResult<()> {
        Ok(())
    }

    fn copy_out_data<'a>(&'a mut self, _: &'a [u8]) -> BoxFuture<'a, SqlResult<()>> {
        done(())
    }

    fn copy_out_done(&mut self) -> SqlResult<()> {
        Ok(())
    }

    fn flush(&mut self) -> BoxFuture<'_, SqlResult<()>> {
        done(())
    }

    fn mark(&self) -> Mark {
        Mark { sent: 0, waiting: self.rows.len() }
    }

    fn rewind(&mut self, mark: Mark) -> bool {
        self.rows.truncate(mark.waiting);
        true
    }
}
