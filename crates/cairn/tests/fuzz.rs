//! A fixed-seed run of the SQL fuzzer (docs/fuzzing.md) against a real process, with the optimiser on and off.

use sqlfuzz::{Options, Reference};

use crate::process;

const STATEMENTS: usize = 6000;

#[tokio::test]
async fn the_optimiser_does_not_change_results() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = process::Node::start(folder.path(), &[]);
    let options = Options {
        cairn: node.url.clone(),
        reference: Reference::Unoptimised,
        seed: 1,
        statements: STATEMENTS,
        max_findings: 3,
    };
    let report = sqlfuzz::run(&options, |finding| println!("{finding}")).await.unwrap_or_else(|why| panic!("{why}"));
    assert_eq!(report.findings, 0, "the scripts above reproduce the differences\n{report}");
    assert!(report.succeeded > STATEMENTS * 2 / 3, "too few statements ran to prove anything\n{report}");
}
