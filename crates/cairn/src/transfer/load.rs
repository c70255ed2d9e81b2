//! Sends rows to the server with COPY, and finds the rows that it refuses.

use bytes::Bytes;
use futures::SinkExt;
use import::{BadRow, Row};
use tokio_postgres::error::DbError;
use tokio_postgres::{Client, Error};

use crate::{Failure, connect};

/// Loads batches within an open transaction.
pub struct Loader<'a> {
    pub client: &'a Client,
    /// The COPY statement.
    pub copy: String,
}

impl Loader<'_> {
    /// Returns the number of rows loaded. A batch that fails is halved until `on_bad_row` can be given single rows.
    pub async fn load(
        &self,
        rows: &[Row],
        on_bad_row: &mut impl FnMut(BadRow) -> Result<(), Failure>,
    ) -> Result<u64, Failure> {
        let (mut pending, mut loaded) = (vec![rows], 0);
        while let Some(rows) = pending.pop() {
            let error = match self.copy_or_roll_back(rows).await {
                Ok(count) => {
                    loaded += count;
                    continue;
                }
                Err(error) => error,
            };
            match (error.as_db_error().filter(|error| is_about_a_row(error)), rows) {
                (None, _) | (_, []) => return Err(connect::describe(&error)),
                (Some(error), [row]) => on_bad_row(bad_row(row, error))?,
                (Some(_), _) => {
                    let (first, second) = rows.split_at(rows.len() / 2);
                    pending.extend([second, first]);
                }
            }
        }
        Ok(loaded)
    }

    async fn copy_or_roll_back(&self, rows: &[Row]) -> Result<u64, Error> {
        self.client.batch_execute("SAVEPOINT batch").await?;
        let copied = self.copy(rows).await;
        let end = if copied.is_ok() { "RELEASE batch" } else { "ROLLBACK TO batch; RELEASE batch" };
        let ended = self.client.batch_execute(end).await;
        copied.and_then(|count| ended.map(|()| count))
    }

    async fn copy(&self, rows: &[Row]) -> Result<u64, Error> {
        let mut data = String::new();
        for row in rows {
            let quoted = |value: &Option<String>| value.as_ref().map(|it| format!("\"{}\"", it.replace('"', "\"\"")));
            data += &row.values.iter().map(|value| quoted(value).unwrap_or_default()).collect::<Vec<_>>().join(",");
            data.push('\n');
        }
        let mut sink = std::pin::pin!(self.client.copy_in(&self.copy).await?);
        sink.send(Bytes::from(data)).await?;
        sink.finish().await
    }
}

/// A data exception, a violated constraint, or an exception that a trigger has raised.
fn is_about_a_row(error: &DbError) -> bool {
    ["22", "23", "P0"].iter().any(|class| error.code().code().starts_with(class))
}

fn bad_row(row: &Row, error: &DbError) -> BadRow {
    // The context of a conversion error is `COPY t, line 1, column c: "value"`.
    let in_context = || Some(error.where_()?.split_once(", column ")?.1.split(':').next()?.to_owned());
    let column = error.column().map(str::to_owned).or_else(in_context);
    let problem = error.detail().map_or(error.message().to_owned(), |detail| format!("{}: {detail}", error.message()));
    BadRow { line: row.line, column, problem: problem.trim_end_matches('.').to_owned(), raw: row.raw.clone() }
}
