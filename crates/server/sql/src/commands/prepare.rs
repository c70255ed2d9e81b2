//! PREPARE, EXECUTE and DEALLOCATE.

use std::sync::Arc;

use planner::bind;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Expr, Name, Statement, TypeName};
use types::{Row, SqlType};

use crate::statement::describe;
use crate::statement::execution::Consumer;
use crate::statement::named::NamedStatement;
use crate::statement::runner;
use crate::statement::snapshot::{StatementSnapshot, keep_prepared_statements};
use crate::statement::{Command, Execution, Prepared, Request, StatementContext, history};

pub async fn prepare(
    cx: &StatementContext,
    name: &str,
    types: &[TypeName],
    statement: &Statement,
    within: &Prepared,
) -> SqlResult<Execution> {
    cx.session().statements.check_unused(name)?;
    let mut declared = Vec::with_capacity(types.len());
    if !types.is_empty() {
        let catalog = describe::current_catalog(cx).await?;
        let path = cx.search_path(&catalog);
        for ty in types {
            declared.push(bind::bind_type(ty, within.environment(&catalog, &path))?.oid);
        }
    }
    let mut prepared = Prepared::new(within.source.clone(), statement.clone(), declared);
    prepared.range.clone_from(&within.range);
    let statement = NamedStatement { from_sql: true, ..NamedStatement::new(cx, Arc::new(prepared), false).await? };
    keep_prepared_statements(cx);
    cx.session().statements.insert(name, statement.fixing_literals(), &cx.state().memory)?;
    Ok(Execution::done("PREPARE"))
}

pub async fn execute(cx: &StatementContext, name: &str, args: &[Expr], command: Command<'_>) -> SqlResult<Execution> {
    let statement = find(cx, name, args)?;
    let mut snapshot = history::begin_prepared(cx, &statement.prepared).await?;
    let params = &evaluate(cx, &snapshot, args, statement.param_types(), command).await?;
    let request = Request { described: statement.described.as_ref(), ..Request::new(&statement.prepared, params) };
    let invocation = runner::admit(cx, request, &mut snapshot).await?;
    runner::open(cx, &snapshot, invocation, if cx.is_nested() { Consumer::Routine } else { Consumer::Draining }).await
}

/// The statement that EXECUTE names, if it takes as many arguments as were given.
pub fn find(cx: &StatementContext, name: &str, args: &[Expr]) -> SqlResult<NamedStatement> {
    let statement = cx.session().statements.get(name)?;
    // Only a Parse message can prepare such a statement.
    if !statement.prepared.is_planned() {
        return Err(SqlError::not_supported("EXECUTE of a prepared utility statement"));
    }
    let expected = statement.param_types().len();
    if args.len() != expected {
        let message = format!("wrong number of parameters for prepared statement \"{name}\"");
        let detail = format!("Expected {expected} parameters but got {}.", args.len());
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message).with_detail(detail));
    }
    Ok(statement)
}

/// Evaluates the arguments of a command as values of the given types.
pub async fn evaluate(
    cx: &StatementContext,
    snapshot: &StatementSnapshot,
    args: &[Expr],
    types: &[SqlType],
    command: Command<'_>,
) -> SqlResult<Row> {
    let path = cx.search_path(&snapshot.catalog);
    let bind_argument = |(arg, ty): (&Expr, &SqlType)| {
        let bound = bind::bind_expression(arg, Some(*ty), command.prepared.environment(&snapshot.catalog, &path))?;
        let subquery = || SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot use subquery in EXECUTE parameter");
        let bound = bound.ok_or_else(subquery)?;
        snapshot.catalog.authorize(&path, &bound.privileges).map(|()| bound.expr)
    };
    let exprs = args.iter().zip(types).map(bind_argument).collect::<SqlResult<Vec<_>>>()?;
    let mut ctx = snapshot.executor(cx);
    ctx.params = command.params.to_vec();
    cx.guard(ctx.compute(&exprs, &[])).await
}

pub fn deallocate(cx: &StatementContext, name: Option<&Name>) -> SqlResult<Execution> {
    keep_prepared_statements(cx);
    let statements = &cx.session().statements;
    let Some(name) = name else {
        statements.clear();
        return Ok(Execution::done("DEALLOCATE ALL"));
    };
    statements.get(name.as_str())?;
    statements.remove(name.as_str());
    Ok(Execution::done("DEALLOCATE"))
}
