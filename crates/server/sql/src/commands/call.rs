//! CALL and DO.

use catalog::{Catalog, Privileges, Securable};
use functions::Expr;
use planner::bind::{BoundCall, bind_procedure_call};
use planner::plan::Field;
use sqlstate::SqlResult;
use syntax::ast::{Call, Name};
use types::SqlType;

use super::cluster;
use super::fields::text_field;
use crate::routines;
use crate::statement::{Command, Execution, Prepared, StatementContext, describe, snapshot};

pub async fn run_do(cx: &StatementContext, language: Option<&Name>, body: &str, source: &str) -> SqlResult<Execution> {
    let catalog = snapshot::begin_statement(cx).await?.catalog;
    if let Some(language) = Securable::trusted_language(language.map_or("plpgsql", Name::as_str)) {
        cx.principal(&catalog).require(&language, Privileges::USAGE)?;
    }
    cx.guard_procedure(Box::pin(routines::run_do_block(cx, language, body, source))).await?;
    Ok(Execution::done("DO"))
}

pub async fn call(cx: &StatementContext, statement: &Call, command: Command<'_>) -> SqlResult<Execution> {
    if cluster::is_procedure(statement) {
        return cluster::call(cx, statement, command).await;
    }
    let (bound, args, types) = {
        let snapshot = snapshot::begin_statement(cx).await?;
        let bound = bind(cx, statement, command.prepared, &snapshot.catalog)?;
        snapshot.catalog.authorize(&cx.search_path(&snapshot.catalog), &bound.privileges)?;
        let mut ctx = snapshot.executor(cx);
        ctx.params = command.params.to_vec();
        let inputs = input_arguments(&snapshot.catalog, &bound);
        let args = cx.guard(ctx.compute(&inputs, &[])).await?;
        let types: Vec<SqlType> = inputs.iter().map(Expr::argument_type).collect();
        // The procedure may commit, so nothing here keeps the transaction.
        (bound, args, types)
    };
    let outputs = cx.guard_procedure(Box::pin(routines::run_call(cx, bound.oid, args, &types))).await?;
    Ok(match fields(&bound) {
        Some(fields) => Execution::with_rows("CALL", fields, outputs.into_iter().collect()),
        None => Execution::done("CALL"),
    })
}

/// The types of the statement's parameters, and its result columns.
pub async fn describe(
    cx: &StatementContext,
    statement: &Call,
    prepared: &Prepared,
) -> SqlResult<(Vec<SqlType>, Option<Vec<Field>>)> {
    if cluster::is_procedure(statement) {
        return Ok((Vec::new(), None));
    }
    let bound = bind(cx, statement, prepared, &*describe::current_catalog(cx).await?)?;
    Ok((bound.params.clone(), fields(&bound)))
}

fn bind(cx: &StatementContext, statement: &Call, prepared: &Prepared, catalog: &Catalog) -> SqlResult<BoundCall> {
    bind_procedure_call(statement, prepared.environment(catalog, &cx.search_path(catalog)))
}

/// The argument of an OUT parameter is only a placeholder, and is not evaluated.
fn input_arguments(catalog: &Catalog, call: &BoundCall) -> Vec<Expr> {
    let parameters = catalog.routine(call.oid).into_iter().flat_map(|routine| &routine.parameters);
    call.args.iter().zip(parameters).filter(|(_, parameter)| parameter.is_input()).map(|(arg, _)| arg.clone()).collect()
}

fn fields(call: &BoundCall) -> Option<Vec<Field>> {
    let field = |(name, ty): &(String, SqlType)| Field { ty: *ty, ..text_field(name) };
    (!call.outputs.is_empty()).then(|| call.outputs.iter().map(field).collect())
}
