//! Copies of a database, by CREATE DATABASE and by RESTORE, with their large values and large objects.

use external::ExternalDir;

use crate::backup::Cluster;

const CONTENT: &str = "
    CREATE ROLE clerk LOGIN CREATEDB;
    CREATE TYPE size AS ENUM ('small', 'large');
    CREATE TABLE items (id serial PRIMARY KEY, name text UNIQUE, sizes size[]);
    CREATE VIEW last_sizes AS SELECT name, sizes[2000], (SELECT to_jsonb(sizes) -> 0) AS first FROM items;
    CREATE TEMPORARY TABLE scratch (n int);
    COMMENT ON TABLE items IS 'stock';
    INSERT INTO items (name, sizes) VALUES ('bolt', array_fill('large'::size, '{2000}'));
    SELECT lo_from_bytea(700, 'manual');
    ALTER LARGE OBJECT 700 OWNER TO clerk;
    COMMENT ON LARGE OBJECT 700 IS 'draft'";

/// Checks the content, and then changes it, which no other copy may show.
async fn check_and_change(cluster: &mut Cluster, database: &str) {
    cluster.connect("root", database).await;
    let probes = "TABLE last_sizes; SELECT obj_description('items'::regclass, 'pg_class'), to_regclass('scratch');
        SELECT lomowner::regrole, encode(lo_get(oid), 'escape'), obj_description(oid, 'pg_largeobject')
        FROM pg_largeobject_metadata";
    let mut results = Vec::new();
    for probe in probes.split(';') {
        results.push(cluster.run(probe).await);
    }
    assert_eq!(results, ["bolt|large|\"large\"", "stock|", "clerk|manual|draft"], "{database}");
    assert!(cluster.fails("INSERT INTO items VALUES (9, 'bolt')").await.starts_with("23505"));
    cluster.run("CHECK TABLE; ALTER TYPE size RENAME VALUE 'large' TO 'huge'").await;
    cluster.run("DELETE FROM items; SELECT lo_unlink(700); CHECK TABLE").await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_has_the_content_of_its_template_and_is_independent() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    cluster.connect("root", "template1").await;
    cluster.run(CONTENT).await;
    cluster.run("ALTER DATABASE template1 SET work_mem = '9MB'; COMMENT ON DATABASE template1 IS 'own'").await;
    cluster.run("COMMENT ON LANGUAGE sql IS 'queries'").await;
    // This strategy asks for a copy instead of a branch.
    for create in ["first", "second TEMPLATE first STRATEGY wal_log", "empty TEMPLATE template0"] {
        cluster.run(&format!("CREATE DATABASE {create}")).await;
    }
    for database in ["template1", "first", "second"] {
        check_and_change(&mut cluster, database).await;
        assert_eq!(cluster.run("SELECT nextval('items_id_seq')").await, "2");
        let of_language = "SELECT obj_description(oid, 'pg_language') FROM pg_language WHERE lanname = 'sql'";
        assert_eq!(cluster.run(of_language).await, "queries");
    }
    let own = "SELECT current_setting('work_mem') = '9MB', datistemplate, datacl, shobj_description(oid, 'pg_database')
        FROM pg_database WHERE datname = 'first'";
    assert_eq!(cluster.run(own).await, "f|f||");
    cluster.connect("clerk", "empty").await;
    assert_eq!(cluster.run("SELECT to_regclass('items'), count(*) FROM pg_largeobject_metadata").await, "|0");
    assert!(cluster.fails("CREATE DATABASE third TEMPLATE first").await.starts_with("42501"));
    cluster.connect("root", "empty").await;
    cluster.run("ALTER DATABASE first IS_TEMPLATE true").await;
    cluster.connect("clerk", "empty").await;
    cluster.run("CREATE DATABASE third TEMPLATE first STRATEGY wal_log").await;
    cluster.connect("clerk", "third").await;
    cluster.run("CREATE TABLE own (n int)").await;
    assert!(cluster.fails("TABLE items").await.starts_with("42501"));
}

#[tokio::test(start_paused = true)]
async fn values_of_type_oid_follow_their_objects_unless_they_may_be_numbers() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let objects = "CREATE TYPE e AS ENUM ('a'); CREATE TABLE o (id oid PRIMARY KEY, many oid[], image oid);
        INSERT INTO o VALUES ('o'::regclass, ARRAY[7, 'e[]'::regtype::oid], lo_from_bytea(0, 'x'))";
    cluster.run(objects).await;
    cluster.run("CREATE DATABASE copy TEMPLATE cairn STRATEGY wal_log").await;
    cluster.run("INSERT INTO o VALUES (999999)").await;
    assert!(cluster.fails("CREATE DATABASE mixed TEMPLATE cairn").await.starts_with("0A000"));
    cluster.connect("root", "copy").await;
    let follows = "SELECT many = ARRAY[7, 'e[]'::regtype::oid] AND lo_get(image) = 'x' FROM o WHERE id = 'o'::regclass";
    assert_eq!(cluster.run(follows).await, "t");
}

#[tokio::test(start_paused = true)]
async fn a_name_in_a_row_follows_its_object_or_is_refused() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let objects =
        "CREATE TABLE t (id int); CREATE TYPE link AS (one regclass); CREATE TYPE span AS RANGE (subtype = regclass);
        CREATE VIEW v AS SELECT ROW('t')::link AS link, span('t', 't', '[]'), '{t}'::regclass[] AS list";
    cluster.run(objects).await;
    for literal in ["'(t)'::link", "'{(t)}'::link[]", "'[t,t]'::span"] {
        cluster.run(&format!("SELECT {literal}")).await;
        for definition in ["CREATE VIEW w AS SELECT $", "ALTER TABLE t ADD CHECK ($ IS NOT NULL)"] {
            assert!(cluster.fails(&definition.replace('$', literal)).await.starts_with("0A000"), "{literal}");
        }
    }
    cluster.run("CREATE DATABASE copy TEMPLATE cairn").await;
    cluster.connect("root", "copy").await;
    assert_eq!(cluster.run("TABLE v").await, "(t)|[t,t]|{t}");
}

#[tokio::test(start_paused = true)]
async fn an_oid_does_not_reach_an_object_of_another_database() {
    let mut cluster = Cluster::start(1, &ExternalDir::in_memory()).await;
    let objects = "CREATE SEQUENCE s; CREATE TYPE e AS ENUM ('a'); CREATE TABLE t (id int PRIMARY KEY);
        CREATE VIEW v AS SELECT 'secret' AS a; CREATE FUNCTION f() RETURNS text RETURN 'secret';
        CREATE TABLE o AS SELECT 's'::regclass::oid AS s, 'e'::regtype::oid AS e, 't'::regclass::oid AS t,
            't_pkey'::regclass::oid AS i, 'v'::regclass::oid AS v, 'f'::regproc::oid AS f,
            (SELECT oid FROM pg_rewrite WHERE ev_class = 'v'::regclass) AS r";
    let probes = [
        "t::regclass::text <> t::text",
        "e::regtype::text <> e::text",
        "f::regproc::text <> f::text",
        "pg_get_viewdef(v) IS NOT NULL",
        "pg_get_functiondef(f) IS NOT NULL",
        "pg_get_indexdef(i) IS NOT NULL",
        "pg_describe_object(1259, t, 0) IS NOT NULL",
        "pg_describe_object(2618, r, 0) IS NOT NULL",
        "(pg_identify_object(2618, r, 0)).identity IS NOT NULL",
        "pg_relation_size(t) IS NOT NULL",
        "has_table_privilege(t, 'SELECT') IS NOT NULL",
        "EXISTS (SELECT FROM pg_attribute WHERE attrelid = t)",
        "EXISTS (SELECT FROM pg_index WHERE indexrelid = i)",
        "EXISTS (SELECT FROM pg_enum WHERE enumtypid = e)",
    ];
    cluster.run(objects).await;
    cluster.run("CREATE DATABASE copy TEMPLATE cairn KEEP_OIDS true").await;
    for (database, is_found) in [("cairn", "t"), ("copy", "f")] {
        cluster.connect("root", database).await;
        for probe in probes {
            assert_eq!(cluster.run(&format!("SELECT {probe} FROM o")).await, is_found, "{database}: {probe}");
        }
    }
    for call in ["nextval(s)", "setval(s, 5)", "currval(s)", "pg_sequence_last_value(s)"] {
        assert!(cluster.fails(&format!("SELECT {call} FROM o")).await.starts_with("42P01"), "{call}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_translates_the_types_of_large_values_and_the_owners_of_large_objects() {
    let files = ExternalDir::in_memory();
    let (mut source, mut whole) = (Cluster::start(1, &files).await, Cluster::start(2, &files).await);
    source.run(CONTENT).await;
    source.run("BACKUP TO 'file:a'").await;
    whole.run("RESTORE FROM 'file:a'").await;
    check_and_change(&mut whole, "cairn").await;
    whole.run("DROP ROLE clerk; CREATE ROLE clerk").await;
    whole.run("RESTORE DATABASE cairn AS copy FROM 'file:a'").await;
    check_and_change(&mut whole, "copy").await;
}
