//! Compares the tables of both sides by checksum.
//!
//! The source's writes wait only until both sides have a snapshot of the same moment. The tables are read after that.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::follow::Replication;
use super::source::{LockingStatement, Table, begin_with_locks};
use crate::peer::Peer;
use crate::transfer::counted;
use crate::verb::Failure;

/// The source's writes are stopped only when Cairn is at most this far behind.
pub const LAG_MAX: Duration = Duration::from_secs(1);

/// The source's writes resume after this time, whether or not Cairn has caught up.
pub const PAUSE_MAX: Duration = Duration::from_secs(4);

const DIFFERENCE: &str = "the checksums differ for";

pub async fn while_source_runs(replication: &Replication<'_>, tables: &[Table]) -> Result<(), Failure> {
    let locker = replication.source.another_connection().await?;
    let locks: Vec<LockingStatement<'_>> = tables
        .iter()
        .map(|it| it.sql_name.as_str())
        .map(|table| LockingStatement { table, sql: format!("LOCK TABLE ONLY {table} IN SHARE MODE") })
        .collect();
    replication.get_within(LAG_MAX).await?;
    begin_with_locks(&locker, locks).await?;
    let start = Instant::now();
    let late = |_| Failure::new("Cairn did not catch up while the source's writes waited; run this command again");
    let align = async {
        replication.catch_up().await?;
        take_snapshots(replication).await
    };
    tokio::time::timeout(PAUSE_MAX, align).await.map_err(late)??;
    locker.run("ROLLBACK").await?;
    println!("took a snapshot of both sides; writes waited for {:.2} s", start.elapsed().as_secs_f32());
    compare_snapshots(replication, tables).await.map_err(|Failure(why)| match why.starts_with(DIFFERENCE) {
        true => Failure(format!("{why}. To replace the rows of a table in Cairn, name it with --recopy")),
        false => Failure(why),
    })
}

/// Begins a transaction on both sides.
pub async fn take_snapshots(replication: &Replication<'_>) -> Result<(), Failure> {
    const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT FROM pg_class LIMIT 1";
    tokio::try_join!(replication.source.peer.run(BEGIN), replication.target.run(BEGIN)).map(drop)
}

/// Ends the transactions of [`take_snapshots`].
pub async fn compare_snapshots(replication: &Replication<'_>, tables: &[Table]) -> Result<(), Failure> {
    let (source, target) = (&replication.source.peer, replication.target);
    let style = ProgressStyle::with_template("{bar:40} {pos} of {len} tables compared, {elapsed}")?;
    let bar = ProgressBar::new(tables.len() as u64).with_style(style).with_finish(ProgressFinish::AndClear);
    let (mut rows, mut differences) = (0, Vec::new());
    for Table { sql_name: table, .. } in bar.wrap_iter(tables.iter()) {
        let (from, to) = tokio::try_join!(checksum(source, table), checksum(target, table))?;
        rows += from.0;
        differences.extend((from != to).then(|| format!("{table} ({} rows on the source, {} in Cairn)", from.0, to.0)));
    }
    tokio::try_join!(source.run("COMMIT"), target.run("COMMIT"))?;
    if !differences.is_empty() {
        return Err(Failure::new(format!("{DIFFERENCE} {}", differences.join(", "))));
    }
    println!("the checksums are equal: {} in {}", counted(rows, "row"), counted(tables.len() as u64, "table"));
    Ok(())
}

/// The number of rows, and the sum of 60 bits of the MD5 of each row's text. The columns are in the order of their
/// names, because a dump moves those that a table inherits before its own.
async fn checksum(peer: &Peer, table: &str) -> Result<(u64, String), Failure> {
    let query = format!(
        "SELECT attname FROM pg_attribute WHERE attrelid = {}::regclass AND attnum > 0 AND NOT attisdropped",
        escape_literal(table)
    );
    let mut columns: Vec<String> = peer.column(&query).await?.iter().map(|name| escape_identifier(name)).collect();
    columns.sort();
    let hash =
        format!("('x' || left(md5(convert_to(ROW({})::text, 'UTF8')), 15))::bit(60)::bigint", columns.join(", "));
    let [count, sum] =
        peer.rows(&format!("SELECT count(*), sum({hash}) FROM ONLY {table} t")).await?.pop().unwrap_or_default();
    Ok((count.parse()?, sum))
}
