//! Runs user-defined functions, procedures, trigger functions and DO blocks.
//!
//! Every entry point takes the caller's [`StatementContext`] and runs the body's SQL in a context nested in it.

mod cache;
mod header;
mod plpgsql;
mod position;
mod runtime;
mod signature;
mod sql_function;
mod sql_result;
mod trigger;
mod validate;

use std::sync::Arc;

use catalog::{Language, RoutineDescriptor};
use executor::RoutineResult;
use executor::plpgsql::GrowStack;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Oid, Row, SqlType};

use self::cache::find;
pub use self::plpgsql::run_do_block;
use self::signature::Signature;
pub use self::trigger::{call_event_trigger, call_trigger};
pub use self::validate::{check_body, standard_body};
use crate::statement::StatementContext;

/// Calls a function that returns one value of type `ty`.
pub async fn call(
    cx: &StatementContext,
    oid: Oid,
    args: Vec<Datum>,
    arg_types: &[SqlType],
    ty: SqlType,
) -> SqlResult<Datum> {
    call_set(cx, oid, args, arg_types, ty).await?.into_value()
}

/// Calls a function, and returns one value of type `ty` for each row of its result.
pub async fn call_set(
    cx: &StatementContext,
    oid: Oid,
    args: Vec<Datum>,
    arg_types: &[SqlType],
    ty: SqlType,
) -> SqlResult<RoutineResult> {
    let routine = find(cx, oid)?;
    if routine.strict && args.iter().any(Datum::is_null) {
        return Ok(RoutineResult::Value(None));
    }
    let signature = signature(cx, &routine, arg_types, Some(ty))?;
    let result = GrowStack::new(run(cx.nested(routine.volatility)?, &routine, signature, args)).await?;
    cx.check_table_read_ban().map(|()| result)
}

/// Runs a procedure. `args` has a value for each input parameter. Returns the values of the output parameters, if any.
pub async fn run_call(
    cx: &StatementContext,
    oid: Oid,
    args: Vec<Datum>,
    arg_types: &[SqlType],
) -> SqlResult<Option<Row>> {
    let routine = find(cx, oid)?;
    let signature = signature(cx, &routine, arg_types, None)?;
    // Settings and the current user are restored when the call ends, which a commit would prevent.
    let may_commit = routine.language == Language::PlPgSql && routine.settings.is_empty() && !routine.security_definer;
    let cx = if may_commit { cx.nested_procedure()? } else { cx.nested(routine.volatility)? };
    match GrowStack::new(run(cx, &routine, signature, args)).await?.into_value()? {
        _ if routine.outputs().next().is_none() => Ok(None),
        Datum::Record(outputs) => Ok(Some(outputs.to_vec())),
        _ => Err(SqlError::new(sqlstate::INTERNAL_ERROR, "procedure returned null record")),
    }
}

async fn run(
    cx: StatementContext,
    routine: &Arc<RoutineDescriptor>,
    signature: Signature,
    args: Vec<Datum>,
) -> SqlResult<RoutineResult> {
    let _settings = cx.enter_routine(routine)?;
    match routine.language {
        Language::Sql => sql_function::call(&cx, routine, signature, args).await,
        Language::PlPgSql => plpgsql::call(cx, routine, signature, args).await,
        Language::Internal => Err(SqlError::not_supported("calling a function in language internal")),
    }
}

fn signature(
    cx: &StatementContext,
    routine: &RoutineDescriptor,
    arg_types: &[SqlType],
    ty: Option<SqlType>,
) -> SqlResult<Signature> {
    let catalog = cx.catalog();
    Signature::new(routine, arg_types, ty, &catalog.definitions(&cx.search_path(&catalog)))
}
