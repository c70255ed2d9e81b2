//! The client of a history workload. It runs the same [`Statement`]s through the key-value interface or through SQL sessions.
//!
//! Only sessions reach forwarded statements, point reads without a timestamp, a block's first lock with its timestamp, validated
//! commits and stale reads. Each session is a superuser or an ordinary role, and either prepares its statements or sends simple queries.

mod connection;
mod key_value;
mod sql_table;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use sql::session::Startup;
use txn::{TxnError, TxnOptions};
use workloads::history::{self, Body, Ended, Isolation, Numbers, RowKey, Statement, Transaction};

use self::connection::{Connection, Request, crashed, ended};
pub(super) use self::key_value::key_of;
use self::sql_table::SqlTable;
use super::errors::PermittedErrors;
use super::sql_client::{SqlClient, run_once};
use crate::gateway::{Gateway, Gateways};
use crate::{Random, World};

/// The chance that a session is replaced before a transaction.
const RECONNECT_CHANCE: f64 = 0.02;
/// The chance that a transaction of one statement is sent without BEGIN and COMMIT.
const AUTOCOMMIT_CHANCE: f64 = 0.85;
/// The chance that a longer one is sent in one message.
const MESSAGE_CHANCE: f64 = 0.35;

/// How the clients of a history workload reach their rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Interface {
    KeyValue,
    Sql,
}

/// What a transaction may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    ReadWrite,
    ReadOnly,
    /// It reads a state of at most this age. Only SQL offers this.
    Stale(Duration),
}

/// What all clients of a workload have in common.
#[derive(Clone)]
pub(super) struct Profile {
    pub world: World,
    pub interface: Interface,
    pub isolation: Isolation,
    pub errors: PermittedErrors,
    /// The name of the SQL table, and of its ordinary role.
    pub table: String,
}

impl Profile {
    /// Returns false if the SQL table could not be created.
    pub async fn create_table(&self, gateways: &Gateways, node: usize) -> bool {
        self.administer(gateways, node, sql_table::schema(&self.table)).await
    }

    /// Returns false if the SQL table could not be split.
    pub async fn split_table(&self, gateways: &Gateways, node: usize, keys: &[RowKey]) -> bool {
        self.administer(gateways, node, sql_table::split_at(&self.table, keys)).await
    }

    async fn administer(&self, gateways: &Gateways, node: usize, text: String) -> bool {
        run_once(&self.world, self.errors, gateways, node, "cairn", &text).await == Some(Ok(()))
    }
}

pub(super) struct Client {
    profile: Profile,
    gateways: Gateways,
    random: Random,
    /// At most one for each node.
    connections: Vec<Connection>,
    /// The gateways of the current operation. Its transactions take them in turn.
    nodes: Vec<Gateway>,
    access: Access,
}

impl Client {
    pub fn new(profile: Profile, gateways: Gateways, random: Random) -> Client {
        Client { profile, gateways, random, connections: Vec::new(), nodes: Vec::new(), access: Access::ReadWrite }
    }

    pub fn begin_operation(&mut self, nodes: Vec<Gateway>, access: Access) {
        assert!(!nodes.is_empty(), "an operation has a gateway");
        assert!(self.profile.interface == Interface::Sql || !matches!(access, Access::Stale(_)), "only SQL is stale");
        (self.nodes, self.access) = (nodes, access);
    }

    pub fn access(&self) -> Access {
        self.access
    }

    async fn run_block<T>(&mut self, body: Body<T>) -> Result<T, Ended> {
        let begin = match self.access {
            Access::ReadWrite => "BEGIN".to_owned(),
            Access::ReadOnly => "BEGIN READ ONLY".to_owned(),
            Access::Stale(staleness) => format!("BEGIN{}", sql_table::as_of(staleness)),
        };
        let connection = self.connection().await?;
        let block = async {
            connection.command(&begin).await?;
            let value = body(&connection).await?;
            connection.command("COMMIT").await.map(|()| value)
        };
        let result = block.await;
        if result.is_err() {
            let _connection_may_be_lost = connection.command("ROLLBACK").await;
        }
        result
    }

    fn next_gateway(&mut self) -> Gateway {
        let gateway = self.nodes[0].clone();
        self.nodes.rotate_left(1);
        gateway
    }

    /// The connection to the next gateway.
    async fn connection(&mut self) -> Result<Connection, Ended> {
        let (gateway, reconnects) = (self.next_gateway(), self.random.chance(RECONNECT_CHANCE));
        self.connections.retain(|connection| connection.is_open() && !(reconnects && connection.leads_to(&gateway)));
        if let Some(connection) = self.connections.iter().find(|connection| connection.leads_to(&gateway)) {
            return Ok(connection.clone());
        }
        let server = self.gateways.server_of(&gateway).ok_or_else(crashed)?;
        let Profile { world, isolation, errors, table, .. } = self.profile.clone();
        let execution = if self.random.chance(0.5) { "optimistic" } else { "pessimistic" };
        let settings = [("default_transaction_isolation", isolation.sql()), ("cairn.execution", execution)];
        let startup = Startup {
            user: if self.random.chance(0.5) { table.clone() } else { "root".to_owned() },
            database: "cairn".to_owned(),
            settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            ..Startup::default()
        };
        let (prepares, reads_twice) = (self.random.chance(0.5), self.random.chance(0.3));
        let connect = async move {
            let client = SqlClient::start(&world, errors, &server, startup).await;
            client.map(|client| SqlTable { client, name: table, prepares, reads_twice })
        };
        let connection = Connection::open(&gateway, connect).await?;
        self.connections.push(connection.clone());
        Ok(connection)
    }
}

impl history::Client for Client {
    /// SQL does not show the commit timestamp.
    async fn transact<T: Send + 'static>(&mut self, body: Body<T>) -> Result<(T, Option<u64>), Ended> {
        if self.profile.interface == Interface::Sql {
            return Ok((self.run_block(body).await?, None));
        }
        let Profile { world, isolation, errors, .. } = self.profile.clone();
        let isolation = match isolation {
            Isolation::ReadCommitted => txn::Isolation::ReadCommitted,
            Isolation::RepeatableRead => txn::Isolation::RepeatableRead,
            Isolation::Serializable => txn::Isolation::Serializable,
        };
        let options = TxnOptions { isolation, read_only: self.access == Access::ReadOnly, ..TxnOptions::default() };
        let checker = ErrorChecker { world, errors };
        let of_statements = checker.clone();
        let work = move |txn| async move { body(&KeyValue(txn, of_statements)).await };
        let gateway = self.next_gateway();
        let (value, at) =
            gateway.attempt(options, work, move |error| checker.failure(error)).await.ok_or_else(crashed)??;
        Ok((value, Some(at.0)))
    }

    async fn execute(&mut self, statement: Statement) -> Result<Vec<Numbers>, Ended> {
        if self.profile.interface == Interface::Sql && self.random.chance(AUTOCOMMIT_CHANCE) {
            let staleness = if let Access::Stale(staleness) = self.access { Some(staleness) } else { None };
            return self.connection().await?.send(Request::Execute(statement, staleness)).await;
        }
        Ok(self.transact(Box::new(move |txn| txn.execute(statement))).await?.0)
    }

    async fn execute_all(&mut self, statements: Vec<Statement>) -> Result<Vec<Vec<Numbers>>, Ended> {
        if let [statement] = &statements[..] {
            return Ok(vec![self.execute(statement.clone()).await?]);
        }
        let may_be_message = self.profile.interface == Interface::Sql && !matches!(self.access, Access::Stale(_));
        if may_be_message && self.random.chance(MESSAGE_CHANCE) {
            let mut results = vec![Vec::new(); statements.len()];
            for mut row in self.connection().await?.send(Request::Message(statements)).await? {
                results[row.remove(0) as usize].push(row);
            }
            return Ok(results);
        }
        Ok(self.transact(Box::new(move |txn| txn.execute_all(statements))).await?.0)
    }

    fn chance(&mut self, probability: f64) -> bool {
        self.random.chance(probability)
    }
}

/// An open transaction of the key-value interface.
struct KeyValue(Arc<txn::Transaction>, ErrorChecker);

impl Transaction for KeyValue {
    fn execute(&self, statement: Statement) -> BoxFuture<'_, Result<Vec<Numbers>, Ended>> {
        let KeyValue(txn, checker) = self;
        Box::pin(async move {
            let result = crate::gateway::statement(txn, || key_value::execute(txn, &statement)).await;
            result.map_err(|error| checker.failure(error))
        })
    }
}

/// Checks the errors of the key-value interface, as a [`SqlClient`] checks those of its session.
#[derive(Clone)]
struct ErrorChecker {
    world: World,
    errors: PermittedErrors,
}

impl ErrorChecker {
    fn failure(&self, error: TxnError) -> Ended {
        self.errors.check(&self.world, &error);
        ended(error.into())
    }
}
