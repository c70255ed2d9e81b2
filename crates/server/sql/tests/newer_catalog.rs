//! Catalog rows that a newer build has written.

use catalog::{Descriptor, DescriptorKind, TableDescriptor};
use catalog_store::rows::{descriptor_key, descriptor_span};
use gateway::Server;
use keyspace::encoding::put_uint;
use keyspace::{Key, catalog_version_key};
use txn::TxnOptions;

use crate::support::{connect, run, server};

async fn write_catalog_row(server: &Server, key: Key, value: Vec<u8>) {
    let txn = server.catalogs().client().begin(TxnOptions::default()).await.unwrap();
    txn.writes().put(key, Some(value.into()), false).unwrap();
    txn.mark_catalog_change(catalog_version_key());
    txn.commit().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_descriptor_of_an_unknown_kind_is_skipped() {
    let server = server(Vec::new()).await;
    let mut key = descriptor_span().start.to_vec();
    put_uint(&mut key, 99);
    put_uint(&mut key, 20_000);
    write_catalog_row(&server, key.into(), vec![1, 99]).await;
    run(&mut connect(&server).await, "CREATE TABLE t (a int); SELECT * FROM t").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_relation_that_needs_a_newer_build_is_refused_and_others_work() {
    // The second has a kind of relation (field 6) that this build cannot decode.
    for extra_field in [None, Some(6)] {
        let server = server(Vec::new()).await;
        let mut session = connect(&server).await;
        run(&mut session, "CREATE TABLE newer (a int); CREATE TABLE other (a int)").await.unwrap();
        run(&mut session, "SELECT * FROM newer").await.unwrap();
        let catalog = server.catalogs().newest().unwrap();
        let path = catalog.search_path(catalog.database("cairn").unwrap().oid, "root", &["public"]);
        let table = catalog.resolve_relation(&path, None, "newer").unwrap();
        let newer = TableDescriptor { min_version: Some(99), ..TableDescriptor::clone(table) };
        let mut value = Descriptor::Relation(newer.into()).encode();
        if let Some(tag) = extra_field {
            put_uint(&mut value, tag);
            put_uint(&mut value, 1);
            value.push(99);
        }
        write_catalog_row(&server, descriptor_key(DescriptorKind::Relation, table.oid), value).await;

        for statement in ["SELECT * FROM newer", "INSERT INTO newer VALUES (1)", "ALTER TABLE newer RENAME TO x"] {
            let error = run(&mut session, statement).await.err().expect(statement);
            assert_eq!(error.state(), "0A000", "{statement}");
            assert!(error.0.message.ends_with("requires cluster version 99"), "{statement}: {error}");
        }
        run(&mut session, "INSERT INTO other VALUES (1)").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn every_transaction_holds_the_gc_threshold_except_the_owner_of_advisory_locks() {
    let server = crate::support::server(Vec::new()).await;
    let (mut session, client) = (crate::support::connect(&server).await, server.catalogs().client());
    run(&mut session, "SELECT pg_advisory_lock(1)").await.unwrap();
    let internal = client.begin(txn::TxnOptions::default()).await.unwrap();
    let now = client.advance_read_horizon().await.unwrap();
    let second_report = || [client.report_oldest_read(), client.report_oldest_read()][1];
    assert_eq!(second_report(), internal.id().start());
    internal.rollback().await;
    assert_eq!(second_report(), now);
}

#[tokio::test(start_paused = true)]
async fn a_read_that_loses_its_protection_is_a_serialization_failure() {
    let (_server, cluster) = crate::support::cluster(Vec::new()).await;
    let catalogs = catalog_store::CatalogCache::new(cluster.gateway());
    cluster.raise_gc_threshold(keyspace::Timestamp::new(cluster.env().wall_ms() + 60_000, 0)).await;
    for expected in ["72000", "40001"] {
        assert_eq!(sql::SqlError::from(catalogs.latest(None).await.err().unwrap()).state(), expected);
        catalogs.client().advance_read_horizon().await.unwrap();
    }
}
