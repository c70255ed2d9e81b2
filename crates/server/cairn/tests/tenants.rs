//! The commands that handle a database with tenants: `cairn tenant`, dumps, backups, branches, streams and migrations.

use scratch_postgres::Postgres;

use crate::process::operator::Operator;
use crate::process::psql;
use crate::subscription::wait_for;

/// `line` is an indirect member, `log` is none, and `team` and `person` reference each other.
const SCHEMA: &str = r#"
    CREATE TABLE country (code text PRIMARY KEY);
    CREATE TABLE team (id serial PRIMARY KEY, name text, owner bigint);
    CREATE TABLE person (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, team int NOT NULL REFERENCES team,
        email text UNIQUE, code text REFERENCES country, friend bigint REFERENCES person ON DELETE CASCADE);
    CREATE TABLE "Line" (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), "Person" bigint NOT NULL REFERENCES person ON DELETE CASCADE,
        note text, length int GENERATED ALWAYS AS (length(note)) STORED);
    CREATE TABLE log (person bigint REFERENCES person, event text);
    CREATE INDEX ON person (friend);
    ALTER TABLE team ADD FOREIGN KEY (owner) REFERENCES person;
    INSERT INTO country VALUES ('se'), ('no');
    INSERT INTO team (name) VALUES ('a'), ('b'), ('c');
    INSERT INTO person (team, email, code) SELECT 1 + (n - 1) % 3, 'p' || n, 'se' FROM generate_series(1, 9) n;
    INSERT INTO "Line" ("Person", note) SELECT id, E'\\.\n\t' || id FROM person;
    UPDATE team SET owner = id;
    UPDATE person SET friend = id - 3 WHERE id > 3;
    CREATE FUNCTION log() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO log VALUES (NULL, TG_OP); RETURN NULL; END';
    CREATE TRIGGER log AFTER INSERT OR DELETE ON team EXECUTE FUNCTION log()"#;

const DECLARE: &str = "CALL cairn.set_tenant_table('team')";
const ROWS: &str =
    r#"TABLE team ORDER BY id; TABLE person ORDER BY id; TABLE "Line" ORDER BY id; TABLE log ORDER BY 1, 2"#;

fn with_tenants() -> Operator {
    let operator = Operator::new();
    psql(&operator.node.url, SCHEMA);
    operator.fails_with("cairn tenant export 1", "no tenant table");
    psql(&operator.node.url, DECLARE);
    operator
}

fn rows_of(url: &str, team: u32) -> String {
    let people = format!("FROM person WHERE team = {team}");
    let lines = format!(r#"SELECT * FROM "Line" WHERE "Person" IN (SELECT id {people}) ORDER BY id"#);
    psql(url, &format!("SELECT * FROM team WHERE id = {team}; SELECT * {people} ORDER BY id; {lines}"))
}

#[test]
fn an_export_loads_into_postgresql() {
    let (operator, postgres) = (with_tenants(), Postgres::start(&[]));
    let load = format!("psql -Xq -v ON_ERROR_STOP=1 {}", postgres.url);
    operator.shell(&format!("pg_dump --schema-only --no-owner | {load}\ncairn tenant export 2 | {load}")).unwrap();
    assert_eq!(psql(&postgres.url, ROWS), rows_of(&operator.node.url, 2));
    assert_eq!(psql(&postgres.url, "INSERT INTO person (team) VALUES (2) RETURNING id"), "9\n");
    operator.fails_with("cairn tenant export 4", "has no tenant 4");
    operator.fails_with(r#"cairn tenant export "1' OR true --""#, "22P02");
}

#[test]
fn a_rewind_changes_one_tenant_and_leaves_no_row_without_its_parent() {
    let operator = with_tenants();
    let url = &operator.node.url;
    psql(url, "UPDATE person SET code = 'no' WHERE id = 1; UPDATE person SET friend = 1 WHERE id = 2");
    let (before, time) =
        (rows_of(url, 1), psql(url, "SELECT pg_sleep(0.05); SELECT clock_timestamp(); SELECT pg_sleep(0.05)"));
    let rewind = format!("cairn tenant rewind 1 --to '{}'", time.trim());
    psql(
        url,
        "DELETE FROM person WHERE id = 4; UPDATE person SET email = email || '!', code = 'se'; UPDATE team SET name = 'x'",
    );
    let new = psql(url, "INSERT INTO person (team) VALUES (1) RETURNING id");
    for (change, reason, undo) in [
        (
            format!("UPDATE person SET friend = {new} WHERE id = 3"),
            "person_friend_fkey",
            "UPDATE person SET friend = NULL WHERE id = 3",
        ),
        (format!("INSERT INTO log VALUES ({new})"), "a row of public.log would lack", "DELETE FROM log"),
        ("DELETE FROM country WHERE code = 'no'".into(), "(code)=(no)", "INSERT INTO country VALUES ('no')"),
        ("UPDATE person SET email = 'p1' WHERE id = 2".into(), "23505", "UPDATE person SET email = NULL WHERE id = 2"),
        ("ALTER TABLE team ADD x int".into(), "public.team had other columns", "ALTER TABLE team DROP x"),
    ] {
        psql(url, &change);
        let unchanged = psql(url, ROWS);
        operator.fails_with(&rewind, reason);
        assert_eq!(psql(url, ROWS), unchanged);
        psql(url, undo);
    }
    let others = [2, 3].map(|team| rows_of(url, team));
    operator.prints(&rewind, "replaced 4 rows of tenant 1 by 7");
    assert_eq!((rows_of(url, 1), [2, 3].map(|team| rows_of(url, team))), (before, others));
    assert_eq!(psql(url, "CHECK TABLE; TABLE log"), "");
}

#[test]
fn an_erased_tenant_returns_from_a_backup_or_a_branch() {
    let operator = with_tenants();
    let url = &operator.node.url;
    let before = psql(url, ROWS);
    operator
        .shell("cairn backup create saved\ncairn branch create twig\ncairn restore saved --database cairn --as copy")
        .unwrap();
    psql(url, "UPDATE person SET friend = 1 WHERE id = 2");
    operator.fails_with("cairn tenant erase 1", "person_friend_fkey");
    psql(url, "UPDATE person SET friend = NULL WHERE id = 2");
    for source in ["copy", "twig"] {
        operator.prints("cairn tenant erase 1", "erased 7 rows of tenant 1\nTheir old versions expire at 2");
        assert_eq!(psql(url, r#"SELECT count(*) FROM "Line"; TABLE log"#), "6\n");
        operator.fails_with("cairn tenant erase 1", "has no tenant 1");
        operator.shell(&format!("cairn tenant rewind 1 --from {source}")).unwrap();
        assert_eq!(psql(url, ROWS), before);
        // The copy has the layout too.
        let check = "CHECK TABLE; SELECT count(*) FROM person WHERE friend = 2";
        operator.prints(&format!("cairn tenant erase 3 -d {source}\npsql -XAtq -d {source} -c '{check}'"), "\n1\n");
    }
}

#[test]
fn an_erasure_leaves_no_value_in_the_statistics() {
    let operator = with_tenants();
    let url = &operator.node.url;
    psql(url, "UPDATE person SET friend = NULL; UPDATE person SET email = 'secret' || id WHERE team = 1; ANALYZE");
    let samples = "SELECT count(*) > 0 FROM pg_stats WHERE concat(most_common_vals, histogram_bounds) LIKE '%secret%'";
    assert_eq!(psql(url, samples), "t\n");
    psql(
        url,
        "CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
         CREATE TRIGGER keep BEFORE DELETE ON person FOR EACH ROW EXECUTE FUNCTION keep();
         ALTER TABLE person ENABLE ALWAYS TRIGGER keep",
    );
    operator.fails_with("cairn tenant erase 1", "a trigger has kept a row");
    psql(url, "DROP TRIGGER keep ON person");
    operator.shell("cairn tenant erase 1").unwrap();
    assert_eq!(psql(url, samples), "f\n");
}

#[test]
fn a_dump_does_not_show_the_tenants() {
    let operator = with_tenants();
    let dump = || operator.shell("pg_dump | grep -v restrict | sort").unwrap();
    let declared = dump();
    psql(&operator.node.url, "CALL cairn.reset_tenant_table()");
    assert_eq!(dump(), declared);
}

#[test]
fn a_migration_loads_by_tenant_and_postgresql_can_subscribe() {
    let (source, operator) = (Postgres::start(&["wal_level=logical"]), Operator::new());
    let url = &operator.node.url;
    psql(&source.url, SCHEMA);
    let migrate = format!("cairn migrate --from {}", source.url);
    operator.fails_with(&format!("{migrate} --tenant-table missing"), "42P01");
    operator.prints(&format!("{migrate} --tenant-table team"), "the checksums are equal");
    assert_eq!(psql(url, "SELECT count(DISTINCT table_id) FROM cairn.tenant_members"), "3\n");
    let changes = "UPDATE person SET team = 2 WHERE id = 4; UPDATE person SET email = email || '!'; DELETE FROM person WHERE id = 9";
    psql(&source.url, changes);
    operator.prints(&format!("{migrate} --cut-over"), "cut over");
    assert_eq!(psql(url, &format!("CHECK TABLE; {ROWS}")), psql(&source.url, ROWS));

    let subscriber = Postgres::start(&[]);
    operator.shell(&format!("pg_dump --schema-only --no-owner | psql -Xq {}", subscriber.url)).unwrap();
    psql(url, r#"CREATE PUBLICATION members FOR TABLE team, person, "Line""#);
    psql(&subscriber.url, &format!("CREATE SUBSCRIPTION members CONNECTION '{url}' PUBLICATION members"));
    wait_for(&subscriber.url, "SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel", "t\n");
    psql(
        url,
        r#"UPDATE person SET team = 3 WHERE id < 3; UPDATE "Line" SET "Person" = 1; DELETE FROM person WHERE id = 8"#,
    );
    wait_for(&subscriber.url, ROWS, &psql(url, ROWS));
}

#[test]
fn a_row_that_changes_its_tenant_is_updated_for_feeds_and_slots() {
    let operator = with_tenants();
    let url = &operator.node.url;
    psql(url, "CREATE CHANGEFEED FOR TABLE person INTO 'file:people' WITH (initial_scan = false)");
    psql(url, "SELECT pg_create_logical_replication_slot('slot', 'test_decoding')");
    psql(
        url,
        "UPDATE person SET team = 2 WHERE id IN (1, 3); DELETE FROM person WHERE id = 7; INSERT INTO person (team) VALUES (3)",
    );
    let changes = "SELECT substring(data, 'person: (.)') FROM pg_logical_slot_peek_changes('slot', NULL, NULL) WHERE data ~ 'person:'";
    wait_for(url, &format!("{changes} ORDER BY 1"), "D\nI\nU\nU\n");
    let operations = r#"grep -roh --include='*.ndjson' '"op":"."' external/people | cut -c7 | sort | tr -d '\n'"#;
    let wait = format!("until {operations} | grep ....; do sleep 0.1; [ $SECONDS -lt 120 ]; done");
    assert_eq!(operator.shell(&wait).unwrap(), "cduu\n");
}
