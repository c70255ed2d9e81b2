//! Compares expressions evaluated here with the results of a real PostgreSQL, through `psql`.
//!
//! Each comparison starts its own server, unless `EXPR_POSTGRES` has the connection string of a running one.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::{Command, Stdio};

use scratch_postgres::Postgres;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, EvalContext, Settings, SqlType, TimeZone};

/// One expression: its SQL text, and its result here.
pub struct Case {
    pub name: String,
    pub sql: String,
    pub ours: String,
}

/// Those that come with PostgreSQL and have functions that Cairn implements. They are installed in `public`.
pub const EXTENSIONS: [&str; 10] =
    ["citext", "cube", "earthdistance", "intarray", "ltree", "hstore", "pg_trgm", "pgcrypto", "unaccent", "uuid-ossp"];

const ZONE: &str = "Europe/Berlin";

pub fn settings() -> Settings {
    Settings { time_zone: TimeZone::named(ZONE).unwrap(), ..Settings::default() }
}

/// A small deterministic random number generator.
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 >> 33) as usize) % bound
    }
}

/// A panic is a difference like any other.
pub fn guarded(compute: impl FnOnce() -> String) -> String {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(compute)).unwrap_or_else(|_| "PANIC".to_owned())
}

pub fn shown(result: SqlResult<Datum>, ty: SqlType, ctx: &EvalContext<'_>) -> String {
    match result {
        Ok(Datum::Null) => "NULL".to_owned(),
        Ok(value) => format!("={}", value.text_form(ty, ctx).unwrap()),
        Err(error) => failure(&error),
    }
}

pub fn failure(error: &SqlError) -> String {
    format!("!{}: {}", error.0.state.as_str(), error.0.message)
}

pub fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

const TRY: &str = "
create or replace function pg_temp.try(e text) returns text language plpgsql as $$
declare r text;
begin
    execute 'select case when v is null then ''NULL'' else format(''=%s'', v) end from (select ' || e || ' as v offset 0) s' into r;
    return r;
exception when others then return '!' || sqlstate || ': ' || sqlerrm;
end $$;";

/// The server's results, in the order of the cases.
fn ask(connection: &str, cases: &[Case]) -> Vec<String> {
    let mut script = format!(
        "set timezone = '{ZONE}'; set datestyle = 'ISO, MDY'; set extra_float_digits = 1; set client_min_messages = error;{TRY}\n"
    );
    for extension in EXTENSIONS {
        let _ = writeln!(script, "create extension if not exists \"{extension}\" schema public;");
    }
    for chunk in cases.chunks(500) {
        script.push_str(
            "select replace(replace(pg_temp.try(e), E'\\\\', E'\\\\\\\\'), E'\\n', E'\\\\n') from unnest(array[",
        );
        for (at, case) in chunk.iter().enumerate() {
            let _ = write!(script, "{}$case${}$case$", if at > 0 { "," } else { "" }, case.sql);
        }
        script.push_str("]) with ordinality u(e, n) order by n;\n");
    }
    let mut child = Command::new(scratch_postgres::path_of("psql"))
        .args(["-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1", connection])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("psql runs");
    let mut input = child.stdin.take().expect("a pipe");
    let writer = std::thread::Builder::new()
        .spawn(move || {
            use std::io::Write;
            input.write_all(script.as_bytes())
        })
        .expect("a thread");
    let output = child.wait_with_output().expect("psql ends");
    writer.join().expect("the writer ends").expect("psql reads all");
    assert!(output.status.success(), "psql failed");
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    text.lines().map(str::to_owned).collect()
}

fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('\n', "\\n")
}

/// Prints the differing results by case name, and counts them. `accepted` identifies intended differences.
pub fn differences(cases: &[Case], accepted: impl Fn(&Case, &str) -> bool) -> usize {
    assert!(!cases.is_empty(), "there is nothing to compare");
    let theirs = match std::env::var("EXPR_POSTGRES") {
        Ok(connection) => ask(&connection, cases),
        Err(_) => ask(&Postgres::start(&[]).url, cases),
    };
    assert_eq!(theirs.len(), cases.len(), "one answer for each case");
    let mut differences: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (case, theirs) in cases.iter().zip(&theirs) {
        if escaped(&case.ours) != *theirs && !accepted(case, theirs) {
            differences.entry(&case.name).or_default().push(format!(
                "  {}\n    theirs {theirs:.300}\n    ours   {:.300}",
                case.sql,
                escaped(&case.ours)
            ));
        }
    }
    let wrong: usize = differences.values().map(Vec::len).sum();
    for (name, list) in &differences {
        println!("{name}: {} differ", list.len());
        list.iter().take(4).for_each(|line| println!("{line}"));
    }
    println!("{} cases, {wrong} differ", cases.len());
    wrong
}
