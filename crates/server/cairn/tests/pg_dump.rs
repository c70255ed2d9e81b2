//! PostgreSQL's own `pg_dump` and `pg_restore` against a node, also by way of a PostgreSQL server.

use std::path::Path;
use std::process::Command;

use scratch_postgres::Postgres;

use crate::process;

const LIBRARY: &str = "tests/pg_dump/library.sql";
const HARBOUR: &str = "tests/pg_dump/harbour.sql";

/// Statements on the objects of [`HARBOUR`], with PostgreSQL's results.
const HARBOUR_PROBES: [(&str, &str); 4] = [
    ("SELECT name, colours[1]::int, ballast FROM ships WHERE name = 'AURORA'", "Aurora|3|12.0500000000000000\n"),
    ("SELECT string_agg(name, ' ' ORDER BY pier), heaviest(load) FROM ships", "Boreas Aurora|120.5\n"),
    ("DELETE FROM calls WHERE port = 'Kiel'; TABLE fees; TABLE traffic ORDER BY 1", "1||pilot\nKiel|2\nVisby|1\n"),
    ("TRUNCATE log; CALL unload(1); UPDATE laden SET load = 70; TABLE log", "60.3\nloaded up\n"),
];

/// The commands of psql that describe objects, apart from those for foreign tables.
const DESCRIBE_COMMANDS: &str = "d+ da dA+ dAc+ dAf+ dAo+ dAp+ db+ dc+ dconfig+ dC+ dd dD+ ddp des+ det+ deu+ dew+ df+ dF+ dFd+ \
    dFp+ dFt+ dg+ di+ dl+ dL+ dm+ dn+ do+ dO+ dp dP+ dPi+ dPtn+ drds drg dRp dRp+ dRs+ ds+ dt+ dT+ du+ dv+ dx dx+ dX dy+ l+ z";

/// Runs a client program, which must succeed without a warning, and returns its output.
#[track_caller]
fn client(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().expect("the program starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && errors.is_empty(), "{program} {arguments:?}: {errors}");
    String::from_utf8(output.stdout).expect("the output is UTF-8")
}

#[track_caller]
fn psql(url: &str, flag: &str, input: &str) -> String {
    client("psql", &["-XqAt", "-v", "ON_ERROR_STOP=1", "-d", url, flag, input])
}

/// A plain dump without the lines that hold a random key, and sorted, because a dump lists rows in no defined order.
fn dump_lines(url: &str) -> Vec<String> {
    sorted_lines(&client("pg_dump", &[url]))
}

fn sorted_lines(dump: &str) -> Vec<String> {
    let is_key = |line: &&str| line.starts_with("\\restrict") || line.starts_with("\\unrestrict");
    let mut lines: Vec<String> = dump.lines().filter(|line| !is_key(line)).map(str::to_owned).collect();
    lines.sort();
    lines
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a plain path")
}

/// Creates a database on the node and returns its URL.
fn database(node: &process::Node, name: &str) -> String {
    psql(&node.url, "-c", &format!("CREATE DATABASE {name}"));
    format!("postgresql://root@{}/{name}", node.sql)
}

fn copy_as_text(folder: &Path, from: &str, to: &str) {
    let script = folder.join("dump.sql");
    client("pg_dump", &["-f", text(&script), from]);
    psql(to, "-f", text(&script));
}

fn copy_as_archive(folder: &Path, from: &str, to: &str) {
    let archive = folder.join("dump");
    client("pg_dump", &["-Fc", "-f", text(&archive), from]);
    client("pg_restore", &["--exit-on-error", "-d", to, text(&archive)]);
}

#[test]
fn a_dump_restores_to_an_equal_database() {
    let (folder, node) = process::temporary_node(&[]);
    let [original, from_text, from_archive] =
        ["original", "from_text", "from_archive"].map(|name| database(&node, name));
    psql(&original, "-f", LIBRARY);
    copy_as_text(folder.path(), &original, &from_text);
    copy_as_archive(folder.path(), &original, &from_archive);

    let expected = dump_lines(&original);
    let is_spurious = |line: &String| {
        line.contains("cairn.") || line.starts_with("REVOKE") || line.starts_with("ALTER SCHEMA public")
    };
    assert!(!expected.iter().any(is_spurious), "{expected:#?}");
    for restored in [from_text, from_archive] {
        assert_eq!(dump_lines(&restored), expected);
        let next_book = "INSERT INTO stacks.books (isbn, title) VALUES ('3', 'New') RETURNING id, mark, pages";
        assert_eq!(psql(&restored, "-c", next_book), "3|894|2\n");
        assert_eq!(
            psql(&restored, "-c", "SELECT nextval('unused'), until FROM \"Front Desk\".overdue"),
            "12|2030-05-05\n"
        );
    }
}

#[test]
fn newer_expressions_survive_a_dump() {
    let (folder, node) = process::temporary_node(&[]);
    let [original, restored] = ["original", "restored"].map(|name| database(&node, name));
    psql(&original, "-f", "tests/pg_dump/events.sql");
    copy_as_text(folder.path(), &original, &restored);

    assert_eq!(dump_lines(&restored), dump_lines(&original));
    assert_eq!(psql(&restored, "-c", "TABLE items; SELECT expire()"), "1016|[2, 1]|f\nUPDATE infinity 1 day\n");
    assert_eq!(psql(&restored, "-c", "CREATE MATERIALIZED VIEW one AS SELECT 1; COPY one TO STDOUT"), "1\n");
}

#[test]
fn every_kind_of_object_survives_a_dump() {
    let (folder, node) = process::temporary_node(&[]);
    let [original, restored] = ["original", "restored"].map(|name| database(&node, name));
    psql(&original, "-f", LIBRARY);
    psql(&original, "-f", HARBOUR);

    let postgres = Postgres::start(&[]);
    copy_as_text(folder.path(), &original, &postgres.url);
    copy_as_archive(folder.path(), &postgres.url, &restored);

    assert_eq!(dump_lines(&restored), dump_lines(&original));
    for url in [&restored, &postgres.url] {
        for (statements, answer) in HARBOUR_PROBES {
            assert_eq!(psql(url, "-c", statements), answer, "{url}: {statements}");
        }
    }
}

#[test]
fn the_programs_of_postgresql_15_warn_of_what_they_cannot_dump() {
    let (_folder, node) = process::temporary_node(&[]);
    let schema =
        "CREATE TABLE t (n int, twice int GENERATED ALWAYS AS (2 * n) VIRTUAL); CREATE ROLE staff; CREATE ROLE ann;
                  GRANT MAINTAIN ON t TO staff; GRANT staff TO ann WITH SET FALSE";
    psql(&node.url, "-c", schema);
    let run = |program: &str, flag: &str| {
        let output = Command::new(scratch_postgres::path_of(program)).args([flag, "-d", node.url.as_str()]).output();
        let output = output.expect("the program starts");
        assert!(output.status.success(), "{output:?}");
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("the output is UTF-8"))
    };

    let [dump, warnings] = run("pg_dump", "--verbose");
    assert!(dump.contains("twice integer GENERATED ALWAYS AS ((2 * n)) STORED"), "{dump}");
    assert!(warnings.contains("virtual column \"twice\"") && warnings.contains("MAINTAIN on public.t"), "{warnings}");
    let renamed = client("pg_dump", &[&format!("{}?application_name=nightly", node.url)]);
    assert!(renamed.contains("AS ((2 * n)) STORED"), "{renamed}");
    let refused = Command::new(scratch_postgres::path_of("pg_dumpall")).args(["-r", "-d", &node.url]).output().unwrap();
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && error.contains("would lose the options of the membership"), "{refused:?}");
    psql(&node.url, "-c", "GRANT staff TO ann WITH SET TRUE");
    assert!(run("pg_dumpall", "--roles-only")[0].contains("GRANT staff TO ann"));
    assert_eq!(psql(&node.url, "-c", "SELECT attgenerated FROM pg_attribute WHERE attname = 'twice'"), "v\n");
}

#[test]
#[ignore = "needs PostgreSQL 18 in CAIRN_POSTGRES_BIN; scripts/test-long runs it"]
fn every_feature_survives_postgresql_18_and_a_backup() {
    every_feature_survives("15");
}

#[test]
#[ignore = "needs PostgreSQL 18 in CAIRN_POSTGRES_BIN; scripts/test-long runs it"]
fn every_feature_survives_postgresql_18_at_server_version_18() {
    every_feature_survives("18");
}

fn load_every_feature(url: &str) {
    for file in [LIBRARY, HARBOUR, "tests/pg_dump/events.sql", "tests/pg_dump/hotel.sql"] {
        psql(url, "-f", file);
    }
}

fn every_feature_survives(server_version: &str) {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let (external, script) = (folder.path().join("external"), folder.path().join("dump.sql"));
    std::fs::create_dir(&external).expect("a folder can be made");
    let node = process::Node::start(&folder.path().join("node"), &["--external-dir", text(&external)]);
    psql(&node.url, "-c", &format!("ALTER SYSTEM SET server_version = {server_version}"));
    let [original, returned] = ["original", "returned"].map(|name| database(&node, name));
    load_every_feature(&original);
    let pg_dump = scratch_postgres::path_of("pg_dump");
    let lines = |url: &str| sorted_lines(&client(text(&pg_dump), &[url]));
    psql(&original, "-c", "BACKUP TO 'file:all'");
    psql(&node.url, "-c", "RESTORE DATABASE original AS restored FROM 'file:all'");
    assert_eq!(lines(&format!("postgresql://root@{}/restored", node.sql)), lines(&original));

    // PostgreSQL spells out the defaults of some expressions, so the definitions are compared as it prints them.
    let postgres = Postgres::start(&[]);
    psql(&postgres.url, "-c", "CREATE DATABASE again");
    let again = postgres.url_of("again");
    for (from, to) in [(&original, &postgres.url), (&postgres.url, &returned), (&returned, &again)] {
        client(text(&pg_dump), &["-f", text(&script), from.as_str()]);
        psql(to, "-f", text(&script));
    }
    assert_eq!(lines(&again), lines(&postgres.url));
    let probes = "TABLE stays ORDER BY 1; SELECT name, lo_get(card) FROM guests ORDER BY id; TABLE items; TABLE plans";
    assert_eq!(psql(&returned, "-c", probes), psql(&original, "-c", probes));
    // A dump that lacks the not-null constraints would still be equal to the next one.
    let not_null = "SELECT table_schema, table_name, column_name FROM information_schema.columns JOIN pg_tables
                    ON (table_schema, table_name) = (schemaname, tablename)
                    WHERE is_nullable = 'NO' AND table_schema !~ '^(pg_|information_schema)'";
    let of_postgres = sorted_lines(&psql(&postgres.url, "-c", not_null));
    let of_cairn = sorted_lines(&psql(&original, "-c", not_null));
    assert!(!of_cairn.is_empty() && of_cairn.iter().all(|column| of_postgres.contains(column)), "{of_postgres:#?}");
}

#[test]
#[ignore = "needs PostgreSQL 18 in CAIRN_POSTGRES_BIN; scripts/test-long runs it"]
fn psql_and_pg_dumpall_18_read_the_catalogs_of_version_18() {
    let (_folder, node) = process::temporary_node(&[]);
    psql(&node.url, "-c", "ALTER ROLE root SET server_version = 18");
    let url = database(&node, "described");
    load_every_feature(&url);
    let objects = "SET client_min_messages = error; CREATE PUBLICATION of_guests FOR TABLE guests;
        CREATE SUBSCRIPTION idle CONNECTION 'host=127.0.0.1 port=1' PUBLICATION p WITH (connect = false);
        CREATE ROLE boss CREATEROLE; CREATE ROLE crew; CREATE ROLE mate; SET ROLE boss; GRANT crew TO mate WITH SET FALSE";
    psql(&url, "-c", objects);

    let program = scratch_postgres::path_of("psql");
    let with_patterns = ["d+ public.*", "d+ pg_class", "d+ pg_stat_io", "dconfig *"];
    for command in DESCRIBE_COMMANDS.split(' ').chain(with_patterns) {
        client(text(&program), &["-Xq", "-d", &url, "-c", &format!("\\{command}")]);
    }
    let dump = client(text(&scratch_postgres::path_of("pg_dumpall")), &["-d", &node.url]);
    assert!(dump.contains("GRANT crew TO mate WITH INHERIT TRUE, SET FALSE GRANTED BY root"), "{dump}");
    assert!(dump.contains("CREATE SUBSCRIPTION idle") && !dump.contains("server_version"), "{dump}");
}

#[test]
fn a_connection_chooses_the_version_that_its_pg_dump_knows() {
    let (_folder, node) = process::temporary_node(&[]);
    let url = database(&node, "newer");
    psql(&url, "-c", "CREATE TABLE t (n int NOT NULL); ALTER DATABASE newer SET server_version = 18");
    let with_version = |version: u32| format!("{url}?options=-c%20server_version%3D{version}");
    let reported = |url: &str| psql(url, "-c", "\\echo :SERVER_VERSION_NUM");
    assert_eq!([reported(&url), reported(&with_version(15))], ["180000\n", "150000\n"]);

    let dump = client("pg_dump", &["--create", &with_version(15)]);
    assert!(dump.contains("n integer NOT NULL") && !dump.contains("server_version"), "{dump}");
    let refused = Command::new("psql").args(["-X", "-c", "", &with_version(16)]).output().expect("psql starts");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("invalid value for parameter"), "{refused:?}");
}
