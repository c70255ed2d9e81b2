//! Calls trigger functions.

use std::sync::Arc;

use catalog::{Language, SqlError, SqlResult};
use executor::plpgsql::{self, GrowStack, ResultKind, ResultSpec, Value};
use executor::write::TriggerCall;
use expr::types::{UserTypeKind, user_type};
use expr::{ArrayValue, Datum, Row, SqlType};
use planner::bind::NamedRelation;

use super::find;
use super::plpgsql::{TriggerKey, program};
use super::runtime::StatementRuntime;
use crate::statement::StatementContext;

/// Returns the row that the function returned, or `None` for NULL.
pub async fn call_trigger(cx: &StatementContext, call: &TriggerCall<'_>) -> SqlResult<Option<Row>> {
    let routine = find(cx, call.function)?;
    if routine.language != Language::PlPgSql {
        return Err(SqlError::not_supported(format!("a trigger function in language {}", routine.language.name())));
    }
    let cx = cx.nested(routine.volatility)?.with_transition_tables(call.transition_tables);
    let _settings = cx.enter_routine(&routine)?;
    let program = program(&cx, &routine, Some(key(call)))?;
    let relation = |name: &String| NamedRelation { name: name.clone(), table: call.table.clone() };
    let relations = call.transition_tables.iter().map(|table| relation(&table.name)).collect();
    let variables = variables(&cx, call);
    let result = ResultSpec { kind: ResultKind::Trigger, ty: row_type(call), outputs: Vec::new() };
    let runtime = StatementRuntime::new(cx, relations);
    match GrowStack::new(plpgsql::run(&runtime, &program, variables, &result)).await?.pop() {
        Some(Datum::Record(row)) => Ok(Some(row.to_vec())),
        _ => Ok(None),
    }
}

fn key(call: &TriggerCall<'_>) -> TriggerKey {
    let columns =
        || SqlType::record_of(call.table.visible_columns().map(|column| (column.name.as_str().into(), column.ty)));
    let transition_tables = call.transition_tables.iter().map(|table| (table.name.clone(), columns())).collect();
    TriggerKey { trigger: call.trigger, transition_tables }
}

fn row_type(call: &TriggerCall<'_>) -> SqlType {
    user_type(UserTypeKind::Composite, call.table.oid)
}

/// The values of NEW, OLD and the TG_ variables, in the order of the function's header.
fn variables(cx: &StatementContext, call: &TriggerCall<'_>) -> Vec<Value> {
    let row = |row: Option<&[Datum]>| Value {
        datum: row.map_or(Datum::Null, |row| Datum::Record(row.into())),
        ty: row_type(call),
    };
    let name = |name: &str| Value { datum: Datum::text(name), ty: SqlType::NAME };
    let count = call.arguments.len() as i32;
    let elements = call.arguments.iter().map(|argument| Datum::text(argument.as_str())).collect();
    let arguments = ArrayValue { element: SqlType::TEXT, dimensions: vec![(count, 0)], elements };
    vec![
        row(call.new),
        row(call.old),
        name(call.name),
        Value::text(call.timing),
        Value::text(call.level),
        Value::text(call.operation),
        Value { datum: Datum::Oid(call.table.oid.0), ty: SqlType::OID },
        name(&call.table.name),
        name(&call.table.name),
        name(cx.catalog().schema_name(call.table.schema)),
        Value { datum: Datum::Int4(count), ty: SqlType::INT4 },
        Value {
            datum: if count == 0 { Datum::Null } else { Datum::Array(Arc::new(arguments)) },
            ty: SqlType::TEXT_ARRAY,
        },
    ]
}
