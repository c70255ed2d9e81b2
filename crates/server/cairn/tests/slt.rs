//! Runs sql-tests/slt against a real process: every record must hold, in each mode of `cairn.fast_paths`.

use std::path::Path;

use crate::process;
use crate::slt_runner;

/// Ends each file, on a new connection: whatever the file did, rows, indexes and constraints must agree.
const EPILOGUE: &str = "connection epilogue\nstatement ok\nCHECK TABLE\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_matches_postgresql() {
    run_all("on", &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_general_paths_match_postgresql() {
    run_all("off", &["--cache", "0"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eager_fast_paths_match_postgresql() {
    run_all("eager", &[]).await;
}

async fn run_all(fast_paths: &str, flags: &[&str]) {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = process::Node::start(folder.path(), flags);
    let tests = Path::new("../../../sql-tests/slt");
    let mut files: Vec<_> =
        std::fs::read_dir(tests).expect("there are tests").map(|entry| entry.expect("it can be read").path()).collect();
    files.sort();
    assert!(!files.is_empty());
    let mut failures = Vec::new();
    for file in files.iter().filter(|file| file.extension().is_some_and(|extension| extension == "slt")) {
        let count = slt_runner::run_file(&node.url, file, fast_paths, EPILOGUE, 20)
            .await
            .unwrap_or_else(|why| panic!("{}: {why}", file.display()));
        println!("{}: {} records", file.display(), count.passed);
        failures.extend(count.failures.into_iter().map(|failure| format!("{}:\n{failure}", file.display())));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
