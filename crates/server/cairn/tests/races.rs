//! Fixed-seed runs of the fuzzer of concurrent sessions (docs/internals/testing.md) against real processes.

use racefuzz::{Length, Options, Symptom};

use crate::process::Node;

async fn fuzz(node_count: usize, seed: u64, rounds: usize) {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let first = Node::start(&folder.path().join("0"), &[]);
    let join = |number: usize| Node::start(&folder.path().join(number.to_string()), &["--join", &first.rpc]);
    let others: Vec<Node> = (1..node_count).map(join).collect();
    let options = Options {
        urls: [&first].into_iter().chain(&others).map(|node| node.url.clone()).collect(),
        settings: String::new(),
        seed,
        features: Vec::new(),
        length: Length::Rounds(rounds),
        max_findings: 1,
        shrink_attempts: 100,
        // A correct server shows this symptom when the machine is overloaded.
        ignored: vec![Symptom::SerializationFailure],
    };
    let outcome = racefuzz::run(&options, |round| assert!(round.violation.is_none(), "{round}")).await;
    let report = outcome.unwrap_or_else(|why| panic!("{why}"));
    assert!(report.failed() < report.requests / 3, "too many requests failed to prove anything\n{report}");
    assert!(report.blocked > rounds, "too few requests met to prove anything\n{report}");
    assert!(report.inconclusive < rounds / 2, "too few rounds were checked\n{report}");
}

#[tokio::test]
async fn sessions_of_one_node_keep_their_rows() {
    fuzz(1, 1, 60).await;
}

#[tokio::test]
async fn sessions_of_three_gateways_keep_their_rows() {
    fuzz(3, 1001, 25).await;
}
