//! Finds the tables and values that would stop the copy.

use std::collections::BTreeMap;

use sqlstate::ErrorKind;
use tokio_postgres::error::SqlState;

use crate::peer::Peer;
use crate::verb::Failure;

/// Reads a table as the copy will. Returns why that fails, and the remedy. `table` is SQL.
///
/// No row is read, unless the source's encoding has bytes without a counterpart in UTF-8.
pub async fn try_to_read(source: &Peer, encoding: &str, table: &str) -> Result<Option<String>, Failure> {
    let query = match encoding {
        "UTF8" | "LATIN1" => format!("SELECT * FROM ONLY {table} LIMIT 0"),
        _ => format!("SELECT count(convert_to(ROW(t.*)::text, 'UTF8')) FROM ONLY {table} t"),
    };
    let Err(error) = source.try_run(&query).await else { return Ok(None) };
    let Some(refusal) = error.as_db_error() else { return Err(source.failure(&error)) };
    let remedy = match ErrorKind::of(refusal.code().code()) {
        ErrorKind::Privilege if refusal.message().contains("row-level security") => "give the user of --from BYPASSRLS",
        ErrorKind::Privilege => "give the user of --from SELECT on the table, and BYPASSRLS if it has row security",
        ErrorKind::Data => "correct the values that cannot be converted to UTF-8",
        _ => return Err(source.failure(&error)),
    };
    Ok(Some(format!("{}; {remedy}", refusal.message())))
}

/// Cairn accepts a column of a type such as `pg_ndistinct`, but no value of it.
///
/// Returns the reason for each table of the source that has such values, by its name as SQL. `relations` lists
/// the tables as `c`.
pub async fn tables(source: &Peer, target: &Peer, relations: &str) -> Result<BTreeMap<String, String>, Failure> {
    // The built-in types of each column, also within domains, arrays and composite types.
    let query = format!(
        "WITH RECURSIVE used (sql_name, attname, type) AS (
             SELECT sql_name, attname, atttypid FROM {relations} JOIN pg_attribute ON attrelid = c.oid
             WHERE relkind = 'r' AND attnum > 0
             UNION SELECT sql_name, used.attname, part FROM used JOIN pg_type t ON t.oid = type, LATERAL (
                 VALUES (typbasetype), (typelem)
                 UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0) parts (part))
         SELECT quote_ident(typname), sql_name, quote_ident(attname) FROM used JOIN pg_type t ON t.oid = type
         WHERE typnamespace = 'pg_catalog'::regnamespace AND typtype = 'b' AND typcategory <> 'A' ORDER BY 1, 2, 3"
    );
    let (columns, mut reasons) = (source.rows::<3>(&query).await?, BTreeMap::new());
    for of_type in columns.chunk_by(|a, b| a[0] == b[0]) {
        let outcome = target.try_run(&format!("SELECT ''::pg_catalog.{}", of_type[0][0])).await;
        if !outcome.is_err_and(|error| error.code() == Some(&SqlState::FEATURE_NOT_SUPPORTED)) {
            continue;
        }
        for [ty, table, column] in of_type {
            let any_value = format!("SELECT 1 FROM ONLY {table} WHERE NOT {column} IS NULL LIMIT 1");
            if !source.value(&any_value).await?.is_empty() {
                reasons.insert(table.clone(), format!("column {column} has values of the unsupported type {ty}"));
            }
        }
    }
    Ok(reasons)
}
