//! A client whose encoding is not UTF-8. The expected messages are those that PostgreSQL 15 sends.

use crate::process::temporary_node;
use crate::wire::{Wire, bind, execute, message, parse, query, startup, sync};

/// The bodies of the responses of one type.
fn responses(wire: &mut Wire, request: &[u8], kind: u8) -> Vec<Vec<u8>> {
    wire.send(request);
    let messages = std::iter::from_fn(|| wire.next()).take_while(|(found, _)| *found != b'Z');
    messages.filter(|(found, _)| *found == kind).map(|(_, body)| body).collect()
}

#[test]
fn statements_values_names_and_copy_data_are_converted() {
    let (_folder, node) = temporary_node(&[]);
    let mut wire = Wire::connect(&node.sql);
    wire.send(&startup(b"user\0root\0database\0cairn\0client_encoding\0latin1\0\0"));
    assert!(wire.until_ready().errors.is_empty());

    let create = message(b'Q', b"CREATE TABLE t (\xe4 text); INSERT INTO t VALUES ('\xe9')\0");
    assert!(responses(&mut wire, &create, b'E').is_empty());
    assert_eq!(responses(&mut wire, &query("TABLE t"), b'D'), [b"\0\x01\0\0\0\x01\xe9"]);
    assert!(responses(&mut wire, &query("TABLE t"), b'T')[0].starts_with(b"\0\x01\xe4\0"));

    for format in [0, 1] {
        let insert = parse("INSERT INTO t VALUES ($1) RETURNING *", &[]);
        let request = [insert, bind(&[format], &[Some(b"\xf6")], &[format]), execute(), sync()].concat();
        assert_eq!(responses(&mut wire, &request, b'D'), [b"\0\x01\0\0\0\x01\xf6"]);
    }

    let copy = [query("COPY t FROM STDIN"), message(b'd', b"\xdf\n"), message(b'c', b"")].concat();
    assert!(responses(&mut wire, &copy, b'E').is_empty());
    assert_eq!(responses(&mut wire, &query("COPY (SELECT chr(223)) TO STDOUT"), b'd'), [b"\xdf\n"]);
    assert_eq!(wire.query("SELECT chr(8364)").state(), "22P05");

    wire.query("SET client_encoding = 'UTF8'");
    assert_eq!(wire.query("SELECT string_agg(ä, '' ORDER BY ä) FROM t").first.as_deref(), Some("ßéöö"));
}
