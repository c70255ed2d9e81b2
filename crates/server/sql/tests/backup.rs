//! BACKUP and RESTORE on clusters that share one archive in memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use backup::driver::{self, Driver};
use backup::protocol::{BackupPlan, Call, PlanBackup, Request, Start, Started};
use backup::{Archive, Scope, SourceCluster};
use bytes::Bytes;
use env::BoxFuture;
use env::sync::Mutex;
use external::{ExternalDir, Store};
use gateway::{JobsConfig, Server};
use jobs::{Lease, ProtectedTimestamps, Protection};
use keyspace::Timestamp;
use prost::Message;
use sql::session::{Session, Startup};
use sql::{SqlError, SqlResult};
use tokio::sync::watch;
use txn::{IDS_PER_REQUEST_MAX, IdKind, TxnClient};

use crate::support;

/// The cluster never collects garbage, so this only records the holds, and can pretend that history is gone.
#[derive(Default)]
struct Protections {
    holds: Mutex<BTreeMap<String, Timestamp>>,
    threshold: Mutex<Timestamp>,
}

impl ProtectedTimestamps for Protections {
    fn protect<'a>(&'a self, owner: &'a str, at: Timestamp, _ttl: Duration) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            if at <= *self.threshold.lock() {
                return Err(SqlError::new("72000", "snapshot too old"));
            }
            self.holds.lock().insert(owner.to_owned(), at);
            Ok(())
        })
    }

    fn release<'a>(&'a self, owner: &'a str) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            self.holds.lock().remove(owner);
            Ok(())
        })
    }

    fn list(&self) -> BoxFuture<'_, SqlResult<Vec<Protection>>> {
        Box::pin(async move {
            Ok(self.holds.lock().iter().map(|(owner, at)| Protection { owner: owner.clone(), expires: *at }).collect())
        })
    }
}

/// A node that runs jobs, with a session of `root`.
pub struct Cluster {
    below: Arc<kv_cluster::Cluster>,
    txn: TxnClient,
    server: Arc<Server>,
    session: Session,
    protections: Arc<Protections>,
    _stopping: watch::Sender<bool>,
}

impl Cluster {
    pub async fn start(id: u64, files: &ExternalDir) -> Cluster {
        Cluster::start_on(support::cluster(Vec::new()).await, id, files).await
    }

    async fn start_on(
        (server, below): (Arc<Server>, Arc<kv_cluster::Cluster>),
        id: u64,
        files: &ExternalDir,
    ) -> Cluster {
        let txn = server.catalogs().client().clone();
        let (protections, stopping) = (Arc::new(Protections::default()), watch::Sender::new(false));
        let (cluster, external_dir) = (id, Some(files.clone()));
        background::start(
            &server,
            JobsConfig { cluster, protections: protections.clone(), external_dir, is_encrypted: false },
            stopping.subscribe(),
        );
        let session = support::connect(&server).await;
        Cluster { below, txn, server, session, protections, _stopping: stopping }
    }

    pub async fn connect(&mut self, user: &str, database: &str) {
        let startup = Startup { user: user.into(), database: database.into(), ..Startup::default() };
        self.session = Session::connect(&self.server, startup).await.unwrap();
    }

    /// The rows, as `psql -At` prints them.
    pub async fn run(&mut self, text: &str) -> String {
        let answer = support::run(&mut self.session, text).await.unwrap_or_else(|error| panic!("{text}: {error:?}"));
        let line =
            |row: Vec<Option<String>>| row.into_iter().map(Option::unwrap_or_default).collect::<Vec<_>>().join("|");
        answer.rows.into_iter().map(line).collect::<Vec<_>>().join("\n")
    }

    pub async fn fails(&mut self, text: &str) -> String {
        let Err(error) = support::run(&mut self.session, text).await else { panic!("{text} succeeded") };
        format!("{}: {}", error.state(), error.0.message)
    }

    pub async fn sleep(&self, seconds: u64) {
        self.below.env().sleep(Duration::from_secs(seconds)).await;
    }

    async fn now(&self) -> Timestamp {
        self.txn.timestamp().await.unwrap().at
    }

    /// Sends a request as the command line does.
    async fn call<M: Message + Default>(&mut self, lease: Lease, call: Call) -> M {
        M::decode(send(&mut self.session, &Request { lease, call: Some(call) }).await.unwrap()).unwrap()
    }

    async fn backups(&mut self) -> Vec<String> {
        let listed = self.run("LIST BACKUPS IN 'file:a'").await;
        listed.lines().map(|line| line.split('|').nth(1).unwrap().to_owned()).collect()
    }
}

async fn send(session: &mut Session, request: &Request) -> SqlResult<Bytes> {
    let mut answer = support::Answer::default();
    session.parse("", "BACKUP PROTOCOL $1", &[]).await?;
    session.bind("", "", vec![Some(request.encode_to_vec().into())], &[1]).await?;
    session.execute("", 0, &mut answer).await?;
    session.sync(&mut answer).await?;
    let hex = answer.rows[0][0].as_deref().unwrap();
    Ok((2..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect())
}

/// Leaves out the fields that the command line of cluster version 7 does not know.
struct OlderClient(Arc<Server>);

impl backup::protocol::Cluster for OlderClient {
    fn call<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, SqlResult<Bytes>> {
        Box::pin(async move {
            let mut request = request.clone();
            match &mut request.call {
                Some(Call::PlanRestore(selection) | Call::Publish(selection)) => selection.cluster = 0,
                Some(Call::Load(load)) => {
                    load.plan.relocations.iter_mut().for_each(|it| (it.oids, it.kept_oids) = (None, None))
                }
                _ => {}
            }
            send(&mut support::connect(&self.0).await, &request).await
        })
    }
}

async fn two_clusters() -> (Cluster, Cluster) {
    let files = ExternalDir::in_memory();
    (Cluster::start(1, &files).await, Cluster::start(2, &files).await)
}

const EVERY_KIND_OF_OBJECT: &str = "
    CREATE EXTENSION citext;
    CREATE SCHEMA stock;
    CREATE COLLATION stock.phonebook (provider = icu, locale = 'de-u-co-phonebk');
    CREATE TYPE stock.size AS ENUM ('small', 'large');
    CREATE TYPE stock.box AS (size stock.size, count int);
    CREATE TYPE stock.sizes AS RANGE (subtype = stock.size);
    CREATE DOMAIN stock.price AS numeric CHECK (VALUE > 0);
    CREATE FUNCTION stock.twice(n int) RETURNS int IMMUTABLE RETURN n * 2;
    CREATE FUNCTION stock.shout() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.note := upper(NEW.note); RETURN NEW; END $$;
    CREATE AGGREGATE stock.total(int) (sfunc = int4pl, stype = int);
    CREATE OPERATOR stock.!! (rightarg = int, function = stock.twice);
    CREATE TABLE makers (id int PRIMARY KEY);
    CREATE TABLE items (
        id serial PRIMARY KEY, maker int REFERENCES makers, name citext UNIQUE, note text COLLATE stock.phonebook,
        size stock.size DEFAULT 'large', boxes stock.box[], fits stock.sizes, price stock.price,
        doubled int GENERATED ALWAYS AS (stock.twice(id)) STORED
    );
    CREATE INDEX items_large ON items (note) INCLUDE (boxes) WHERE size = 'large';
    CREATE TRIGGER shout BEFORE INSERT ON items FOR EACH ROW EXECUTE FUNCTION stock.shout();
    CREATE TABLE sales (size stock.size, count int) PARTITION BY LIST (size);
    CREATE TABLE sales_small PARTITION OF sales FOR VALUES IN ('small');
    CREATE VIEW large AS SELECT name FROM items WHERE size = 'large';
    COMMENT ON COLUMN items.note IS 'loud';
    GRANT SELECT ON items TO clerk;
    ALTER TABLE items ENABLE ROW LEVEL SECURITY;
    CREATE POLICY cheap ON items TO clerk USING (price < 5);
    INSERT INTO makers VALUES (1);
    INSERT INTO items (maker, name, note, size, boxes, fits, price) VALUES
        (1, 'Nail', 'af', 'small', ARRAY[('large', 2)::stock.box], '[small,large]', 1), (1, 'Saw', 'äb', 'large', NULL, NULL, 9);
    INSERT INTO sales VALUES ('small', 4);
    CREATE MATERIALIZED VIEW sold AS SELECT stock.total(count) FROM sales";

/// Uses each object, and changes nothing that the next call would see.
async fn probe(cluster: &mut Cluster) -> String {
    let probes = "
        BEGIN;
        INSERT INTO items (name, note) VALUES ('Axe', 'new') RETURNING id > 2, note, size, doubled = OPERATOR(stock.!!) id;
        SELECT * FROM items WHERE id <= 2 ORDER BY note;
        SELECT id FROM items WHERE name = 'NAIL' AND fits @> 'large'::stock.size AND (boxes[1]).size = 'large';
        INSERT INTO sales VALUES ('small', 1) RETURNING tableoid::regclass;
        SELECT * FROM large ORDER BY 1; TABLE sold; SELECT stock.total(count) FROM sales;
        SELECT col_description('items'::regclass, 4), pg_get_indexdef('items_large'::regclass);
        SET LOCAL ROLE clerk; SELECT name FROM items;
        ROLLBACK";
    let seen = cluster.run(probes).await;
    assert!(cluster.fails("UPDATE items SET price = 0").await.starts_with("23514"));
    assert!(cluster.fails("DELETE FROM makers").await.starts_with("23503"));
    cluster.run("CHECK TABLE").await;
    seen
}

#[tokio::test(start_paused = true)]
async fn every_kind_of_object_comes_back_in_a_new_cluster_and_in_a_renamed_database() {
    let (mut source, mut target) = two_clusters().await;
    source.run("CREATE ROLE clerk").await;
    source.run(EVERY_KIND_OF_OBJECT).await;
    let expected = probe(&mut source).await;
    source.run("BACKUP TO 'file:a'").await;
    assert!(source.fails("RESTORE FROM 'file:a'").await.starts_with("55000: the cluster is not empty"));
    assert!(source.fails("RESTORE DATABASE cairn FROM 'file:a'").await.starts_with("42P04"));
    assert_eq!(
        target.fails("RESTORE DATABASE cairn AS copy FROM 'file:a'").await,
        "42704: role \"clerk\" does not exist"
    );

    // The node now has a block of OIDs, which the restored objects use too.
    target.run("CREATE TABLE scratch (); DROP TABLE scratch").await;
    target.run("RESTORE FROM 'file:a'").await;
    target.connect("root", "cairn").await;
    for number in 0..40 {
        target.run(&format!("CREATE TABLE later{number} ()")).await;
    }
    assert_eq!(probe(&mut target).await, expected);

    source.run("RESTORE DATABASE cairn AS copy FROM 'file:a'").await;
    assert_eq!(probe(&mut source).await, expected, "the original is untouched");
    source.connect("root", "copy").await;
    source.run("DROP DATABASE cairn").await;
    assert_eq!(probe(&mut source).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_cluster_with_a_large_object_is_not_empty() {
    let (mut source, mut target) = two_clusters().await;
    source.run("BACKUP TO 'file:a'").await;
    target.connect("root", "template1").await;
    target.run("SELECT lo_from_bytea(700, 'manual')").await;
    assert_eq!(
        target.fails("RESTORE FROM 'file:a'").await,
        "55000: the cluster is not empty: it has large objects in database \"template1\""
    );
    assert_eq!(target.run("SELECT lo_unlink(700)").await, "1");
    target.run("RESTORE FROM 'file:a'").await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_has_used_millions_of_oids_is_restored() {
    let (mut source, mut target) = two_clusters().await;
    for _ in 0..3 {
        source.txn.oracle().allocate_ids(IdKind::Oid, IDS_PER_REQUEST_MAX).await.unwrap();
    }
    source.run("CREATE TABLE earlier (a int)").await;
    source.run("BACKUP TO 'file:a'").await;
    target.run("RESTORE FROM 'file:a'").await;
    target.connect("root", "cairn").await;
    target.run("CREATE TABLE later (a int)").await;
    let names = "SELECT relname FROM pg_class WHERE relname IN ('earlier', 'later') ORDER BY oid";
    assert_eq!(target.run(names).await, "earlier\nlater");
}

#[tokio::test(start_paused = true)]
async fn a_table_is_restored_beside_the_original_or_into_another_cluster() {
    let (mut source, mut target) = two_clusters().await;
    source.run("CREATE ROLE clerk").await;
    source.run(EVERY_KIND_OF_OBJECT).await;
    source.run("BACKUP TO 'file:a'").await;
    let expected = source.run("SELECT * FROM items ORDER BY id").await;
    assert!(source.fails("RESTORE TABLE items FROM 'file:a'").await.starts_with("42P07"));
    let result = source.run("RESTORE TABLE items AS stock.old FROM 'file:a'").await;
    assert!(result.ends_with("without foreign key \"items_maker_fkey\", view public.large"), "{result}");
    source.run("RESTORE TABLE sales AS sales2 FROM 'file:a'").await;
    source.run("CREATE TABLE host (id int PRIMARY KEY); CREATE TABLE guest (id int PRIMARY KEY) WITH (colocate_with = 'host')").await;
    source.run("BACKUP TO 'file:b'").await;
    let result = source.run("RESTORE TABLE guest AS guest2 FROM 'file:b'").await;
    assert!(result.ends_with("without parameter colocate_with"), "{result}");
    source.run("DROP TABLE items, sales CASCADE").await;
    assert_eq!(source.run("SELECT * FROM stock.old ORDER BY id").await, expected);
    assert_eq!(source.run("INSERT INTO stock.old (note) VALUES ('x') RETURNING id, note").await, "3|X");
    assert_eq!(source.run("SELECT tableoid::regclass, * FROM sales2").await, "sales2_small|small|4");

    let restore = "RESTORE TABLE sales FROM 'file:a'";
    assert_eq!(target.fails(restore).await, "42704: the table needs type \"size\", which does not exist");
    target.run("CREATE SCHEMA stock; CREATE TYPE stock.size AS ENUM ('large', 'small')").await;
    assert!(target.fails(restore).await.starts_with("42804"));
    target.run("DROP TYPE stock.size; CREATE TYPE stock.size AS ENUM ('small', 'large')").await;
    target.run(restore).await;
    assert_eq!(target.run("SELECT * FROM sales WHERE size = 'small'").await, "small|4");
}

#[tokio::test(start_paused = true)]
async fn restored_partitions_forget_a_foreign_key_to_their_ancestor() {
    let (mut source, _target) = two_clusters().await;
    let tables = "CREATE TABLE tree (id int PRIMARY KEY, up int REFERENCES tree) PARTITION BY RANGE (id);
        CREATE TABLE low PARTITION OF tree DEFAULT PARTITION BY RANGE (id);
        CREATE TABLE low_a PARTITION OF low FOR VALUES FROM (0) TO (9); CREATE TABLE low_b PARTITION OF low DEFAULT;
        INSERT INTO tree VALUES (1, NULL), (10, 1)";
    source.run(tables).await;
    source.run("BACKUP TO 'file:a'").await;
    source.run("RESTORE TABLE low AS copy FROM 'file:a'").await;
    source.run("TRUNCATE copy_a").await;
    assert_eq!(source.run("SELECT id FROM copy").await, "10");
    source.run("DROP TABLE copy_a; TRUNCATE copy").await;

    source.run("RESTORE TABLE tree AS whole FROM 'file:a'").await;
    assert!(source.fails("DELETE FROM whole WHERE id = 1").await.starts_with("23503"));
}

#[tokio::test(start_paused = true)]
async fn a_table_is_not_restored_under_a_domain_with_another_condition() {
    let (mut source, mut target) = two_clusters().await;
    source.run("CREATE DOMAIN amount AS int CHECK (VALUE > 0); CREATE TABLE paid (a amount)").await;
    source.run("BACKUP TO 'file:a'").await;
    target.run("CREATE DOMAIN amount AS int CHECK (VALUE > 5)").await;
    assert!(target.fails("RESTORE TABLE paid FROM 'file:a'").await.starts_with("42804"));
    target.run("DROP DOMAIN amount; CREATE DOMAIN amount AS int CHECK (VALUE > 0)").await;
    target.run("RESTORE TABLE paid FROM 'file:a'").await;
}

#[tokio::test(start_paused = true)]
async fn a_table_is_not_restored_under_objects_that_would_misread_its_keys_or_values() {
    let (mut source, mut target) = two_clusters().await;
    let tables = "CREATE FUNCTION f(n int) RETURNS int IMMUTABLE RETURN n + 1;
        CREATE TABLE indexed (n int); CREATE INDEX ON indexed (f(n));
        CREATE TYPE words AS RANGE (subtype = text); CREATE TABLE sorted (w words PRIMARY KEY);
        CREATE TYPE pair AS (a int, b int); CREATE TABLE swapped (p pair);
        CREATE TYPE single AS (a int, b int); CREATE TABLE shortened (s single); ALTER TYPE single DROP ATTRIBUTE b";
    source.run(tables).await;
    source.run("BACKUP TO 'file:a'").await;
    let namesakes = r#"CREATE FUNCTION f(n int) RETURNS int IMMUTABLE RETURN n + 2;
        CREATE TYPE words AS RANGE (subtype = text, collation = "und-x-icu");
        CREATE TYPE pair AS (b int, a int); CREATE TYPE single AS (a int, c text)"#;
    target.run(namesakes).await;
    for table in ["indexed", "sorted", "swapped", "shortened"] {
        let restore = format!("RESTORE TABLE {table} AS {table}_then FROM 'file:a'");
        assert!(target.fails(&restore).await.starts_with("42804"), "{table}");
        source.run(&restore).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_table_follows_the_changes_of_its_types() {
    let (mut cluster, _) = two_clusters().await;
    let tables = "CREATE TYPE pair AS (a int, b int);
        CREATE TABLE t (p pair DEFAULT ROW(1, 2) CHECK (p <> '(0,0)'::pair));
        CREATE TABLE indexed (p pair); CREATE INDEX ON indexed ((p IS NOT NULL));
        CREATE DOMAIN amount AS int; CREATE TABLE amounts (n amount);
        ALTER DOMAIN amount ADD CONSTRAINT positive CHECK (VALUE > 0) NOT VALID";
    cluster.run(tables).await;
    cluster.run("BACKUP TO 'file:a'").await;
    cluster.run("DROP TABLE t, indexed, amounts").await;
    cluster.run("ALTER TYPE pair ADD ATTRIBUTE c int; ALTER DOMAIN amount VALIDATE CONSTRAINT positive").await;
    cluster.run("RESTORE TABLE t FROM 'file:a'").await;
    assert_eq!(cluster.run("INSERT INTO t DEFAULT VALUES RETURNING p").await, "(1,2,)");
    assert!(cluster.fails("INSERT INTO t VALUES ('(0,0,)')").await.starts_with("23514"));
    assert!(cluster.fails("RESTORE TABLE indexed FROM 'file:a'").await.starts_with("42804"));
    let result = cluster.run("RESTORE TABLE amounts FROM 'file:a'").await;
    assert!(result.contains("the changed type \"amount\""), "{result}");
}

/// The trial run of a restore gives the partitions the lowest OIDs, among them that of the type.
#[tokio::test(start_paused = true)]
async fn a_restored_partition_is_not_mistaken_for_a_type_of_the_cluster() {
    let (mut cluster, _) = two_clusters().await;
    let table = "CREATE TYPE pair AS (a int, b int);
        CREATE TABLE t (p pair) PARTITION BY LIST (((p).a)); CREATE INDEX ON t ((p IS NOT NULL))";
    cluster.run(table).await;
    for number in 0..10 {
        cluster.run(&format!("CREATE TABLE t{number} PARTITION OF t FOR VALUES IN ({number})")).await;
    }
    cluster.run("BACKUP TO 'file:a'").await;
    cluster.run("RESTORE TABLE t AS u FROM 'file:a'").await;
}

/// Each table is restored after each change. It must be refused, or be reported as unchecked, or be consistent.
#[tokio::test(start_paused = true)]
async fn no_change_of_the_catalog_silently_damages_a_restored_table() {
    let objects = "CREATE TYPE pair AS (a int, b int); CREATE TYPE pairs AS RANGE (subtype = pair);
        CREATE TYPE size AS ENUM ('s', 'l'); CREATE DOMAIN amount AS int; CREATE TEXT SEARCH CONFIGURATION words (COPY = english);
        CREATE FUNCTION step(n bigint, by int DEFAULT 1) RETURNS bigint IMMUTABLE RETURN n + by;
        CREATE FUNCTION bound(n int) RETURNS bigint IMMUTABLE RETURN step(n);
        CREATE FUNCTION named(n int) RETURNS bigint IMMUTABLE LANGUAGE sql AS 'SELECT public.step(n)';
        CREATE FUNCTION shown(p pair) RETURNS text IMMUTABLE RETURN to_json(p)::text";
    let tables = [
        "t0 (p pair DEFAULT '(1,2)' PRIMARY KEY, s size DEFAULT 'l' UNIQUE, n amount DEFAULT step(1) NOT NULL)",
        "t1 (r pairs DEFAULT pairs('(1,2)', '(3,4)'))",
        "t2 (p pair DEFAULT '(1,2)' CHECK (p IS NOT NULL))",
        "t3 (p pair DEFAULT '(1,2)'); CREATE INDEX ON t3 (shown(p))",
        "t4 (n int DEFAULT 1); CREATE INDEX ON t4 (bound(n))",
        "t5 (n int DEFAULT 1); CREATE INDEX ON t5 (named(n))",
        "t6 (c regconfig DEFAULT 'words'::text::regconfig, s text DEFAULT 'cats'); CREATE INDEX ON t6 (to_tsvector(c, s))",
    ];
    let changes = [
        "",
        "DROP TYPE pairs; ALTER TYPE pair ADD ATTRIBUTE c int; CREATE TYPE pairs AS RANGE (subtype = pair)",
        "ALTER TYPE pair RENAME ATTRIBUTE a TO z; ALTER TYPE size ADD VALUE 'm' BEFORE 'l'",
        "ALTER TEXT SEARCH CONFIGURATION words ALTER MAPPING FOR asciiword WITH simple; ALTER DOMAIN amount ADD CHECK (VALUE > 5)",
        "CREATE FUNCTION step(n int) RETURNS bigint IMMUTABLE RETURN 7;
            CREATE OR REPLACE FUNCTION bound(n int) RETURNS bigint IMMUTABLE RETURN step(n)",
        "DROP FUNCTION step CASCADE; CREATE FUNCTION step(n bigint, by int) RETURNS bigint IMMUTABLE RETURN n + by",
    ];
    let (mut cluster, _) = two_clusters().await;
    cluster.run(objects).await;
    for (number, table) in tables.iter().enumerate() {
        cluster.run(&format!("CREATE TABLE {table}; INSERT INTO t{number} DEFAULT VALUES")).await;
    }
    cluster.run("BACKUP TO 'file:a'").await;
    for change in changes {
        cluster.run(&format!("DROP SCHEMA public CASCADE; CREATE SCHEMA public; {objects}; {change}")).await;
        for table in (0..tables.len()).map(|number| format!("t{number}")) {
            let restore = format!("RESTORE TABLE {table} FROM 'file:a'");
            let is_trusted = match support::run(&mut cluster.session, &restore).await {
                Ok(answer) => !format!("{:?}", answer.rows).contains("a check of"),
                Err(error) if matches!(error.state(), "42804" | "42704") => false,
                Err(error) => panic!("{table} after {change}: {error:?}"),
            };
            assert!(is_trusted || !change.is_empty(), "{table} is not restored under an equal catalog");
            let uses = format!(
                "CHECK TABLE {table}; SELECT {table}::text::{table} FROM {table};
                DELETE FROM {table}; INSERT INTO {table} DEFAULT VALUES"
            );
            if is_trusted && let Err(error) = support::run(&mut cluster.session, &uses).await {
                panic!("{table} after {change}: {error:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_table_is_restored_only_if_its_calls_suit_the_parameters_of_their_functions() {
    let function =
        |parameters: &str| format!("CREATE FUNCTION f({parameters}) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1'");
    let tables = [
        "t0 (n int DEFAULT f(b => 1, a => 2, c => 3))",
        "t1 (n int CHECK (f(b => n) > 0))",
        "t2 (n int); CREATE POLICY p ON t2 USING (f(b => n, a => 2, c => 3) > 0)",
        "t3 (n int); CREATE POLICY p ON t3 USING (f(n) > 0)",
        "t4 (n int); CREATE INDEX ON t4 (f(n, n, n))",
    ];
    let cases = [
        ("a int = 0, b int = 0, c anyelement = 0", "01234"),
        ("b int = 0, a int = 0, c anyelement = 0", "23"),
        ("a int = 0, x int = 0, c anyelement = 0", "013"),
        ("a int = 0, int = 0, c anyelement = 0", "03"),
        ("a int, b int = 0, c anyelement = 0", "0234"),
        ("a int, b int, c anyelement", "024"),
        ("a int = 0, b int = 0, c anyelement = true", "02"),
    ];
    let (mut cluster, _) = two_clusters().await;
    cluster.run(&format!("{}; CREATE TABLE {}", function(cases[0].0), tables.join("; CREATE TABLE "))).await;
    cluster.run("BACKUP TO 'file:a'").await;
    for (parameters, expected) in cases {
        cluster.run(&format!("DROP SCHEMA public CASCADE; CREATE SCHEMA public; {}", function(parameters))).await;
        let mut restored = String::new();
        for number in 0..tables.len() {
            match support::run(&mut cluster.session, &format!("RESTORE TABLE t{number} FROM 'file:a'")).await {
                Ok(_) => restored += &number.to_string(),
                Err(error) => assert_eq!(error.state(), "42804"),
            }
        }
        assert_eq!(restored, expected, "{parameters}");
    }
    let pair = |names: &str| format!("CREATE FUNCTION pair({names}) LANGUAGE sql AS 'SELECT 1, 2'");
    cluster.run(&format!("{}; CREATE TABLE u (n int DEFAULT (pair()).a)", pair("OUT a int, OUT b int"))).await;
    cluster.run("CREATE TABLE v (n int); CREATE POLICY p ON v USING (EXISTS (SELECT FROM pair() WHERE a = n))").await;
    cluster.run("BACKUP TO 'file:a'").await;
    for (table, names) in [("u", "OUT b int, OUT a int"), ("v", "OUT a int, OUT n int")] {
        cluster.run(&format!("DROP TABLE {table}; DROP FUNCTION pair CASCADE; {}", pair(names))).await;
        assert!(cluster.fails(&format!("RESTORE TABLE {table} FROM 'file:a'")).await.starts_with("42804"));
    }
}

#[tokio::test(start_paused = true)]
async fn the_functions_of_a_restored_table_are_compared_at_any_depth() {
    let (mut source, _) = two_clusters().await;
    let step = "CREATE OR REPLACE FUNCTION step(n int) RETURNS int IMMUTABLE RETURN n + 1";
    let tables = "CREATE FUNCTION f(n int) RETURNS int IMMUTABLE RETURN step(n);
        CREATE FUNCTION g(n int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT public.F(n)';
        CREATE TABLE indexed (n int); CREATE INDEX ON indexed (g(n)); CREATE TABLE checked (n int CHECK (g(n) > 0))";
    source.run(&format!("{step}; {tables}")).await;
    source.run("BACKUP TO 'file:a'").await;
    let restore = "RESTORE TABLE indexed AS indexed_then FROM 'file:a'";
    for changed in [step.replace("IMMUTABLE", "IMMUTABLE STRICT"), step.replace('1', "2")] {
        source.run(&changed).await;
        assert!(source.fails(restore).await.starts_with("42804"), "{changed}");
    }
    let result = source.run("RESTORE TABLE checked AS checked_then FROM 'file:a'").await;
    assert!(result.contains("the changed routine \"step\""), "{result}");
    source.run(step).await;
    source.run(restore).await;
}

#[tokio::test(start_paused = true)]
async fn the_types_casts_and_tables_behind_an_index_are_compared() {
    let (mut cluster, _) = two_clusters().await;
    let objects =
        "CREATE TYPE size AS ENUM ('s', 'l'); CREATE DOMAIN amount AS numeric(4, 1); CREATE TABLE rates (n int);
        CREATE FUNCTION weight(size) RETURNS int IMMUTABLE RETURN 1; CREATE CAST (size AS int) WITH FUNCTION weight;
        CREATE FUNCTION f(n int) RETURNS numeric IMMUTABLE LANGUAGE sql
            AS $$ SELECT n::amount + 'l'::size::int + (SELECT count(*) FROM rates) $$";
    cluster.run(&format!("{objects}; CREATE TABLE t (n int); CREATE INDEX ON t (f(n))")).await;
    cluster.run("BACKUP TO 'file:a'").await;
    let (restore, reset) = ("RESTORE TABLE t FROM 'file:a'", "DROP SCHEMA public CASCADE; CREATE SCHEMA public");
    for (old, new, named) in [
        ("'s', 'l'", "'l', 's'", "type \"size\""),
        ("4, 1", "4, -1", "type \"amount\""),
        ("RETURN 1", "RETURN 2", "routine \"weight\""),
        ("FUNCTION weight;", "INOUT;", "cast from public.size to"),
    ] {
        cluster.run(&format!("{reset}; {}", objects.replace(old, new))).await;
        let error = cluster.fails(restore).await;
        assert!(error.starts_with("42804") && error.contains(named), "{error}");
    }
    cluster.run(&format!("{reset}; {objects}; CREATE CAST (size AS text) WITH INOUT")).await;
    cluster.run("ALTER TYPE size ADD VALUE 'm' BEFORE 'l'").await;
    let result = cluster.run(restore).await;
    assert!(result.contains("keys against relation \"rates\"") && result.contains("dropped cast from"), "{result}");
}

#[tokio::test(start_paused = true)]
async fn the_oids_in_a_restored_table_name_the_same_objects() {
    let (mut source, mut target) = two_clusters().await;
    let objects =
        "CREATE ROLE clerk; CREATE SCHEMA s; CREATE TYPE s.size AS ENUM (); CREATE TABLE s.other (id int PRIMARY KEY);
        CREATE FUNCTION f(int) RETURNS int RETURN 1; CREATE FUNCTION f(s.size) RETURNS int RETURN 2";
    let table = "CREATE TABLE t (c regclass PRIMARY KEY, ty regtype[], f regprocedure UNIQUE, n regnamespace, r regrole);
        INSERT INTO t VALUES ('t', '{s.size[],s.other}', 'f(s.size)', 's', 'clerk'), ('s.other_pkey', '{int}', 'f(int)', 'public', NULL)";
    source.run(&format!("{objects}; {table}")).await;
    source.run("BACKUP TO 'file:a'").await;
    let rows = "SELECT * FROM t WHERE c IN ('t', 's.other_pkey') ORDER BY c::text";
    let expected = source.run(rows).await;
    source.run("RESTORE TABLE t AS copy FROM 'file:a'").await;
    assert_eq!(source.run("TABLE copy EXCEPT TABLE t").await, "");
    target.run(&format!("CREATE TABLE first (); {objects}")).await;
    target.run("RESTORE TABLE t FROM 'file:a'").await;
    assert_eq!(target.run(rows).await, expected);
    target.run("CHECK TABLE t").await;
}

#[tokio::test(start_paused = true)]
async fn the_oid_of_a_missing_object_does_not_pass_to_another_one() {
    let (mut source, mut target) = two_clusters().await;
    source.run("CREATE ROLE alice; CREATE TABLE gone (); CREATE TABLE t (r regrole PRIMARY KEY, c regclass)").await;
    source.run("INSERT INTO t VALUES ('alice', 'gone')").await;
    source.run("BACKUP TO 'file:a'").await;
    target.run("CREATE ROLE eve; CREATE TABLE other ()").await;
    let oids = target.run("SELECT 'eve'::regrole::oid, 'other'::regclass::oid").await;
    assert_eq!(source.run("SELECT r::oid, c::oid FROM t").await, oids, "both clusters count from the same OID");
    let names =
        "SELECT (SELECT rolname FROM pg_roles WHERE oid = r), (SELECT relname FROM pg_class WHERE oid = c) FROM t";
    target.run("RESTORE TABLE t FROM 'file:a'").await;
    assert_eq!(target.run(names).await, "|");
    target.run("RESTORE DATABASE cairn AS copy FROM 'file:a'").await;
    target.connect("root", "copy").await;
    assert_eq!(target.run(names).await, "|gone");
    target.run("CHECK TABLE t").await;

    // Within one cluster, an OID follows its object through a change of its name.
    source.run("ALTER ROLE alice RENAME TO alicia; ALTER TABLE gone RENAME TO moved; DROP TABLE t").await;
    source.run("RESTORE TABLE t FROM 'file:a'").await;
    assert_eq!(source.run(names).await, "alicia|moved");
}

#[tokio::test(start_paused = true)]
async fn oids_that_cannot_be_replaced_are_restored_if_they_keep_their_meaning() {
    let (mut source, mut successor) = two_clusters().await;
    source.run("CREATE TABLE named (); CREATE TYPE pair AS (r regclass, n int)").await;
    let tables = [
        ("built_in", "'pg_class', '{pg_class}', '(pg_class,1)'"),
        ("in_key", "'named'"),
        ("in_array", "'pg_class', '{named}'"),
        ("in_field", "'pg_class', NULL, '(named,1)'"),
    ];
    for (table, row) in tables {
        source.run(&format!("CREATE TABLE {table} (r regclass PRIMARY KEY, a regclass[], p pair)")).await;
        source.run(&format!("INSERT INTO {table} VALUES ({row})")).await;
    }
    source.run("BACKUP TO 'file:a'").await;
    successor.run("RESTORE FROM 'file:a'").await;
    successor.connect("root", "cairn").await;
    for (table, _) in tables {
        successor.run(&format!("RESTORE TABLE {table} AS {table}_copy FROM 'file:a'")).await;
        let expected = source.run(&format!("TABLE {table}")).await;
        assert_eq!(successor.run(&format!("TABLE {table}_copy")).await, expected);
    }
    successor.run("DROP TABLE named; CREATE TABLE named ()").await;
    for (table, _) in &tables[1..] {
        let error = successor.fails(&format!("RESTORE TABLE {table} AS later FROM 'file:a'")).await;
        assert!(error.starts_with("0A000"), "{table}: {error}");
    }
    successor.run("RESTORE TABLE built_in AS later FROM 'file:a'").await;
}

#[tokio::test(start_paused = true)]
async fn the_command_of_cluster_version_7_cannot_restore() {
    let files = ExternalDir::in_memory();
    let (mut source, mut other) = (Cluster::start(1, &files).await, Cluster::start(2, &files).await);
    source.run("CREATE ROLE alice; CREATE TABLE t (r regrole); INSERT INTO t VALUES ('alice')").await;
    source.run("BACKUP TO 'file:a'").await;
    other.run("CREATE ROLE eve; CREATE ROLE alice").await;
    for cluster in [&source, &other] {
        let store = Store::of_url("file:a", Some(&files), false).unwrap();
        let env = cluster.below.env();
        let archive = Archive::open(&env, store, None).await.unwrap();
        let point = archive.restore_point(None, SourceCluster::Named(1)).await.unwrap();
        let (client, scope) = (OlderClient(cluster.server.clone()), Scope::database("cairn", Some("copy")).unwrap());
        let lease = driver::start(&client, true, String::new()).await.unwrap().job.lease();
        let restored = Driver::new(&env, &client, &archive, lease).restore(&point, &scope).await;
        assert_eq!(restored.as_ref().err().map(SqlError::state), Some("0A000"));
    }
}

#[tokio::test(start_paused = true)]
async fn every_moment_between_backups_can_be_restored() {
    let (mut cluster, _) = two_clusters().await;
    cluster.run("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, 20), 0").await;
    cluster.run("BACKUP TO 'file:a'").await;
    let mut moments = Vec::new();
    for step in [
        "UPDATE t SET n = n + 1 WHERE id < 9",
        "DELETE FROM t WHERE id % 3 = 0",
        "BACKUP TO 'file:a'",
        "CREATE INDEX ON t (n)",
        "INSERT INTO t VALUES (3, 7)",
        "BACKUP TO 'file:a' WITH (full)",
        "ALTER TABLE t ALTER n TYPE bigint",
        "UPDATE t SET n = -n",
        "TRUNCATE t",
    ] {
        cluster.run(step).await;
        moments.push((cluster.now().await, cluster.run("SELECT * FROM t ORDER BY id").await));
    }
    cluster.run("DROP TABLE t").await;
    cluster.run("BACKUP TO 'file:a'").await;
    assert_eq!(cluster.backups().await, ["full", "incremental", "full", "incremental"]);
    assert!(cluster.fails("RESTORE TABLE t FROM 'file:a'").await.starts_with("42P01"));
    for (at, rows) in moments {
        cluster.run(&format!("RESTORE TABLE t FROM 'file:a' AS OF SYSTEM TIME '{}'", at.0)).await;
        assert_eq!(cluster.run("SELECT * FROM t ORDER BY id").await, rows);
        cluster.run("CHECK TABLE t; DROP TABLE t").await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_latest_backup_holds_history_and_a_backup_without_history_is_full() {
    let (mut cluster, _) = two_clusters().await;
    let holders = "SELECT job_id FROM cairn.jobs WHERE protected_until IS NOT NULL";
    cluster.run("BACKUP TO 'file:a'").await;
    cluster.run("BACKUP TO 'file:a'").await;
    assert_eq!(cluster.run(holders).await, "2");
    cluster.run("CANCEL JOB 2").await;
    assert_eq!(cluster.run(holders).await, "");
    let now = cluster.now().await;
    *cluster.protections.threshold.lock() = now;
    cluster.run("BACKUP TO 'file:a' WITH (hold = '0')").await;
    assert_eq!(cluster.backups().await, ["full", "incremental", "full"]);
    assert_eq!(cluster.run(holders).await, "");
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_has_lost_its_last_jobs_does_not_rely_on_their_backups() {
    for lost in [1, 2] {
        let files = ExternalDir::in_memory();
        let (mut original, mut recovered) = (Cluster::start(1, &files).await, Cluster::start(1, &files).await);
        original.sleep(1).await;
        for _ in 0..lost {
            original.run("BACKUP TO 'file:a'").await;
        }
        recovered.sleep(10).await;
        recovered.run("BACKUP TO 'file:a'").await;
        recovered.run("BACKUP TO 'file:a'").await;
        let kinds = recovered.backups().await;
        assert_eq!(kinds[lost..], ["full", "incremental"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_plan_of_a_job_keeps_the_history_of_the_first() {
    let (mut cluster, _) = two_clusters().await;
    let started: Started = cluster.call(Lease::default(), Call::Start(Start::default())).await;
    let (lease, plan) = (started.job.lease(), Call::PlanBackup(PlanBackup::default()));
    let first: BackupPlan = cluster.call(lease, plan.clone()).await;
    let second: BackupPlan = cluster.call(lease, plan).await;
    assert!(first.manifest.at < second.manifest.at);
    let holds: Vec<Timestamp> = cluster.protections.holds.lock().values().copied().collect();
    assert_eq!(holds, [Timestamp(first.manifest.at)]);
}

#[tokio::test(start_paused = true)]
async fn a_schedule_repeats_the_backup_and_deletes_expired_ones() {
    let (mut cluster, _) = two_clusters().await;
    cluster.run("BACKUP TO 'file:a' WITH (every = '1 min', full_every = '150 s', keep = '2 min')").await;
    cluster.sleep(6 * 60 + 30).await;
    assert_eq!(cluster.backups().await, ["full", "incremental", "incremental", "full"]);
    cluster.run("PAUSE JOB 1").await;
    cluster.sleep(300).await;
    assert_eq!(cluster.run("SELECT count(*) FROM cairn.jobs WHERE state = 'succeeded'").await, "7");
    cluster.run("CANCEL JOB 1").await;
    cluster.sleep(10).await;
    assert_eq!(cluster.run("SELECT kind, state FROM cairn.jobs WHERE job_id = 1").await, "backup schedule|canceled");
}

#[tokio::test(start_paused = true)]
async fn the_statements_need_a_superuser_and_valid_options() {
    let (mut cluster, _) = two_clusters().await;
    for (statement, state) in [
        ("BACKUP TO 'file:a' WITH (keep = 7)", "22023"),
        ("BACKUP TO 'file:a' WITH (colour)", "42601"),
        ("BACKUP TO 'file:a' WITH (take_over, every = '1h')", "22023"),
        ("BACKUP TO 'file:a' WITH (unencrypted, passphrase = 'p')", "22023"),
        ("BACKUP TO '/tmp/a'", "22023"),
        ("RESTORE FROM 'file:a'", "58P01"),
        ("SELECT 1; BACKUP TO 'file:a'", "25001"),
        ("PAUSE JOB 99", "42704"),
    ] {
        assert!(cluster.fails(statement).await.starts_with(state), "{statement}");
    }
    cluster.run("BACKUP TO 'file:a'").await;
    cluster.run("CREATE ROLE clerk LOGIN CREATEDB").await;
    cluster.connect("clerk", "cairn").await;
    for statement in ["BACKUP TO 'file:a'", "RESTORE FROM 'file:a'", "LIST BACKUPS IN 'file:a'", "CANCEL JOB 1"] {
        assert!(cluster.fails(statement).await.starts_with("42501"), "{statement}");
    }
    assert!(cluster.fails("TABLE cairn.jobs").await.starts_with("42501"));
}

#[tokio::test(start_paused = true)]
async fn a_destination_passes_only_to_a_cluster_that_takes_it_over() {
    let (mut first, mut second) = two_clusters().await;
    let refusal = "55006: the backups in \"file:a\" belong to another cluster";
    first.run("BACKUP TO 'file:a'").await;
    // The second cluster's clock is ahead.
    second.below.oracle().advance_to(first.now().await.unix_ms() + 15_000);
    assert_eq!(second.fails("BACKUP TO 'file:a' WITH (every = '1h')").await, refusal);
    second.run("RESTORE FROM 'file:a'").await;
    assert_eq!(second.fails("BACKUP TO 'file:a'").await, refusal, "it may be a test copy");
    let take_over = "BACKUP TO 'file:a' WITH (take_over)";
    assert!(second.run(take_over).await.contains("has passed from cluster 0000000000000001"));
    assert!(first.fails(take_over).await.contains("a later one of another cluster"));
    first.sleep(20).await;
    assert_eq!(first.fails("BACKUP TO 'file:a'").await, refusal);
    first.run("RESTORE DATABASE cairn AS own FROM 'file:a' WITH (from_cluster = '0000000000000001')").await;
    first.run("RESTORE DATABASE cairn AS latest FROM 'file:a'").await;
    first.run(take_over).await;
    let listed = first.run("LIST BACKUPS IN 'file:a'").await;
    let clusters: Vec<&str> = listed.lines().filter_map(|line| line.rsplit('|').next()).collect();
    assert_eq!(clusters, ["0000000000000001", "0000000000000002", "0000000000000001"]);
}

#[tokio::test(start_paused = true)]
async fn jobs_outlast_an_hour_without_their_storage() {
    let files = Arc::new(external::MemoryFiles::default());
    let remote = support::remote_cluster(Vec::new()).await;
    let mut cluster = Cluster::start_on(remote, 1, &ExternalDir::Memory(files.clone())).await;
    cluster.run("CREATE TABLE t AS SELECT 7 AS n").await;
    let job = "SELECT state, error FROM cairn.jobs ORDER BY job_id DESC LIMIT 1";
    for (statement, seconds) in [("BACKUP TO", 3700), ("RESTORE TABLE t AS u FROM", 100)] {
        // The job must not end before its statement does.
        cluster.below.set_latency(Duration::from_millis(50));
        cluster.run(&format!("{statement} 'file:a' WITH (detached)")).await;
        files.set_outage("a", true);
        cluster.below.set_latency(Duration::ZERO);
        cluster.sleep(seconds).await;
        assert_eq!(cluster.run(job).await, "running|could not reach \"file:a\". The storage is unavailable.");
        files.set_outage("a", false);
        cluster.sleep(20).await;
        assert_eq!(cluster.run(job).await, "succeeded|");
    }
    assert_eq!(cluster.run("TABLE u").await, "7");
}

#[tokio::test(start_paused = true)]
async fn settings_and_statistics_come_back_as_they_were_at_the_restored_time() {
    let (mut source, mut target) = two_clusters().await;
    source.run("CREATE TYPE size AS ENUM ('small', 'large')").await;
    source.run("CREATE TABLE t AS SELECT generate_series(1, 9) AS n, 'large'::size, '{small}'::size[] AS a").await;
    source.run("ALTER SYSTEM SET lock_timeout = '7s'").await;
    source.run("BACKUP TO 'file:a'").await;
    source.run("ALTER SYSTEM SET statement_timeout = '77s'").await;
    source.run("ANALYZE t").await;
    let statistics =
        "SELECT attname, most_common_vals, histogram_bounds FROM pg_stats WHERE tablename = 't' ORDER BY 1";
    let (expected, then) = (source.run(statistics).await, source.now().await);
    assert!(expected.contains("size|{large}"), "{expected}");
    source.run("ALTER SYSTEM RESET ALL").await;
    source.run("UPDATE t SET size = 'small'; ANALYZE t").await;
    source.run("BACKUP TO 'file:a'").await;

    let from = format!("FROM 'file:a' AS OF SYSTEM TIME '{}'", then.0);
    target.sleep(10).await;
    target.run("ALTER SYSTEM SET lock_timeout = '9s'").await;
    let result = target.run(&format!("RESTORE {from}")).await;
    assert!(result.contains("setting lock_timeout = '7s'"), "{result}");
    target.sleep(1).await;
    target.connect("root", "cairn").await;
    assert_eq!(target.run("SHOW statement_timeout; SHOW lock_timeout").await, "77s\n9s");
    assert_eq!(target.run(statistics).await, expected);

    source.run(&format!("RESTORE DATABASE cairn AS copy {from}")).await;
    source.connect("root", "copy").await;
    source.run("DROP DATABASE cairn").await;
    assert_eq!(source.run(statistics).await, expected);
}

#[tokio::test(start_paused = true)]
async fn statistics_objects_come_back_with_their_data() {
    let (mut cluster, _) = two_clusters().await;
    cluster.run("CREATE TYPE size AS ENUM ('small', 'large')").await;
    cluster.run("CREATE TABLE t AS SELECT generate_series(1, 9) AS n, 'large'::size").await;
    cluster.run("CREATE STATISTICS t_pairs ON size, (n / 10) FROM t").await;
    cluster.run("ANALYZE t").await;
    cluster.run("BACKUP TO 'file:a'").await;
    let listing = "SELECT tablename, statistics_name, most_common_vals FROM pg_stats_ext ORDER BY 1";
    cluster.run("RESTORE TABLE t AS u FROM 'file:a'").await;
    assert_eq!(cluster.run(listing).await, "t|t_pairs|{{large,0}}\nu|u_pairs|{{large,0}}");
    cluster.run("RESTORE DATABASE cairn AS copy FROM 'file:a'").await;
    cluster.connect("root", "copy").await;
    cluster.run("DROP DATABASE cairn").await;
    assert_eq!(cluster.run(listing).await, "t|t_pairs|{{large,0}}");
}

#[tokio::test(start_paused = true)]
async fn the_restore_of_a_table_names_what_was_linked_to_it() {
    let (mut cluster, _) = two_clusters().await;
    let schema = "
        CREATE TABLE sales (id serial PRIMARY KEY) PARTITION BY RANGE (id);
        CREATE TABLE orders PARTITION OF sales DEFAULT;
        CREATE TABLE lines (o int REFERENCES orders);
        CREATE VIEW recent AS TABLE orders;
        CREATE VIEW report AS TABLE recent;
        CREATE FUNCTION total(orders) RETURNS int RETURN 1;
        CREATE PUBLICATION everything FOR ALL TABLES;
        CREATE PUBLICATION feed FOR TABLE sales";
    cluster.run(schema).await;
    cluster.run("BACKUP TO 'file:a'").await;
    let result = cluster.run("RESTORE TABLE orders AS copy FROM 'file:a'").await;
    let omissions: Vec<&str> = result.split_once("without ").unwrap().1.split(", ").collect();
    let expected = [
        "view public.recent",
        "view public.report",
        "constraint lines_o_fkey on table public.lines",
        "function public.total(public.orders)",
        "its place in table public.sales",
        "its place in publication feed",
    ];
    assert_eq!(omissions, expected);
}
