//! Collection on demand frees the disk, and spares exactly what slots, feeds and backups need.

use std::path::Path;
use std::time::Duration;

use crate::process::{Node, command, psql, temporary_node};
use crate::wire::Wire;

/// 3 MB that do not compress much, in too few rows to cause a compaction by their count.
const ROWS: &str = "SELECT n, string_agg(md5(n || '.' || m), '') AS text
    FROM generate_series(1, 100) n, generate_series(1, 1000) m GROUP BY n";
const COUNTERS: &str = "SELECT generate_series(1, 1200) AS n";

fn url(node: &Node, database: &str) -> String {
    format!("postgresql://root@{}/{database}", node.sql)
}

fn collect(url: &str) -> String {
    let output = command().args(["range", "collect-garbage", url]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// The contents of the files whose names end with `suffix`.
fn contents(folder: &Path, suffix: &str) -> Vec<u8> {
    let paths = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let read = |path: &Path| match path.to_string_lossy().ends_with(suffix) {
        true => std::fs::read(path).unwrap_or_default(),
        false => contents(path, suffix),
    };
    paths.map(|path| read(&path)).collect::<Vec<_>>().concat()
}

#[track_caller]
fn eventually(is_done: impl Fn() -> bool) {
    assert!((0..1200).any(|_| {
        std::thread::sleep(Duration::from_millis(50));
        is_done()
    }));
}

fn user_versions(url: &str) -> u64 {
    psql(url, "SELECT sum(keys) FROM cairn.ranges WHERE range_id > 1").trim().parse().unwrap()
}

#[test]
fn deleted_rows_and_dropped_tables_leave_the_disk_once_no_backup_holds_them() {
    let folder = tempfile::tempdir().unwrap();
    let (data, files) = (folder.path().join("node"), folder.path());
    let node = Node::start(&data, &["--external-dir", files.to_str().unwrap()]);
    let url = &url(&node, "cairn");
    psql(url, "BACKUP TO 'file:backups'");
    psql(url, &format!("CREATE TABLE dropped AS {ROWS}; CREATE TABLE emptied AS TABLE dropped"));
    psql(url, "DROP TABLE dropped; DELETE FROM emptied");
    assert!(collect(url).contains("the hold of backup job 1, which CANCEL JOB 1 releases"));
    assert!(contents(&data, ".sst").len() > 2 << 20);
    psql(url, "CANCEL JOB 1");
    assert!(collect(url).contains("all garbage was collected"));
    eventually(|| contents(&data, ".sst").len() + contents(&data, ".blob").len() < 200 << 10);
}

#[test]
fn a_slot_holds_only_its_database_with_the_tables_that_come_later() {
    let (_folder, node) = temporary_node(&[]);
    let (own, other) = (&url(&node, "cairn"), &url(&node, "other"));
    psql(own, "CREATE DATABASE other");
    psql(own, "SELECT pg_create_logical_replication_slot('s', 'test_decoding')");
    psql(own, "ALTER SYSTEM SET cairn.history_retention = '1s'");
    let dropped = "CREATE TABLE dropped AS SELECT repeat('x', 8000) FROM generate_series(1, 250)";
    psql(other, &format!("CREATE TABLE queue AS {COUNTERS}; {dropped}"));
    eventually(|| user_versions(own) >= 1200);
    psql(other, "DELETE FROM queue; DROP TABLE dropped");
    eventually(|| user_versions(own) == 0);
    psql(own, "CREATE TABLE later (n int PRIMARY KEY)");
    psql(own, &format!("INSERT INTO later {COUNTERS}"));
    psql(own, "DELETE FROM later");
    psql(own, "DROP TABLE later");
    assert!(collect(own).contains("replication slot \"s\""));
    let merge = Wire::session(&node.sql).query("CALL cairn.merge_range(2)");
    assert!(merge.errors[0].1.contains("replication slot \"s\" is further behind"), "{merge:?}");
    let changes = "SELECT count(*) FROM pg_logical_slot_peek_changes('s', NULL, NULL) WHERE data LIKE 'table%'";
    assert_eq!(psql(own, changes).trim(), "2400");
}

#[test]
fn a_feed_that_no_node_runs_holds_only_its_table_also_in_new_storage() {
    let folder = tempfile::tempdir().unwrap();
    let (data, files) = (folder.path().join("node"), folder.path());
    let flags = ["--no-jobs", "--external-dir", files.to_str().unwrap()];
    let mut node = Node::start(&data, &flags);
    let url = &url(&node, "cairn");
    psql(url, &format!("CREATE TABLE fed (n int PRIMARY KEY); CREATE TABLE queue AS {COUNTERS}"));
    psql(url, "CREATE CHANGEFEED FOR TABLE fed INTO 'file:fed'");
    psql(url, "ALTER TABLE fed ALTER n TYPE text USING n::text");
    psql(url, &format!("INSERT INTO fed {COUNTERS}"));
    psql(url, "DELETE FROM fed; DELETE FROM queue");
    assert!(collect(url).contains("change feed job 1"));
    eventually(|| (2400..2500).contains(&user_versions(url)));
    assert_eq!(psql(url, "SELECT count(node_id) FROM cairn.jobs").trim(), "0");
    node.restart(&data, &flags[1..]);
    eventually(|| String::from_utf8_lossy(&contents(files, ".ndjson")).lines().count() == 2400);
}
