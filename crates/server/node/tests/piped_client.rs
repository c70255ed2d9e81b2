//! SQL clients of a single node under paused time. They use pipes, because that time would pass while a socket is awaited.

use env::Knobs;
use node::{Cluster, Node};
use pgfront::{Front, Gateway, Limits};
use security::{Security, SecurityConfig};
use tokio::io::DuplexStream;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use crate::sql_client::start_cluster;

pub async fn single_node(knobs: Knobs) -> Cluster {
    start_cluster(1, knobs).await
}

/// Connections on which nothing has been sent yet.
pub fn pipes(cluster: &Cluster, count: usize) -> Vec<DuplexStream> {
    pipes_to(cluster.node(0), count)
}

pub fn pipes_to(node: &Node, count: usize) -> Vec<DuplexStream> {
    let (node, env) = (node.clone(), node.env());
    let gateway = move || Some(Gateway { server: node.sql().clone(), cluster: node.cluster() });
    let security = Security::start(env, SecurityConfig::default()).unwrap();
    let front = Front::new(env.clone(), gateway, security, Limits::default());
    let pipe = |_| {
        let ((near, far), front) = (tokio::io::duplex(64 << 10), front.clone());
        tokio::spawn(async move { front.serve(far, None, None).await });
        near
    };
    (0..count).map(pipe).collect()
}

pub async fn connect(cluster: &Cluster, count: usize) -> Vec<Client> {
    let mut clients = Vec::new();
    for near in pipes(cluster, count) {
        let (client, connection) = Config::new().user("root").dbname("cairn").connect_raw(near, NoTls).await.unwrap();
        tokio::spawn(connection);
        clients.push(client);
    }
    clients
}

/// The rows of a script, each as a line.
pub async fn run(client: &Client, script: &str) -> Vec<String> {
    let messages = client.simple_query(script).await.unwrap_or_else(|error| panic!("{script}: {error:?}"));
    let line = |message: &SimpleQueryMessage| {
        let SimpleQueryMessage::Row(row) = message else { return None };
        Some((0..row.len()).map(|column| row.get(column).unwrap_or("NULL")).collect::<Vec<_>>().join(" "))
    };
    messages.iter().filter_map(line).collect()
}
