//! `cairn import` and `cairn export` against a real process.

use crate::process::operator::{Operator, commands_of};

#[test]
#[cfg_attr(not(all(feature = "dumps", feature = "parquet")), ignore = "needs the features dumps and parquet")]
fn the_commands_of_the_manual_work() {
    let operator = Operator::new();
    operator.prints(&commands_of(include_str!("../../../../docs/guide/import.md")), "guest,sum\nÅse,2501.50\n");
    operator.prints("cairn export - --query 'TABLE item ORDER BY id'", "id,name\n1,saw\n2,nail\n");
    operator.prints("cat rejected.csv", "3,paid,");
    operator.prints("cairn export - --query 'SELECT arrived FROM guests WHERE paid > 12'", "2025-02-17");
}

#[test]
fn a_row_that_the_table_refuses_is_named_and_nothing_is_loaded() {
    let operator = Operator::new();
    let setup = "cairn sql -c 'CREATE TABLE t (id int PRIMARY KEY, code varchar(2))'
        printf 'Code,ID\\na,1\\nb,2\\nlong,3\\nc,1\\nd,4\\n' > t.csv";
    operator.prints(setup, "CREATE TABLE");
    operator.fails_with("cairn import t.csv", "line 4, column code: value too long");
    operator.prints("cairn export - --query 'SELECT count(*) FROM t'", "count\n0\n");
    operator.fails_with("cairn import t.csv --table nowhere.t --skip-bad-rows bad.csv", "does not exist");
    operator.prints("cairn import t.csv --skip-bad-rows bad.csv; cat bad.csv", "imported 3 rows");
    operator.prints("cat bad.csv", "5,,\"duplicate key value");
}

#[test]
#[cfg_attr(not(feature = "parquet"), ignore = "needs the feature parquet")]
fn exported_values_are_imported_unchanged() {
    let operator = Operator::new();
    let setup = r#"cairn sql <<'END'
CREATE TABLE a (id int, t text, n numeric, at timestamptz, j jsonb, l text[], b bytea);
INSERT INTO a VALUES (1, E' a,"b"\r\n\t\\. ', 0.250, '2025-03-04 05:06:07.8+02', '"s"', '{x,NULL,"y\"z"}', '\x00ff'),
    (2, '', 'NaN', 'infinity', '{"k": [1]}', '{}', ''), (3, NULL, NULL, NULL, NULL, NULL, NULL);
CREATE TABLE b (LIKE a);
END"#;
    operator.prints(setup, "INSERT 0 3");
    for file in ["a.csv", "a.tsv", "a.jsonl", "a.parquet"] {
        let copy = format!("cairn sql -c 'TRUNCATE b'; cairn export {file} --table a; cairn import {file} --table b");
        operator.prints(
            &format!("{copy}; cairn export - --query 'SELECT count(*) FROM (TABLE a INTERSECT TABLE b) s'"),
            "count\n3\n",
        );
    }
}

#[test]
#[cfg_attr(not(feature = "dumps"), ignore = "needs the feature dumps")]
fn a_dump_of_sqlite_keeps_its_values_and_names_what_is_left_out() {
    let operator = Operator::new();
    let import = r"sqlite3 a.db <<'END'
CREATE TABLE Parent (id INTEGER PRIMARY KEY AUTOINCREMENT, note TEXT DEFAULT 'none', data BLOB, price DECIMAL(5,2));
CREATE TABLE child (parent REFERENCES Parent, twice INT AS (parent * 2), CHECK (parent > 0));
INSERT INTO Parent VALUES (1, 'a' || char(10, 13) || '\n''', x'00ff', 12.34), (9, '', NULL, NULL);
DELETE FROM Parent WHERE id = 9;
INSERT INTO child VALUES (1), (7);
CREATE VIEW v AS SELECT 1;
END
sqlite3 a.db .dump | gzip > a.sql.gz; cairn import a.sql.gz";
    operator.fails_with(import, "allow that with --accept missing-rules");
    let printed = operator.shell("cairn import a.sql.gz --accept missing-rules 2>&1").unwrap();
    for line in ["left out FOREIGN KEY (parent)", "left out view v", "imported 3 rows into 2 tables"] {
        assert!(printed.contains(line), "{printed}");
    }
    operator.fails_with("cairn sql -c 'INSERT INTO child VALUES (0)'", "check constraint");
    let query = "SELECT id, to_json(note), data, price, (SELECT sum(twice) FROM child) FROM parent ORDER BY id";
    let rows = format!("psql -XAtq -c 'INSERT INTO parent DEFAULT VALUES' -c '{query}'");
    operator.prints(&rows, concat!(r#"1|"a\n\r\\n'"|\x00ff|12.34|16"#, "\n10|\"none\"|||16\n"));
}

#[test]
fn a_domain_over_a_domain_is_read_like_its_base_type() {
    let operator = Operator::new();
    let setup = "cairn sql -c 'CREATE DOMAIN a AS date; CREATE DOMAIN b AS a; CREATE TABLE t (day b)'
        printf 'day\\n03/04/2025\\n' > t.csv";
    operator.prints(setup, "CREATE TABLE");
    operator.prints("cairn import t.csv --date-order day-first; cairn export - --table t", "2025-04-03");
}

#[test]
fn a_row_may_reference_a_later_row_of_the_file() {
    let operator = Operator::new();
    let setup = "cairn sql -c 'CREATE TABLE t (id int PRIMARY KEY, parent int REFERENCES t)'
        printf 'id,parent\\n1,4\\n2,\\n3,9\\n4,\\n' > t.csv";
    operator.prints(setup, "CREATE TABLE");
    operator.fails_with("cairn import t.csv", "Key (parent)=(9)");
    operator.prints("cairn import t.csv --skip-bad-rows bad.csv", "imported 3 rows");
}

#[test]
fn a_value_that_the_table_would_change_stops_the_import() {
    let operator = Operator::new();
    let setup = "cairn sql -c 'CREATE TABLE t (n int, twice numeric GENERATED ALWAYS AS (2 * n) STORED,
        list numeric(4,1)[], round numeric(5,-2), at time(0), days interval day)'";
    operator.prints(setup, "CREATE TABLE");
    let import = |rows: &str| format!("printf '{rows}' | cairn import - --table t");
    operator
        .prints(&import("n,twice,list,round,at,days\\n1,2.00,{1.5},1200,10:00,2 days\\n2,,,,,\\n"), "imported 2 rows");
    let differing = import("n,twice\\n3,6\\n4,9\\n");
    operator.fails_with(&differing, "line 3, column twice: the file has \"9\", but the table generates \"8\"");
    operator.prints(&format!("{differing} --skip-column twice; psql -XAtc 'SELECT sum(twice) FROM t'"), "20\n");
    for rows in ["list\\n{1.25}", "round\\n1250", "at\\n10:00:00.5", "days\\n1 day 03:00"] {
        operator.fails_with(&import(rows), "--accept");
    }
}

#[test]
fn the_date_order_holds_within_arrays() {
    let script = r#"psql -Xq -c "CREATE TABLE t (id int, days date[])"
        printf 'id,days\n1,{02/03/2025}\n' | cairn import - --table t --date-order day-first; psql -XAtc 'TABLE t'"#;
    Operator::new().prints(script, "1|{2025-03-02}");
}

#[test]
fn an_absent_key_gets_the_default_and_sequences_move_past_the_rows() {
    let operator = Operator::new();
    let script = r#"psql -Xq -c "CREATE TABLE t (id serial, down int GENERATED ALWAYS AS IDENTITY (INCREMENT -1), s text DEFAULT 'new')"
        printf '{"id":7,"down":-5,"s":null}\n{}\n{"s":"a\\\\b"}\n' > t.jsonl; cairn import t.jsonl
        psql -XAtq -c 'INSERT INTO t DEFAULT VALUES' -c 'TABLE t ORDER BY id'"#;
    operator.prints(script, "1|-1|new\n2|-2|a\\b\n7|-5|\n8|-6|new\n");
    let ahead = r#"psql -Xq -c "SELECT setval('t_id_seq', 50)"; printf 'id\n9\n' | cairn import - --table t
        psql -XAtq -c "SELECT 'next', nextval('t_id_seq')""#;
    operator.prints(ahead, "next|51");
}

#[test]
fn an_import_into_a_partition_moves_the_sequences_of_its_ancestors() {
    let script = r#"psql -Xq -c "CREATE TABLE p (id int GENERATED ALWAYS AS IDENTITY, n serial) PARTITION BY LIST (id);
            CREATE TABLE middle PARTITION OF p DEFAULT PARTITION BY LIST (n);
            CREATE TABLE leaf (n int NOT NULL, id int NOT NULL); ALTER TABLE middle ATTACH PARTITION leaf DEFAULT"
        printf 'id,n\n7,20\n' | cairn import - --table leaf
        psql -XAtq -c 'INSERT INTO p DEFAULT VALUES RETURNING id, n'"#;
    Operator::new().prints(script, "8|21");
}

#[test]
#[cfg_attr(not(feature = "dumps"), ignore = "needs the feature dumps")]
fn a_dump_of_mysql_keeps_its_defaults_checks_and_generated_values() {
    let operator = Operator::new();
    let import = "cairn import - --dialect mysql <<'END'
CREATE TABLE t (id int AUTO_INCREMENT PRIMARY KEY, n tinyint unsigned NOT NULL DEFAULT 200, paid tinyint(1), day date,
  net int AS (n * n * paid), gross int AS (net * 2), big tinyint(1) AS (gross > 9),
  label varchar(30) AS (concat(id, '/', day)), hash char(40) AS (sha1(id)), CHECK (paid = 1 OR NOT n));
INSERT INTO t (paid, day) VALUES (1, '2025-02-17');
END";
    operator.fails_with(import, "allow that with --accept generated-columns");
    let printed = operator.shell(&import.replace("<<", "--accept generated-columns 2>&1 <<")).unwrap();
    assert!(printed.contains("t.label is not computed automatically, and stays NULL in new rows"), "{printed}");
    assert!(printed.contains("t.hash is not computed automatically, and is NULL in every row"), "{printed}");
    let more = "echo 'INSERT INTO t (id, n, paid) VALUES (NULL, 0, 0);' | cairn import - --dialect mysql
        psql -XAt -c 'SELECT id, net, gross, big, label FROM t ORDER BY id'";
    operator.prints(more, "1|40000|80000|t|1/2025-02-17\n2|0|0|f|\n");
    operator.fails_with("cairn sql -c 'INSERT INTO t (paid) VALUES (false)'", "check constraint");
}

#[test]
fn a_session_that_ends_during_the_commit_leaves_the_outcome_open() {
    let script = "cairn sql <<'END'
CREATE TABLE t (n int);
CREATE FUNCTION leave() RETURNS trigger LANGUAGE plpgsql
    AS 'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); PERFORM pg_sleep(60); RETURN NULL; END';
CREATE CONSTRAINT TRIGGER leave AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION leave();
END
printf 'n\\n1\\n' | cairn import - --table t";
    Operator::new().fails_with(script, "may or may not have been committed");
}

#[test]
fn an_import_that_fails_at_its_commit_can_be_repeated() {
    let operator = Operator::new();
    operator.prints("cairn sql -c 'CREATE TABLE t (n int UNIQUE INITIALLY DEFERRED)'", "CREATE TABLE");
    operator.fails_with(r"printf 'n\n1\n1\n' | cairn import - --table t --skip-bad-rows bad.csv", "duplicate key");
    operator.prints(r"printf 'n\n1\n2\n' | cairn import - --table t --skip-bad-rows bad.csv", "imported 2 rows");
}

#[test]
fn a_role_under_row_security_loads_the_rows_that_its_policy_allows() {
    let operator = Operator::new();
    let setup = r#"cairn sql -c "CREATE USER ann; CREATE TABLE doc (owner text, body text); GRANT ALL ON doc TO ann;
            ALTER TABLE doc ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON doc USING (owner = current_user)"
        printf 'owner,body\nann,a\nbob,b\nann,c\n' > doc.csv"#;
    operator.prints(setup, "CREATE POLICY");
    operator.fails_with("PGUSER=ann cairn import doc.csv", "line 3: new row violates row-level security policy");
    operator.prints("PGUSER=ann cairn import doc.csv --skip-bad-rows bad.csv", "imported 2 rows");
}

#[test]
fn an_offset_after_gmt_is_east_in_times_arrays_and_ranges() {
    let script = r#"psql -Xq -c "CREATE TABLE t (tt timetz, l timestamptz[], r tstzrange, s text[])"
        echo '{"tt":"10:00 GMT+1","l":["2025-03-04 10:00 GMT+1"],"r":"[2025-03-04 10:00 GMT+1,)","s":["GMT+1"]}' > t.jsonl
        cairn import t.jsonl; psql -XAtq -c "SET TIME ZONE 'UTC'" -c 'SELECT tt, l[1], lower(r), s FROM t'"#;
    Operator::new().prints(script, "10:00:00+01|2025-03-04 09:00:00+00|2025-03-04 09:00:00+00|{GMT+1}");
}

#[test]
fn a_percentage_that_its_column_would_round_needs_a_flag() {
    let operator = Operator::new();
    let setup = r#"cairn sql -c 'CREATE DOMAIN rate AS numeric(5,2); CREATE TABLE t (a numeric(5,2), b rate)'
        printf 'a,b\n12.0%%,50%%\n' | cairn import - --table t; psql -XAtc 'TABLE t'"#;
    operator.prints(setup, "0.12|0.50");
    for column in ["a", "b"] {
        let import = format!("printf '{column}\\n7%%\\n12.5%%\\n' | cairn import - --table t");
        operator.fails_with(&import, "\"12.5%\" can be read in two ways; choose with --percent");
        operator.prints(&format!("{import} --percent number; psql -XAtc 'SELECT max({column}) FROM t'"), "12.50");
    }
}

#[test]
fn a_value_that_its_column_would_change_needs_a_flag() {
    let operator = Operator::new();
    let setup = "CREATE TYPE event AS (at timestamptz, n int);
        CREATE DOMAIN tenths AS numeric(5,1); CREATE TYPE fee AS (amount tenths);
        CREATE TABLE t (n numeric(5,2), day date, at timestamp(0), e event, days daterange, fees fee[])";
    operator.prints(&format!("cairn sql -c '{setup}'"), "CREATE TABLE");
    for (column, value, flag) in [
        ("n", "1.2345", "--accept rounding"),
        ("day", "2025-02-17 10:00", "--accept truncation"),
        ("at", "2025-02-17 10:00:00.5", "--accept rounding"),
        ("at", "2025-02-17 10:00+01", "--accept truncation"),
        ("e", "(2025-02-17 10:00 GMT+1,1)", "--text e"),
        ("days", "[2025-02-17 10:00,)", "--accept truncation"),
        ("fees", "{(1.25)}", "--accept rounding"),
    ] {
        let import = format!("printf '{column}\\n\"{value}\"\\n' | cairn import - --table t");
        operator.fails_with(&import, flag.trim_end_matches(" e"));
        operator.prints(&format!("{import} {flag}"), "imported 1 row");
    }
}
