//! Recognises a script of SQL, and the system that it is for.

use crate::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    MySql,
    Sqlite,
}

/// How the comments and statements of each system's tools begin. All marks are in upper case.
const OF_MYSQL: &[&str] = &["-- MYSQL DUMP", "-- MARIADB DUMP", "-- PHPMYADMIN", "-- ADMINER", "/*!", "/*M!"];
const OF_SQLITE: &[&str] = &["PRAGMA FOREIGN_KEYS", "BEGIN TRANSACTION;"];
const OF_POSTGRESQL: &[&str] = &["-- POSTGRESQL DATABASE"];

/// The settings that may precede the first statement. A heading such as `Set name` begins like them, so they prove nothing.
const SETTINGS: &[&str] = &["SET ", "USE ", "PRAGMA ", "BEGIN;", "BEGIN WORK", "START TRANSACTION"];

const STATEMENTS: &[&str] = &[
    "CREATE TABLE ",
    "CREATE DATABASE ",
    "CREATE SCHEMA ",
    "DROP TABLE ",
    "DROP DATABASE ",
    "DROP SCHEMA ",
    "DROP VIEW ",
    "ALTER TABLE ",
    "LOCK TABLES ",
    "TRUNCATE TABLE ",
    "DELETE FROM ",
    "INSERT INTO ",
    "INSERT IGNORE ",
    "INSERT OR IGNORE ",
    "INSERT OR REPLACE ",
    "REPLACE INTO ",
];

/// How other statements begin. A heading may begin like them too, so they must also end like a statement.
const COMMANDS: &[&str] = &[
    "ALTER ",
    "ANALYZE ",
    "CALL ",
    "COMMENT ON ",
    "COPY ",
    "CREATE ",
    "DELETE ",
    "DO ",
    "DROP ",
    "GRANT ",
    "INSERT ",
    "MERGE ",
    "RESET ",
    "REVOKE ",
    "SELECT ",
    "TRUNCATE ",
    "UPDATE ",
    "WITH ",
];

/// Syntax that only one of the systems has.
const ONLY_IN_MYSQL: &[&str] = &["AUTO_INCREMENT", "ENGINE=", "ENGINE = ", "FOREIGN_KEY_CHECKS", "SQL_MODE", "USE `"];
const ONLY_IN_SQLITE: &[&str] = &[" AUTOINCREMENT", "WITHOUT ROWID"];

impl Dialect {
    /// The dialect of a file that begins with `start`, if it is SQL. A file whose name says so is never anything else.
    pub(crate) fn of(start: &str, is_named_sql: bool) -> Result<Option<Dialect>, Error> {
        let start = start.to_ascii_uppercase();
        let opening = || std::iter::successors(Some(start.trim_start()), |rest| after_preamble(rest));
        let opens_with = |marks: &[&str]| opening().any(|rest| begins_with(rest, marks));
        let has = |marks: &[&str]| marks.iter().any(|mark| start.contains(mark));
        let problem = match (has(ONLY_IN_MYSQL), has(ONLY_IN_SQLITE)) {
            _ if opens_with(OF_MYSQL) => return Ok(Some(Dialect::MySql)),
            _ if opens_with(OF_SQLITE) => return Ok(Some(Dialect::Sqlite)),
            _ if opens_with(OF_POSTGRESQL) => "it is a dump of PostgreSQL; load it with psql",
            _ if !is_named_sql && !opens_with(STATEMENTS) && !opening().any(is_statement) => return Ok(None),
            (true, false) => return Ok(Some(Dialect::MySql)),
            (false, true) => return Ok(Some(Dialect::Sqlite)),
            _ => "it is SQL of an unknown system; choose with --dialect mysql or --dialect sqlite, or run it with psql",
        };
        Err(Error::Unreadable(problem.to_owned()))
    }
}

fn begins_with(text: &str, marks: &[&str]) -> bool {
    marks.iter().any(|mark| text.starts_with(mark))
}

/// True if the text begins with a statement, or with a comment that is longer than the text. In a table, the first line has
/// separators, and a value directly follows a semicolon.
fn is_statement(text: &str) -> bool {
    if text.starts_with("/*") {
        return !text.contains("*/");
    }
    let Some((statement, rest)) = text.split_once(';') else { return false };
    let may_be_header = statement.split_once(['\r', '\n']).is_some_and(|(first, _)| first.contains([',', '\t', '|']));
    (begins_with(text, COMMANDS) || begins_with(text, SETTINGS))
        && !may_be_header
        && rest.chars().next().is_none_or(char::is_whitespace)
}

/// What follows the comment, the command of psql or the setting at the start of the text.
fn after_preamble(text: &str) -> Option<&str> {
    let end = match () {
        () if text.starts_with("/*") => "*/",
        () if begins_with(text, &["--", "#", "\\"]) => "\n",
        () if text.starts_with(';') || begins_with(text, SETTINGS) => ";",
        () => return None,
    };
    Some(text.split_once(end)?.1.trim_start())
}
