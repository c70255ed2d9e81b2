//! The further client of `ddl-append`, which creates and drops indexes and columns of the tables of `append`.
//!
//! No transaction may notice: lists are read by primary key, by an index that may be dropped or half built, and by a scan, and
//! are checked as for `append`. After each change, and once more at the end, each index is compared with its table
//! (`checker::index`), and a column that was added must have its default in every row.

use std::time::Duration;

use checker::index;
use rand::Rng;
use rand::rngs::StdRng;

use super::Name;
use crate::session::{READ_ONLY, Session, Stop, number};

/// The default of the column that is added and dropped.
const DEFAULT: u32 = 7;

/// The longest pause between two schema changes. Each change briefly blocks the writers.
const PAUSE_MS_MAX: u64 = 1000;

/// The tables are so small that a cost-based planner would scan them.
const PREFER_INDEXES: &str = "SET enable_seqscan = off";

/// Makes one schema change, which the operations must not notice. Returns the violations that it found.
pub async fn change_schema(session: &Session, rng: &mut StdRng) -> Result<Vec<String>, Stop> {
    tokio::time::sleep(Duration::from_millis(rng.random_range(0..PAUSE_MS_MAX))).await;
    let table = Name::DdlAppend.schema().tables().swap_remove(rng.random_range(0..2));
    let index = if rng.random() { "twin" } else { "again" };
    match rng.random_range(0..4) {
        0 => {
            session.query(&format!("DROP INDEX IF EXISTS {table}_{index}")).await?;
            Ok(Vec::new())
        }
        1 => {
            session.query(&format!("CREATE INDEX IF NOT EXISTS {table}_{index} ON {table} (twin, minor)")).await?;
            compare(session, &table).await
        }
        2 => {
            session.query(&format!("ALTER TABLE {table} DROP COLUMN IF EXISTS extra")).await?;
            Ok(Vec::new())
        }
        _ => {
            let column = format!("extra int NOT NULL DEFAULT {DEFAULT}");
            session.query(&format!("ALTER TABLE {table} ADD COLUMN IF NOT EXISTS {column}")).await?;
            without_default(session, &table).await
        }
    }
}

/// Compares the indexes that exist, and then one specific index.
pub async fn inspect(session: &Session) -> Result<Vec<String>, Stop> {
    session.query(PREFER_INDEXES).await?;
    let mut violations = Vec::new();
    for table in &Name::DdlAppend.schema().tables() {
        violations.extend(compare(session, table).await?);
        session.query(&format!("CREATE INDEX IF NOT EXISTS {table}_twin ON {table} (twin, minor)")).await?;
        session.query(&format!("DROP INDEX IF EXISTS {table}_again")).await?;
        let plan = session.query(&format!("EXPLAIN {}", by_index(table))).await?;
        let uses_index = |line: &Vec<String>| line[0].contains(&format!(" {table}_twin "));
        if !plan.rows.iter().any(uses_index) {
            return Err(Stop::Unexpected(format!("the plan does not use the index under test: {:?}", plan.rows)));
        }
        violations.extend(compare(session, table).await?);
    }
    Ok(violations)
}

/// A query that an index on `twin` covers.
fn by_index(table: &str) -> String {
    format!("SELECT twin, minor FROM {table} WHERE twin >= 0 ORDER BY twin, minor")
}

/// Compares an index with its table at one snapshot: all entries, and the row of each.
async fn compare(session: &Session, table: &str) -> Result<Vec<String>, Stop> {
    session.query(PREFER_INDEXES).await?;
    session.query(READ_ONLY).await?;
    let rows = session.query(&format!("SELECT major, minor, numbers FROM {table} ORDER BY major, minor")).await?.rows;
    let entries = session.query(&by_index(table)).await?.rows;
    let mut found = Vec::new();
    for row in &rows {
        let query = format!("SELECT major, minor, numbers FROM {table} WHERE twin = {} AND minor = {}", row[0], row[1]);
        found.extend(session.query(&query).await?.rows);
    }
    session.query("COMMIT").await?;
    let heads: Vec<Vec<String>> = rows.iter().map(|row| row[..2].to_vec()).collect();
    Ok([index::compare(&heads, &entries), index::compare(&rows, &found)]
        .concat()
        .into_iter()
        .map(|why| format!("{table}: {why}"))
        .collect())
}

/// Checks that every row has the default of the added column.
async fn without_default(session: &Session, table: &str) -> Result<Vec<String>, Stop> {
    let query = format!("SELECT count(*) FROM {table} WHERE extra IS DISTINCT FROM {DEFAULT}");
    let response = session.query(&query).await?;
    let count: u64 = response.rows.first().map_or(Ok(0), |row| number(row, 0))?;
    let violations =
        (count > 0).then(|| format!("{table}: {count} rows lack the default of the column that was added"));
    Ok(violations.into_iter().collect())
}
