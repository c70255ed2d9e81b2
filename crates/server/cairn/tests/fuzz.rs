//! A fixed-seed run of the SQL fuzzer (docs/internals/fuzzing.md) against a real process, with the optimiser on and off.

use sqlfuzz::{Options, Reference};

use crate::process;

const STATEMENTS: usize = 3000;

#[tokio::test]
async fn the_optimiser_does_not_change_results() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = process::Node::start(folder.path(), &[]);
    let options = Options {
        cairn: node.url.clone(),
        settings: String::new(),
        reference: Reference::Unoptimised,
        seed: 1,
        statements: STATEMENTS,
        max_findings: 3,
    };
    let mut scripts = Vec::new();
    let outcome = sqlfuzz::run(&options, |_, finding| scripts.extend(finding.map(ToString::to_string))).await;
    assert!(scripts.is_empty(), "results differ:\n\n{}", scripts.join("\n"));
    let report = outcome.unwrap_or_else(|why| panic!("{why}"));
    assert!(report.succeeded > STATEMENTS * 2 / 3, "too few statements ran to prove anything\n{report}");
}
