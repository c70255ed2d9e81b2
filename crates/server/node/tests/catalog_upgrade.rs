//! The definitions of older releases are converted when a node starts. They keep their meaning, or the node names them.

use std::sync::Arc;

use catalog::{Descriptor, Provenance, RelationKind, StoredQuery, TableDescriptor, upgrade};
use catalog_store::{CatalogCache, record_changes, rows};
use env::Knobs;
use node::{Cluster, Node};
use txn::{Transaction, TxnOptions};

use crate::piped_client::{connect, run, single_node};

const SCHEMA: &str = "
    CREATE EXTENSION citext;
    CREATE EXTENSION hstore;
    CREATE DOMAIN amount AS numeric(5, 1) CHECK (VALUE > 0);
    CREATE TYPE mood AS ENUM ('sad', 'glad');
    CREATE TYPE pair AS (x int, y int);
    CREATE FUNCTION score(mood) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT 7';
    CREATE FUNCTION shout(mood) RETURNS text LANGUAGE sql IMMUTABLE AS $$SELECT 'GLAD'$$;
    CREATE FUNCTION as_json(mood) RETURNS json LANGUAGE sql IMMUTABLE AS $$SELECT json '1'$$;
    CREATE FUNCTION near(int, int) RETURNS boolean LANGUAGE sql IMMUTABLE AS 'SELECT abs($1 - $2) < 2';
    CREATE FUNCTION pairs() RETURNS SETOF pair LANGUAGE sql AS 'SELECT 1, 2';
    CREATE CAST (mood AS int) WITH FUNCTION score;
    CREATE CAST (mood AS text) WITH FUNCTION shout;
    CREATE CAST (mood AS json) WITH FUNCTION as_json;
    CREATE OPERATOR ~~~ (leftarg = int, rightarg = int, function = near);
    CREATE TABLE t (id int PRIMARY KEY, nick citext, attrs hstore, m mood, a amount, list amount[], host inet);
    INSERT INTO t VALUES (1, 'Ann', 'k=>v', 'glad', 1.5, '{2.5}', '10.0.0.1');
    CREATE POLICY by_nick ON t USING (nick IN ('ANN', 'BOB'));
    CREATE FUNCTION is_ann(nick citext) RETURNS boolean IMMUTABLE RETURN nick = 'ANN';
    CREATE FUNCTION label(host inet) RETURNS text IMMUTABLE RETURN host || '!';
    CREATE INDEX by_label ON t (label(host));";

/// Views that keep their meaning, with their rows.
const KEPT: [(&str, &str); 7] = [
    ("SELECT id, a, a + 1 AS b, list FROM t", "1 1.5 2.5 {2.5}"),
    ("SELECT nick IN ('ANN', 'BOB') AS a, attrs -> 'k' AS b FROM t", "t v"),
    ("SELECT id ~~~ 2 AS a, m::int AS b FROM t", "t 7"),
    ("SELECT is_ann(nick), nick || '!' AS b FROM t", "t Ann!"),
    ("SELECT ROW(id, 2)::pair AS a FROM t", "(1,2)"),
    ("SELECT * FROM pairs()", "1 2"),
    ("SELECT * FROM kept_1", "t v"),
];

/// One view for each construct that version 7 read differently, and one that uses such a view.
const CHANGED: [&str; 10] = [
    "SELECT host || '!' AS a FROM t",
    "SELECT quote_literal(m) FROM t",
    "SELECT to_json(m) FROM t",
    "SELECT array_append(list, '1.25') FROM t",
    "SELECT nick = 'ann' COLLATE \"C\" AS a FROM t",
    "SELECT count(*) FROM t GROUP BY ROLLUP (ROW(id, nick))",
    "SELECT w::pair FROM t LEFT JOIN (SELECT 1 AS p, 2 AS q) w ON false",
    "SELECT to_json(f) FROM pairs() f (p, q)",
    "SELECT pg_typeof(a)::text FROM t",
    "SELECT * FROM changed_0",
];

/// Writes every stored query again without its choices.
async fn store_as_version_7(node: &Node) {
    let downgrade = |query: &mut Arc<StoredQuery>| Arc::make_mut(query).provenance = Provenance::Version7;
    let catalog = node.sql().catalogs().latest(None).await.unwrap();
    let txn = node.txn().begin(TxnOptions::default()).await.unwrap();
    for mut descriptor in catalog.descriptors().filter(|it| !upgrade::queries(it).is_empty()).cloned() {
        match &mut descriptor {
            Descriptor::Relation(table) => {
                let table = Arc::make_mut(table);
                table.policies.iter_mut().flat_map(|policy| &mut policy.using).for_each(downgrade);
                if let RelationKind::View { query } = &mut table.kind {
                    downgrade(query);
                }
            }
            Descriptor::Routine(routine) => {
                Arc::make_mut(routine).standard_body.iter_mut().flat_map(|it| &mut it.statements).for_each(downgrade);
            }
            other => panic!("{other:?} has no queries"),
        }
        store(&txn, &descriptor).await;
    }
    txn.commit().await.unwrap();
}

async fn store(txn: &Transaction, descriptor: &Descriptor) {
    let key = rows::descriptor_key(descriptor.kind(), descriptor.oid());
    txn.writes().put(key, Some(descriptor.encode().into()), false).unwrap();
    record_changes(txn, [descriptor.id()]).await.unwrap();
}

async fn stored_outdated(cluster: &Cluster) -> usize {
    let stored = CatalogCache::new(cluster.node(0).txn().clone()).latest(None).await.unwrap();
    stored.descriptors().filter(|descriptor| upgrade::is_outdated(descriptor)).count()
}

async fn named(cluster: &Cluster) -> Vec<String> {
    let catalog = cluster.node(0).sql().catalogs().latest(None).await.unwrap();
    let objects = upgrade::changed_objects(&catalog).into_iter();
    objects.map(|object| object.replace(" in database cairn", "").replace("public.", "")).collect()
}

#[tokio::test(start_paused = true)]
async fn a_stored_query_keeps_its_rows_or_is_named() {
    let mut cluster = single_node(Knobs::default()).await;
    let client = connect(&cluster, 1).await.remove(0);
    run(&client, SCHEMA).await;
    for (number, (query, _)) in KEPT.iter().enumerate() {
        run(&client, &format!("CREATE VIEW kept_{number} AS {query}")).await;
    }
    for (number, query) in CHANGED.iter().enumerate() {
        run(&client, &format!("CREATE VIEW changed_{number} AS {query}")).await;
    }
    drop(client);
    store_as_version_7(cluster.node(0)).await;
    assert_eq!(stored_outdated(&cluster).await, KEPT.len() + CHANGED.len() + 3);

    let views = (0..CHANGED.len()).map(|number| format!("view changed_{number}"));
    let expected: Vec<String> = views.chain(["index by_label", "function label(inet)"].map(str::to_owned)).collect();
    // The second start finds the stored results of the first.
    for _ in 0..2 {
        cluster.stop(0).await;
        cluster.restart(0).await.unwrap();
        assert_eq!(stored_outdated(&cluster).await, 0);
        assert_eq!(named(&cluster).await, expected);
        let client = connect(&cluster, 1).await.remove(0);
        for (number, (query, rows)) in KEPT.iter().enumerate() {
            assert_eq!(run(&client, &format!("TABLE kept_{number}")).await, [*rows], "{query}");
        }
    }

    let client = connect(&cluster, 1).await.remove(0);
    run(&client, &format!("CREATE OR REPLACE VIEW changed_0 AS {}", CHANGED[0])).await;
    assert_eq!(named(&cluster).await, [&expected[1..9], &expected[10..]].concat());
    cluster.shut_down().await;
}

#[tokio::test(start_paused = true)]
async fn a_row_ttl_of_version_9_keeps_its_lifetime_of_zero_and_the_default_zone() {
    let mut cluster = single_node(Knobs::default()).await;
    let client = connect(&cluster, 1).await.remove(0);
    let schema = "
        ALTER DATABASE cairn SET timezone = 'Asia/Tokyo'; SET timezone = 'Asia/Tokyo';
        CREATE TABLE token (id int, expires timestamp);
        INSERT INTO token VALUES (1, now() - interval '1 min'), (2, now() + interval '1 hour')";
    run(&client, schema).await;
    drop(client);
    let catalog = cluster.node(0).sql().catalogs().latest(None).await.unwrap();
    let path = catalog.search_path(catalog.database("cairn").unwrap().oid, "root", &["public"]);
    let mut table = TableDescriptor::clone(catalog.resolve_relation(&path, None, "token").unwrap());
    table.options.push(("ttl_column".to_owned(), "expires".to_owned()));
    let txn = cluster.node(0).txn().begin(TxnOptions::default()).await.unwrap();
    store(&txn, &Descriptor::Relation(table.into())).await;
    txn.commit().await.unwrap();
    assert_eq!(stored_outdated(&cluster).await, 1);

    cluster.stop(0).await;
    cluster.restart(0).await.unwrap();
    assert_eq!(stored_outdated(&cluster).await, 0);
    let client = connect(&cluster, 1).await.remove(0);
    run(&client, "SET timezone = 'UTC'; ALTER TABLE token ADD note text").await;
    let options = "SELECT reloptions FROM pg_class WHERE relname = 'token'";
    assert_eq!(run(&client, options).await, ["{ttl_column=expires,ttl=0}"]);
    run(&client, "SELECT pg_sleep(30)").await;
    assert_eq!(run(&client, "SELECT id FROM token").await, ["2"]);
    cluster.shut_down().await;
}
