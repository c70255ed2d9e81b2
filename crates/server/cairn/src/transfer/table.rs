//! The table that a file is imported into.

use import::{BaseType, Column, Kind, Parts, Shape, TableColumn};
use postgres_protocol::escape::escape_identifier;
use tokio_postgres::types::{self, Type};
use tokio_postgres::{Client, Error};

use crate::verb::Failure;

/// Resolves the user's name under the user's search path, which it also returns.
const FIND: &str = "SELECT pg_catalog.to_regclass($1)::pg_catalog.oid, pg_catalog.current_setting('search_path')";

/// A domain is read like its base type, which may be another domain.
const COLUMNS: &str = "
    WITH RECURSIVE base(attnum, ty, typmod) AS (
        SELECT attnum, atttypid, atttypmod FROM pg_attribute WHERE attrelid = $1::oid AND attnum > 0 AND NOT attisdropped
        UNION ALL
        SELECT base.attnum, t.typbasetype, t.typtypmod FROM base JOIN pg_type t ON t.oid = base.ty WHERE t.typtype = 'd')
    SELECT a.attname::text, t.typname::text, t.oid, a.attrelid::regclass::text,
           a.atthasdef OR a.attidentity <> '' OR own.typdefault IS NOT NULL, a.attgenerated <> '',
           CASE WHEN a.attidentity <> '' THEN pg_get_serial_sequence(a.attrelid::regclass::text, a.attname::text) END,
           pg_get_expr(d.adbin, d.adrelid),
           nullif(base.typmod, -1), format_type(a.atttypid, a.atttypmod)
    FROM base JOIN pg_type t ON t.oid = base.ty AND t.typtype <> 'd'
    JOIN pg_attribute a ON a.attrelid = $1::oid AND a.attnum = base.attnum
    JOIN pg_type own ON own.oid = a.atttypid
    LEFT JOIN pg_attrdef d ON d.adrelid = $1::oid AND d.adnum = a.attnum
    ORDER BY a.attnum";

/// The modifiers of the fields of a composite type, or that of the base of a domain.
const INNER_MODIFIERS: &str = "
    SELECT nullif(coalesce(atttypmod, typtypmod), -1)
    FROM pg_type t LEFT JOIN pg_attribute ON attrelid = typrelid AND attnum > 0 AND NOT attisdropped
    WHERE t.oid = $1::oid ORDER BY attnum";

pub struct Table {
    /// As SQL, with its schema.
    pub name: String,
    pub columns: Vec<TableColumn>,
}

/// `None` if the table does not exist. `table` is SQL.
pub async fn find(client: &Client, table: &str) -> Result<Option<Table>, Error> {
    let found = client.query_one(FIND, &[&table]).await?;
    let (oid, path): (Option<u32>, String) = (found.get(0), found.get(1));
    let Some(oid) = oid else { return Ok(None) };
    crate::connect::clear_search_path(client).await?;
    let (rows, mut columns) = (client.query(COLUMNS, &[&oid]).await?, Vec::new());
    for row in &rows {
        columns.push(column(client, row).await?);
    }
    client.query_one("SELECT pg_catalog.set_config('search_path', $1, false)", &[&path]).await?;
    Ok(rows.first().map(|row| Table { name: row.get(3), columns }))
}

async fn column(client: &Client, row: &tokio_postgres::Row) -> Result<TableColumn, Error> {
    let (type_name, oid): (&str, u32) = (row.get(1), row.get(2));
    let ty = match Type::from_oid(oid) {
        Some(ty) => Some(ty),
        None => {
            // The client library looks up the structure of a parameter's type.
            let ty = Type::new(type_name.to_owned(), oid, types::Kind::Simple, String::new());
            client.prepare_typed("SELECT $1", &[ty]).await?.params().first().cloned()
        }
    };
    let shape = ty.as_ref().map(shape_of).unwrap_or_default();
    // The text forms of int2vector and oidvector are not those of arrays.
    let kind = if matches!(shape, Shape::Array(_)) && type_name.starts_with('_') {
        Kind::Array
    } else {
        Kind::of_type(type_name)
    };
    let sequence = row.get::<_, Option<String>>(6).or_else(|| sequence_of(row.get::<_, Option<&str>>(7)?));
    let base = match &ty {
        Some(ty) => base_type(client, ty, row.get(8)).await?,
        None => BaseType { name: type_name.to_owned(), modifier: row.get(8), parts: None },
    };
    Ok(TableColumn {
        name: row.get(0),
        kind,
        shape,
        has_zone: ty.as_ref().is_some_and(has_zone),
        sql_type: row.get(9),
        base,
        has_default: row.get(4),
        generation: row.get::<_, Option<String>>(7).filter(|_| row.get(5)),
        sequence,
    })
}

/// The modifier of an array applies to its elements.
async fn base_type(client: &Client, ty: &Type, modifier: Option<i32>) -> Result<BaseType, Error> {
    use types::Kind::{Array, Composite, Domain, Multirange, Range};
    let inner = |ty, modifier| Box::pin(base_type(client, ty, modifier));
    let parts = match ty.kind() {
        Array(element) => Some(Parts::Elements(Box::new(inner(element, modifier).await?))),
        Range(bound) | Multirange(bound) => Some(Parts::Bounds(Box::new(inner(bound, None).await?))),
        Domain(base) => return inner(base, client.query_one(INNER_MODIFIERS, &[&ty.oid()]).await?.get(0)).await,
        Composite(fields) => {
            let mut types = Vec::new();
            for (field, row) in fields.iter().zip(client.query(INNER_MODIFIERS, &[&ty.oid()]).await?) {
                types.push(inner(field.type_(), row.get(0)).await?);
            }
            Some(Parts::Fields(types))
        }
        _ => None,
    };
    Ok(BaseType { name: ty.name().to_owned(), modifier, parts })
}

/// The sequence of a default that is only a call of `nextval`.
fn sequence_of(default: &str) -> Option<String> {
    let name = default.strip_prefix("nextval('")?.strip_suffix("'::regclass)")?;
    (!name.replace("''", "").contains('\'')).then(|| name.replace("''", "'"))
}

pub fn shape_of(ty: &Type) -> Shape {
    match (ty.kind(), ty.name()) {
        (types::Kind::Domain(base), _) => shape_of(base),
        (types::Kind::Array(element), _) => Shape::Array(Box::new(shape_of(element))),
        (types::Kind::Composite(fields), _) => {
            Shape::Composite(fields.iter().map(|field| (field.name().to_owned(), shape_of(field.type_()))).collect())
        }
        (types::Kind::Simple, "bool") => Shape::Boolean,
        (types::Kind::Simple, "timestamp" | "timestamptz") => Shape::Timestamp,
        (types::Kind::Simple, "bytea") => Shape::Bytes,
        (types::Kind::Simple, "json" | "jsonb") => Shape::Json,
        (types::Kind::Simple, "hstore") => Shape::Hstore,
        (types::Kind::Simple, "box") => Shape::Box,
        (types::Kind::Simple, "geometry" | "geography") => Shape::Spatial,
        _ => Shape::Scalar,
    }
}

fn has_zone(ty: &Type) -> bool {
    use types::Kind::{Array, Composite, Domain, Multirange, Range};
    match ty.kind() {
        Array(inner) | Domain(inner) | Multirange(inner) | Range(inner) => has_zone(inner),
        Composite(fields) => fields.iter().any(|field| has_zone(field.type_())),
        _ => *ty == Type::TIMETZ || *ty == Type::TIMESTAMPTZ,
    }
}

/// A format that identifies values by name would lose one of two columns with the same name.
pub fn require_distinct_names(columns: &[tokio_postgres::Column]) -> Result<(), Failure> {
    let mut names = std::collections::BTreeSet::new();
    match columns.iter().map(tokio_postgres::Column::name).find(|name| !names.insert(*name)) {
        Some(name) => Err(Failure::new(format!("two columns are named {name}; rename one with AS"))),
        None => Ok(()),
    }
}

pub fn create_statement(table: &str, columns: &[Column]) -> String {
    let definition = |column: &Column| format!("{} {}", escape_identifier(&column.name), column.sql_type);
    let is_spatial = columns.iter().any(|column| column.sql_type.starts_with("geo"));
    let extension = if is_spatial { "CREATE EXTENSION IF NOT EXISTS postgis; " } else { "" };
    format!("{extension}CREATE TABLE {table} ({})", columns.iter().map(definition).collect::<Vec<_>>().join(", "))
}

/// The table and its columns, as COPY and INSERT name them.
pub fn destination<'a>(table: &str, columns: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<String> = columns.map(escape_identifier).collect();
    format!("{table} ({})", names.join(", "))
}
