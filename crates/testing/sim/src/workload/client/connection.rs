//! A client's connection to a SQL session, which lives in a node's process and ends with it.

use std::sync::Arc;
use std::time::Duration;

use sqlstate::{SqlError, SqlResult};
use tokio::sync::{mpsc, oneshot};

use super::sql_table::SqlTable;
use super::statement::{Numbers, Statement};
use crate::SimHost;
use crate::gateway::Gateway;

/// Why an operation was not acknowledged.
#[derive(Debug)]
pub enum Failure {
    /// It had no effect, and never will.
    Error(SqlError),
    /// The workload chose to roll it back.
    RolledBack,
    /// The gateway crashed, or said that it does not know the outcome.
    Unknown,
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Failure {
        if error.state() == sqlstate::STATEMENT_COMPLETION_UNKNOWN { Failure::Unknown } else { Failure::Error(error) }
    }
}

pub(super) enum Request {
    /// A simple query, such as COMMIT.
    Command(String),
    /// The arguments of [`SqlTable::execute`].
    Execute(Statement, Option<Duration>),
    /// The argument of [`SqlTable::execute_message`].
    Message(Vec<Statement>),
}

type Exchange = (Request, oneshot::Sender<SqlResult<Vec<Numbers>>>);

/// The session is closed when the last clone is dropped.
#[derive(Clone)]
pub(super) struct Connection {
    host: Arc<SimHost>,
    requests: mpsc::UnboundedSender<Exchange>,
}

impl Connection {
    /// Runs `connect` in the gateway's process, and leaves the session there.
    pub async fn open(
        gateway: &Gateway,
        connect: impl Future<Output = SqlResult<SqlTable>> + Send + 'static,
    ) -> Result<Connection, Failure> {
        let (host, (requests, received)) = (gateway.host.clone(), mpsc::unbounded_channel());
        let connected = gateway.run(async move {
            let session = connect.await?;
            host.spawn("client's session", Box::pin(serve(session, received)));
            SqlResult::Ok(Connection { host, requests })
        });
        Ok(connected.await.ok_or(Failure::Unknown)??)
    }

    pub fn is_open(&self) -> bool {
        self.host.is_running() && !self.requests.is_closed()
    }

    pub fn leads_to(&self, gateway: &Gateway) -> bool {
        Arc::ptr_eq(&self.host, &gateway.host)
    }

    pub async fn send(&self, request: Request) -> Result<Vec<Numbers>, Failure> {
        let (respond, response) = oneshot::channel();
        self.requests.send((request, respond)).map_err(|_| Failure::Unknown)?;
        Ok(response.await.map_err(|_| Failure::Unknown)??)
    }

    pub async fn command(&self, text: &str) -> Result<(), Failure> {
        self.send(Request::Command(text.to_owned())).await.map(drop)
    }
}

async fn serve(mut session: SqlTable, mut requests: mpsc::UnboundedReceiver<Exchange>) {
    while let Some((request, respond)) = requests.recv().await {
        let response = match request {
            Request::Command(text) => session.client.run(&text).await.map(|()| Vec::new()),
            Request::Execute(statement, staleness) => session.execute(&statement, staleness).await,
            Request::Message(statements) => session.execute_message(&statements).await,
        };
        let _client_gave_up = respond.send(response);
    }
    session.client.session.close().await;
}
