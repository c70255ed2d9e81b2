//! A backup stores only what a branch does not share, and restores every database as it was at any time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::Knobs;
use external::ExternalDir;
use node::{Cluster, ClusterOptions, Disk};
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::host::TestHost;
use crate::sql_client::{check, connect, connect_as, connect_to, execute, run};

const BACKUP: &str = "BACKUP TO 'file:b'";
const FULL_BACKUP: &str = "BACKUP TO 'file:b' WITH (full)";
const COLLECT: &str = "CALL cairn.collect_garbage()";
const BRANCHES: &str = "SELECT name, parent FROM cairn.branches ORDER BY name";
const DATABASES: &str = "SELECT datname FROM pg_database WHERE datname !~ 'cairn|postgres|template' ORDER BY datname";

/// Clusters that share a clock and the files of their backups.
struct Site {
    host: Arc<TestHost>,
    files: ExternalDir,
}

impl Site {
    fn new() -> Site {
        Site { host: Arc::new(TestHost::new(1)), files: ExternalDir::in_memory() }
    }

    async fn start(&self, knobs: Knobs) -> (Cluster, Client) {
        let mut cluster =
            Cluster::without_nodes(self.host.clone(), ClusterOptions { nodes: 1, disk: Disk::Memory, knobs });
        cluster.set_external_dir(self.files.clone());
        cluster.grow().await.unwrap();
        sleep(Duration::from_secs(3)).await;
        let root = connect(cluster.node(0)).await;
        (cluster, root)
    }
}

async fn execute_in(cluster: &Cluster, database: &str, statements: &[&str]) {
    execute(&connect_to(cluster.node(0), database).await, statements).await;
}

async fn last_backup_bytes(root: &Client) -> u64 {
    let listed = root.simple_query("LIST BACKUPS IN 'file:b'").await.unwrap();
    let last = listed.iter().rev().find_map(|message| match message {
        tokio_postgres::SimpleQueryMessage::Row(row) => row.get("bytes"),
        _ => None,
    });
    last.unwrap().parse().unwrap()
}

/// Fills the database `shop`, and returns the size of its full backup.
async fn back_up_shop(cluster: &Cluster, root: &Client, rows: u32) -> u64 {
    execute(root, &["CREATE DATABASE shop"]).await;
    let fill = format!("INSERT INTO item SELECT g, md5(g::text) FROM generate_series(1, {rows}) g");
    execute_in(cluster, "shop", &["CREATE TABLE item (id int PRIMARY KEY, note text)", &fill]).await;
    execute(root, &[BACKUP]).await;
    last_backup_bytes(root).await
}

async fn change_a_row_in_branch(cluster: &Cluster, root: &Client, number: u32) {
    execute(root, &[&format!("CREATE DATABASE test{number} TEMPLATE shop")]).await;
    execute_in(cluster, &format!("test{number}"), &[&format!("UPDATE item SET note = 'x' WHERE id = {number}")]).await;
}

#[tokio::test(start_paused = true)]
async fn ten_branches_add_little_to_a_backup() {
    let (cluster, root) = Site::new().start(Knobs::default()).await;
    let full = back_up_shop(&cluster, &root, 10_000).await;
    assert!(full > 190_000, "{full}");
    for number in 1..=10 {
        change_a_row_in_branch(&cluster, &root, number).await;
    }
    execute(&root, &["DROP DATABASE test9 WITH (FORCE)", "DROP DATABASE test10 WITH (FORCE)", BACKUP]).await;
    let increment = last_backup_bytes(&root).await;
    assert!(increment < 20_000, "{increment}");
    // Once the parent is gone, the first branch has the shared rows.
    for step in ["SELECT", "DROP DATABASE shop WITH (FORCE)"] {
        execute(&root, &[step, BACKUP, FULL_BACKUP]).await;
        let bytes = last_backup_bytes(&root).await;
        assert!(bytes < full + 20_000, "{step}: {bytes}");
    }
    execute(&root, &["RESTORE DATABASE test5 AS copy FROM 'file:b'"]).await;
    let read = "SELECT count(*), sum(id) FILTER (WHERE note = 'x') FROM item";
    assert_eq!(run(&connect_to(cluster.node(0), "copy").await, read).await, "10000 5");
}

const CONTENT: &str = "
    CREATE TYPE size AS ENUM ('small', 'large');
    CREATE TABLE item (id int PRIMARY KEY, code int, sizes size[] DEFAULT '{small}');
    CREATE INDEX by_code ON item (code);
    CREATE TABLE plain (id int PRIMARY KEY);
    INSERT INTO item SELECT g, g FROM generate_series(1, 120) g;
    INSERT INTO plain VALUES (1), (2), (3);
    UPDATE item SET sizes = array_fill('large'::size, '{2000}') WHERE id = 77;
    SELECT lo_from_bytea(700, 'manual')";

const DIGEST: &str = "
    CHECK TABLE item, plain;
    SELECT md5(string_agg(item::text, '' ORDER BY id)), count(*) FILTER (WHERE sizes = '{small}'), lo_get(700),
        (SELECT sum(id) FROM plain) FROM item";

/// Each step is followed by changes in all databases. The last part is the list of branches after a restore of the cluster.
const STEPS: [(&str, &str, Option<&str>); 14] = [
    ("cairn", "CREATE DATABASE old TEMPLATE top", None),
    ("cairn", "CREATE DATABASE older TEMPLATE old", None),
    ("cairn", BACKUP, Some("old top older old")),
    ("cairn", "CREATE DATABASE a TEMPLATE top", None),
    ("cairn", "CREATE DATABASE b TEMPLATE a", None),
    ("top", "DROP INDEX by_code; TRUNCATE plain", Some("a top b a old top older old")),
    ("cairn", BACKUP, None),
    ("cairn", "CREATE DATABASE c TEMPLATE a", None),
    ("cairn", "ALTER DATABASE b RESET FROM PARENT", Some("a top b a c a old top older old")),
    ("cairn", "DROP DATABASE a WITH (FORCE)", Some("old top older old")),
    ("cairn", "CALL cairn.detach_branch('old')", Some("older old")),
    ("cairn", BACKUP, None),
    ("cairn", FULL_BACKUP, None),
    ("cairn", "CREATE DATABASE a TEMPLATE c", Some("a c older old")),
];

async fn digests(cluster: &Cluster, root: &Client) -> BTreeMap<String, String> {
    let mut digests = BTreeMap::new();
    for database in run(root, DATABASES).await.split(' ') {
        let digest = run(&connect_to(cluster.node(0), database).await, DIGEST).await;
        assert!(digest.len() > 32, "{database}: {digest}");
        digests.insert(database.to_owned(), digest);
    }
    digests
}

#[tokio::test(start_paused = true)]
async fn a_tree_of_branches_is_restored_as_it_was_at_any_time() {
    let (site, knobs) = (Site::new(), || Knobs { scan_page_bytes: 1024, ..Knobs::default() });
    let (cluster, root) = site.start(knobs()).await;
    execute(&root, &["CREATE DATABASE top"]).await;
    execute_in(&cluster, "top", &[CONTENT]).await;
    let (mut moments, mut change) = (Vec::new(), 0);
    for (database, statement, branches) in STEPS {
        execute_in(&cluster, database, &[statement]).await;
        for database in run(&root, DATABASES).await.split(' ') {
            change += 1;
            let changes = format!(
                "DELETE FROM item WHERE id = {change}; UPDATE item SET code = -{change} WHERE id % 50 = {change} % 50;
                INSERT INTO item VALUES (1000 + {change}, 0, '{{large}}'); INSERT INTO plain VALUES (10 + {change});
                SELECT lo_put(700, {change}, '!')"
            );
            execute_in(&cluster, database, &[&changes]).await;
        }
        if let Some(branches) = branches {
            let at = cluster.node(0).txn().timestamp().await.unwrap().at;
            moments.push((
                format!("FROM 'file:b' AS OF SYSTEM TIME '{}'", at.0),
                digests(&cluster, &root).await,
                branches,
            ));
        }
    }
    execute(&root, &[BACKUP]).await;
    for (moment, (source, expected, branches)) in moments.iter().enumerate() {
        for (database, digest) in expected {
            let copy = format!("{database}_{moment}");
            execute(&root, &[&format!("RESTORE DATABASE {database} AS {copy} {source}")]).await;
            assert_eq!(run(&connect_to(cluster.node(0), &copy).await, DIGEST).await, *digest, "{copy}");
        }
        let (restored, root) = site.start(knobs()).await;
        execute(&root, &[&format!("RESTORE {source}"), COLLECT]).await;
        assert_eq!(run(&root, BRANCHES).await, *branches, "moment {moment}");
        assert_eq!(digests(&restored, &root).await, *expected, "moment {moment}");
        restored.shut_down().await;
    }
    assert_eq!(run(&root, "SELECT count(*) FROM cairn.branches WHERE name ~ '_'").await, "0");
}

#[tokio::test(start_paused = true)]
async fn an_excluded_database_is_not_restored() {
    let site = Site::new();
    let (cluster, root) = site.start(Knobs::default()).await;
    let full = back_up_shop(&cluster, &root, 2_000).await;
    change_a_row_in_branch(&cluster, &root, 1).await;
    execute_in(&cluster, "shop", &["UPDATE item SET note = md5(note)", "COMMENT ON TABLE item IS 'left out'"]).await;
    execute(&root, &["CREATE TABLE t ()", "BACKUP TO 'file:b' WITH (exclude_databases = 's*, cairn')"]).await;
    assert!(last_backup_bytes(&root).await < full * 3 / 2, "only the branch has rows in the increment");
    let refusals = [
        ("RESTORE DATABASE shop AS copy FROM 'file:b'", "3D000"),
        ("RESTORE TABLE t AS u FROM 'file:b'", "3D000"),
        ("BACKUP TO 'file:b' WITH (exclude_databases = 'a,')", "22023"),
    ];
    check(&root, &refusals).await;

    let (restored, other) = site.start(Knobs::default()).await;
    execute(&other, &["RESTORE FROM 'file:b'"]).await;
    let other = connect(restored.node(0)).await;
    check(&other, &[(DATABASES, "test1"), (BRANCHES, "0 rows"), ("CREATE TABLE t ()", "0 rows")]).await;
    let read = "SELECT count(*) FROM item WHERE note = md5(id::text)";
    assert_eq!(run(&connect_to(restored.node(0), "test1").await, read).await, "1999");

    assert!(run(&root, BACKUP).await.contains("full backup"), "an increment would lack the update");
    execute(&root, &["RESTORE DATABASE shop AS copy FROM 'file:b'"]).await;
    assert_eq!(run(&connect_to(cluster.node(0), "copy").await, read).await, "0");
}

#[tokio::test(start_paused = true)]
async fn an_excluded_database_leaves_no_values_in_statistics() {
    let (cluster, root) = Site::new().start(Knobs::default()).await;
    let backup = "BACKUP TO 'file:b' WITH (full, exclude_databases = 'private')";
    let columns = "md5(g::text) AS a, md5('b' || g) AS b, md5('c' || g) AS c FROM generate_series(1, 200) g";
    execute(&root, &["CREATE DATABASE private", "CREATE TABLE kept AS SELECT 7 AS n", "ANALYZE kept"]).await;
    execute_in(&cluster, "private", &[&format!("CREATE TABLE t AS SELECT {columns} WITH NO DATA"), backup]).await;
    let without_rows = last_backup_bytes(&root).await;
    // The histograms have 300 values of 16 random bytes.
    execute_in(&cluster, "private", &[&format!("INSERT INTO t SELECT {columns}"), "ANALYZE t", backup]).await;
    assert!(last_backup_bytes(&root).await < without_rows + 1_000);
    execute(&root, &["RESTORE TABLE kept AS again FROM 'file:b'"]).await;
    assert_eq!(run(&root, "SELECT attname FROM pg_stats WHERE tablename = 'again'").await, "n");
}

#[tokio::test(start_paused = true)]
async fn a_database_takes_its_defaults_to_another_cluster_and_needs_the_memberships_of_its_policies() {
    let (site, roles) = (Site::new(), "CREATE USER ann; CREATE ROLE interns");
    let (_cluster, root) = site.start(Knobs::default()).await;
    let content = "GRANT interns TO ann; ALTER ROLE ann SET search_path = tenant;
        CREATE TABLE t (n int); CREATE POLICY hide ON t AS RESTRICTIVE TO interns USING (false)";
    execute(&root, &[roles, content, "ALTER SYSTEM SET TimeZone = 'Asia/Tokyo'", BACKUP]).await;

    let (other, root) = site.start(Knobs::default()).await;
    let restore = "RESTORE DATABASE cairn AS copy FROM 'file:b'";
    let accepting = "RESTORE DATABASE cairn AS accepted FROM 'file:b' WITH (map_roles = 'interns=interns')";
    execute(&root, &[roles]).await;
    assert_eq!(run(&root, restore).await, "55000");
    execute(&root, &[accepting, "GRANT interns TO ann", restore]).await;
    for (database, expected) in [("copy", "tenant Asia/Tokyo"), ("cairn", r#""$user", public UTC"#)] {
        let ann = connect_as(other.node(0), "ann", database).await;
        assert_eq!(run(&ann, "SHOW search_path; SHOW TimeZone").await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_database_keeps_the_built_in_defaults_in_a_cluster_that_has_others() {
    let others = [
        ("array_nulls", "off"),
        ("bytea_output", "escape"),
        ("DateStyle", "German"),
        ("default_text_search_config", "simple"),
        ("default_transaction_isolation", "read committed"),
        ("extra_float_digits", "0"),
        ("IntervalStyle", "iso_8601"),
        ("quote_all_identifiers", "on"),
        ("search_path", "other"),
        ("server_version", "18"),
        ("session_replication_role", "replica"),
        ("TimeZone", "Asia/Tokyo"),
    ];
    let (site, show) = (Site::new(), others.map(|(name, _)| format!("SHOW {name}")).join("; "));
    let (_cluster, root) = site.start(Knobs::default()).await;
    execute(&root, &["CREATE USER ann", BACKUP]).await;
    let expected = run(&root, &show).await;

    let (other, root) = site.start(Knobs::default()).await;
    execute(&root, &["CREATE USER ann; ALTER ROLE ann SET TimeZone = 'Europe/Oslo'"]).await;
    for (name, text) in others {
        execute(&root, &[&format!("ALTER SYSTEM SET {name} = '{text}'")]).await;
    }
    execute(&root, &["RESTORE DATABASE cairn AS copy FROM 'file:b'"]).await;
    for user in ["root", "ann"] {
        assert_eq!(run(&connect_as(other.node(0), user, "copy").await, &show).await, expected, "{user}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_names_all_missing_roles_and_can_replace_them() {
    let site = Site::new();
    let (cluster, root) = site.start(Knobs::default()).await;
    execute(&root, &["CREATE ROLE ann; CREATE ROLE bob; CREATE ROLE eve", "CREATE DATABASE shop OWNER ann"]).await;
    let content =
        "CREATE TABLE t (n int); ALTER TABLE t OWNER TO ann; GRANT SELECT ON t TO bob; GRANT INSERT ON t TO eve;
        SELECT lo_create(700); ALTER LARGE OBJECT 700 OWNER TO ann";
    execute_in(&cluster, "shop", &[content, BACKUP]).await;

    let (other, root) = site.start(Knobs::default()).await;
    let restore = |roles: &str| format!("RESTORE DATABASE shop FROM 'file:b' WITH (map_roles = '{roles}')");
    let error = root.batch_execute("RESTORE DATABASE shop FROM 'file:b'").await.unwrap_err();
    assert_eq!(error.as_db_error().unwrap().message(), r#"roles "ann", "bob", "eve" do not exist"#);
    execute(&root, &["CREATE ROLE boss; CREATE ROLE staff"]).await;
    for (roles, state) in
        [("ann", "22023"), ("ann=boss", "42704"), ("*=nobody", "42704"), ("*=boss, typo=boss", "42704")]
    {
        assert_eq!(run(&root, &restore(roles)).await, state, "{roles}");
    }
    execute(&root, &[&restore("ann=boss, *=staff")]).await;
    let expected = [
        (
            "SELECT relowner::regrole, relacl FROM pg_class WHERE relname = 't'",
            "boss {boss=arwdDxt/boss,staff=ar/boss}",
        ),
        ("SELECT lomowner::regrole FROM pg_largeobject_metadata", "boss"),
    ];
    check(&connect_to(other.node(0), "shop").await, &expected).await;
}
