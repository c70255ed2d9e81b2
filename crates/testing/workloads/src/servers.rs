//! The servers that a workload's clients connect to, in turn.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use tokio_postgres::{Client, Config, NoTls};

use crate::Error;
use crate::session::{Session, Stop};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How long the final reads wait for a cluster that is recovering.
pub(crate) const FINAL_READS_TIMEOUT: Duration = Duration::from_secs(120);

/// Opens connections to one server. The caller's implementation decides about TLS and passwords.
pub trait Connector: Send + Sync {
    fn connect(&self) -> BoxFuture<'_, Result<Client, Error>>;
}

/// Connects without TLS.
impl Connector for Config {
    fn connect(&self) -> BoxFuture<'_, Result<Client, Error>> {
        Box::pin(async {
            let (client, connection) = Config::connect(self, NoTls).await?;
            // The client reports a connection error to its caller.
            tokio::spawn(connection);
            Ok(client)
        })
    }
}

#[derive(Clone)]
pub struct Servers(Vec<Arc<dyn Connector>>);

impl Servers {
    /// Panics if there is no connector.
    pub fn new<C: Connector + 'static>(connectors: impl IntoIterator<Item = C>) -> Servers {
        let connectors: Vec<_> = connectors.into_iter().map(|it| Arc::new(it) as Arc<dyn Connector>).collect();
        assert!(!connectors.is_empty(), "a workload needs a server");
        Servers(connectors)
    }

    /// Connects to the first server that accepts, beginning with the one at `turn`.
    pub(crate) async fn connect_from(&self, turn: usize) -> Result<Client, Error> {
        let mut outcome = self.at(turn).connect().await;
        for next in turn + 1..turn + self.0.len() {
            if outcome.is_err() {
                outcome = self.at(next).connect().await;
            }
        }
        outcome
    }

    pub(crate) async fn connect(&self) -> Result<Client, Error> {
        self.connect_from(0).await
    }

    fn at(&self, turn: usize) -> &dyn Connector {
        &*self.0[turn % self.0.len()]
    }

    /// The connection of client `number`. Clients are spread evenly over the servers.
    pub(crate) fn link(&self, number: u32) -> Link<'_> {
        Link { servers: self, turn: number as usize, setup: String::new(), session: None }
    }

    /// Runs a final check, and repeats it on other connections until a server responds.
    pub(crate) async fn finally<T>(&self, read: impl AsyncFn(&Session) -> Result<T, Stop>) -> Result<T, Error> {
        let (deadline, mut link) = (Instant::now() + FINAL_READS_TIMEOUT, self.link(0));
        let mut why = "no server accepts connections".to_owned();
        while Instant::now() < deadline {
            let Some(session) = link.session().await else { continue };
            why = match tokio::time::timeout(FINAL_READS_TIMEOUT, read(session)).await {
                Ok(Ok(state)) => return Ok(state),
                Ok(Err(stop)) => stop.to_string(),
                Err(_) => "it timed out".to_owned(),
            };
            link.disconnect();
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Err(Error::Failed(format!("the final state could not be read, so the check is incomplete: {why}")))
    }
}

/// A client's connection, which moves on to the next server when it breaks.
pub(crate) struct Link<'s> {
    servers: &'s Servers,
    turn: usize,
    /// Commands for each new connection.
    setup: String,
    session: Option<Session>,
}

impl Link<'_> {
    pub fn with_setup(self, setup: String) -> Self {
        Link { setup, ..self }
    }

    /// `None`, after a short pause, if the next server did not accept a connection.
    pub async fn session(&mut self) -> Option<&Session> {
        if self.session.as_ref().is_none_or(Session::is_broken) {
            self.disconnect();
            let server = self.servers.at(self.turn);
            self.turn += 1;
            let connect = async {
                let client = server.connect().await?;
                if !self.setup.is_empty() {
                    client.batch_execute(&self.setup).await?;
                }
                Ok::<Client, Error>(client)
            };
            match tokio::time::timeout(CONNECT_TIMEOUT, connect).await {
                Ok(Ok(client)) => self.session = Some(Session::new(client)),
                Ok(Err(_)) | Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
        self.session.as_ref()
    }

    pub fn disconnect(&mut self) {
        self.session = None;
    }
}
