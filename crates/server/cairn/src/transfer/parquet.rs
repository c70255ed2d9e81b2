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
    let mut columns: Vec<ExportColumn> = Vec::new();
    for column in statement.columns() {
        if columns.iter().any(|earlier| earlier.name == column.name()) {
            return Err(Failure::new(format!("two columns are named {}; rename one with AS", column.name())));
        }
        columns.push(export_column(column));
    }
    let is_unbounded =
        |(it, column): &(&mut ExportColumn, &Column)| it.ty == ExportType::Text && *column.type_() == Type::NUMERIC;
    let unbounded = columns.iter_mut().zip(statement.columns()).filter(is_unbounded).map(|(column, _)| column);
    measure_decimals(client, query, unbounded.collect()).await?;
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

/// A decimal of Parquet has a fixed scale, which a plain `numeric` gets from its values. It stays text if they do not fit.
async fn measure_decimals(client: &Client, query: &str, columns: Vec<&mut ExportColumn>) -> Result<(), Failure> {
    if columns.is_empty() {
        return Ok(());
    }
    let measures = |column: &&mut ExportColumn| {
        let name = escape_identifier(&column.name);
        format!("max(scale({name})), trunc(max(abs({name})))::text")
    };
    let list = columns.iter().map(measures).collect::<Vec<_>>().join(", ");
    let measured = client.query_one(&format!("SELECT {list} FROM ({query}) AS measured"), &[]).await;
    let measured = measured.map_err(|error| connect::describe(&error))?;
    for (position, column) in columns.into_iter().enumerate() {
        let scale = measured.get::<_, Option<i32>>(2 * position).unwrap_or(0);
        let largest = measured.get::<_, Option<&str>>(2 * position + 1).unwrap_or("0");
        if largest.bytes().all(|byte| byte.is_ascii_digit())
            && largest.len() as i32 + scale <= ExportType::PRECISION_MAX
        {
            column.ty = decimal(ExportType::PRECISION_MAX, scale);
        } else {
            eprintln!("note: column {} is written as text, because a decimal cannot hold its values", column.name);
        }
    }
    Ok(())
}
