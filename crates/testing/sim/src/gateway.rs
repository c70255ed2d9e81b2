//! The nodes as clients see them. A gateway may crash before it responds.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use env::sync::Mutex;
use gateway::Server;
use keyspace::Timestamp;
use tokio::sync::oneshot;
use txn::{Transaction, TxnClient, TxnError, TxnOptions, TxnResult};

use crate::SimHost;

/// One process that accepts clients.
#[derive(Clone)]
pub struct Gateway {
    pub host: Arc<SimHost>,
    pub txn: TxnClient,
}

/// The outcome of a transaction, as its client knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome<T> {
    /// The commit was acknowledged.
    Committed(T),
    /// It had no effect, and never will.
    Failed(TxnError),
    /// The gateway crashed, or said that it does not know.
    Unknown,
}

impl Gateway {
    /// Runs `work` in the gateway's process. Returns `None` if that crashes first.
    pub async fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        let task = async move {
            let _client_gave_up = answer.send(work.await);
        };
        self.host.spawn("client's statement", Box::pin(task));
        answered.await.ok()
    }

    /// Runs a transaction of one statement. `body` runs again if the statement restarts.
    pub async fn transact<T, F>(
        &self,
        options: TxnOptions,
        body: impl Fn(Arc<Transaction>) -> F + Send + Sync + 'static,
    ) -> Outcome<T>
    where
        T: Send + 'static,
        F: Future<Output = TxnResult<T>> + Send,
    {
        self.work(options, |txn| async move { statement(&txn, || body(txn.clone())).await })
            .await
            .map(|(value, _)| value)
    }

    /// Runs one transaction from begin to commit. `body` begins its own statements. Also returns the commit timestamp.
    pub async fn work<T, F>(
        &self,
        options: TxnOptions,
        body: impl FnOnce(Arc<Transaction>) -> F + Send + 'static,
    ) -> Outcome<(T, Timestamp)>
    where
        T: Send + 'static,
        F: Future<Output = TxnResult<T>> + Send,
    {
        match self.attempt(options, body, std::convert::identity).await {
            Some(Ok(value)) => Outcome::Committed(value),
            Some(Err(TxnError::OutcomeUnknown { .. })) | None => Outcome::Unknown,
            Some(Err(error)) => Outcome::Failed(error),
        }
    }

    /// Like [`Gateway::work`], for a body with errors of its own. `convert` takes those of the begin and the commit.
    /// Returns `None` if the process crashes.
    pub(crate) async fn attempt<T, E, F>(
        &self,
        options: TxnOptions,
        body: impl FnOnce(Arc<Transaction>) -> F + Send + 'static,
        convert: impl Fn(TxnError) -> E + Send + Sync + 'static,
    ) -> Option<Result<(T, Timestamp), E>>
    where
        T: Send + 'static,
        E: Send + 'static,
        F: Future<Output = Result<T, E>> + Send,
    {
        let client = self.txn.clone();
        let committed = self.run(async move {
            // The transaction is unprotected, like those of a node that was declared dead, so that the GC threshold
            // overtakes some.
            let txn = Arc::new(client.begin(options).await.map_err(&convert)?.without_protection());
            let value = body(txn.clone()).await?;
            let txn = Arc::into_inner(txn).expect("the body has ended and keeps nothing");
            let id = txn.id();
            let at = txn.commit().await.map_err(&convert)?;
            tracing::debug!(target: "sim", %id, %at, "committed");
            Ok((value, at))
        });
        committed.await
    }
}

/// Runs one statement of a transaction, and restarts it if a row that it locked has a newer version.
pub(crate) async fn statement<T, F>(txn: &Transaction, body: impl Fn() -> F) -> TxnResult<T>
where
    F: Future<Output = TxnResult<T>>,
{
    txn.begin_statement().await?;
    loop {
        match body().await {
            Err(TxnError::StatementRestart { .. }) => txn.restart_statement().await?,
            other => return other,
        }
    }
}

impl<T> Outcome<T> {
    pub fn map<U>(self, f: impl FnOnce(T) -> U) -> Outcome<U> {
        match self {
            Outcome::Committed(value) => Outcome::Committed(f(value)),
            Outcome::Failed(error) => Outcome::Failed(error),
            Outcome::Unknown => Outcome::Unknown,
        }
    }
}

/// The processes that run now, by node. Cheap to clone.
#[derive(Clone, Default)]
pub struct Gateways {
    slots: Arc<Mutex<Vec<Option<Gateway>>>>,
    /// Weak, so that a crashed process is freed.
    servers: Arc<Mutex<BTreeMap<usize, Weak<Server>>>>,
}

impl Gateways {
    pub fn set(&self, node: usize, gateway: Option<Gateway>) {
        let mut slots = self.slots.lock();
        if slots.len() <= node {
            slots.resize_with(node + 1, || None);
        }
        slots[node] = gateway;
    }

    /// The process of this node, if it accepts clients.
    pub fn get(&self, node: usize) -> Option<Gateway> {
        self.slots.lock().get(node).cloned().flatten().filter(|gateway| gateway.host.is_running())
    }

    /// Call before [`Gateways::set`] for a process that serves SQL.
    pub(crate) fn set_sql(&self, node: usize, server: &Arc<Server>) {
        self.servers.lock().insert(node, Arc::downgrade(server));
    }

    /// [`Gateways::get`], with the process's SQL server.
    pub(crate) fn get_sql(&self, node: usize) -> Option<(Gateway, Arc<Server>)> {
        Some((self.get(node)?, self.servers.lock().get(&node)?.upgrade()?))
    }

    /// The SQL server of this process, if it still accepts clients.
    pub(crate) fn server_of(&self, gateway: &Gateway) -> Option<Arc<Server>> {
        let mut processes = (0..self.len()).filter_map(|node| self.get_sql(node));
        processes.find(|(other, _)| Arc::ptr_eq(&other.host, &gateway.host)).map(|(_, server)| server)
    }

    pub fn len(&self) -> usize {
        self.slots.lock().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
