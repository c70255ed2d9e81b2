//! The trigger functions that PostgreSQL has built in, and that of the extension moddatetime.

use catalog::{ColumnDescriptor, TriggerDescriptor, TriggerEvent, TriggerTiming};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use types::{CastMethod, Datum, Oid, Row, SqlType};

use super::TriggerCall;
use crate::Context;

/// OIDs in `pg_proc`.
const SUPPRESS_REDUNDANT_UPDATES: Oid = Oid(1291);
const TSVECTOR_UPDATE: Oid = Oid(3752);
const TSVECTOR_UPDATE_COLUMN: Oid = Oid(3753);
const MODDATETIME: Oid = Oid(9549);

/// Calls a trigger function, built in or not.
pub(super) async fn call_function(ctx: &Context, call: &TriggerCall<'_>) -> SqlResult<Option<Row>> {
    match call.function {
        SUPPRESS_REDUNDANT_UPDATES => suppress_redundant_update(call),
        TSVECTOR_UPDATE | TSVECTOR_UPDATE_COLUMN => Box::pin(update_tsvector(ctx, call)).await.map(Some),
        MODDATETIME => Box::pin(set_modification_time(ctx, call)).await.map(Some),
        _ => ctx.session()?.call_trigger(ctx, call).await,
    }
}

/// The names of the text columns of a trigger that maintains a `tsvector`; empty for any other trigger. Like a column list,
/// they limit the updates on which it acts.
pub(super) fn text_columns(trigger: &TriggerDescriptor) -> &[String] {
    match trigger.function {
        TSVECTOR_UPDATE | TSVECTOR_UPDATE_COLUMN => trigger.arguments.get(2..).unwrap_or_default(),
        _ => &[],
    }
}

fn suppress_redundant_update(call: &TriggerCall<'_>) -> SqlResult<Option<Row>> {
    let name = "suppress_redundant_updates_trigger";
    if call.operation != TriggerEvent::Update.sql() {
        return Err(misused(name, "must be called on update"));
    }
    let (new, old) = (new_row(call, name)?, call.old.unwrap_or_default());
    // Generated columns are skipped, because those of the new row have not been computed yet.
    let mut values = call.table.visible_columns().zip(old.iter().zip(new));
    let differs = values.any(|(column, (old, new))| column.generated.is_none() && !old.is_identical(new));
    Ok(differs.then(|| new.to_vec()))
}

/// The arguments are the `tsvector` column, the configuration or the column that has it, and the text columns.
async fn update_tsvector(ctx: &Context, call: &TriggerCall<'_>) -> SqlResult<Row> {
    let name = "tsvector_update_trigger";
    let mut row = new_row(call, name)?.to_vec();
    let [target, configuration, sources @ ..] = call.arguments else { return Err(misused(name, ARGUMENTS)) };
    if sources.is_empty() {
        return Err(misused(name, ARGUMENTS));
    }
    let target = column(call, target, "tsvector", &[SqlType::TSVECTOR])?;
    let configuration = if call.function == TSVECTOR_UPDATE_COLUMN {
        let index = column(call, configuration, "regconfig", &[SqlType::REGCONFIG])?;
        if row[index].is_null() {
            let message = format!("configuration column \"{configuration}\" must not be null");
            return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, message));
        }
        Expr::Column { index, ty: SqlType::REGCONFIG }
    } else {
        let arg = Box::new(text(configuration));
        Expr::Cast { arg, method: CastMethod::InOut, ty: SqlType::REGCONFIG, explicit: true }
    };
    let mut parts = Vec::with_capacity(sources.len());
    for source in sources {
        let position = column(call, source, "a character", &[SqlType::TEXT, SqlType::VARCHAR, SqlType::BPCHAR])?;
        if let Datum::Text(part) = &row[position] {
            parts.push(&**part);
        }
    }
    let Datum::Oid(configuration) = ctx.value(&configuration, &row).await? else {
        unreachable!("a regconfig is an OID")
    };
    let vector = functions::document_vector(Oid(configuration), &parts, &ctx.eval())?;
    row[target] = vector;
    Ok(row)
}

/// Sets the column that the argument names to the start of the transaction. The SQLSTATEs are those of PostgreSQL's module.
async fn set_modification_time(ctx: &Context, call: &TriggerCall<'_>) -> SqlResult<Row> {
    let fires_in_time = call.timing == TriggerTiming::Before.sql() && call.operation == TriggerEvent::Update.sql();
    let (Some(new), [name]) = (call.new.filter(|_| fires_in_time), call.arguments) else {
        let message = "moddatetime: must be fired before an update, for each row, and with a single argument";
        return Err(SqlError::new(sqlstate::INTERNAL_ERROR, message));
    };
    let refusal = |message: String| SqlError::new(sqlstate::TRIGGERED_ACTION_EXCEPTION, message);
    let table = &call.table.name;
    let found = call.table.visible_columns().enumerate().find(|(_, column)| column.name == *name);
    let (position, column) = found.ok_or_else(|| refusal(format!("\"{name}\" is not an attribute of \"{table}\"")))?;
    let ty = column.ty;
    if ![SqlType::TIMESTAMP.oid, SqlType::TIMESTAMPTZ.oid].contains(&ty.oid) {
        return Err(refusal(format!("attribute \"{name}\" of \"{table}\" must be type TIMESTAMP or TIMESTAMPTZ")));
    }
    let mut row = new.to_vec();
    let now = Expr::Cast { arg: Box::new(text("now")), method: CastMethod::InOut, ty, explicit: true };
    let now = ctx.value(&now, &row).await?;
    row[position] = now;
    Ok(row)
}

const ARGUMENTS: &str = "arguments must be tsvector_field, ts_config, text_field1, ...";

fn text(value: &str) -> Expr {
    Expr::Const { value: Datum::text(value), ty: SqlType::TEXT }
}

/// The position of a column that must have one of `types`, which the error calls `kind`.
fn column(call: &TriggerCall<'_>, name: &str, kind: &str, types: &[SqlType]) -> SqlResult<usize> {
    let is_it = |(_, column): &(usize, &ColumnDescriptor)| column.name == name;
    match call.table.visible_columns().enumerate().find(is_it) {
        Some((position, column)) if types.contains(&column.ty.base()) => Ok(position),
        Some(_) => Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("column \"{name}\" is not of {kind} type"))),
        None => Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"))),
    }
}

fn new_row<'a>(call: &TriggerCall<'a>, function: &str) -> SqlResult<&'a [Datum]> {
    let new = call.new.filter(|_| call.timing == TriggerTiming::Before.sql());
    new.ok_or_else(|| misused(function, "must be called for each row, before it is written"))
}

fn misused(function: &str, problem: &str) -> SqlError {
    SqlError::new(sqlstate::TRIGGER_PROTOCOL_VIOLATED, format!("{function}: {problem}"))
}
