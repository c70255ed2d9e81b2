//! `testbed cluster`, which is `deploy/local-cluster`. It needs the `cairn` that `cargo test --workspace` builds beside it.

use std::process::Command;

use tempfile::TempDir;

/// Below the ports that the kernel hands out, and different for test runs that share a machine.
fn base_port() -> u32 {
    10_000 + std::process::id() % 20 * 250
}

struct Cluster(TempDir);

impl Cluster {
    /// The exit code, and all output.
    fn run(&self, arguments: &str) -> (Option<i32>, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_testbed"));
        command
            .env_clear()
            .env("BASE", base_port().to_string())
            .env("CAIRN_CLUSTER_DIR", self.0.path().join("cluster"));
        let output = command.arg("cluster").args(arguments.split(' ')).output().expect("the binary runs");
        (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    }

    #[track_caller]
    fn expect(&self, arguments: &str, code: i32, text: &str) {
        let (actual, output) = self.run(arguments);
        assert!(actual == Some(code) && output.contains(text), "{arguments}: {actual:?}, {output}");
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.run("down");
    }
}

#[test]
fn a_cluster_outlives_each_command_until_it_is_removed() {
    let cluster = Cluster(tempfile::tempdir().expect("a folder can be made"));
    cluster.expect("status", 1, "there is no cluster");
    cluster.expect("up 1", 0, "");
    cluster.expect("kill 1", 0, "");
    cluster.expect("state 1", 0, "dead");
    cluster.expect("start 1", 0, "");
    cluster.expect("status", 0, "running");
    cluster.expect("kill 2", 2, "there is no node 2");
    cluster.expect("up 3", 2, "another shape");
    cluster.expect("partition isolate 1", 3, "--netns");
    cluster.expect("power-loss 1", 3, "--disks");
    cluster.expect("state 1", 0, "running");
    cluster.expect("down", 0, "");
    assert!(!cluster.0.path().join("cluster").exists());
}
