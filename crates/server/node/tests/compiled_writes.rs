//! Prepared writes run many times on operators that are kept, and must behave as with `cairn.fast_paths = off`.

use std::time::Duration;

use env::Knobs;
use node::Cluster;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Statement};

use crate::sql_client::{check, connect, connect_as, execute, run, start_cluster};

const SCHEMA: &str = "
    CREATE TABLE parent (id int PRIMARY KEY, code int UNIQUE, n int NOT NULL CHECK (n < 12), label varchar(2),
        twice int GENERATED ALWAYS AS (2 * n) STORED, tags int[]);
    CREATE INDEX ON parent (twice);
    CREATE INDEX ON parent ((n % 3)) WHERE code > 2;
    CREATE INDEX ON parent USING gin (tags);
    CREATE TABLE child (id serial PRIMARY KEY, code int REFERENCES parent (code) ON UPDATE CASCADE ON DELETE SET NULL, n int);
    CREATE TABLE watched (id int PRIMARY KEY, a int, b int UNIQUE);
    CREATE TABLE log (id bigserial PRIMARY KEY, what text);
    CREATE TABLE keyless (a int, b int);
    CREATE FUNCTION copy_a() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        IF NEW.a = 5 THEN RETURN NULL; END IF;
        NEW.b := NEW.a;
        RETURN NEW;
    END $$;
    CREATE FUNCTION log_row() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        INSERT INTO log (what) VALUES (TG_OP || ' ' || 1 / (NEW.a - 6));
        RETURN NULL;
    END $$;
    CREATE FUNCTION log_rows() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        INSERT INTO log (what) SELECT count(*) || ' rows' FROM changed;
        RETURN NULL;
    END $$;
    CREATE TRIGGER copy_a BEFORE INSERT OR UPDATE ON watched FOR EACH ROW EXECUTE FUNCTION copy_a();
    CREATE TRIGGER log_row AFTER INSERT OR UPDATE ON watched FOR EACH ROW EXECUTE FUNCTION log_row();
    CREATE TRIGGER log_rows AFTER UPDATE ON watched REFERENCING NEW TABLE AS changed EXECUTE FUNCTION log_rows()";

const TABLES: [&str; 5] = ["parent", "child", "watched", "log", "keyless"];

/// Each has two integer parameters, and returns no column or one of type `text`.
const WRITES: [&str; 20] = [
    "INSERT INTO parent (id, code, n, tags) VALUES ($1, $2, 0, ARRAY[$1, $2])",
    "INSERT INTO parent (id, code, n) VALUES ($1, $2, 1) ON CONFLICT (id) DO UPDATE SET n = parent.n + $2 RETURNING parent::text",
    "INSERT INTO parent (id, code, n) VALUES ($1, $2, 2), ($2, $1, 3) ON CONFLICT DO NOTHING",
    "UPDATE parent SET n = n + $2 WHERE id = $1",
    "UPDATE parent SET n = nullif($2, 3) WHERE id = $1 RETURNING (old.twice, new.twice)::text",
    "UPDATE parent SET code = $2 WHERE id = $1 RETURNING code::text",
    "UPDATE parent SET id = $2 WHERE code = $1",
    "UPDATE parent SET label = repeat('x', $2 % 4), tags = tags[2:] || $2 WHERE id >= $1 RETURNING tags::text",
    "DELETE FROM parent WHERE id = $1 AND n > $2 RETURNING parent::text",
    "MERGE INTO parent USING (VALUES ($1)) v (id) ON parent.id = v.id
        WHEN MATCHED AND n > 8 THEN DELETE WHEN MATCHED THEN UPDATE SET n = $2 WHEN NOT MATCHED THEN INSERT (id, n) VALUES (v.id, $2)",
    "INSERT INTO child (code, n) VALUES ($1, $2) RETURNING id::text",
    "UPDATE child SET n = $2 WHERE code = $1",
    "UPDATE child SET code = $2 WHERE n = $1",
    "DELETE FROM child WHERE id = (SELECT min(id) FROM child WHERE n IN ($1, $2)) RETURNING id::text",
    "INSERT INTO watched (id, a) VALUES ($1, $2) RETURNING b::text",
    "UPDATE watched SET a = $2 WHERE id = $1 RETURNING b::text",
    "DELETE FROM watched WHERE id = $1 OR a = $2",
    "INSERT INTO keyless VALUES ($1, $2)",
    "UPDATE keyless SET b = b + 1 FROM child WHERE keyless.a = $1 AND child.n = $2",
    "WITH gone AS (DELETE FROM keyless WHERE a = $1 AND b > $2 RETURNING b) INSERT INTO child (n) SELECT sum(b) FROM gone",
];

/// A session with a schema of its own.
async fn session(cluster: &Cluster, fast_paths: &str, schema: &str) -> Client {
    let client = connect(cluster.node(0)).await;
    let name = format!("paths_{fast_paths}");
    let setup = format!("SET cairn.fast_paths = {fast_paths}; CREATE SCHEMA {name}; SET search_path = {name}");
    execute(&client, &[&setup, schema]).await;
    client
}

/// The sorted rows and their count, or the SQLSTATE.
async fn outcome(
    client: &Client,
    statement: &Statement,
    [a, b]: [i32; 2],
) -> Result<(Vec<Option<String>>, u64), String> {
    let params: [&(dyn ToSql + Sync); 2] = [&a, &b];
    let result = if statement.columns().is_empty() {
        client.execute(statement, &params).await.map(|count| (Vec::new(), count))
    } else {
        client.query(statement, &params).await.map(|rows| {
            let mut values: Vec<Option<String>> = rows.iter().map(|row| row.get(0)).collect();
            values.sort();
            (values, rows.len() as u64)
        })
    };
    result.map_err(|error| error.code().expect("the server has responded").code().to_owned())
}

async fn prepare(client: &Client, text: &str) -> Statement {
    client.prepare_typed(text, &[Type::INT4, Type::INT4]).await.expect(text)
}

async fn reuses(client: &Client) -> u64 {
    run(client, "SELECT uses FROM cairn.fast_paths WHERE name = 'compiled statement'").await.parse().unwrap()
}

/// Runs the same random writes in transactions of all kinds, and returns what each has returned.
async fn history(client: &Client) -> Vec<String> {
    let mut statements = Vec::new();
    for text in WRITES {
        statements.push(prepare(client, text).await);
    }
    let (mut state, mut history) = (1u64, Vec::new());
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % bound
    };
    for _ in 0..120 {
        let end = [None, Some("COMMIT"), Some("ROLLBACK")][below(3)];
        if end.is_some() {
            execute(client, &["BEGIN"]).await;
        }
        for _ in 0..8 {
            let (number, params) = (below(WRITES.len()), [below(8) as i32, below(8) as i32]);
            if end.is_some() {
                execute(client, &["SAVEPOINT s"]).await;
            }
            let result = outcome(client, &statements[number], params).await;
            if end.is_some() {
                execute(client, &[if below(4) == 0 || result.is_err() { "ROLLBACK TO s" } else { "RELEASE s" }]).await;
            }
            history.push(format!("{} with {params:?}: {result:?}", WRITES[number]));
        }
        execute(client, end.as_slice()).await;
    }
    for table in TABLES {
        execute(client, &[&format!("CHECK TABLE {table}")]).await;
        history.push(run(client, &format!("SELECT t::text FROM {table} t ORDER BY 1")).await);
    }
    history
}

#[tokio::test(start_paused = true)]
async fn repeated_writes_agree_with_the_general_path() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let general = session(&cluster, "off", SCHEMA).await;
    let expected = history(&general).await;
    for state in ["22001", "22012", "23502", "23503", "23505", "23514"] {
        assert!(expected.iter().any(|line| line.contains(&format!("Err(\"{state}\")"))), "no write fails with {state}");
    }
    assert_eq!(reuses(&general).await, 0);
    for mode in ["on", "eager"] {
        let client = session(&cluster, mode, SCHEMA).await;
        for (step, (actual, expected)) in history(&client).await.iter().zip(&expected).enumerate() {
            assert_eq!(actual, expected, "step {step} under {mode}");
        }
        assert!(reuses(&client).await > 400);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_between_runs_leaves_nothing_behind() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let (client, other) = (session(&cluster, "on", SCHEMA).await, connect(cluster.node(0)).await);
    execute(&client, &["INSERT INTO watched (id, a) VALUES (1, 100)"]).await;
    execute(&other, &["SET search_path = paths_on"]).await;
    let update = prepare(&client, "UPDATE watched SET a = a + $2 WHERE id = $1 RETURNING b::text").await;
    let mut total = 100;
    for round in 0..12 {
        let is_contended = round % 3 == 2;
        if is_contended {
            execute(&other, &["BEGIN; UPDATE watched SET a = a + 10 WHERE id = 1"]).await;
            total += 10;
        }
        let commit = async {
            if is_contended {
                tokio::time::sleep(Duration::from_millis(50)).await;
                execute(&other, &["COMMIT"]).await;
            }
        };
        let (result, ()) = tokio::join!(outcome(&client, &update, [1, 1]), commit);
        total += 1;
        assert_eq!(result, Ok((vec![Some(total.to_string())], 1)));
    }
    let events = "SELECT count(*) FILTER (WHERE what LIKE 'UPDATE%'), count(*) FILTER (WHERE what = '1 rows') FROM log";
    check(&client, &[(events, "16 16")]).await;
    execute(&client, &["CHECK TABLE watched"]).await;
}

/// The set of an update's columns has one bit for every 64th column.
#[tokio::test(start_paused = true)]
async fn updates_of_a_wide_table_maintain_its_indexes() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let columns: Vec<String> = (0..70).map(|number| format!("c{number} int DEFAULT 0")).collect();
    let schema = format!(
        "CREATE TABLE wide ({}, PRIMARY KEY (c0)); CREATE INDEX ON wide (c1); CREATE INDEX ON wide (c66);
        INSERT INTO wide DEFAULT VALUES",
        columns.join(", ")
    );
    let client = session(&cluster, "on", &schema).await;
    for column in [1, 2, 64, 65, 66] {
        let update = prepare(&client, &format!("UPDATE wide SET c{column} = $2 WHERE c0 = $1")).await;
        for value in 1..4 {
            assert_eq!(outcome(&client, &update, [0, value]).await, Ok((Vec::new(), 1)));
            execute(&client, &["CHECK TABLE wide"]).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn nextval_follows_privileges_roles_and_setval() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let root = connect(cluster.node(0)).await;
    let setup =
        "CREATE SEQUENCE s; CREATE ROLE app LOGIN; CREATE ROLE other; GRANT other TO app; GRANT USAGE ON s TO app";
    execute(&root, &[setup]).await;
    let (app, next) = (connect_as(cluster.node(0), "app", "cairn").await, "SELECT nextval('s')");
    for value in 1..30 {
        assert_eq!(run(&app, next).await, value.to_string());
    }
    execute(&root, &["SELECT setval('s', 1000)"]).await;
    check(
        &app,
        &[(next, "1001"), ("SET ROLE other", "0 rows"), (next, "42501"), ("RESET ROLE", "0 rows"), (next, "1002")],
    )
    .await;
    execute(&root, &["REVOKE USAGE ON s FROM app"]).await;
    check(&app, &[(next, "42501")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_lone_insert_leaves_its_keys_to_the_commit_and_still_waits_for_their_writer() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let schema = "CREATE TABLE club (id int PRIMARY KEY);
        CREATE TABLE member (id int PRIMARY KEY, badge int UNIQUE, club int REFERENCES club)";
    let (client, other) = (session(&cluster, "on", schema).await, connect(cluster.node(0)).await);
    execute(&other, &["SET search_path = paths_on", "INSERT INTO club VALUES (1)"]).await;
    let insert = prepare(&client, "INSERT INTO member VALUES ($1, $2, 1)").await;
    assert_eq!(outcome(&client, &insert, [1, 1]).await, Ok((Vec::new(), 1)));
    check(&client, &[("SELECT uses FROM cairn.fast_paths WHERE name = 'check at commit'", "1")]).await;
    for (badge, end, expected) in [(2, "ROLLBACK", Ok((Vec::new(), 1))), (3, "COMMIT", Err("23505".to_owned()))] {
        execute(&other, &[&format!("BEGIN; INSERT INTO member VALUES (-{badge}, {badge}, 1)")]).await;
        let finish = async {
            tokio::time::sleep(Duration::from_secs(2)).await;
            execute(&other, &[end]).await;
        };
        assert_eq!(tokio::join!(outcome(&client, &insert, [badge, badge]), finish).0, expected);
    }
}
