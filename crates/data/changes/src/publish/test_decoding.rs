//! The output plugin `test_decoding`: the changes of all tables of a database, as text. It is the default of `pg_recvlogical`.

use std::fmt::Write;
use std::sync::Arc;

use catalog::quote::quote_ident;
use catalog::{Catalog, Table};
use executor::change_notes::LogicalMessage;
use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, EvalContext, Oid, Row, SqlType};

use super::plugin::{Messages, Origin, Plugin, PluginOptions, commit_time, flag, needs_old_row, xid};
use crate::stream::{Selection, TextStyle, Truncated};

struct Database(Oid);

impl Selection for Database {
    fn tables(&self, catalog: &Catalog) -> SqlResult<Vec<Table>> {
        Ok(catalog.relations(self.0).into_iter().filter(|table| table.is_publishable()).cloned().collect())
    }

    fn notes(&self) -> Option<Oid> {
        Some(self.0)
    }
}

pub(super) struct TestDecoding {
    database: Oid,
    style: TextStyle,
    includes_xids: bool,
    includes_timestamp: bool,
}

impl TestDecoding {
    pub fn new(database: Oid, options: &PluginOptions, style: TextStyle) -> SqlResult<TestDecoding> {
        let mut plugin = TestDecoding { database, style, includes_xids: true, includes_timestamp: false };
        let invalid = |message: String| SqlError::invalid_parameter(message);
        for (name, value) in options {
            let text = value.as_deref().unwrap_or("(null)");
            let malformed = || invalid(format!("could not parse value \"{text}\" for parameter \"{name}\""));
            let is_on = || flag(value.as_deref()).ok_or_else(malformed);
            match name.as_str() {
                "include-xids" => plugin.includes_xids = is_on()?,
                "include-timestamp" => plugin.includes_timestamp = is_on()?,
                // The option has no effect, because a stream has no empty transactions.
                "skip-empty-xacts" => is_on().map(drop)?,
                _ => return Err(invalid(format!("option \"{name}\" = \"{text}\" is unknown"))),
            }
        }
        Ok(plugin)
    }

    fn with_xid(&self, word: &str, at: Timestamp) -> String {
        if self.includes_xids { format!("{word} {}", xid(at)) } else { word.to_owned() }
    }
}

impl Plugin for TestDecoding {
    fn selection(&self) -> Arc<dyn Selection> {
        Arc::new(Database(self.database))
    }

    fn is_binary(&self) -> bool {
        false
    }

    fn begin(&self, at: Timestamp) -> Vec<u8> {
        self.with_xid("BEGIN", at).into_bytes()
    }

    fn commit(&mut self, at: Timestamp) -> Vec<u8> {
        let mut line = self.with_xid("COMMIT", at);
        if self.includes_timestamp {
            line += &format!(" (at {})", commit_time(at, &self.style));
        }
        line.into_bytes()
    }

    fn row(
        &mut self,
        Origin { catalog, .. }: Origin<'_>,
        table: &Table,
        old: Option<&Row>,
        new: Option<&Row>,
        _is_split: bool,
    ) -> SqlResult<Messages> {
        let change = self.style.with_context(catalog, self.database, |ctx| -> SqlResult<String> {
            let (key, whole) = (|row| tuple(table, row, true, ctx), |row| tuple(table, row, false, ctx));
            Ok(match (old, new) {
                (Some(old), Some(new)) if needs_old_row(table, old, new) => {
                    format!("UPDATE: old-key:{} new-tuple:{}", key(old)?, whole(new)?)
                }
                (Some(_), Some(new)) => format!("UPDATE:{}", whole(new)?),
                (None, Some(new)) => format!("INSERT:{}", whole(new)?),
                (Some(old), None) if table.has_identity() => format!("DELETE:{}", key(old)?),
                (_, None) => "DELETE: (no-tuple-data)".to_owned(),
            })
        })?;
        Ok(vec![format!("table {}: {change}", catalog.qualified_name(table.schema, &table.name)).into_bytes()])
    }

    fn message(&mut self, _: Origin<'_>, message: &LogicalMessage) -> SqlResult<Messages> {
        let (flag, prefix, size) = (u8::from(message.is_transactional), &message.prefix, message.content.len());
        let head = format!("message: transactional: {flag} prefix: {prefix}, sz: {size} content:");
        Ok(vec![[head.as_bytes(), &message.content[..]].concat()])
    }

    fn truncate(&mut self, _: Origin<'_>, tables: &[Truncated]) -> SqlResult<Messages> {
        let mut tables: Vec<&Truncated> = tables.iter().collect();
        tables.sort_by_key(|it| it.table.oid);
        let names: Vec<String> =
            tables.iter().map(|it| it.catalog.qualified_name(it.table.schema, &it.table.name)).collect();
        Ok(vec![format!("table {}: TRUNCATE: (no-flags)", names.join(", ")).into_bytes()])
    }
}

/// With `is_old`, only the columns of the replica identity that are not NULL.
fn tuple(table: &Table, row: &Row, is_old: bool, ctx: &EvalContext<'_>) -> SqlResult<String> {
    let mut text = String::new();
    for (column, value) in table.visible_columns().zip(row) {
        if !is_old || table.identifies_by(column.id) && !value.is_null() {
            let ty = ctx.environment.definitions().format_type(column.declared_type().oid, None);
            let _infallible = write!(
                text,
                " {}[{ty}]:{}",
                quote_ident(&column.name),
                literal(value, column.declared_type(), column.ty, ctx)?
            );
        }
    }
    Ok(text)
}

fn literal(value: &Datum, declared: SqlType, ty: SqlType, ctx: &EvalContext<'_>) -> SqlResult<String> {
    use SqlType as T;
    Ok(match (value, declared.base()) {
        (Datum::Null, _) => "null".to_owned(),
        (Datum::Bool(value), T::BOOL) => value.to_string(),
        (_, T::INT2 | T::INT4 | T::INT8 | T::OID | T::FLOAT4 | T::FLOAT8 | T::NUMERIC) => value.text_form(ty, ctx)?,
        (_, T::BIT | T::VARBIT) => format!("B'{}'", value.text_form(ty, ctx)?),
        _ => format!("'{}'", value.text_form(ty, ctx)?.replace('\'', "''")),
    })
}
