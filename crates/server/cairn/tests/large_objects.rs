//! Large objects through the fast-path function call, in files, and under concurrent writers.

use std::time::Duration;

use crate::process::{Node, psql, temporary_node};
use crate::wire::{Wire, message, query};

const LO_OPEN: u32 = 952;
const LO_CLOSE: u32 = 953;
const LOREAD: u32 = 954;
const LOWRITE: u32 = 955;
const COUNT: u32 = 2803;

/// A FunctionCall whose arguments and result are text.
fn call(function: u32, args: &[&str]) -> Vec<u8> {
    let mut body = [function.to_be_bytes(), (args.len() as u32).to_be_bytes()].concat();
    for arg in args {
        body.extend((arg.len() as u32).to_be_bytes().into_iter().chain(arg.bytes()));
    }
    message(b'F', &[body, vec![0, 0]].concat())
}

#[test]
fn function_calls_run_in_the_transaction_and_restart_with_their_descriptors() {
    let (_folder, node) = temporary_node(&[]);
    let (mut wire, mut other) = (Wire::session(&node.sql), Wire::session(&node.sql));
    wire.query("SELECT lo_from_bytea(700, 'abcd'); CREATE FUNCTION \"Twice\"(n int) RETURNS int RETURN 2 * n");
    let twice = psql(&node.url, "SELECT '\"Twice\"'::regproc::oid").trim().parse().unwrap();
    assert_eq!(wire.exchange(&[call(twice, &["21"])]), "V:42 Z:I");
    assert_eq!(wire.exchange(&[call(twice, &[])]), "E:08P01 Z:I");
    assert_eq!(wire.exchange(&[call(COUNT, &[])]), "E:0A000 Z:I");
    assert_eq!(wire.exchange(&[message(b'F', &[0])]), "E:08P01 Z:I");
    assert_eq!(wire.exchange(&[call(LO_OPEN, &["700", "131072"])]), "V:0 Z:I");
    assert_eq!(wire.exchange(&[call(LO_CLOSE, &["0"])]), "E:42704 Z:I");

    wire.query("BEGIN ISOLATION LEVEL READ COMMITTED");
    assert_eq!(wire.exchange(&[call(LO_OPEN, &["700", "131072"])]), "V:0 Z:T");
    other.query("BEGIN; SELECT lo_put(700, 3, 'D')");
    wire.send(&query("SELECT length(loread(0, 1)) + lowrite(0, 'B')"));
    assert!(!wire.has_answer(Duration::from_millis(100)));
    other.query("COMMIT");
    assert_eq!(wire.exchange(&[]), "T D:2 C:SELECT 1 Z:T");
    assert_eq!(wire.exchange(&[call(LOWRITE, &["0", "C"])]), "V:1 Z:T");
    assert_eq!(wire.exchange(&[call(LOREAD, &["0", "9"])]), "V:\\x44 Z:T");
    wire.query("COMMIT");
    assert_eq!(psql(&node.url, "SELECT encode(lo_get(700), 'escape')"), "aBCD\n");
}

#[test]
fn files_pass_through_libpq_and_the_external_directory() {
    let folder = tempfile::tempdir().unwrap();
    let external = folder.path().join("external");
    std::fs::create_dir(&external).unwrap();
    let node = Node::start(&folder.path().join("node"), &["--external-dir", external.to_str().unwrap()]);
    let content: Vec<u8> = (0..5000_u32).flat_map(u32::to_le_bytes).collect();
    let [original, copy] = ["original", "copy"].map(|name| folder.path().join(name));
    std::fs::write(&original, &content).unwrap();
    psql(&node.url, &format!("\\lo_import {}", original.display()));
    psql(&node.url, "SELECT lo_export(oid, 'file') FROM pg_largeobject_metadata; SELECT lo_import('file', 700)");
    psql(&node.url, &format!("\\lo_export 700 {}", copy.display()));
    assert_eq!(std::fs::read(copy).unwrap(), content);

    let mut wire = Wire::session(&node.sql);
    for (call, state) in [
        ("lo_import('../original')", "42501"),
        ("lo_export(700, '../other')", "42501"),
        ("lo_import('missing')", "58P01"),
        ("lo_import('')", "42809"),
    ] {
        assert_eq!(wire.query(&format!("SELECT {call}")).state(), state, "{call}");
    }
}
