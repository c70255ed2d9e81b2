//! CHECK TABLE finds damage that is planted below the SQL layer, and REINDEX repairs a damaged index.

use bytes::Bytes;
use keyspace::{FIRST_USER_TABLE, Key, NodeId, Span, encoding};
use sql::SqlError;
use sql::session::Session;
use txn::{KeyValue, ScanSpec, TxnOptions};
use types::{Datum, rows};

use crate::support::{block_on, cluster, connect, run};

const SCHEMA: &str = "
    CREATE TABLE part (
        id int PRIMARY KEY,
        code int UNIQUE,
        name varchar(4) NOT NULL,
        stock int CHECK (stock >= 0),
        parent int REFERENCES part
    );
    CREATE INDEX ON part (id, code) INCLUDE (stock);
    INSERT INTO part VALUES (1, 10, 'bolt', 5, NULL), (2, 20, 'nut', 5, 1)";

/// The positions of the two secondary indexes among the stored entries, which begin with the two rows.
const UNIQUE_INDEX: usize = 2;
const COVERING_INDEX: usize = 4;

type Writes = Vec<(Key, Option<Bytes>)>;

/// The stored value of the second row, with one column replaced. Column ids count from 1.
fn second_row_with(column: u32, value: Datum) -> Option<Bytes> {
    let original = [Datum::Int4(20), Datum::text("nut"), Datum::Int4(5), Datum::Int4(1)];
    let mut out = Vec::new();
    rows::start(&mut out);
    for (id, original) in (2..).zip(&original) {
        rows::put_column(&mut out, id, if id == column { &value } else { original });
    }
    Some(out.into())
}

/// Creates the table, and applies the writes that `damage` derives from its six entries.
async fn damaged_table(damage: impl FnOnce(&[KeyValue]) -> Writes) -> Session {
    let (server, below) = cluster(Vec::new()).await;
    let mut session = connect(&server).await;
    run(&mut session, SCHEMA).await.unwrap();
    assert_eq!(run(&mut session, "CHECK TABLE part").await.unwrap().tags, ["CHECK TABLE"]);

    let prefix = |table: u64| {
        let mut key = Vec::new();
        encoding::put_uint(&mut key, table);
        Key::from(key)
    };
    let span = Span::new(prefix(FIRST_USER_TABLE.0), prefix(u64::from(u32::MAX)));
    let txn = below.client(NodeId(1)).begin(TxnOptions::default()).await.unwrap();
    let entries = txn.reads().scan(ScanSpec::new(txn.snapshot(), span)).next_page().await.unwrap();
    assert_eq!(entries.len(), 6);
    for (key, value) in damage(&entries) {
        txn.writes().put(key, value, true).unwrap();
    }
    txn.commit().await.unwrap();
    session
}

/// Returns the error of CHECK TABLE, and whether the table is sound after REINDEX.
fn check_after(damage: impl FnOnce(&[KeyValue]) -> Writes) -> (SqlError, bool) {
    block_on(async {
        let mut session = damaged_table(damage).await;
        let error = run(&mut session, "CHECK TABLE").await.err().expect("the damage is found");
        (error, run(&mut session, "REINDEX TABLE part; CHECK TABLE part").await.is_ok())
    })
}

#[test]
fn damaged_rows_are_found() {
    let cases = [
        (Some(Bytes::from_static(b"\xff")), "cannot be decoded", "(id)=(2)"),
        (second_row_with(4, Datum::Int8(5)), "\"stock\" that is not of type integer", "(id)=(2)"),
        (second_row_with(3, Datum::text("washer")), "\"name\" that is not of type character varying(4)", "(id)=(2)"),
        (second_row_with(3, Datum::Null), "not-null column \"name\"", "(id)=(2)"),
        (second_row_with(4, Datum::Int4(-1)), "check constraint \"part_stock_check\"", "(id)=(2)"),
        (second_row_with(2, Datum::Int4(10)), "unique index \"part_code_key\"", "(id)=(2)"),
        (second_row_with(5, Datum::Int4(7)), "foreign key constraint \"part_parent_fkey\"", "(parent)=(7)"),
    ];
    for (value, message, key) in cases {
        let (error, is_repaired) = check_after(|entries| vec![(entries[1].key.clone(), value)]);
        assert_eq!(error.state(), "XX001", "{error}");
        assert!(error.0.message.contains(message), "{error}");
        assert!(error.0.detail.as_ref().is_some_and(|detail| detail.contains(key)), "{:?}", error.0.detail);
        assert!(!is_repaired, "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_value_of_another_type_is_not_written_again_but_its_row_can_be_repaired() {
    let mut session = damaged_table(|entries| vec![(entries[1].key.clone(), second_row_with(3, Datum::Int8(5)))]).await;
    run(&mut session, "CREATE TABLE names (name varchar(4) PRIMARY KEY)").await.unwrap();
    for copy in [
        "INSERT INTO names SELECT name FROM part",
        "CREATE TABLE copy AS SELECT name FROM part",
        "UPDATE part SET name = (SELECT name FROM part WHERE id = 2) WHERE id = 1",
    ] {
        let error = run(&mut session, copy).await.err().expect(copy);
        assert_eq!(error.state(), "42804", "{copy}: {error}");
    }
    let repair = "UPDATE part SET stock = 6 WHERE id = 2; UPDATE part SET name = 'nut' WHERE id = 2; CHECK TABLE";
    run(&mut session, repair).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn amcheck_reports_only_the_damage_of_what_it_checks() {
    let mut session = damaged_table(|entries| vec![(entries[UNIQUE_INDEX].key.clone(), None)]).await;
    let sound = "CREATE EXTENSION amcheck; SELECT bt_index_check('part_id_code_stock_idx')";
    run(&mut session, sound).await.unwrap();
    let error = run(&mut session, "SELECT bt_index_check('part_code_key')").await.err().expect("an entry is missing");
    assert_eq!(error.state(), "XX002", "{error}");
    assert!(run(&mut session, "SELECT * FROM verify_heapam('part')").await.unwrap().rows.is_empty());
}

#[tokio::test(start_paused = true)]
async fn verify_heapam_returns_each_damaged_row() {
    let garble = |entry: &KeyValue| (entry.key.clone(), Some(Bytes::from_static(b"\xff")));
    let mut session = damaged_table(|entries| entries[..2].iter().map(garble).collect()).await;
    run(&mut session, "CREATE EXTENSION amcheck").await.unwrap();
    for (stops, count) in [(false, 2), (true, 1)] {
        let query = format!("SELECT msg FROM verify_heapam('part', {stops}) WHERE msg LIKE '%cannot be decoded%'");
        assert_eq!(run(&mut session, &query).await.unwrap().rows.len(), count);
    }
}

#[test]
fn damaged_indexes_are_found_and_rebuilt() {
    let expect = |(error, is_repaired): (SqlError, bool), message: &str, detail: &str| {
        assert_eq!((error.state(), error.0.message.as_str()), ("XX002", message));
        assert_eq!(error.0.detail.as_deref(), Some(detail));
        assert!(is_repaired, "{error}");
    };
    expect(
        check_after(|entries| vec![(entries[UNIQUE_INDEX].key.clone(), None)]),
        "index \"part_code_key\" of table \"part\" has no entry for a row",
        "Key (id)=(1).",
    );
    expect(
        check_after(|entries| vec![(entries[1].key.clone(), second_row_with(4, Datum::Int4(6)))]),
        "index \"part_id_code_stock_idx\" of table \"part\" has a wrong entry for a row",
        "Key (id)=(2).",
    );
    expect(
        check_after(|entries| vec![(entries[1].key.clone(), None), (entries[COVERING_INDEX + 1].key.clone(), None)]),
        "index \"part_code_key\" of table \"part\" has an entry that matches no row",
        "Key (code)=(20).",
    );
}
