//! A client's connection to a SQL session, which lives in a node's process and ends with it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use sqlstate::{SqlError, SqlResult};
use tokio::sync::{mpsc, oneshot};
use workloads::history::{Ended, Numbers, Statement, Transaction};

use super::sql_table::SqlTable;
use crate::SimHost;
use crate::gateway::Gateway;

pub(super) fn ended(error: SqlError) -> Ended {
    let is_unknown = error.state() == sqlstate::STATEMENT_COMPLETION_UNKNOWN;
    if is_unknown { Ended::Unknown(error.to_string()) } else { Ended::Failed(error.to_string()) }
}

pub(super) fn crashed() -> Ended {
    Ended::Unknown("the gateway has crashed".to_owned())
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
    ) -> Result<Connection, Ended> {
        let (host, (requests, received)) = (gateway.host.clone(), mpsc::unbounded_channel());
        let connected = gateway.run(async move {
            let session = connect.await?;
            host.spawn("client's session", Box::pin(serve(session, received)));
            SqlResult::Ok(Connection { host, requests })
        });
        connected.await.ok_or_else(crashed)?.map_err(ended)
    }

    pub fn is_open(&self) -> bool {
        self.host.is_running() && !self.requests.is_closed()
    }

    pub fn leads_to(&self, gateway: &Gateway) -> bool {
        Arc::ptr_eq(&self.host, &gateway.host)
    }

    pub async fn send(&self, request: Request) -> Result<Vec<Numbers>, Ended> {
        let (respond, response) = oneshot::channel();
        self.requests.send((request, respond)).map_err(|_| crashed())?;
        response.await.map_err(|_| crashed())?.map_err(ended)
    }

    pub async fn command(&self, text: &str) -> Result<(), Ended> {
        self.send(Request::Command(text.to_owned())).await.map(drop)
    }
}

impl Transaction for Connection {
    fn execute(&self, statement: Statement) -> BoxFuture<'_, Result<Vec<Numbers>, Ended>> {
        Box::pin(self.send(Request::Execute(statement, None)))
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
