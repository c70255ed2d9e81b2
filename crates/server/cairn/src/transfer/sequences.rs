//! Moves the sequences of existing tables past the values that an import has loaded.

use std::collections::BTreeSet;

use postgres_protocol::escape::escape_identifier;
use tokio_postgres::{Client, Error};

use super::table::{self, Table};
use crate::connect;

const ANCESTORS: &str =
    "SELECT relid::text FROM pg_partition_ancestors($1::text::regclass) WHERE relid <> $1::text::regclass";

/// Runs after the commit, because `setval` cannot be rolled back. Returns notes for the user.
pub async fn advance(client: &Client, table: &Table) -> Vec<String> {
    let mut notes = Vec::new();
    let ancestors = ancestors(client, table).await.unwrap_or_else(|error| {
        let why = connect::describe(&error).0;
        notes.push(format!("the sequences of the parents of {} may be behind its values: {why}", table.name));
        Vec::new()
    });
    let mut seen = BTreeSet::new();
    for column in table.columns.iter().chain(ancestors.iter().flat_map(|ancestor| &ancestor.columns)) {
        let Some(sequence) = &column.sequence else { continue };
        if !seen.insert((&column.name, sequence)) {
            continue;
        }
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

/// The partitioned tables above a partition. Their sequences fill its rows too.
async fn ancestors(client: &Client, partition: &Table) -> Result<Vec<Table>, Error> {
    connect::clear_search_path(client).await?;
    let mut ancestors = Vec::new();
    for row in client.query(ANCESTORS, &[&partition.name]).await? {
        ancestors.extend(table::find(client, row.get::<_, &str>(0)).await?);
    }
    Ok(ancestors)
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
