//! The queries behind psql's backslash commands, with the results of PostgreSQL 15.
//!
//! A script (tests/psql) is what `psql -E` prints for the commands that stand above the queries, over the tables of
//! [`TABLES`] in PostgreSQL 15. Under each query are its rows, `-- => value|value`; `{part}` is the OID of `part`, `*`
//! alone is a value that is not compared. Sizes, owners and the list of databases are Cairn's.

use crate::support::{new_session, run};
use sql::session::Session;

const TABLES: &str = "
    CREATE TABLE item (
        id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        name varchar(20) NOT NULL UNIQUE,
        price numeric(10,2) NOT NULL DEFAULT 0 CHECK (price >= 0),
        added timestamptz DEFAULT now()
    );
    CREATE TABLE part (
        item bigint NOT NULL REFERENCES item ON DELETE CASCADE,
        number int NOT NULL,
        note text,
        PRIMARY KEY (item, number)
    );
    CREATE INDEX part_note ON part (note);
    CREATE VIEW cheap AS SELECT id, name FROM item WHERE price < 10;
    CREATE SEQUENCE ticket START 100 INCREMENT 5;
    COMMENT ON TABLE item IS 'what is sold';
    COMMENT ON COLUMN item.name IS 'shown on the shelf';";

struct Query {
    sql: String,
    expected: Vec<String>,
}

/// Queries are separated by empty lines.
fn queries(script: &str) -> Vec<Query> {
    let paragraphs = script.split("\n\n").filter(|paragraph| !paragraph.trim().is_empty());
    let query = |paragraph: &str| {
        let (answer, sql): (Vec<&str>, Vec<&str>) = paragraph.lines().partition(|line| line.starts_with("-- =>"));
        let value = |line: &str| line.trim_start_matches("-- =>").strip_prefix(' ').unwrap_or("").to_owned();
        Query { sql: sql.join("\n"), expected: answer.into_iter().map(value).collect() }
    };
    paragraphs.map(query).collect()
}

/// `({name}, OID)` of each relation.
async fn oids(session: &mut Session) -> Vec<(String, String)> {
    let relations = "SELECT '{' || relname || '}', oid FROM pg_class WHERE relnamespace = 'public'::regnamespace";
    let rows = run(session, relations).await.expect("pg_class can be read").rows;
    let value = |value: &Option<String>| value.clone().expect("neither is NULL");
    rows.iter().map(|row| (value(&row[0]), value(&row[1]))).collect()
}

fn with_oids(text: &str, oids: &[(String, String)]) -> String {
    oids.iter().fold(text.to_owned(), |text, (name, oid)| text.replace(name, oid))
}

/// Line by line, as psql's unaligned output: a value may have several.
async fn answer(session: &mut Session, sql: &str) -> Vec<String> {
    match run(session, sql).await {
        Ok(answer) => {
            let shown = |row: &Vec<Option<String>>| {
                row.iter().map(|value| value.as_deref().unwrap_or("NULL")).collect::<Vec<_>>().join("|")
            };
            answer
                .rows
                .iter()
                .map(shown)
                .flat_map(|row| row.split('\n').map(str::to_owned).collect::<Vec<_>>())
                .collect()
        }
        Err(error) => vec![format!("ERROR {}: {error}", error.state())],
    }
}

fn is_same(ours: &str, expected: &str) -> bool {
    let (ours, expected): (Vec<&str>, Vec<&str>) = (ours.split('|').collect(), expected.split('|').collect());
    ours.len() == expected.len() && ours.iter().zip(&expected).all(|(a, b)| a == b || *b == "*")
}

#[tokio::test(start_paused = true)]
async fn backslash_commands_are_answered_as_by_postgresql() {
    let mut differences = Vec::new();
    let mut session = new_session().await;
    run(&mut session, TABLES).await.expect("the tables can be made");
    let oids = oids(&mut session).await;
    let mut scripts: Vec<_> = std::fs::read_dir("tests/psql").unwrap().map(|entry| entry.unwrap().path()).collect();
    scripts.sort();
    for script in scripts {
        for query in queries(&std::fs::read_to_string(&script).unwrap()) {
            let sql = with_oids(&query.sql, &oids);
            let expected: Vec<String> = query.expected.iter().map(|line| with_oids(line, &oids)).collect();
            let ours = answer(&mut session, &sql).await;
            let same = ours.len() == expected.len() && ours.iter().zip(&expected).all(|(a, b)| is_same(a, b));
            if !same {
                differences.push(format!("{}:\n{sql}\nexpected {expected:#?}\nours {ours:#?}", script.display()));
            }
        }
    }
    assert!(differences.is_empty(), "{} differ:\n{}", differences.len(), differences.join("\n\n"));
}
