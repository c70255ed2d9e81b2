//! Two of three nodes are permanently lost, and with them the quorum of the system range. `cairn recover` lets the
//! third continue.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::process;
use crate::process::Node;

/// Exit code, standard output, error output.
fn run(arguments: &[&str]) -> (Option<i32>, String, String) {
    let output = process::command().args(arguments).env_remove("CAIRN_DATA").output().expect("the binary runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

#[track_caller]
fn says(arguments: &[&str]) -> String {
    let (code, printed, error) = run(arguments);
    assert_eq!(code, Some(0), "{arguments:?}: {error}");
    printed
}

#[track_caller]
fn fails(arguments: &[&str], part: &str) {
    let (code, _, error) = run(arguments);
    assert!(code == Some(1) && error.contains(part), "{arguments:?} says {error:?}, which does not contain {part:?}");
}

#[track_caller]
fn comes_to_say(arguments: &[&str], part: &str) -> String {
    let begin = Instant::now();
    loop {
        let (_, printed, error) = run(arguments);
        if printed.contains(part) {
            return printed;
        }
        assert!(begin.elapsed().as_secs() < 60, "{arguments:?} goes on saying {printed:?} {error:?}, without {part:?}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

const REPLICATED: &str = "select count(*) as whole from cairn.ranges where cardinality(voters) = 3";

#[test]
fn a_cluster_is_recovered_from_one_node_of_three() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let path = |name: &str| folder.path().join(name).to_str().expect("a plain path").to_owned();
    let [one, two, three, report, plan] = ["1", "2", "3", "2.json", "plan.json"].map(path);
    let first = Node::start(Path::new(&one), &[]);
    let second = Node::start(Path::new(&two), &["--join", &first.rpc]);
    let third = Node::start(Path::new(&three), &["--join", &first.rpc]);
    comes_to_say(&["sql", &first.url, "-c", REPLICATED], "2\n(1 row)");
    let fill = "insert into t select generate_series(1, 99)";
    says(&["sql", &first.url, "-c", "create table t (a int primary key)", "-c", fill]);
    // With one more entry in each range, its followers store that the previous one is committed.
    says(&["sql", &first.url, "-c", "insert into t values (100)", "-c", "create role later"]);
    // Until the third to acknowledge has it, too.
    std::thread::sleep(Duration::from_secs(2));
    fails(&["recover", "look", "--data", &two], "in use by another process");

    drop((first, third));
    std::fs::remove_dir_all(&three).expect("its disk is lost");
    let status = comes_to_say(&["status", "--http-addr", &second.http], "Loss of a majority");
    assert!(status.contains("no answer from n1, n3") && status.contains("| n1, n3 "), "{status}");
    drop(second);

    std::fs::write(&report, says(&["recover", "look", "--data", &two])).expect("it can be written");
    let (code, planned, notes) = run(&["recover", "plan", &report]);
    assert!(
        code == Some(0) && notes.contains("Permanently excluded: n1, n3.") && notes.contains("start n2 first"),
        "{notes}"
    );
    assert!(notes.contains("r2 on n2, last written at 20") && notes.contains(": cairn.public.t\n"), "{notes}");
    std::fs::write(&plan, planned).expect("it can be written");
    fails(&["recover", "apply", "--data", &two, &plan], "--yes");
    fails(&["recover", "apply", "--data", &one, &plan, "--yes"], "the plan is not for n1");
    let applied = says(&["recover", "apply", "--data", &two, &plan, "--yes"]);
    assert!(applied.starts_with("Applied: 2 ranges continue from this node, 0 replicas were removed"), "{applied}");
    assert!(says(&["recover", "apply", "--data", &two, &plan, "--yes"]).contains("was applied here before"));

    let left = Node::start(Path::new(&two), &[]);
    let count = ["sql", &left.url, "-c", "select count(*) from t"];
    assert!(says(&count).contains("100\n(1 row)"), "{}", says(&count));
    says(&["sql", &left.url, "-c", "create table u (a int primary key)", "-c", "insert into u values (1)"]);
    says(&["sql", &left.url, "-c", "alter table t add b int", "-c", "insert into t values (101, 77)"]);
    assert!(says(&["sql", &left.url, "-c", "select sum(b) from t"]).contains("77\n(1 row)"));

    // One of the lost was not lost after all.
    let any = "127.0.0.1:0";
    let back = ["start", "--data", &one, "--join", &left.rpc, "--sql-addr", any, "--rpc-addr", any, "--http-addr", any];
    fails(&back, "n1 was given up for lost");
    let join = ["--join", left.rpc.as_str()];
    let _new = [path("4"), path("5")].map(|data| Node::start(Path::new(&data), &join));
    comes_to_say(&["sql", &left.url, "-c", REPLICATED], "2\n(1 row)");
    assert!(says(&count).contains("101\n(1 row)"), "{}", says(&count));
    fails(&["recover", "look", "--data", &path("nowhere")], "is not the data directory of a node");
    std::fs::remove_dir_all(Path::new(&one).join("data")).expect("its data are lost, too");
    fails(&["recover", "look", "--data", &one], "belongs to a node whose data are gone");
}
