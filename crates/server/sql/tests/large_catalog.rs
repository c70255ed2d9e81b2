//! Incremental loading: the work of a schema change does not grow with the catalog.

use catalog::{Descriptor, testing};
use catalog_store::rows::descriptor_key;
use gateway::Server;
use keyspace::catalog_version_key;
use txn::TxnOptions;
use types::{Oid, SqlType};

use crate::allocations::allocated_bytes;
use crate::support::{block_on, connect, run, server};

/// Creates the tables `old{n}` as a node of an earlier release does: without a change record.
async fn create_without_record(server: &Server, numbers: std::ops::Range<u32>) {
    let catalog = server.catalogs().newest().unwrap();
    let txn = server.catalogs().client().begin(TxnOptions::default()).await.unwrap();
    for number in numbers {
        let mut table =
            testing::table(Oid(1_000_000 + number), Oid(2200), &format!("old{number}"), &[("a", SqlType::INT4)]);
        table.database = catalog.database("cairn").unwrap().oid;
        table.columns[0].default = Some(catalog::StoredExpr::from_text("1 + 1"));
        let descriptor = Descriptor::from(table);
        txn.writes()
            .put(descriptor_key(descriptor.kind(), descriptor.oid()), Some(descriptor.encode().into()), false)
            .unwrap();
    }
    txn.mark_catalog_change(catalog_version_key());
    txn.commit().await.unwrap();
}

/// The descriptors read and the bytes allocated for one CREATE TABLE and its first use, in a catalog of `tables` tables.
fn work_of_create_table(tables: u32) -> (usize, usize) {
    block_on(async {
        let server = server(Vec::new()).await;
        let mut session = connect(&server).await;
        create_without_record(&server, 0..tables).await;
        let mut create = async |name: &str| {
            let columns = "id serial PRIMARY KEY, a int UNIQUE CHECK (a > 0)";
            run(&mut session, &format!("CREATE TABLE {name} ({columns})")).await.unwrap();
            run(&mut session, &format!("SELECT * FROM {name}")).await.unwrap();
        };
        create("first").await;
        let before = (server.catalogs().rows_read(), allocated_bytes());
        create("second").await;
        (server.catalogs().rows_read() - before.0, allocated_bytes() - before.1)
    })
}

#[test]
fn create_table_costs_about_the_same_with_100_and_10000_tables() {
    let ((few_rows, few_bytes), (many_rows, many_bytes)) = (work_of_create_table(100), work_of_create_table(10_000));
    assert_eq!((few_rows, many_rows), (2, 2), "the table and its sequence");
    assert!(many_bytes <= 2 * few_bytes, "{many_bytes} bytes against {few_bytes}");
}

#[tokio::test(start_paused = true)]
async fn changes_without_a_record_are_loaded_and_converted() {
    let server = server(Vec::new()).await;
    let other = crate::support::server_of(kv_cluster::env(), server.catalogs().client().clone()).await;
    let (mut writer, mut reader) = (connect(&server).await, connect(&other).await);
    // The reader's node misses three versions, and only the one in the middle has no record.
    run(&mut writer, "CREATE TABLE before (a int)").await.unwrap();
    create_without_record(&server, 0..1).await;
    run(&mut writer, "CREATE TABLE after (a int)").await.unwrap();
    let inserted =
        run(&mut reader, "TABLE before; TABLE after; INSERT INTO old0 DEFAULT VALUES RETURNING a").await.unwrap();
    assert_eq!(inserted.rows, [[Some("2".to_owned())]]);

    // With records it reads only what has changed, over several versions.
    let read = other.catalogs().rows_read();
    run(&mut writer, "DROP TABLE before").await.unwrap();
    run(&mut writer, "BEGIN; ALTER TABLE after RENAME TO before; CREATE TABLE after (b int); COMMIT").await.unwrap();
    run(&mut reader, "SELECT a FROM before; SELECT b FROM after").await.unwrap();
    assert_eq!(other.catalogs().rows_read() - read, 3);
}
