//! The table that a file is imported into.

use import::{Column, Kind, TableColumn};
use postgres_protocol::escape::escape_identifier;
use tokio_postgres::{Client, Error};

/// Resolves the user's name under the user's search path, which it also returns.
const FIND: &str = "SELECT pg_catalog.to_regclass($1)::pg_catalog.oid, pg_catalog.current_setting('search_path')";

/// A domain is read like its base type, which may be another domain.
const COLUMNS: &str = "
    WITH RECURSIVE base(attnum, ty) AS (
        SELECT attnum, atttypid FROM pg_attribute WHERE attrelid = $1::oid AND attnum > 0 AND NOT attisdropped
        UNION ALL
        SELECT base.attnum, t.typbasetype FROM base JOIN pg_type t ON t.oid = base.ty WHERE t.typtype = 'd')
    SELECT a.attname::text, t.typname::text, t.typcategory = 'A',
           a.atthasdef OR a.attidentity <> '', a.attgenerated <> ''
    FROM base JOIN pg_type t ON t.oid = base.ty AND t.typtype <> 'd'
    JOIN pg_attribute a ON a.attrelid = $1::oid AND a.attnum = base.attnum
    ORDER BY a.attnum";

/// `None` if the table does not exist. `table` is SQL.
pub async fn columns(client: &Client, table: &str) -> Result<Option<Vec<TableColumn>>, Error> {
    let column = |row: &tokio_postgres::Row| TableColumn {
        name: row.get(0),
        kind: if row.get(2) { Kind::Array } else { kind_of(row.get(1)) },
        has_default: row.get(3),
        is_generated: row.get(4),
    };
    let found = client.query_one(FIND, &[&table]).await?;
    let (oid, path): (Option<u32>, String) = (found.get(0), found.get(1));
    let Some(oid) = oid else { return Ok(None) };
    crate::connect::clear_search_path(client).await?;
    let columns: Vec<TableColumn> = client.query(COLUMNS, &[&oid]).await?.iter().map(column).collect();
    client.query_one("SELECT pg_catalog.set_config('search_path', $1, false)", &[&path]).await?;
    Ok(Some(columns).filter(|columns| !columns.is_empty()))
}

fn kind_of(type_name: &str) -> Kind {
    match type_name {
        "bool" => Kind::Boolean,
        "int2" | "int4" | "int8" => Kind::Integer,
        "numeric" | "float4" | "float8" => Kind::Numeric,
        "money" => Kind::Money,
        "date" => Kind::Date,
        "timestamp" => Kind::Timestamp,
        "timestamptz" => Kind::TimestampTz,
        "json" | "jsonb" => Kind::Json,
        "bytea" => Kind::Binary,
        _ => Kind::Text,
    }
}

pub fn create_statement(table: &str, columns: &[Column]) -> String {
    let definition = |column: &Column| format!("{} {}", escape_identifier(&column.name), column.sql_type);
    format!("CREATE TABLE {table} ({})", columns.iter().map(definition).collect::<Vec<_>>().join(", "))
}

pub fn copy_statement<'a>(table: &str, columns: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<String> = columns.map(escape_identifier).collect();
    format!("COPY {table} ({}) FROM STDIN (FORMAT csv)", names.join(", "))
}
