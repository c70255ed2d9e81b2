//! Exports the result of a query as Parquet.

use std::io::Write;

use futures::TryStreamExt;
use import::{ExportColumn, ExportType, ParquetWriter};
use postgres_protocol::escape::escape_identifier;
use tokio_postgres::types::{Kind, Type};
use tokio_postgres::{Client, Column, SimpleQueryMessage};

use crate::connect;
use crate::verb::Failure;

/// The header of a type modifier, as in PostgreSQL.
const MODIFIER_OFFSET: i32 = 4;

/// Returns the number of rows.
pub async fn write(client: &Client, query: &str, out: impl Write + Send) -> Result<u64, Failure> {
    let describe = |error| connect::describe(&error);
    // The query may run twice, and must then see the same rows.
    client.batch_execute("SET TIME ZONE 'UTC'; BEGIN ISOLATION LEVEL REPEATABLE READ").await.map_err(describe)?;
    let statement = client.prepare(query).await.map_err(describe)?;
    super::table::require_distinct_names(statement.columns())?;
    let mut columns: Vec<ExportColumn> = statement.columns().iter().map(export_column).collect();
    fit_to_values(client, query, &mut columns, statement.columns()).await?;
    let (mut writer, mut count) = (ParquetWriter::new(out, columns)?, 0);
    let mut messages = std::pin::pin!(client.simple_query_raw(query).await.map_err(describe)?);
    while let Some(message) = messages.try_next().await.map_err(describe)? {
        if let SimpleQueryMessage::Row(row) = message {
            writer.write((0..row.len()).map(|at| row.get(at)))?;
            count += 1;
        }
    }
    writer.finish()?;
    Ok(count)
}

fn export_column(column: &Column) -> ExportColumn {
    let (ty, is_array) = match column.type_().kind() {
        // The elements of an array of boxes are separated by semicolons.
        Kind::Array(element) if *element != Type::BOX && column.type_().name().starts_with('_') => (element, true),
        _ => (column.type_(), false),
    };
    let ty = match *ty {
        Type::BOOL => ExportType::Boolean,
        Type::INT2 => ExportType::Int2,
        Type::INT4 => ExportType::Int4,
        Type::INT8 => ExportType::Int8,
        Type::FLOAT4 => ExportType::Float4,
        Type::FLOAT8 => ExportType::Float8,
        Type::NUMERIC if column.type_modifier() >= MODIFIER_OFFSET => {
            let modifier = column.type_modifier() - MODIFIER_OFFSET;
            decimal(modifier >> 16, modifier & 0xffff)
        }
        Type::DATE => ExportType::Date,
        Type::TIME => ExportType::Time,
        Type::TIMESTAMP => ExportType::Timestamp,
        Type::TIMESTAMPTZ => ExportType::TimestampTz,
        Type::UUID => ExportType::Uuid,
        Type::BYTEA => ExportType::Bytes,
        Type::JSON | Type::JSONB => ExportType::Json,
        _ => ExportType::Text,
    };
    ExportColumn { name: column.name().to_owned(), ty, is_array }
}

fn decimal(precision: i32, scale: i32) -> ExportType {
    let fits = scale <= precision && precision <= ExportType::PRECISION_MAX;
    if fits { ExportType::Decimal { precision, scale } } else { ExportType::Text }
}

/// Runs the query once more if a column's type in Parquet depends on its values. A column whose values do not fit is text.
async fn fit_to_values(
    client: &Client,
    query: &str,
    columns: &mut [ExportColumn],
    described: &[Column],
) -> Result<(), Failure> {
    let (mut measures, mut measured) = (Vec::new(), Vec::new());
    for (column, described) in columns.iter_mut().zip(described) {
        let is_unbounded = column.ty == ExportType::Text && *described.type_() == Type::NUMERIC;
        if let Some(measure) = if is_unbounded { Some(scale_measure(column)) } else { fit_measure(column) } {
            measures.push(measure);
            measured.push((column, is_unbounded));
        }
    }
    if measures.is_empty() {
        return Ok(());
    }
    let row = client.query_one(&format!("SELECT {} FROM ({query}) AS measured", measures.join(", ")), &[]).await;
    let row = row.map_err(|error| connect::describe(&error))?;
    for (position, (column, is_unbounded)) in measured.into_iter().enumerate() {
        match row.get::<_, Option<i32>>(position) {
            Some(scale) if is_unbounded => column.ty = decimal(ExportType::PRECISION_MAX, scale),
            Some(_) => {}
            None => {
                eprintln!(
                    "note: column {} is written as text, because Parquet has no type for its values",
                    column.name
                );
                (column.ty, column.is_array) = (ExportType::Text, false);
            }
        }
    }
    Ok(())
}

/// An aggregate for a plain `numeric`: the scale of a decimal that holds all its values, or NULL if there is none.
fn scale_measure(column: &ExportColumn) -> String {
    let (name, digits) = (escape_identifier(&column.name), ExportType::PRECISION_MAX);
    let scale = format!("coalesce(pg_catalog.max(pg_catalog.scale({name})), 0)");
    let largest = format!("coalesce(pg_catalog.trunc(pg_catalog.max(pg_catalog.abs({name}))), 0)");
    format!(
        "CASE WHEN {largest} < 'Infinity' AND pg_catalog.length({largest}::text) + {scale} <= {digits} THEN {scale} END"
    )
}

/// An aggregate that is NULL if a value does not fit the column's type. `None` if every value does.
fn fit_measure(column: &ExportColumn) -> Option<String> {
    let name = escape_identifier(&column.name);
    let of_value = match (column.ty, column.is_array) {
        (ExportType::Decimal { .. }, false) => Some(format!("{name} = 'NaN'")),
        (ExportType::Decimal { .. }, true) => Some(format!("'NaN' = ANY ({name})")),
        // Parquet counts microseconds from 1970, and so ends 30 years before PostgreSQL does.
        (ExportType::Timestamp | ExportType::TimestampTz, false) => {
            Some(format!("{name} >= '294200-01-01' AND {name} < 'infinity'"))
        }
        (ExportType::Timestamp | ExportType::TimestampTz, true) => Some(format!("{name}::text LIKE '%\"2942__-%'")),
        _ => None,
    };
    let of_array = column
        .is_array
        .then(|| format!("pg_catalog.array_ndims({name}) > 1 OR pg_catalog.array_lower({name}, 1) <> 1"));
    let misfit = of_value.into_iter().chain(of_array).reduce(|first, second| format!("{first} OR {second}"))?;
    Some(format!("CASE WHEN pg_catalog.bool_or({misfit}) IS NOT TRUE THEN 0 END"))
}
