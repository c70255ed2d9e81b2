//! `testbed bench`, `testbed throughput` and `testbed measure`.

use serde_json::Value;

use crate::program::{base_port, cairn, expect, testbed};

const OWN_BASELINE: &str = "crates/testing/testbed/tests/own_baseline.sql";

/// Runs a scenario at the root of the repository with PostgreSQL's programs, and returns its report.
fn report_of(arguments: &str, code: i32, expected_output: &str) -> Value {
    let postgres = std::env::var("CAIRN_POSTGRES_BIN").unwrap_or_else(|_| "/usr/lib/postgresql/15/bin".to_owned());
    let json = tempfile::NamedTempFile::new().unwrap();
    let mut scenario = testbed(arguments);
    scenario.arg("--binary").arg(cairn()).arg("--json").arg(json.path()).current_dir("../../..");
    scenario.env("PG_BIN", &postgres).env("PATH", format!("{postgres}:{}", std::env::var("PATH").unwrap()));
    expect(&mut scenario, code, expected_output);
    serde_json::from_reader(json).unwrap()
}

fn figure(report: &Value, row: &str, column: &str) -> f64 {
    let found = report["figures"].as_array().unwrap().iter().find(|it| it["row"] == row && it["column"] == column);
    found.unwrap_or_else(|| panic!("{row}, {column}: {report}"))["value"].as_f64().unwrap()
}

#[test]
fn a_benchmark_reports_the_rates_of_both_servers_and_their_ratio() {
    let report = report_of(&format!("bench --rounds 1 --seconds 1 --port {} queue", base_port() + 20), 0, ", 0 failed");
    let [postgres, cairn, ratio] = ["PostgreSQL", "Cairn", "ratio"].map(|column| figure(&report, "hot-row", column));
    assert!(postgres > 0.0 && cairn > 0.0 && (ratio - cairn / postgres).abs() < 1e-6, "{report}");
    assert_eq!(report["origin"]["role"], "ordinary");
}

#[test]
fn a_file_compares_cairn_with_itself_and_fails_if_the_results_differ() {
    let report = report_of(&format!("bench --rounds 1 --port {} {OWN_BASELINE}", base_port() + 110), 1, ", 1 failed");
    assert_eq!(report["failures"], serde_json::json!(["setting: the results differ"]));
    assert!(figure(&report, "flag", "off") > 0.0, "{report}");
    for count in ["log entries on each replica", "packets between nodes", "syncs of the log", "context switches"] {
        assert!(figure(&report, "writes", count) > 0.0, "{count}: {report}");
    }
}

#[test]
fn throughput_is_counted_on_a_cluster_that_grows() {
    let sizes = "--nodes 1,3 --grow-from 1 --share 500 --clients 2 --warm 0 --seconds 3";
    let arguments = format!("throughput {sizes} --base-port {} sale", base_port() + 10);
    let probe = format!("/cairn-probe-{}", std::process::id());
    let probes = ["/sys/fs/cgroup/cpu", "/sys/fs/cgroup"].map(|root| root.to_owned() + &probe);
    if !probes.iter().any(|path| std::fs::create_dir(path).and_then(|()| std::fs::remove_dir(path)).is_ok()) {
        report_of(&arguments, 3, "control group");
        return;
    }
    let report = report_of(&arguments, 0, "the check holds: yes");
    let [one, three] = ["cluster of 1", "cluster of 3"].map(|column| figure(&report, "sale", column));
    assert!((figure(&report, "sale, speed-up", "cluster of 3") - three / one).abs() < 1e-6, "{report}");
}

#[test]
fn a_measurement_without_rounds_is_refused() {
    expect(&mut testbed("measure --rounds 0 queue"), 2, "0 is not in 1..");
}
