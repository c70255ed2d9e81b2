//! A replication slot that advances by itself while its consumer is slow to read.

use std::time::Duration;

use env::{BoxFuture, Knobs};
use planner::plan::Field;
use sql::SqlResult;
use sql::session::{CopyFormat, Mark, Notice, Output, ResultRows, Session, Startup};
use tokio::time::sleep;
use types::EvalContext;

use crate::sql_client::{connect, execute, start_cluster};

#[tokio::test(start_paused = true)]
async fn a_consumer_follows_its_slot_over_history_that_is_collected() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let client = connect(cluster.node(0)).await;
    let set_up = [
        "ALTER SYSTEM SET cairn.history_retention = '5s'",
        "ALTER SYSTEM SET cairn.change_stream_retention = '2min'",
        "CREATE TABLE t (n int PRIMARY KEY); CREATE TABLE other (n int)",
        "SELECT pg_create_logical_replication_slot('s', 'wal2json')",
    ];
    execute(&client, &set_up).await;
    let startup = Startup { user: "root".into(), database: "cairn".into(), ..Startup::default() };
    let mut session = Session::connect(cluster.node(0).sql(), startup).await.unwrap();
    let mut replication = session.begin_replication().await.unwrap();
    let start = r#"START_REPLICATION SLOT s LOGICAL 0/0 ("format-version" '2', "add-tables" 'public.t')"#;
    let mut decoder = session.replication_query(&mut replication, start, &mut NoOutput).await.unwrap().unwrap().decoder;

    sleep(Duration::from_secs(90)).await;
    execute(&client, &["ALTER TABLE other ADD m int", "CALL cairn.collect_garbage()", "INSERT INTO t VALUES (7)"])
        .await;
    loop {
        let batch = decoder.next_batch().await.unwrap();
        if batch.iter().any(|message| String::from_utf8_lossy(&message.data).contains(r#""value":7"#)) {
            break;
        }
    }
}

/// START_REPLICATION sends nothing before its stream.
struct NoOutput;

impl Output for NoOutput {
    fn mark(&self) -> Mark {
        Mark { sent: 0, waiting: 0 }
    }

    fn rewind(&mut self, _: Mark) -> bool {
        true
    }

    fn fields(&mut self, _: &[Field]) -> SqlResult<()> {
        unreachable!()
    }

    fn rows(&mut self, _: &[Field], _: &mut ResultRows<'_>, _: &EvalContext<'_>) -> SqlResult<()> {
        unreachable!()
    }

    fn complete(&mut self, _: &str) -> SqlResult<()> {
        unreachable!()
    }

    fn empty_query(&mut self) -> SqlResult<()> {
        unreachable!()
    }

    fn suspended(&mut self) -> SqlResult<()> {
        unreachable!()
    }

    fn notice(&mut self, _: &Notice) -> SqlResult<()> {
        unreachable!()
    }

    fn parameter(&mut self, _: &str, _: &str) -> SqlResult<()> {
        unreachable!()
    }

    fn copy_in(&mut self, _: CopyFormat, _: usize) -> BoxFuture<'_, SqlResult<()>> {
        unreachable!()
    }

    fn copy_data(&mut self) -> BoxFuture<'_, SqlResult<Option<bytes::Bytes>>> {
        unreachable!()
    }

    fn copy_out(&mut self, _: CopyFormat, _: usize) -> SqlResult<()> {
        unreachable!()
    }

    fn copy_out_data<'a>(&'a mut self, _: &'a [u8]) -> BoxFuture<'a, SqlResult<()>> {
        unreachable!()
    }

    fn copy_out_done(&mut self) -> SqlResult<()> {
        unreachable!()
    }

    fn flush(&mut self) -> BoxFuture<'_, SqlResult<()>> {
        unreachable!()
    }
}
