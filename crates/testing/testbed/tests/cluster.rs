//! `testbed cluster`, which is `deploy/local-cluster`.

use std::process::Command;

use tempfile::TempDir;

use crate::program::{base_port, cairn, expect, testbed};

struct Cluster(TempDir);

impl Cluster {
    fn command(&self, arguments: &str) -> Command {
        let mut command = testbed(&format!("cluster {arguments}"));
        command.env("BASE", base_port().to_string()).env("CAIRN_CLUSTER_DIR", self.0.path().join("cluster"));
        command
    }

    #[track_caller]
    fn expect(&self, arguments: &str, code: i32, text: &str) {
        expect(&mut self.command(arguments), code, text);
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let _may_be_down_already = self.command("down").output();
    }
}

#[test]
fn a_cluster_outlives_each_command_until_it_is_removed() {
    let (binary, url) = (cairn(), format!("postgresql://root@127.0.0.1:{}/cairn", base_port() + 1));
    let sql = |statement: &str, text: &str| {
        expect(Command::new(&binary).env_clear().args(["sql", &url, "-c", statement]), 0, text);
    };
    let cluster = Cluster(tempfile::tempdir().expect("a folder can be made"));
    cluster.expect("status", 1, "there is no cluster");
    cluster.expect("up 1", 0, "");
    cluster.expect("urls", 0, &url);
    sql("CREATE TABLE kept AS SELECT 6 * 7007 AS product", "");
    cluster.expect("kill 1", 0, "");
    cluster.expect("state 1", 0, "dead");
    cluster.expect("start 1", 0, "");
    sql("TABLE kept", "42042");
    cluster.expect("status", 0, "running");
    cluster.expect("kill 2", 2, "there is no node 2");
    cluster.expect("up 3", 2, "another shape");
    cluster.expect("partition isolate 1", 3, "--netns");
    cluster.expect("power-loss 1", 3, "--disks");
    cluster.expect("state 1", 0, "running");
    cluster.expect("down", 0, "");
    assert!(!cluster.0.path().join("cluster").exists());
}
