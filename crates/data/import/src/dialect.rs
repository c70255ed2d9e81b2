//! Recognises a dump, and the system that wrote it.

use crate::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    MySql,
    Sqlite,
}

impl Dialect {
    /// The dialect of a file that begins with `start`, if it is a dump.
    pub(crate) fn of(start: &str) -> Result<Option<Dialect>, Error> {
        const OF_MYSQL: [&str; 6] = ["-- MySQL dump", "-- MariaDB dump", "-- phpMyAdmin", "-- Adminer", "/*!", "/*M!"];
        const OF_SQLITE: [&str; 2] = ["PRAGMA foreign_keys", "BEGIN TRANSACTION;"];
        const OF_ANY: [&str; 3] = ["CREATE TABLE ", "INSERT INTO ", "DROP TABLE "];
        let is_sql = |line: &&str| !line.starts_with("--") && !line.trim().is_empty();
        let opening = start.lines().take_while(|line| !is_sql(line)).chain(start.lines().find(is_sql));
        let has = |marks: &[&str]| opening.clone().any(|line| marks.iter().any(|mark| line.starts_with(mark)));
        let problem = match () {
            () if has(&OF_MYSQL) => return Ok(Some(Dialect::MySql)),
            () if has(&OF_SQLITE) => return Ok(Some(Dialect::Sqlite)),
            () if has(&["-- PostgreSQL database"]) => "it is a dump of PostgreSQL; load it with psql",
            () if has(&OF_ANY) => "it is SQL of an unknown system; choose with --dialect mysql or --dialect sqlite",
            () => return Ok(None),
        };
        Err(Error::Unreadable(problem.to_owned()))
    }
}
