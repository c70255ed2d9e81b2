//! Short transactions on tables in ranges of their own, as in a large database. Their commits involve several ranges and nodes.

use std::time::{Duration, Instant};

use super::comparison::Comparison;
use super::server::{CLIENTS, Server};
use crate::cluster::Cluster;
use crate::error::Result;
use crate::scenarios::bed::Bed;
use crate::system::wait;

/// Each of three nodes can lead two of them.
const ACCOUNT_RANGES: u64 = 6;

const SPREAD_TIMEOUT_SECONDS: u64 = 120;

/// A placement that has not changed for this long counts as final.
const SETTLED_AFTER: Duration = Duration::from_secs(4);

/// The last moves only even out small differences, and can go on for long.
const SETTLE_TIMEOUT_SECONDS: u64 = 25;

/// Runs pgbench's scripts, and an INSERT with a serial key, a unique index and a foreign key.
pub fn run(comparison: &Comparison) -> Result<()> {
    let Comparison { bed, options, sides, .. } = comparison;
    let customers = options.rows(10_000);
    comparison.load_accounts()?;
    for statement in [
        "create table customer (id bigint primary key)",
        "create table payment (id bigserial primary key, customer_id bigint not null references customer, \
         reference uuid not null unique)",
        "create index on payment (customer_id)",
        &format!("insert into customer select generate_series(1, {customers})"),
    ] {
        comparison.prepare(statement)?;
    }
    for cairn in sides.both().into_iter().filter(|server| server.is_cairn()) {
        split_pgbench_tables(cairn)?;
        split(cairn, "customer", [0])?;
        // The indexes follow the rows, so the second key separates them.
        split(cairn, "payment", [0, i64::MAX.cast_unsigned()])?;
    }
    sides.clusters.iter().try_for_each(|cluster| until_spread(bed, cluster))?;

    for (name, script) in
        [("select-prepared", "select-only"), ("simple-update", "simple-update"), ("tpcb", "tpcb-like")]
    {
        let flags = format!("-M prepared -b {script}");
        comparison.rate(&format!("spread-{name}"), |server, seconds| server.pgbench(seconds, CLIENTS, &flags, None))?;
    }
    let insert = format!(
        "\\set c random(1, {customers})\n\
         insert into payment (customer_id, reference) values (:c, gen_random_uuid()) returning id;"
    );
    comparison.rate("spread-insert", |server, seconds| server.pgbench(seconds, CLIENTS, "-M prepared", Some(&insert)))
}

/// Gives each of pgbench's tables a range of its own, and divides the accounts evenly into several.
///
/// The history has no key to split at. It is stored before the other tables, which were rewritten to add their keys.
fn split_pgbench_tables(cairn: &Server) -> Result<()> {
    let accounts: u64 = cairn.session()?.value("select max(aid) from pgbench_accounts")?;
    split(cairn, "pgbench_branches", [0])?;
    split(cairn, "pgbench_tellers", [0])?;
    split(cairn, "pgbench_accounts", (0..ACCOUNT_RANGES).map(|range| accounts * range / ACCOUNT_RANGES))
}

/// Waits until every node leads a range, and then for a limited time until replicas and leaders have stopped moving.
fn until_spread(bed: &Bed, cluster: &Cluster) -> Result<()> {
    let (session, count) = (cluster.session(1)?, cluster.shape.count);
    if count == 1 {
        return Ok(());
    }
    wait::until("every node to lead a range", SPREAD_TIMEOUT_SECONDS, || {
        Ok(session.value::<u8>("select count(distinct leader) from cairn.ranges")? == count)
    })?;
    let (mut placement, mut since) = (Vec::new(), Instant::now());
    let settled = wait::poll(SETTLE_TIMEOUT_SECONDS, || {
        let current = session.rows("select range_id, leader, voters, replicas from cairn.ranges order by 1")?;
        if current != placement {
            (placement, since) = (current, Instant::now());
        }
        Ok((since.elapsed() >= SETTLED_AFTER).then_some(()))
    })?;
    let leaders: Vec<u64> = session.column("select leaders from cairn.nodes order by node_id")?;
    let remark = if settled.is_some() { "" } else { ", and some ranges are still moving" };
    bed.say(format_args!("the nodes lead {leaders:?} ranges{remark}"));
    Ok(())
}

fn split(cairn: &Server, table: &str, keys: impl IntoIterator<Item = u64>) -> Result<()> {
    let keys: Vec<String> = keys.into_iter().map(|key| format!("({key})")).collect();
    cairn.run(&format!("alter table {table} split at values {}", keys.join(", "))).map(drop)
}
