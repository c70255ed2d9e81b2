//! Moves the sequences of existing tables past the values that an import has loaded.

use postgres_protocol::escape::escape_identifier;
use tokio_postgres::{Client, Error};

use super::table::Table;
use crate::connect;

/// Runs after the commit, because `setval` cannot be rolled back. Returns notes for the user.
pub async fn advance(client: &Client, table: &Table) -> Vec<String> {
    let mut notes = Vec::new();
    for column in &table.columns {
        let Some(sequence) = &column.sequence else { continue };
        match advance_one(client, &table.name, &escape_identifier(&column.name), sequence).await {
            Ok(moved) => notes.extend(moved.map(|last| format!("the sequence {sequence} now continues after {last}"))),
            Err(error) => notes.push(format!(
                "the sequence {sequence} may be behind the values of {}; move it with setval: {}",
                column.name,
                connect::describe(&error).0
            )),
        }
    }
    notes
}

/// The names are SQL. Returns the new position, unless the sequence was ahead.
async fn advance_one(client: &Client, table: &str, column: &str, sequence: &str) -> Result<Option<i64>, Error> {
    connect::clear_search_path(client).await?;
    let direction = "SELECT seqincrement > 0 FROM pg_sequence WHERE seqrelid = $1::text::regclass";
    let is_ascending: bool = client.query_one(direction, &[&sequence]).await?.get(0);
    let (extreme, beyond) = if is_ascending { ("max", ">") } else { ("min", "<") };
    let last: Option<i64> =
        client.query_one(&format!("SELECT {extreme}({column})::int8 FROM {table}"), &[]).await?.get(0);
    let set = format!(
        "SELECT setval($1::text::regclass, $2::int8) FROM {sequence}
         WHERE $2::int8 {beyond} last_value OR $2::int8 = last_value AND NOT is_called"
    );
    Ok(client.query_opt(&set, &[&sequence, &last]).await?.map(|row| row.get(0)))
}
