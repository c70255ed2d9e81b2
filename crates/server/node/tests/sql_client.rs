//! SQL clients of a cluster in virtual time, and a count of the requests that their statements cause.

use std::sync::Arc;

use env::Knobs;
use env::sync::Mutex;
use node::{Cluster, ClusterOptions, Disk, Node};
use pgfront::{Front, Gateway, Limits};
use rpc::cluster::ClusterRequest;
use rpc::range::{GetMode, GetRequest, RangeBody};
use rpc::{Fate, Request};
use security::Security;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use crate::host::TestHost;

pub async fn start_cluster(nodes: usize, knobs: Knobs) -> Cluster {
    let options = ClusterOptions { nodes, disk: Disk::Memory, knobs };
    Cluster::start_on(Arc::new(TestHost::new(1)), options).await.unwrap()
}

pub async fn connect(node: &Node) -> Client {
    connect_to(node, "cairn").await
}

pub async fn connect_to(node: &Node, database: &str) -> Client {
    connect_as(node, "root", database).await
}

pub async fn connect_as(node: &Node, user: &str, database: &str) -> Client {
    let (server, cluster) = (node.sql().clone(), node.cluster());
    let gateway = move || Some(Gateway { server: server.clone(), cluster });
    let security = Security::start(node.env(), Default::default()).unwrap();
    let front = Front::new(node.env().clone(), gateway, security, Limits::default());
    let (near, far) = tokio::io::duplex(1 << 16);
    tokio::spawn(async move { front.serve(far, Some(([127, 0, 0, 1], 1).into()), None).await });
    let (client, connection) = Config::new().user(user).dbname(database).connect_raw(near, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

/// The values of the rows, or else the row count or the SQLSTATE.
pub async fn run(client: &Client, text: &str) -> String {
    let messages = match client.simple_query(text).await {
        Ok(messages) => messages,
        Err(error) => return error.code().expect("the server has responded").code().to_owned(),
    };
    let (mut values, mut count) = (Vec::new(), 0);
    for message in &messages {
        match message {
            SimpleQueryMessage::Row(row) => values.extend((0..row.len()).map(|at| row.get(at).unwrap_or("NULL"))),
            SimpleQueryMessage::CommandComplete(rows) => count = *rows,
            _ => {}
        }
    }
    if values.is_empty() { format!("{count} rows") } else { values.join(" ") }
}

/// Runs statements that must succeed.
pub async fn execute(client: &Client, statements: &[&str]) {
    for statement in statements {
        client.batch_execute(statement).await.expect(statement);
    }
}

/// Compares what [`run`] returns for each statement with the expected text.
pub async fn check(client: &Client, cases: &[(&str, &str)]) {
    for (statement, expected) in cases {
        assert_eq!(run(client, statement).await, *expected, "{statement}");
    }
}

/// The requests that one node sends while `work` runs. That takes so little virtual time that no periodic task is due.
pub async fn requests<T>(cluster: &Cluster, index: usize, work: impl Future<Output = T>) -> (T, Vec<&'static str>) {
    // Lets the tasks that are due finish first.
    for _ in 0..200 {
        tokio::task::yield_now().await;
    }
    let (sent, sender) = (Arc::new(Mutex::new(Vec::new())), cluster.address(index).to_owned());
    let noted = sent.clone();
    cluster.network().set_message_filter(move |passage| {
        noted.lock().extend(passage.request.filter(|_| passage.from == sender && !passage.is_answer).map(name));
        Fate::Deliver
    });
    let output = work.await;
    cluster.network().heal();
    (output, sent.lock().clone())
}

pub fn name(request: &Request) -> &'static str {
    match request {
        Request::Cluster(ClusterRequest::Timestamps { .. }) => "timestamp",
        Request::Cluster(ClusterRequest::Forward(_)) => "forward",
        Request::Cluster(_) => "cluster",
        Request::Range(request) => match request.body {
            RangeBody::Get(GetRequest { mode: GetMode::Fresh { lock: Some(_) }, .. }) => "begin with lock",
            RangeBody::Get(GetRequest { mode: GetMode::At { .. }, .. }) => "lock",
            RangeBody::CommitOneRange(_) => "commit",
            _ => "range",
        },
    }
}
