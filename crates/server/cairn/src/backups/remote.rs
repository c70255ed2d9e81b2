//! Connections to a cluster that are opened again, at any host of the URL, after their node has died.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use backup::protocol::{Call, Cluster, Request};
use bytes::Bytes;
use env::BoxFuture;
use jobs::JobError;
use postgres_protocol::escape::escape_literal;
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use tokio::sync::Mutex;
use tokio_postgres::Client;
use tokio_postgres::types::Type;

use crate::connect::{self, Config, Target};
use crate::job::{Cells, cells};
use crate::verb::Failure;

/// The driver suspends requests for blocks during its other requests, and all but reports while the job is paused. A
/// suspended request may block its connection, so each group has its own.
const CONTROL: usize = 0;
const STEPS: usize = 1;
const FIRST_FOR_BLOCKS: usize = 2;
const CONNECTIONS: usize = 6;

/// A node that is cut off sends no error. The first limit leaves time to renew the job's lease elsewhere.
const CONTROL_TIMEOUT: Duration = Duration::from_secs(20);
const DATA_TIMEOUT: Duration = Duration::from_secs(300);

pub struct Remote {
    config: Config,
    /// Empty, or a clause with a leading space.
    pub system_time: String,
    connections: [Mutex<Option<Arc<Client>>>; CONNECTIONS],
    requests: AtomicUsize,
}

impl Remote {
    pub fn new(target: &Target, as_of: Option<&str>) -> SqlResult<Remote> {
        let system_time = as_of.map(|time| format!(" AS OF SYSTEM TIME {}", escape_literal(time))).unwrap_or_default();
        let (connections, requests) = Default::default();
        Ok(Remote { config: target.config().map_err(disconnected)?, system_time, connections, requests })
    }

    /// Runs a statement once, without a time limit.
    pub async fn query(&self, statement: &str) -> SqlResult<Vec<Cells>> {
        let run = |client: Arc<Client>| async move { client.simple_query(statement).await };
        Ok(cells(self.on(CONTROL, Duration::MAX, run).await?))
    }

    async fn on<T, F>(&self, connection: usize, limit: Duration, work: impl FnOnce(Arc<Client>) -> F) -> SqlResult<T>
    where
        F: Future<Output = Result<T, tokio_postgres::Error>>,
    {
        let client = self.client(connection).await?;
        let error = match tokio::time::timeout(limit, work(client.clone())).await {
            Ok(Ok(result)) => return Ok(result),
            Ok(Err(error)) => sql_error(&error),
            Err(_) => disconnected(Failure::new("the node does not respond")),
        };
        if matches!(
            error.state(),
            sqlstate::CONNECTION_FAILURE | sqlstate::ADMIN_SHUTDOWN | sqlstate::CANNOT_CONNECT_NOW
        ) {
            self.connections[connection].lock().await.take_if(|current| Arc::ptr_eq(current, &client));
        }
        Err(error)
    }

    async fn client(&self, connection: usize) -> SqlResult<Arc<Client>> {
        let mut slot = self.connections[connection].lock().await;
        if let Some(client) = &*slot {
            return Ok(client.clone());
        }
        Ok(slot.insert(Arc::new(connect::connect(&self.config).await.map_err(disconnected)?)).clone())
    }
}

impl Cluster for Remote {
    fn call<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, SqlResult<Bytes>> {
        Box::pin(async move {
            let (connection, limit) = match request.call {
                Some(Call::Start(_) | Call::Report(_) | Call::Abort(_)) => (CONTROL, CONTROL_TIMEOUT),
                Some(Call::Pack(_) | Call::Load(_)) => {
                    let turn = self.requests.fetch_add(1, Ordering::Relaxed);
                    (FIRST_FOR_BLOCKS + turn % (CONNECTIONS - FIRST_FOR_BLOCKS), DATA_TIMEOUT)
                }
                _ => (STEPS, DATA_TIMEOUT),
            };
            let clause = if matches!(request.call, Some(Call::Start(_))) { self.system_time.as_str() } else { "" };
            let (statement, request) = (format!("BACKUP PROTOCOL $1{clause}"), request.encode_to_vec());
            let run = |client: Arc<Client>| async move {
                client.query_typed_one(&statement, &[(&request, Type::BYTEA)]).await?.try_get::<_, Vec<u8>>(0)
            };
            self.on(connection, limit, run).await.map(Bytes::from)
        })
    }
}

fn disconnected(Failure(why): Failure) -> SqlError {
    SqlError::new(sqlstate::CONNECTION_FAILURE, why)
}

fn sql_error(error: &tokio_postgres::Error) -> SqlError {
    let Some(error) = error.as_db_error() else { return disconnected(connect::describe(error)) };
    SqlError::from(JobError {
        sqlstate: error.code().code().to_owned(),
        message: error.message().to_owned(),
        detail: error.detail().map(str::to_owned),
        hint: error.hint().map(str::to_owned),
    })
}
