//! The owner of a database gains no privileges of other roles.

use std::sync::Arc;

use env::Knobs;
use external::{ExternalDir, MemoryFiles};
use node::Cluster;
use tokio_postgres::Client;

use crate::piped_client::single_node;
use crate::sql_client::{connect, connect_as, run};

const DONE: &str = "0 rows";

/// A superuser, and the owner of the database.
async fn start() -> (Cluster, Client, Client) {
    let cluster = single_node(Knobs::default()).await;
    let root = connect(cluster.node(0)).await;
    root.batch_execute("CREATE ROLE ann LOGIN CREATEDB; ALTER DATABASE cairn OWNER TO ann").await.unwrap();
    let ann = connect_as(cluster.node(0), "ann", "cairn").await;
    (cluster, root, ann)
}

/// Runs both scripts, and returns the clause for a time between them.
async fn between(cluster: &Cluster, client: &Client, before: &str, after: &str) -> String {
    client.batch_execute(before).await.unwrap();
    let at = cluster.node(0).txn().timestamp().await.unwrap().at.0;
    client.batch_execute(after).await.unwrap();
    format!("AS OF SYSTEM TIME {at}")
}

#[tokio::test(start_paused = true)]
async fn a_branch_of_the_past_undoes_no_revocation() {
    let (cluster, root, ann) = start().await;
    for (given, withdrawn) in [
        ("CREATE TABLE t (n int); GRANT SELECT ON t TO ann", "REVOKE SELECT ON t FROM ann"),
        ("GRANT SELECT ON t TO ann", "ALTER TABLE t ENABLE ROW LEVEL SECURITY"),
        ("ALTER TABLE t OWNER TO ann", "ALTER TABLE t OWNER TO root"),
        ("CREATE FUNCTION f() RETURNS int SECURITY DEFINER RETURN 1", "DROP FUNCTION f"),
        ("GRANT SELECT ON pg_authid TO ann", "REVOKE SELECT ON pg_authid FROM ann"),
        ("SELECT lo_create(7); GRANT SELECT ON LARGE OBJECT 7 TO ann", "REVOKE ALL ON LARGE OBJECT 7 FROM ann"),
    ] {
        let past = between(&cluster, &root, given, withdrawn).await;
        assert_eq!(run(&ann, &format!("CREATE DATABASE b TEMPLATE cairn {past}")).await, "42501", "{withdrawn}");
    }
    let past =
        between(&cluster, &ann, "CREATE TABLE own AS SELECT lo_create(8)", "DROP TABLE own; SELECT lo_unlink(8)").await;
    root.batch_execute("INSERT INTO t VALUES (1); SELECT lo_put(7, 0, 'x')").await.unwrap();
    assert_eq!(run(&ann, &format!("CREATE DATABASE b TEMPLATE cairn {past}")).await, DONE);
}

#[tokio::test(start_paused = true)]
async fn the_past_of_a_large_object_needs_a_grant_today() {
    let (cluster, root, ann) = start().await;
    let given = "SELECT lo_from_bytea(n, 'x') FROM generate_series(1, 4) n;
        GRANT SELECT ON LARGE OBJECT 1, 2, 3 TO ann; ALTER LARGE OBJECT 4 OWNER TO ann";
    let past =
        between(&cluster, &root, given, "REVOKE ALL ON LARGE OBJECT 2 FROM ann; SELECT lo_unlink(3), lo_unlink(4)")
            .await;
    for (oid, expected) in [(1, "1"), (2, "42501"), (3, "42501"), (4, "1")] {
        assert_eq!(
            run(&ann, &format!("SELECT length(lo_get({oid})) FROM (SELECT) one {past}")).await,
            expected,
            "{oid}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_default_role_applies_to_no_job_and_lifts_no_restriction() {
    let (cluster, root, ann) = start().await;
    let script = "ALTER DATABASE cairn SET role = ann; ALTER DATABASE cairn SET session_authorization = ann;
        CREATE MATERIALIZED VIEW v AS SELECT set_config('role', 'root', false) WITH NO DATA";
    ann.batch_execute(script).await.unwrap();
    for statement in ["CREATE TABLE t (n int)", "ALTER TABLE CONCURRENTLY t ALTER n TYPE text"] {
        assert_eq!(run(&root, statement).await, DONE);
    }
    assert_eq!(run(&connect(cluster.node(0)).await, "REFRESH MATERIALIZED VIEW v").await, "42501");
}

#[tokio::test(start_paused = true)]
async fn a_job_does_not_pass_to_another_role_of_the_same_name() {
    let (_cluster, root, ann) = start().await;
    for statement in ["CREATE TABLE t (n int)", "ALTER TABLE CONCURRENTLY t ALTER n TYPE text"] {
        assert_eq!(run(&ann, statement).await, DONE);
    }
    let script = "ALTER ROLE ann RENAME TO bea; CREATE ROLE ann; GRANT pg_monitor TO ann, bea; SET ROLE ann";
    root.batch_execute(script).await.unwrap();
    for (client, count) in [(&root, 0), (&ann, 1)] {
        assert_eq!(client.query("SELECT job_id FROM cairn.jobs", &[]).await.unwrap().len(), count);
    }
}

#[tokio::test(start_paused = true)]
async fn a_feed_stays_with_its_creator_after_an_older_release_has_written_its_record() {
    let mut cluster = single_node(Knobs::default()).await;
    cluster.set_external_dir(ExternalDir::Memory(Arc::new(MemoryFiles::default())));
    cluster.stop(0).await;
    cluster.restart(0).await.unwrap();
    let node = cluster.node(0);
    let client = connect(node).await;
    for script in [
        "CREATE TABLE t (n int PRIMARY KEY); CREATE ROLE ann IN ROLE pg_write_server_files, pg_read_all_data",
        "SET ROLE ann",
        "CREATE CHANGEFEED FOR TABLE t INTO 'file:f'",
        "PAUSE JOB 1",
        "RESET ROLE; ALTER ROLE ann RENAME TO bea; CREATE ROLE ann",
    ] {
        client.batch_execute(script).await.unwrap();
    }
    let store = jobs::Jobs::new(node.env().clone(), node.txn().clone());
    let lease = store.get(1).await.unwrap().lease();
    store.update(lease, |update| update.job.role = None).await.unwrap();
    for (role, expected) in [("ann", "42501"), ("bea", DONE)] {
        client.batch_execute(&format!("SET ROLE {role}")).await.unwrap();
        assert_eq!(run(&client, "CANCEL JOB 1").await, expected);
    }
}
