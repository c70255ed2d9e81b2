//! Calls trigger functions.

use std::sync::Arc;

use catalog::{EventTriggerDescriptor, Language};
use executor::plpgsql::{self, GrowStack, ResultKind, ResultSpec, Value};
use executor::write::TriggerCall;
use planner::bind::NamedRelation;
use sqlstate::{SqlError, SqlResult};
use types::{ArrayValue, Datum, Row, RowType, SqlType, UserTypeKind, user_type};

use super::cache::find;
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
    let variables = variables(&cx, call, |variable| program.may_read(variable));
    let result = ResultSpec::without_parameters(ResultKind::Trigger, row_type(call));
    let runtime = StatementRuntime::new(cx, relations);
    match GrowStack::new(plpgsql::run(&runtime, &program, variables, &result)).await?.into_value()? {
        Datum::Record(row) => Ok(Some(row.to_vec())),
        _ => Ok(None),
    }
}

/// `tag` is the value of `TG_TAG`.
pub async fn call_event_trigger(cx: &StatementContext, trigger: &EventTriggerDescriptor, tag: &str) -> SqlResult<()> {
    let routine = find(cx, trigger.function)?;
    if routine.language != Language::PlPgSql {
        return Err(SqlError::not_supported(format!(
            "an event trigger function in language {}",
            routine.language.name()
        )));
    }
    let cx = cx.nested(routine.volatility)?;
    let _settings = cx.enter_routine(&routine)?;
    let program = program(&cx, &routine, None)?;
    let variables =
        Vec::from([trigger.event.name(), tag].map(|text| Value { datum: Datum::text(text), ty: SqlType::TEXT }));
    let result = ResultSpec::without_parameters(ResultKind::Procedure, SqlType::VOID);
    let runtime = StatementRuntime::new(cx, Vec::new());
    GrowStack::new(plpgsql::run(&runtime, &program, variables, &result)).await.map(drop)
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

/// The values of NEW, OLD and the TG_ variables, in the order of the function's header. Those that the function never reads
/// are NULL.
fn variables(cx: &StatementContext, call: &TriggerCall<'_>, is_read: impl Fn(usize) -> bool) -> Vec<Value> {
    let carried = RowType::new(row_type(call), call.table.visible_columns().map(|column| column.ty));
    let row = |row: Option<&[Datum]>| row.map_or(Datum::Null, |row| Datum::record(carried.clone(), row.to_vec()));
    let table_name = || Datum::text(call.table.name.as_str());
    let variables: [(SqlType, &dyn Fn() -> Datum); 12] = [
        (row_type(call), &|| row(call.new)),
        (row_type(call), &|| row(call.old)),
        (SqlType::NAME, &|| Datum::text(call.name)),
        (SqlType::TEXT, &|| Datum::text(call.timing)),
        (SqlType::TEXT, &|| Datum::text(call.level)),
        (SqlType::TEXT, &|| Datum::text(call.operation)),
        (SqlType::OID, &|| Datum::Oid(call.table.oid.0)),
        (SqlType::NAME, &table_name),
        (SqlType::NAME, &table_name),
        (SqlType::NAME, &|| Datum::text(cx.catalog().schema_name(call.table.schema))),
        (SqlType::INT4, &|| Datum::Int4(call.arguments.len() as i32)),
        (SqlType::TEXT_ARRAY, &|| arguments(call.arguments)),
    ];
    let mut values = Vec::with_capacity(variables.len());
    for (id, (ty, value)) in variables.into_iter().enumerate() {
        values.push(Value { datum: if is_read(id) { value() } else { Datum::Null }, ty });
    }
    values
}

/// `TG_ARGV`, whose subscripts begin at 0.
fn arguments(arguments: &[String]) -> Datum {
    if arguments.is_empty() {
        return Datum::Null;
    }
    let elements = arguments.iter().map(|argument| Datum::text(argument.as_str())).collect();
    let dimensions = vec![(arguments.len() as i32, 0)];
    Datum::Array(Arc::new(ArrayValue { element: SqlType::TEXT, dimensions, elements }))
}
