//! Fixed-seed runs of the SQL fuzzer (docs/internals/testing.md) against a real process, which is compared with itself.

use sqlfuzz::{Options, Reference};

use crate::process;

#[tokio::test]
async fn the_optimiser_does_not_change_results() {
    fuzz("", Reference::Unoptimised, 1, 3000).await;
}

#[tokio::test]
async fn random_costs_do_not_change_results() {
    fuzz("SET cairn.random_costs = 7", Reference::Unoptimised, 301, 1000).await;
}

#[tokio::test]
async fn fast_paths_do_not_change_results() {
    fuzz("SET cairn.fast_paths = on", Reference::WithoutFastPaths, 101, 1000).await;
}

#[tokio::test]
async fn the_lowest_thresholds_do_not_change_results() {
    fuzz("SET cairn.fast_paths = eager", Reference::WithoutFastPaths, 201, 1000).await;
}

async fn fuzz(settings: &str, reference: Reference, seed: u64, statements: usize) {
    let (_folder, node) = process::temporary_node(&[]);
    let options = Options {
        cairn: node.url.clone(),
        settings: settings.to_owned(),
        reference,
        seed,
        statements,
        time_limit: None,
        max_findings: 3,
        additions: true,
        tenants: false,
        shrink_budget: 2500,
    };
    let mut scripts = Vec::new();
    let outcome = sqlfuzz::run(&options, |_, finding| scripts.extend(finding.map(ToString::to_string))).await;
    assert!(scripts.is_empty(), "results differ:\n\n{}", scripts.join("\n"));
    let report = outcome.unwrap_or_else(|why| panic!("{why}"));
    assert!(report.succeeded > statements * 2 / 3, "too few statements ran to prove anything\n{report}");
}
