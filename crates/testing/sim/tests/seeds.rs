//! A few seeds of the whole cluster, each twice. `CAIRN_SEEDS=100..200` runs others; `CAIRN_LOG=sim=trace,info` shows what
//! happens.

use std::time::Duration;

use sim::{SimOptions, simulate, simulate_twice};

#[test]
fn a_single_node_is_clean() {
    let options = SimOptions::new(6);
    assert_eq!(options.nodes, 1);
    let report = simulate(&options);
    assert!(report.is_clean() && report.too_thin().is_none(), "{report}");
}

#[test]
fn five_nodes_are_clean_while_tables_change_their_replicas() {
    let options = SimOptions::new(4);
    assert_eq!(options.nodes, 5);
    let report = simulate(&options);
    assert!(report.recorded.contains_key("replicas"), "{report}");
    assert!(report.is_clean() && report.too_thin().is_none(), "{report}");
}

#[test]
fn constrained_tables_stay_in_their_regions() {
    let workloads = Some(vec!["residency".parse().unwrap()]);
    let report = simulate(&SimOptions { workloads, ..SimOptions::new(12) });
    assert!(report.is_clean() && report.too_thin().is_none(), "{report}");
}

#[test]
fn five_nodes_recover_from_the_loss_of_their_primary_region() {
    let options = SimOptions { duration: Duration::ZERO, workloads: Some(Vec::new()), ..SimOptions::new(20) };
    assert_eq!(options.nodes, 5);
    let report = simulate(&options);
    assert!(report.is_clean(), "{report}");
    assert!(report.milestones.iter().any(|event| event.to_string().contains("the recovery has kept")), "{report}");
}

#[test]
fn seeds_are_clean_and_repeatable() {
    if let Ok(filter) = std::env::var("CAIRN_LOG") {
        tracing_subscriber::fmt().with_env_filter(filter).without_time().with_writer(std::io::stderr).init();
    }
    let seeds = std::env::var("CAIRN_SEEDS").unwrap_or_else(|_| "1..4".to_owned());
    let (first, last) = seeds.split_once("..").expect("CAIRN_SEEDS is FIRST..END");
    let mut bad: Vec<u64> = Vec::new();
    for seed in first.parse().unwrap()..last.parse().unwrap() {
        let report = simulate_twice(&SimOptions::new(seed));
        eprintln!("{report}");
        if !report.is_clean() || report.too_thin().is_some() {
            bad.push(seed);
        }
    }
    assert!(bad.is_empty(), "violated, or too little happened: {bad:?}");
}
