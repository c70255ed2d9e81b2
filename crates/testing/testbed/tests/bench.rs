//! `testbed bench` and `testbed measure`.

use serde_json::Value;

use crate::program::{base_port, cairn, expect, testbed};

#[test]
fn a_benchmark_reports_the_rates_of_both_servers_and_their_ratio() {
    let postgres = std::env::var("CAIRN_POSTGRES_BIN").unwrap_or_else(|_| "/usr/lib/postgresql/15/bin".to_owned());
    let json = tempfile::NamedTempFile::new().unwrap();
    let mut bench = testbed(&format!("bench --rounds 1 --seconds 1 --port {} queue", base_port() + 20));
    bench.arg("--cairn").arg(cairn()).arg("--json").arg(json.path());
    bench.env("PG_BIN", &postgres).env("PATH", format!("{postgres}:{}", std::env::var("PATH").unwrap()));
    expect(&mut bench, 0, ", 0 failed");

    let report: Value = serde_json::from_reader(json).unwrap();
    let [postgres, cairn, ratio] = ["PostgreSQL", "Cairn", "ratio"].map(|column| {
        let mut figures = report["figures"].as_array().unwrap().iter();
        figures.find(|it| it["row"] == "hot-row" && it["column"] == column).unwrap()["value"].as_f64().unwrap()
    });
    assert!(postgres > 0.0 && cairn > 0.0 && (ratio - cairn / postgres).abs() < 1e-6, "{report}");
}

#[test]
fn a_measurement_without_rounds_is_refused() {
    expect(&mut testbed("measure --rounds 0 queue"), 2, "0 is not in 1..");
}
