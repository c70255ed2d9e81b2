//! A node's data directory is encrypted, gets a new key while it runs, and opens with no other.

use std::process::Command;

use crate::certs::{assert_fails, client, eventually, outcome};
use crate::process::{Node, psql};

const MARKER: &str = "qzj7Kx2VbN9w";

#[test]
fn a_store_is_encrypted_and_its_key_is_rotated() {
    let (folder, key) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
    let (data, key_file) = (folder.path(), key.path().to_str().unwrap());
    let is_revealed = || Command::new("grep").args(["-rq", MARKER]).arg(data).status().unwrap().success();
    let mut node = Node::start(data, &[]);
    psql(&node.url, &format!("CREATE TABLE t (s text); CREATE INDEX ON t (s); INSERT INTO t VALUES ('{MARKER}')"));
    assert!(is_revealed());

    let [old, new] = ["a", "b"].map(|digit| digit.repeat(64));
    std::fs::write(key_file, &old).unwrap();
    node.restart(data, &["--encryption-key-file", key_file]);
    let wrapped = || std::fs::read(data.join("KEYS")).unwrap();
    let before = wrapped();
    std::fs::write(key_file, &new).unwrap();
    node.reload();
    eventually("the key is rotated", || wrapped() != before);
    psql(&node.url, "INSERT INTO t SELECT * FROM t; ANALYZE t");
    node.restart(data, &["--encryption-key-command", &format!("echo {new}")]);
    assert_eq!(psql(&node.url, &format!("SELECT count(*) FROM t WHERE s = '{MARKER}'")), "2\n");
    assert_eq!(node.stop(), Some(0));
    assert!(!is_revealed());

    let look = |flags: &[&str]| outcome(client().args(["recover", "look", "--data"]).arg(data).args(flags));
    assert_fails(look(&[]), "is encrypted");
    assert_fails(look(&["--encryption-key-command", &format!("echo {old}")]), "wrong encryption key");
    assert_fails(look(&["--encryption-key-command", &format!("echo {new}; exit 3")]), "exit status: 3");
    look(&["--encryption-key-file", key_file]).unwrap();
}

#[test]
fn a_backup_of_an_encrypted_store_needs_a_passphrase_or_a_flag() {
    let (folder, key_file) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
    let key = key_file.path().to_str().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let [files, protected, open] = ["files", "protected", "open"].map(path);
    std::fs::write(key, "a".repeat(64)).unwrap();
    std::fs::create_dir(&files).unwrap();
    let node = Node::start(&folder.path().join("data"), &["--encryption-key-file", key, "--external-dir", &files]);
    let back_up = |to: &str, flags: &[&str]| outcome(client().args(["backup", "create", to, &node.url]).args(flags));
    for (protected, open) in [(&protected[..], &open[..]), ("file:protected", "file:open")] {
        assert_fails(back_up(protected, &[]), "--unencrypted");
        back_up(protected, &["--passphrase-file", key]).unwrap();
        back_up(open, &["--unencrypted"]).unwrap();
    }
}
