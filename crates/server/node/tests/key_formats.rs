//! Indexes and partitions of cluster version 7 stay correct while a cluster upgrades node by node, and jobs then rebuild the
//! indexes. The scripts are in sql-tests/upgrade.

use std::time::Duration;

use keyspace::cluster_version::V7;
use node::LocalCluster;
use placement::version::VERSIONS;
use rpc::cluster::Versions;
use sqllogictest::{AsyncDB, DBOutput, DefaultColumnType, Runner};
use tokio_postgres::{Client, Error, NoTls, SimpleQueryMessage};

struct Connection(Client);

#[async_trait::async_trait]
impl AsyncDB for Connection {
    type Error = Error;
    type ColumnType = DefaultColumnType;

    async fn run(&mut self, sql: &str) -> Result<DBOutput<DefaultColumnType>, Error> {
        let (mut rows, mut count) = (Vec::new(), 0);
        for message in self.0.simple_query(sql).await? {
            match message {
                SimpleQueryMessage::Row(row) => {
                    rows.push((0..row.len()).map(|at| row.get(at).unwrap_or("NULL").to_owned()).collect());
                }
                SimpleQueryMessage::CommandComplete(changed) => count = changed,
                _ => {}
            }
        }
        Ok(if rows.is_empty() {
            DBOutput::StatementComplete(count)
        } else {
            DBOutput::Rows { types: Vec::new(), rows }
        })
    }

    async fn shutdown(&mut self) {}

    async fn sleep(duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    fn error_sql_state(error: &Error) -> Option<String> {
        error.code().map(|state| state.code().to_owned())
    }
}

pub async fn run_script(url: &str, name: &str) {
    let mut runner = Runner::new(|| async move {
        let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
        tokio::spawn(connection);
        Ok::<_, Error>(Connection(client))
    });
    let path = format!("{}/../../../sql-tests/upgrade/{name}.slt", env!("CARGO_MANIFEST_DIR"));
    runner.run_file_async(path).await.unwrap_or_else(|error| panic!("{error}"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn untyped_keys_stay_correct_and_are_rebuilt() {
    let mut cluster = LocalCluster::start_with_versions(3, Versions { max: V7, ..VERSIONS }).await.unwrap();
    run_script(&cluster.url(0), "keys_before").await;
    cluster.set_versions(VERSIONS);
    for (node, script) in ["keys_always", "keys_always", "keys_after"].into_iter().enumerate() {
        cluster.restart(node).await.unwrap();
        cluster.until_ready(node).await;
        run_script(&cluster.url(node), script).await;
    }
    cluster.shut_down().await;
}
