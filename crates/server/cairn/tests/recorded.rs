//! The workloads find no anomaly on a healthy node, and do find one in a history that was tampered with.

use std::path::Path;
use std::process::Output;

use crate::process;

const NAMES: [&str; 10] =
    ["append", "ddl-append", "register", "set", "longfork", "causal", "g2", "monotonic", "sequential", "upsert"];

fn cairn(arguments: &[&str]) -> Output {
    process::command().args(arguments).output().expect("the binary runs")
}

#[track_caller]
fn run(name: &str, url: &str, folder: &Path) -> String {
    let history = folder.join(format!("{name}.history"));
    let history = history.to_str().expect("a plain path");
    let made = cairn(&["workload", "init", name, url]);
    assert!(made.status.success(), "init {name}: {made:?}");
    assert!(String::from_utf8_lossy(&made.stdout).contains("split into ranges"), "{made:?}");
    let done = cairn(&["workload", "run", name, url, "--operations", "300", "--clients", "4", "--history", history]);
    assert!(done.status.success(), "run {name}: {done:?}");
    let text = std::fs::read_to_string(history).expect("the history is there");
    assert!(text.lines().filter(|line| line.contains(" ok ")).count() > 20, "{name}: too few operations");
    history.to_owned()
}

#[test]
fn histories_of_a_healthy_node_are_valid() {
    let (folder, node) = process::temporary_node(&[]);
    for name in NAMES {
        run(name, &node.url, folder.path());
    }
}

#[test]
fn a_violation_is_reported_with_exit_code_1() {
    let (folder, node) = process::temporary_node(&[]);
    let history = run("sequential", &node.url, folder.path());
    let again = cairn(&["workload", "check-history", &history]);
    assert!(again.status.success(), "{again:?}");
    let text = std::fs::read_to_string(&history).expect("the history is there");
    assert!(text.contains("[2 1 0]"), "a reader saw a whole key");
    std::fs::write(&history, text.replacen("[2 1 0]", "[2 1]", 1)).expect("it can be written");
    let wrong = cairn(&["workload", "check-history", &history]);
    assert_eq!(wrong.status.code(), Some(1));
    let stdout = String::from_utf8_lossy(&wrong.stdout);
    assert!(stdout.contains("part 2 was there, and later part 0 was not"), "{stdout}");
    let without_init = cairn(&["workload", "run", "sequential", &node.url]);
    assert!(String::from_utf8_lossy(&without_init.stderr).contains("workload init sequential"), "{without_init:?}");
}

#[test]
fn the_bank_and_the_shop_check_their_tables() {
    let operator = process::operator::Operator::new();
    for name in ["bank", "shop"] {
        let script = format!("cairn workload init {name}; cairn workload run {name} --clients 3 --operations 50");
        operator.prints(&script, "all consistent");
    }
    operator.prints("cairn workload run bank --operations 5 --log log; cairn workload check bank --log log", "checked");
    operator.fails_with("echo 0 ok 7 >>log; cairn workload check bank --log log", "7 was acknowledged and is not in");
}
