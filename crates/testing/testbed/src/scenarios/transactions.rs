//! Transactions and schema changes on a healthy cluster, none of which may fail.

use std::time::{Duration, Instant};

use clap::value_parser;

use super::bed::{Bed, in_turn};
use crate::cluster::{Cluster, Node, Session};
use crate::error::{Error, Result};
use crate::load::{Pgbench, Running};
use crate::report::CAIRN;
use crate::system::wait;

/// Run pgbench's three scripts, simple and prepared: no transaction may fail, and the sums must agree
#[derive(clap::Args)]
pub struct PgbenchArguments {
    /// Seconds of each run
    #[arg(long, env = "SECONDS_EACH", default_value_t = 60, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    #[arg(long, env = "SCALE", default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    scale: u32,
    /// The sizes of the clusters
    #[arg(long, env = "NODES", num_args = 1.., value_delimiter = ' ', default_value = "1 3")]
    #[arg(value_parser = value_parser!(Node).range(1..=9))]
    nodes: Vec<Node>,
}

pub fn pgbench(bed: &Bed, arguments: &PgbenchArguments) -> Result<()> {
    let mut failed = 0;
    for &count in &arguments.nodes {
        let cluster = bed.start_nodes(count)?;
        let (url, session) = (cluster.shape.url(1), cluster.session(1)?);
        Pgbench::initialize(&url, arguments.scale)?;
        bed.say(format_args!("loaded scale {} into a cluster of {count}", arguments.scale));
        let sum = |table: &str, column: &str| {
            session.value::<i64>(&format!("SELECT coalesce(sum({column}), 0) FROM pgbench_{table}"))
        };
        let mut moved_by_tpcb = 0;
        for script in ["select-only", "tpcb-like", "simple-update"] {
            for protocol in ["simple", "prepared"] {
                let flags = format!("-b {script} -M {protocol} -c 8 -j 2 -T {}", arguments.seconds);
                let summary = Pgbench::new(&url, &flags).run()?;
                bed.expect(summary.is_clean(), format_args!("{script}, {protocol}: {summary}"));
                bed.record(format_args!("{script}, {protocol}, cluster of {count}"), CAIRN, summary.tps, "/s");
                failed += summary.failed;
            }
            let moved = sum("history", "delta")?;
            // simple-update leaves the tellers and the branches alone.
            if script == "tpcb-like" {
                moved_by_tpcb = moved;
            }
            let sums = [sum("accounts", "abalance")?, sum("tellers", "tbalance")?, sum("branches", "bbalance")?];
            let expected = [moved, moved_by_tpcb, moved_by_tpcb];
            bed.expect(
                sums == expected,
                format_args!("accounts, tellers, branches: {sums:?}; by the history: {expected:?}"),
            );
        }
    }
    bed.figure("failed transactions", failed as f64, "");
    Ok(())
}

fn expect_clean(bed: &Bed, running: Vec<Running>) -> Result<()> {
    let mut failed = 0;
    for pgbench in running {
        let summary = pgbench.stop()?;
        bed.expect(summary.is_clean(), format_args!("pgbench: {summary}"));
        failed += summary.failed;
    }
    bed.figure("failed transactions", failed as f64, "");
    Ok(())
}

pub fn read_committed(bed: &Bed, scale: u32) -> Result<()> {
    const TOUCH: &str = "UPDATE pgbench_accounts SET touched = touched + 1";
    let cluster = bed.start_nodes(3)?;
    Pgbench::initialize(&cluster.shape.url(1), scale)?;
    let session = cluster.session(1)?;
    session.execute(
        "SET default_transaction_isolation = 'read committed'; SET statement_timeout = '2min';
         ALTER TABLE pgbench_accounts ADD touched int DEFAULT 0;
         CREATE TABLE one AS SELECT 1 AS step; CREATE TABLE copied (aid int PRIMARY KEY, abalance int)",
    )?;
    let running = Pgbench::start_all([(2, "tpcb-like"), (3, "select-only")].map(|(node, script)| {
        Pgbench::new(&cluster.shape.url(node), &format!("-M prepared -c 4 -b {script}"))
            .variables([("PGOPTIONS", r"-c default_transaction_isolation=read\ committed")])
    }))?;
    let beside = |sql: &str| {
        match timed(&session, sql) {
            Ok(took) => {
                bed.say(format_args!("{sql}: {:.1} s", took.as_secs_f64()));
                bed.figure("longest statement", took.as_secs_f64(), "s");
            }
            Err(Error::Interrupted) => return Err(Error::Interrupted),
            Err(error) => bed.fail(error),
        }
        Ok(())
    };
    beside(TOUCH)?;
    beside("UPDATE pgbench_accounts SET touched = touched + step FROM one")?;
    beside("SELECT * FROM pgbench_accounts FOR UPDATE")?;
    beside("INSERT INTO copied SELECT aid, abalance FROM pgbench_accounts")?;
    beside("CREATE INDEX by_branch ON pgbench_accounts (bid)")?;
    for quarter in 1..=3 {
        beside(&format!("ALTER TABLE pgbench_accounts SPLIT AT VALUES ({})", scale * 25_000 * quarter))?;
        for range in session.column::<u32>("SELECT range_id FROM cairn.ranges")? {
            cluster.try_anywhere(&format!("CALL cairn.move_leader({range}, {})", in_turn(range + quarter)));
        }
    }
    beside("CREATE INDEX CONCURRENTLY by_balance ON pgbench_accounts (abalance)")?;
    beside(TOUCH)?;
    expect_clean(bed, running)?;
    let agree =
        "SELECT min(touched) = 3 AND max(touched) = 3 AND sum(abalance) = (SELECT sum(delta) FROM pgbench_history)
        FROM pgbench_accounts";
    bed.claim(session.value::<char>(agree)? == 't', "the accounts agree with the history");
    Ok(())
}

fn timed(session: &Session, sql: &str) -> Result<Duration> {
    let began = Instant::now();
    session.execute(sql).map(|()| began.elapsed())
}

/// A kind of transaction, its statements, and the most message rounds, intents and timestamps that it may need.
const COMMITS: [(&str, &str, [f64; 3]); 5] = [
    ("read one row", "SELECT n FROM one WHERE id = :i;", [0.0, 0.0, 1.0]),
    ("update one row", "UPDATE one SET n = n + 1 WHERE id = :i;", [1.0, 0.0, 1.0]),
    (
        "update two rows of one range",
        "BEGIN; UPDATE one SET n = n + 1 WHERE id = :i; UPDATE one SET n = n - 1 WHERE id = :i + 500; COMMIT;",
        [1.0, 0.0, 1.0],
    ),
    (
        "update two rows of two ranges",
        "BEGIN; UPDATE two SET n = n + 1 WHERE id = :i; UPDATE two SET n = n - 1 WHERE id = :i + 500; COMMIT;",
        [1.0, 2.0, 1.0],
    ),
    (
        "read one range, update another",
        "BEGIN; SELECT n FROM one WHERE id = :i; UPDATE two SET n = n - 1 WHERE id = :i + 500; COMMIT;",
        [1.0, 0.0, 1.0],
    ),
];

pub fn rounds(bed: &Bed) -> Result<()> {
    const TRANSACTIONS: u32 = 500;
    /// The nodes run a few transactions of their own meanwhile.
    const TOLERANCE: f64 = 0.05;
    let cluster = bed.start_nodes(3)?;
    cluster.session(1)?.execute(
        "CREATE TABLE one (id int PRIMARY KEY, n int); INSERT INTO one SELECT generate_series(1, 1000), 0;
         CREATE TABLE two (id int PRIMARY KEY, n int); INSERT INTO two SELECT generate_series(1, 1000), 0",
    )?;
    cluster.session(1)?.execute("ALTER TABLE two SPLIT AT VALUES (500)")?;
    wait::seconds(3.0)?;
    let counters = || {
        ["txn_commit_rounds", "txn_intents", "txn_timestamps"]
            .iter()
            .map(|name| cluster.counter(name))
            .collect::<Result<Vec<_>>>()
    };
    for (kind, statements, limits) in COMMITS {
        let before = counters()?;
        let pgbench = Pgbench::new(&cluster.shape.url(1), &format!("-M prepared -t {TRANSACTIONS}"));
        let summary = pgbench.script(&format!("\\set i random(1, 499)\n{statements}")).run()?;
        let costs: Vec<f64> =
            counters()?.iter().zip(before).map(|(after, before)| (after - before) / f64::from(TRANSACTIONS)).collect();
        let is_good = summary.is_clean() && costs.iter().zip(limits).all(|(cost, limit)| *cost <= limit + TOLERANCE);
        bed.expect(is_good, format_args!("{kind}: rounds, intents, timestamps {costs:.2?} (bars: {limits:?})"));
        for (column, cost) in ["message rounds", "intents", "timestamps"].into_iter().zip(costs) {
            bed.record(kind, column, cost, "");
        }
    }
    Ok(())
}

pub fn ddl(bed: &Bed) -> Result<()> {
    create_tables(bed, &bed.start_nodes(1)?.session(1)?)?;
    let cluster = bed.start_nodes(3)?;
    Pgbench::initialize(&cluster.shape.url(1), 1)?;
    let running = Pgbench::start_all([Pgbench::new(&cluster.shape.url(3), "-M prepared -c 4")])?;
    let (first, second) = std::thread::scope(|scope| {
        let other = scope.spawn(|| change_tables(&cluster, 2));
        (
            change_tables(&cluster, 1),
            other.join().unwrap_or_else(|_| Err(Error::Failed("a client panicked".to_owned()))),
        )
    });
    let mut latencies = [first?, second?].concat();
    bed.latencies("a statement on one of two nodes", &mut latencies);
    expect_clean(bed, running)?;
    let remains = "SELECT (SELECT count(*) FROM pg_class WHERE relname ~ '^node._[0-9]+$'), sum(a) FROM node1_39";
    bed.claim(cluster.session(1)?.rows(remains)? == [["40", "1325"]], "the right tables and rows remain");
    Ok(())
}

fn create_tables(bed: &Bed, session: &Session) -> Result<()> {
    session.execute("BEGIN; CREATE TABLE gone (a int PRIMARY KEY); INSERT INTO gone VALUES (1); ROLLBACK")?;
    bed.none("tables left by a rollback", session.value("SELECT count(*) FROM pg_class WHERE relname = 'gone'")?);
    let create = |number| {
        timed(session, &format!("CREATE TABLE t{number} (id int PRIMARY KEY, name text NOT NULL, n int DEFAULT 1)"))
    };
    let mut latencies = (0..200).map(create).collect::<Result<Vec<_>>>()?;
    bed.latencies("CREATE TABLE on one node", &mut latencies);
    Ok(())
}

/// Creates and changes 40 tables, and drops every second one. Returns the latency of each statement.
fn change_tables(cluster: &Cluster, node: Node) -> Result<Vec<Duration>> {
    const STEPS: [&str; 7] = [
        "CREATE TABLE $t (id int PRIMARY KEY, a int)",
        "INSERT INTO $t SELECT g, g FROM generate_series(1, 50) g",
        "ALTER TABLE $t ADD COLUMN b text DEFAULT 'x'",
        "CREATE INDEX ON $t (a)",
        "UPDATE $t SET a = a + 1",
        "ALTER TABLE $t DROP COLUMN b",
        "DROP TABLE $t",
    ];
    let session = cluster.session(node)?;
    let statements = (1..=40).flat_map(|number: usize| {
        STEPS[..STEPS.len() - number % 2].iter().map(move |step| step.replace("$t", &format!("node{node}_{number}")))
    });
    statements.map(|sql| timed(&session, &sql)).collect()
}
