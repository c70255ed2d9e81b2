//! A server over a cluster in one process, and the results of its sessions as text.

use std::sync::Arc;

use bytes::Bytes;
use env::{BoxFuture, Budget, Env};
use gateway::{Server, ServerConfig};
use keyspace::{Key, NodeId};
use kv_cluster::Cluster;
use planner::plan::Field;
use sql::session::{CopyFormat, Mark, Notice, Output, ResultRows, Session, Startup};
use sql::{SqlError, SqlResult};
use txn::TxnClient;
use types::EvalContext;

/// A new cluster whose ranges begin at `split_keys`, with the catalog's first rows.
pub async fn server(split_keys: Vec<Key>) -> Arc<Server> {
    cluster(split_keys).await.0
}

/// A session of a new cluster.
pub async fn new_session() -> Session {
    connect(&server(Vec::new()).await).await
}

/// Two sessions of a new cluster.
pub async fn two_sessions() -> (Session, Session) {
    let server = server(Vec::new()).await;
    (connect(&server).await, connect(&server).await)
}

/// A new cluster of one node, with what is below the server.
pub async fn cluster(split_keys: Vec<Key>) -> (Arc<Server>, Arc<Cluster>) {
    let cluster = Cluster::start(kv_cluster::env(), 1, split_keys).await;
    (server_of(cluster.env(), cluster.client(NodeId(1))).await, cluster)
}

/// Like [`cluster`], with the server on a gateway, so that all its requests are messages.
pub async fn remote_cluster(split_keys: Vec<Key>) -> (Arc<Server>, Arc<Cluster>) {
    let cluster = Cluster::start(kv_cluster::env(), 1, split_keys).await;
    (server_of(cluster.env(), cluster.gateway()).await, cluster)
}

pub async fn server_of(env: Env, txn: TxnClient) -> Arc<Server> {
    catalog_store::bootstrap(&txn, None, txn.cluster_version()).await.expect("the first rows are written");
    let memory = Budget::new(1 << 30);
    Server::new(ServerConfig { env, node: NodeId(1), txn, version: "0.1.0".into(), memory })
}

pub async fn connect(server: &Arc<Server>) -> Session {
    connect_as(server, "root").await
}

pub async fn connect_as(server: &Arc<Server>, user: &str) -> Session {
    let startup = Startup { user: user.into(), database: "cairn".into(), ..Startup::default() };
    Session::connect(server, startup).await.expect("the role connects")
}

/// What a client sees of one message.
#[derive(Default)]
pub struct Answer {
    pub fields: Vec<Field>,
    /// NULL is `None`.
    pub rows: Vec<Vec<Option<String>>>,
    pub tags: Vec<String>,
    pub notices: Vec<Notice>,
    pub suspended: bool,
    pub copied: Vec<u8>,
    /// What the client sends after CopyInResponse.
    pub copy_in: Vec<Bytes>,
}

impl Output for Answer {
    fn mark(&self) -> Mark {
        Mark { sent: self.rows.len() as u64, waiting: self.tags.len() }
    }

    fn rewind(&mut self, mark: Mark) -> bool {
        self.rows.truncate(usize::try_from(mark.sent).expect("as many rows as there were"));
        self.tags.truncate(mark.waiting);
        true
    }

    fn fields(&mut self, fields: &[Field]) -> SqlResult<()> {
        self.fields = fields.to_vec();
        Ok(())
    }

    fn rows(&mut self, fields: &[Field], rows: &mut ResultRows<'_>, ctx: &EvalContext<'_>) -> SqlResult<()> {
        for row in rows {
            assert_eq!(row.len(), fields.len(), "a row has the columns it was described with");
            let text = |(field, value): (&Field, &types::Datum)| {
                (!value.is_null()).then(|| value.text_form(field.ty, ctx).unwrap())
            };
            self.rows.push(fields.iter().zip(row).map(text).collect());
        }
        Ok(())
    }

    fn complete(&mut self, tag: &str) -> SqlResult<()> {
        self.tags.push(tag.to_owned());
        Ok(())
    }

    fn empty_query(&mut self) -> SqlResult<()> {
        self.tags.push("(empty)".to_owned());
        Ok(())
    }

    fn suspended(&mut self) -> SqlResult<()> {
        self.suspended = true;
        Ok(())
    }

    fn notice(&mut self, notice: &Notice) -> SqlResult<()> {
        self.notices.push(notice.clone());
        Ok(())
    }

    fn parameter(&mut self, _name: &str, _value: &str) -> SqlResult<()> {
        Ok(())
    }

    fn copy_in<'a>(&'a mut self, _format: CopyFormat, _columns: usize) -> BoxFuture<'a, SqlResult<()>> {
        self.copy_in.reverse();
        Box::pin(async { Ok(()) })
    }

    fn copy_data(&mut self) -> BoxFuture<'_, SqlResult<Option<Bytes>>> {
        let piece = self.copy_in.pop();
        Box::pin(async { Ok(piece) })
    }

    fn copy_out(&mut self, _format: CopyFormat, _columns: usize) -> SqlResult<()> {
        Ok(())
    }

    fn copy_out_data<'a>(&'a mut self, data: &'a [u8]) -> BoxFuture<'a, SqlResult<()>> {
        self.copied.extend_from_slice(data);
        Box::pin(async { Ok(()) })
    }

    fn copy_out_done(&mut self) -> SqlResult<()> {
        Ok(())
    }

    fn flush(&mut self) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async { Ok(()) })
    }
}

/// One simple message.
pub async fn run(session: &mut Session, text: &str) -> Result<Answer, SqlError> {
    let mut answer = Answer::default();
    session.simple(text, &mut answer).await.map(|()| answer)
}

/// One simple message, which must succeed.
pub async fn must(session: &mut Session, text: &str) -> Answer {
    run(session, text).await.unwrap_or_else(|error| panic!("{text}: {error}"))
}

/// The SQLSTATE of a message, which must fail.
pub async fn refused(session: &mut Session, text: &str) -> String {
    run(session, text).await.err().unwrap_or_else(|| panic!("{text} is refused")).state().to_owned()
}

/// The first value of the last row, or else "ok" or the SQLSTATE.
pub async fn last_value(session: &mut Session, text: &str) -> String {
    match run(session, text).await {
        Ok(answer) => answer.rows.last().and_then(|row| row[0].clone()).unwrap_or_else(|| "ok".to_owned()),
        Err(error) => error.state().to_owned(),
    }
}

/// Commits after a second, in which another session can come to wait for this one.
pub async fn commit_later(session: &mut Session) {
    must(session, "SELECT pg_sleep(1)").await;
    must(session, "COMMIT").await;
}

/// Runs `work` with a large stack, on a runtime whose time passes only when nothing else is to be done.
pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().expect("a runtime");
    // The limits on nesting assume the stack of a node, which is far larger than that of a test.
    stacker::grow(env::STACK_BYTES, || runtime.block_on(work))
}
