//! `testbed bench`, `testbed capacity` and `testbed measure`.

use serde_json::Value;

use crate::program::{base_port, cairn, expect, testbed};

/// Runs a scenario with PostgreSQL's programs, and returns its report.
fn report_of(arguments: &str, expected_output: &str) -> Value {
    let postgres = std::env::var("CAIRN_POSTGRES_BIN").unwrap_or_else(|_| "/usr/lib/postgresql/15/bin".to_owned());
    let json = tempfile::NamedTempFile::new().unwrap();
    let mut scenario = testbed(arguments);
    scenario.arg("--cairn").arg(cairn()).arg("--json").arg(json.path());
    scenario.env("PG_BIN", &postgres).env("PATH", format!("{postgres}:{}", std::env::var("PATH").unwrap()));
    expect(&mut scenario, 0, expected_output);
    serde_json::from_reader(json).unwrap()
}

fn figure(report: &Value, row: &str, column: &str) -> f64 {
    let found = report["figures"].as_array().unwrap().iter().find(|it| it["row"] == row && it["column"] == column);
    found.unwrap_or_else(|| panic!("{row}, {column}: {report}"))["value"].as_f64().unwrap()
}

#[test]
fn a_benchmark_reports_the_rates_of_both_servers_and_their_ratio() {
    let report = report_of(&format!("bench --rounds 1 --seconds 1 --port {} queue", base_port() + 20), ", 0 failed");
    let [postgres, cairn, ratio] = ["PostgreSQL", "Cairn", "ratio"].map(|column| figure(&report, "hot-row", column));
    assert!(postgres > 0.0 && cairn > 0.0 && (ratio - cairn / postgres).abs() < 1e-6, "{report}");
    assert_eq!(report["origin"]["role"], "ordinary");
}

#[test]
fn capacity_is_reported_with_the_costs_of_a_transaction() {
    let report = report_of(
        &format!("capacity --nodes 3 --seconds 1 --warm 1 --warehouses 1 --base-port {}", base_port() + 10),
        "passed",
    );
    let [one, three] =
        ["cluster of 1", "cluster of 3"].map(|column| figure(&report, "simple-update, busiest node", column));
    assert!((figure(&report, "simple-update, capacity", "cluster of 3") - one / three).abs() < 1e-6, "{report}");
    assert!(three < figure(&report, "simple-update, all nodes", "cluster of 3"), "{report}");
    assert_eq!(figure(&report, "simple-update, cluster of 1", "packets between nodes"), 0.0);
    assert!(figure(&report, "tpcc, capacity", "cluster of 3") > 0.0, "{report}");
    assert!(figure(&report, "tpcc, commits in one range", "cluster of 1") > 0.0, "{report}");
    for count in ["log entries on each replica", "packets between nodes", "syncs of the log", "context switches"] {
        assert!(figure(&report, "simple-update, cluster of 3", count) > 0.0, "{count}: {report}");
    }
}

#[test]
fn a_measurement_without_rounds_is_refused() {
    expect(&mut testbed("measure --rounds 0 queue"), 2, "0 is not in 1..");
}
