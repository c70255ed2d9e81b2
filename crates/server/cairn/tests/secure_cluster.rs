//! Several secure nodes: joining with tokens, and moving a running cluster to TLS.

use crate::certs::{Certs, assert_fails, client, eventually, outcome};
use crate::process::Node;

const UNDER_REPLICATED: &str = "SELECT 'short: ' || count(*) FROM cairn.ranges WHERE cardinality(voters) < 3";

#[test]
fn nodes_join_with_single_use_tokens() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let at = |name: &str| folder.path().join(name);
    let certs = Certs::init(&at("certs1"));
    let first = certs.start(&at("data1"), &[]);
    let tokens = certs.run(&["node", "token", "--count", "2"]).unwrap();
    let tokens: Vec<&str> = tokens.lines().collect();
    let join = |name: &str, token: &str| {
        let own = Certs::empty(&at(&format!("certs{name}")));
        own.start(&at(&format!("data{name}")), &["--join", &first.rpc, "--join-token", token])
    };
    let (mut second, third) = (join("2", tokens[0]), join("3", tokens[1]));
    eventually("three replicas", || certs.sql(&third, UNDER_REPLICATED).contains("short: 0"));

    let intruder = Certs::empty(&at("certs4"));
    let request = intruder.run(&["cert", "request", "--join", &first.rpc, "--join-token", tokens[0]]);
    assert_fails(request, "has already been used");
    assert!(!intruder.dir.node_certificate().exists());

    second.stop();
    let second = join("2", tokens[0]);
    certs.sql(&second, "CREATE TABLE t (a int)");
}

#[test]
fn a_running_cluster_moves_to_tls_in_two_rounds() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let data = |index: usize| folder.path().join(format!("data{index}"));
    let certs = Certs::init(&folder.path().join("certs"));
    let mut nodes = vec![Node::start(&data(0), &[])];
    for index in 1..3 {
        let node = Node::start(&data(index), &["--join", &nodes[0].rpc]);
        nodes.push(node);
    }
    // It uses TLS and root's certificate where the node has TLS.
    let sql = |node: &Node, statement: &str| {
        certs.run(&["sql", &format!("{}?sslmode=prefer", node.url), "-c", statement]).unwrap()
    };
    sql(&nodes[0], "CREATE TABLE visits (n int)");
    eventually("three replicas", || sql(&nodes[0], UNDER_REPLICATED).contains("short: 0"));

    for round in [&["--certs-dir", &certs.path, "--insecure"][..], &["--certs-dir", &certs.path]] {
        for index in 0..nodes.len() {
            nodes[index].restart(&data(index), round);
            nodes.iter().for_each(|node| drop(sql(node, "INSERT INTO visits VALUES (1)")));
        }
    }
    assert!(sql(&nodes[1], "SELECT 'rows: ' || count(*) FROM visits").contains("rows: 18"));
    let plain = format!("{}?sslmode=disable", nodes[0].url);
    assert_fails(outcome(client().args(["sql", &plain, "-c", "SELECT 1"])), "requires TLS");
}

#[test]
fn init_keeps_a_key_that_has_no_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let certs = Certs::init(&folder.path().join("certs"));
    let dir = &certs.dir;
    for (certificate, key) in
        [(dir.client_certificate("root"), dir.client_key("root")), (dir.node_certificate(), dir.node_key())]
    {
        let before = std::fs::read(&key).unwrap();
        std::fs::remove_file(certificate).unwrap();
        assert_fails(certs.run(&["cert", "init"]), "has no certificate");
        assert_eq!(std::fs::read(&key).unwrap(), before);
    }
}

#[test]
fn no_command_overwrites_a_ca_by_mistake() {
    let folder = tempfile::tempdir().unwrap();
    let [ours, theirs] = ["ours", "theirs"].map(|name| Certs::init(&folder.path().join(name)));
    assert_fails(ours.run(&["cert", "client", "app", "--out", &theirs.path]), "holds another CA");
    theirs.run(&["cert", "node"]).unwrap();
    ours.run(&["cert", "client", "app", "--out", &format!("{}/../ours", ours.path)]).unwrap();

    let moved = folder.path().join("ca.crt");
    std::fs::rename(ours.dir.ca_certificates(), &moved).unwrap();
    assert_fails(ours.run(&["cert", "init"]), "is missing, but its key exists");
    std::fs::rename(&moved, ours.dir.ca_certificates()).unwrap();
    ours.run(&["cert", "node"]).unwrap();
}
