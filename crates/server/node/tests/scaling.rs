//! The work of everyday statements does not grow with their tables. `sql-tests/scaling/README.md` describes the scripts.

use std::path::PathBuf;

use env::Knobs;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::sql_client::{connect, start_cluster};

const ROWS: usize = 1000;
const REQUESTS_MAX: u64 = 12;

fn statements(script: &str) -> impl Iterator<Item = &str> {
    script.split(";\n").map(str::trim).filter(|statement| !statement.is_empty())
}

fn number_after(text: &str, label: &str) -> Option<u64> {
    text.split_once(label)?.1.split_whitespace().next()?.parse().ok()
}

/// A figure of the whole statement in the output of EXPLAIN ANALYZE.
fn total(plan: &str, label: &str) -> u64 {
    let totals = plan.lines().find(|line| line.starts_with("Range Reads:"));
    totals.and_then(|line| number_after(line, label)).unwrap_or_else(|| panic!("no {label} in\n{plan}"))
}

async fn output(session: &Client, text: &str) -> String {
    let messages = session.simple_query(text).await.unwrap_or_else(|error| panic!("{text}: {error:?}"));
    let lines = messages.iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0),
        _ => None,
    });
    lines.collect::<Vec<_>>().join("\n")
}

async fn analysed_plans(setup: &str, measured: &str, rows: usize) -> Vec<String> {
    let sized = |script: &str| script.replace("{rows}", &rows.to_string());
    // A single node reads by function calls, which it does not combine.
    let cluster = start_cluster(3, Knobs::default()).await;
    let session = &connect(cluster.node(2)).await;
    for statement in statements(&sized(setup)).chain(["ANALYZE"]) {
        output(session, statement).await;
    }
    let mut plans = Vec::new();
    for statement in statements(&sized(measured)) {
        output(session, "BEGIN").await;
        plans.push(output(session, &format!("EXPLAIN ANALYZE {statement}")).await);
        output(session, "ROLLBACK").await;
    }
    plans
}

#[tokio::test(start_paused = true)]
async fn work_does_not_grow_with_the_tables() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../sql-tests/scaling");
    let mut paths: Vec<PathBuf> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "sql"));
    assert!(!paths.is_empty(), "{folder} has no scripts");
    let mut failures = Vec::new();
    for path in paths {
        let script = std::fs::read_to_string(&path).unwrap();
        let (setup, measured) = script.split_once("\n-- measured\n").expect("a script has measured statements");
        let small = analysed_plans(setup, measured, ROWS).await;
        let large = analysed_plans(setup, measured, 10 * ROWS).await;
        for ((statement, small), large) in statements(measured).zip(small).zip(large) {
            let requests_max = number_after(statement, "-- requests:").unwrap_or(REQUESTS_MAX);
            if total(&large, "entries=") > 2 * total(&small, "entries=") + 50
                || total(&large, "requests=") > requests_max
            {
                failures.push(format!("{}: {statement}\n{small}\nWith ten times the rows:\n{large}", path.display()));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
