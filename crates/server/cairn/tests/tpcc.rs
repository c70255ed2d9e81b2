//! `cairn workload … tpcc` on a small database: it runs, reports, and notices an inconsistency.

use std::process::Output;

use crate::process;

fn cairn(url: &str, arguments: &str) -> Output {
    process::command().args(arguments.split(' ')).arg(url).output().expect("the binary runs")
}

#[test]
fn a_run_keeps_the_consistency_conditions_and_a_lost_payment_breaks_them() {
    let (_folder, node) = process::temporary_node(&[]);
    let without_init = cairn(&node.url, "workload run tpcc");
    assert!(String::from_utf8_lossy(&without_init.stderr).contains("workload init tpcc"), "{without_init:?}");

    let init = cairn(&node.url, "workload init tpcc --warehouses 2 --customers 10 --items 50");
    assert!(init.status.success(), "{init:?}");
    let run = cairn(&node.url, "workload run tpcc --clients 4 --seconds 2 --format json");
    assert!(run.status.success(), "{run:?}");
    let report: serde_json::Value = serde_json::from_slice(&run.stdout).expect("the report is JSON");
    assert!(report["transactions"][0]["count"].as_u64() > Some(0), "{report}");

    let lose_payment = "DELETE FROM tpcc_history WHERE h_c_w_id = 1 AND h_c_d_id = 1 AND h_c_id = 1";
    let lost = process::command().args(["sql", &node.url, "-c", lose_payment]).output().expect("the binary runs");
    assert!(lost.status.success(), "{lost:?}");
    let check = cairn(&node.url, "workload check tpcc");
    assert_eq!(check.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&check.stderr).contains("the sum of its payments"), "{check:?}");
}
