//! Sends rows to the server with COPY or INSERT, and finds the rows that it refuses.

use std::path::Path;

use bytes::Bytes;
use futures::SinkExt;
use import::{BadRow, Row, Source};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use postgres_protocol::escape::escape_literal;
use sqlstate::ErrorKind;
use tokio_postgres::error::{DbError, SqlState};
use tokio_postgres::{Client, Error};

use super::bad_rows::BadRows;
use super::generated::GeneratedColumn;
use super::{table, unreadable};
use crate::connect;
use crate::verb::Failure;

/// The size of the rows that one COPY sends.
const BATCH_BYTES: usize = 4 << 20;

/// The number of values that one INSERT sends.
const INSERT_VALUES: usize = 5_000;

/// Loads rows in batches, within an open transaction.
pub struct Loader<'a> {
    client: &'a Client,
    /// The file as the user has named it.
    file: &'a Path,
    source: &'a Source,
    /// Without it, the first bad row fails the import.
    bad_rows: Option<BadRows>,
    bar: ProgressBar,
    /// The table and the columns of the batch, as SQL.
    destination: String,
    /// Policies of that table apply to the user, for whom COPY is therefore refused.
    has_row_security: bool,
    /// The generated columns of that table for which the rows have values.
    pub generated: Vec<GeneratedColumn>,
    batch: Vec<Row>,
    batch_bytes: usize,
    /// Rows that reference a missing row of their own table. That row may come later in the file.
    postponed: Vec<(Row, BadRow)>,
    loaded: u64,
}

impl<'a> Loader<'a> {
    pub fn new(
        client: &'a Client,
        file: &'a Path,
        source: &'a Source,
        bad_rows: Option<&Path>,
    ) -> Result<Self, Failure> {
        let style = ProgressStyle::with_template("{bar:40} {percent:>3}% {bytes_per_sec} {eta}")?;
        let bar = ProgressBar::new(source.length()).with_style(style).with_finish(ProgressFinish::AndClear);
        let (bad_rows, destination, batch) = (bad_rows.map(BadRows::create).transpose()?, String::new(), Vec::new());
        Ok(Loader {
            client,
            file,
            source,
            bad_rows,
            bar,
            destination,
            has_row_security: false,
            generated: Vec::new(),
            batch,
            batch_bytes: 0,
            postponed: Vec::new(),
            loaded: 0,
        })
    }

    pub fn unreadable(&self, error: impl std::fmt::Display) -> Failure {
        unreadable(self.file, error)
    }

    /// Sets the table and the columns for the rows that follow. `name` is SQL.
    pub async fn switch_to<'c>(&mut self, name: &str, columns: impl Iterator<Item = &'c str>) -> Result<(), Failure> {
        self.flush().await?;
        let is_active = self.client.query_one("SELECT pg_catalog.row_security_active($1::text)", &[&name]).await;
        self.has_row_security = is_active.map_err(|error| connect::describe(&error))?.get(0);
        self.destination = table::destination(name, columns);
        Ok(())
    }

    pub async fn add(&mut self, row: Result<Row, BadRow>) -> Result<(), Failure> {
        match row {
            Ok(row) => {
                self.batch_bytes += row.raw.len() + size_of_val(&row.values[..]);
                self.batch.push(row);
            }
            Err(row) => self.reject(&row)?,
        }
        if self.batch_bytes >= BATCH_BYTES { self.send().await } else { Ok(()) }
    }

    /// Sends the batch, and retries the postponed rows for as long as that loads any of them.
    pub async fn flush(&mut self) -> Result<(), Failure> {
        self.send().await?;
        while !self.postponed.is_empty() {
            let loaded = self.loaded;
            // In reverse order, a chain of references to later rows needs only one pass.
            self.batch = std::mem::take(&mut self.postponed).into_iter().rev().map(|(row, _)| row).collect();
            self.send().await?;
            if self.loaded == loaded {
                let mut orphans = std::mem::take(&mut self.postponed);
                orphans.sort_by_key(|(row, _)| row.line);
                orphans.iter().try_for_each(|(_, bad)| self.reject(bad))?;
            }
        }
        Ok(())
    }

    /// Sends the batch. One that fails is halved until the bad rows are single.
    async fn send(&mut self) -> Result<(), Failure> {
        let batch = std::mem::take(&mut self.batch);
        let mut pending = vec![&batch[..]];
        while let Some(rows) = pending.pop().filter(|rows| !rows.is_empty()) {
            match (self.copy_or_roll_back(rows).await, rows) {
                (Ok(count), _) => {
                    for column in &self.generated {
                        column.check(self.client, rows).await.map_err(|problem| self.unreadable(problem))?;
                    }
                    self.loaded += count;
                }
                (Err(ref error), [row]) if let Some(error) = about_a_row(error) => {
                    if references_own_table(error) {
                        self.postponed.push((row.clone(), bad_row(row, error)));
                    } else {
                        self.reject(&bad_row(row, error))?;
                    }
                }
                (Err(error), _) if about_a_row(&error).is_some() => {
                    let (first, second) = rows.split_at(rows.len() / 2);
                    pending.extend([second, first]);
                }
                (Err(error), _) => return Err(connect::describe(&error)),
            }
        }
        self.batch_bytes = 0;
        self.bar.set_position(self.source.position());
        Ok(())
    }

    /// The number of rows that were loaded, and the complete list of those that were skipped.
    pub fn finish(mut self) -> Result<(u64, Option<BadRows>), Failure> {
        if let Some(bad_rows) = &mut self.bad_rows {
            bad_rows.flush()?;
        }
        Ok((self.loaded, self.bad_rows))
    }

    fn reject(&mut self, row: &BadRow) -> Result<(), Failure> {
        let advice = "Nothing was loaded. Correct the row, or see --skip-bad-rows, --null and --text";
        match &mut self.bad_rows {
            Some(file) => file.add(row),
            None => Err(self.unreadable(format_args!("{row}. {advice}"))),
        }
    }

    async fn copy_or_roll_back(&self, rows: &[Row]) -> Result<u64, Error> {
        self.client.batch_execute("SAVEPOINT batch").await?;
        let needs_defaults = rows.iter().any(|row| !row.defaults.is_empty());
        let copied =
            if needs_defaults || self.has_row_security { self.insert(rows).await } else { self.copy(rows).await };
        let end = if copied.is_ok() { "RELEASE batch" } else { "ROLLBACK TO batch; RELEASE batch" };
        let ended = self.client.batch_execute(end).await;
        copied.and_then(|count| ended.map(|()| count))
    }

    /// COPY cannot ask for the default of a column in only some of its rows.
    async fn insert(&self, rows: &[Row]) -> Result<u64, Error> {
        let tuple = |row: &Row| {
            let literal = |value: &Option<String>| value.as_deref().map_or("NULL".to_owned(), escape_literal);
            let mut values: Vec<String> = row.values.iter().map(literal).collect();
            row.defaults.iter().for_each(|position| values[*position] = "DEFAULT".to_owned());
            format!("({})", values.join(","))
        };
        let mut count = 0;
        for rows in rows.chunks(INSERT_VALUES.div_ceil(rows[0].values.len())) {
            let tuples = rows.iter().map(tuple).collect::<Vec<_>>().join(",");
            let insert = format!("INSERT INTO {} OVERRIDING SYSTEM VALUE VALUES {tuples}", self.destination);
            count += self.client.execute(&insert, &[]).await?;
        }
        Ok(count)
    }

    async fn copy(&self, rows: &[Row]) -> Result<u64, Error> {
        let mut data = String::new();
        for row in rows {
            for (position, value) in row.values.iter().enumerate() {
                data.extend((position > 0).then_some(','));
                match value {
                    Some(text) if text.contains('"') => data.extend(["\"", &text.replace('"', "\"\""), "\""]),
                    Some(text) => data.extend(["\"", text, "\""]),
                    None => {}
                }
            }
            data.push('\n');
        }
        let copy = format!("COPY {} FROM STDIN (FORMAT csv)", self.destination);
        let mut sink = std::pin::pin!(self.client.copy_in(&copy).await?);
        sink.send(Bytes::from(data)).await?;
        sink.finish().await
    }
}

/// The error, if the server has refused a row. The violation of a policy has the code of a missing privilege.
fn about_a_row(error: &Error) -> Option<&DbError> {
    let is_of_policy = |error: &DbError| error.message().starts_with("new row violates row-level security policy");
    // PostGIS gives malformed input no SQLSTATE of its own.
    let is_of_input = |error: &DbError| {
        *error.code() == SqlState::INTERNAL_ERROR && error.where_().is_some_and(|it| it.contains(", column "))
    };
    error
        .as_db_error()
        .filter(|error| ErrorKind::of(error.code().code()).refuses_row() || is_of_policy(error) || is_of_input(error))
}

/// True for the violation of a foreign key from a table to itself. Only the detail names the referenced table.
fn references_own_table(error: &DbError) -> bool {
    let (Some(table), Some(detail)) = (error.table(), error.detail()) else { return false };
    *error.code() == SqlState::FOREIGN_KEY_VIOLATION && detail.ends_with(&format!("in table \"{table}\"."))
}

fn bad_row(row: &Row, error: &DbError) -> BadRow {
    // The context of a conversion error is `COPY t, line 1, column c: "value"`.
    let in_context = || Some(error.where_()?.split_once(", column ")?.1.split(':').next()?.to_owned());
    let column = error.column().map(str::to_owned).or_else(in_context);
    BadRow { line: row.line, column, problem: problem_of(error), raw: row.raw.clone() }
}

pub fn problem_of(error: &DbError) -> String {
    let problem = error.detail().map_or(error.message().to_owned(), |detail| format!("{}: {detail}", error.message()));
    problem.trim_end_matches('.').to_owned()
}
