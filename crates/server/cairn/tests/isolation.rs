//! Runs sql-tests/isolation against a real process: every step of every session must say what is expected, at each level,
//! over one range and over several.

use std::collections::BTreeSet;
use std::path::Path;

use crate::isolation_runner;
use crate::process;

/// Every spec, with the statements that split its tables after its setup.
const SEVERAL_RANGES: [(&str, &str); 27] = [
    ("hermitage", "ALTER TABLE test SPLIT AT VALUES (2), (3), (4)"),
    ("foreign_keys", "ALTER TABLE parent SPLIT AT VALUES (2); ALTER TABLE child SPLIT AT VALUES (1)"),
    ("moved_children", ""),
    ("action_locks", ""),
    ("cursor_effects", ""),
    ("partition_keys", ""),
    ("row_locks", "ALTER TABLE stock SPLIT AT VALUES (2), (3)"),
    ("locking_subqueries", "ALTER TABLE stock SPLIT AT VALUES (2)"),
    ("unique_keys", "ALTER TABLE invoice SPLIT AT VALUES (2016, 2), (2016, 3)"),
    ("upserts", "ALTER TABLE member SPLIT AT VALUES (2)"),
    ("advisory_locks", ""),
    ("deadlocks", "ALTER TABLE a SPLIT AT VALUES (2)"),
    ("table_locks", "ALTER TABLE account SPLIT AT VALUES (2)"),
    ("lock_upgrades", ""),
    ("queue_order", "ALTER TABLE stock SPLIT AT VALUES (1)"),
    ("large_deletes", "ALTER TABLE item SPLIT AT VALUES (1000)"),
    ("large_inserts", "ALTER TABLE item SPLIT AT VALUES (1000)"),
    ("routine_waits", "ALTER TABLE account SPLIT AT VALUES (2)"),
    ("weak_locks", "ALTER TABLE parent SPLIT AT VALUES (2)"),
    ("savepoints", "ALTER TABLE job SPLIT AT VALUES (2)"),
    ("undone_ddl", "ALTER TABLE item SPLIT AT VALUES (2)"),
    ("skipped_rows", "ALTER TABLE parent SPLIT AT VALUES (2)"),
    ("validate", ""),
    ("temporal_keys", ""),
    ("inheritance", ""),
    ("routine_ddl", "ALTER TABLE item SPLIT AT VALUES (2)"),
    ("retried_transactions", ""),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_see_what_their_level_allows() {
    let (_folder, node) = process::temporary_node(&[]);
    let tests = Path::new("../../../sql-tests/isolation");
    let update = std::env::var("UPDATE_GOLDENFILES").is_ok_and(|set| set == "1");
    let mut runs = 0;
    let mut failures = Vec::new();
    for (name, cut) in SEVERAL_RANGES {
        for level in ["read committed", "repeatable read", "serializable"] {
            let path = tests.join(format!("expected/{name}.{}.out", level.replace(' ', "-")));
            let Ok(expected) = std::fs::read_to_string(&path) else { continue };
            runs += 1;
            for cut in BTreeSet::from(["", cut]) {
                let spec = tests.join(format!("{name}.spec"));
                let run = isolation_runner::run_file(&node.url, &spec, level, cut)
                    .await
                    .unwrap_or_else(|why| panic!("{name}: {why}"));
                let output = run.output + &run.stopped.unwrap_or_default();
                if update && cut.is_empty() {
                    std::fs::write(&path, &output).expect("it can be written");
                } else if output != expected {
                    failures.push(format!("{name}, {level}, {cut:?}:\n{}", first_difference(&expected, &output)));
                }
            }
        }
    }
    let outputs = std::fs::read_dir(tests.join("expected")).expect("there are tests").count();
    assert_eq!(runs, outputs, "a spec is not listed");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// The permutation in which two outputs part, from its begin to the line where they do.
fn first_difference(expected: &str, got: &str) -> String {
    let same = expected.lines().zip(got.lines()).take_while(|(a, b)| a == b).count();
    let before: Vec<&str> = expected.lines().take(same).collect();
    let start = before.iter().rposition(|line| line.starts_with("starting permutation")).unwrap_or(0);
    let next = |text: &str| text.lines().nth(same).unwrap_or("(the end)").to_owned();
    format!("{}\nexpected: {}\ngot:      {}\n", before[start..].join("\n"), next(expected), next(got))
}
