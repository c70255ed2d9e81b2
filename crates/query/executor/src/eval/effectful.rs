//! The asynchronous evaluator, for expressions that may wait. It passes every subtree that cannot to `functions`.

use std::task::Poll;

use env::BoxFuture;
use functions::{Domain, Expr, PostponedChecks, Volatility};
use planner::plan::deeper;
use sqlstate::SqlResult;
use types::{ArrayValue, Datum, FunctionId, SqlType};

use super::RoutineCall;
use crate::{Context, row_bytes};

/// True if the expression may call a routine, or calls a built-in function that may wait.
pub fn may_wait(expr: &Expr) -> bool {
    match expr {
        Expr::Const { .. } | Expr::Column { .. } | Expr::Param { .. } => false,
        _ => expr.any(&mut |part| node_may_wait(part) || PostponedChecks::arise_at(part)),
    }
}

/// Like [`may_wait`], for an expression whose [`PostponedChecks`] are known to be none.
pub fn may_wait_without_checks(expr: &Expr) -> bool {
    expr.any(&mut node_may_wait)
}

/// The value of an expression without columns, unless it has to wait or fails. Reading a row from text fails here if the check of a
/// domain in it calls a routine.
pub fn immediate_value(expr: &Expr, ctx: &Context) -> Option<Datum> {
    if may_wait_without_checks(expr) { None } else { expr.eval(&[], &ctx.eval()).ok() }
}

fn node_may_wait(node: &Expr) -> bool {
    match node {
        // Only this evaluator charges the results for an array's elements to the statement.
        Expr::Routine { .. } | Expr::Let { each_element: true, .. } => true,
        Expr::Call { function, args, .. } => function_may_wait(*function) || may_describe_large_object(*function, args),
        Expr::CheckDomain { domain, .. } => domain.checks.iter().any(|check| may_wait(&check.condition)),
        _ => false,
    }
}

fn function_may_wait(function: FunctionId) -> bool {
    functions::by_id(function).is_some_and(|entry| match entry.volatility {
        Volatility::Immutable => false,
        // `pg_stat_get_*` requests the counters of all nodes, and the privileges of a large object are stored outside
        // the catalog.
        Volatility::Stable => entry.source.starts_with("pg_stat_get_") || entry.name == "has_largeobject_privilege",
        Volatility::Volatile => true,
    })
}

/// The comments on large objects are the only ones outside the catalog.
fn may_describe_large_object(function: FunctionId, args: &[Expr]) -> bool {
    const OBJ_DESCRIPTION: FunctionId = FunctionId(1215);
    function == OBJ_DESCRIPTION
        && !matches!(args, [_, Expr::Const { value: Datum::Text(class), .. }] if &**class != "pg_largeobject")
}

pub async fn value(ctx: &Context, expr: &Expr, row: &[Datum]) -> SqlResult<Datum> {
    if let Some(value) = ctx.serial_now(expr) {
        return value;
    }
    let mut work = call_with_constant(ctx, expr).unwrap_or_else(|| boxed(ctx, expr, row));
    std::future::poll_fn(|task| -> Poll<_> { deeper(|| work.as_mut().poll(task)) }).await
}

/// Starts a call such as `nextval('s')`, which has no operands to evaluate first.
fn call_with_constant<'a>(ctx: &'a Context, expr: &'a Expr) -> Option<BoxFuture<'a, SqlResult<Datum>>> {
    let Expr::Call { function, args, .. } = expr else { return None };
    let [Expr::Const { value, .. }] = &args[..] else { return None };
    ctx.shared.host.session()?.call_blocking(ctx, *function, std::slice::from_ref(value))
}

async fn operand(ctx: &Context, expr: &Expr, row: &[Datum]) -> SqlResult<Datum> {
    if may_wait(expr) { value(ctx, expr, row).await } else { Ok(expr.eval(row, &ctx.eval())?) }
}

async fn operands(ctx: &Context, exprs: &[Expr], row: &[Datum]) -> SqlResult<Vec<Datum>> {
    let mut values = Vec::with_capacity(exprs.len());
    for expr in exprs {
        values.push(operand(ctx, expr, row).await?);
    }
    Ok(values)
}

fn boxed<'a>(ctx: &'a Context, expr: &'a Expr, row: &'a [Datum]) -> BoxFuture<'a, SqlResult<Datum>> {
    Box::pin(async move {
        match expr {
            Expr::Routine { routine, args, ty } => {
                let values = operands(ctx, args, row).await?;
                if routine.strict && values.iter().any(Datum::is_null) {
                    return Ok(Datum::Null);
                }
                let types: Vec<SqlType> = args.iter().map(Expr::argument_type).collect();
                RoutineCall { routine, arg_types: &types, ty: *ty }.value(ctx, values).await
            }
            Expr::Call { function, args, ty } => {
                let values = operands(ctx, args, row).await?;
                if let Some(call) =
                    ctx.shared.host.session().and_then(|session| session.call_blocking(ctx, *function, &values))
                {
                    return call.await;
                }
                let column = |(index, arg): (usize, &Expr)| arg.with_its_domain(Expr::Column { index, ty: arg.ty() });
                let args = args.iter().enumerate().map(column).collect();
                apply(ctx, &Expr::Call { function: *function, args, ty: *ty }, &values).await
            }
            Expr::Cast { arg, method, ty, explicit } => {
                let value = operand(ctx, arg, row).await?;
                let arg = Box::new(Expr::Column { index: 0, ty: arg.ty() });
                let cast = Expr::Cast { arg, method: *method, ty: *ty, explicit: *explicit };
                apply(ctx, &cast, std::slice::from_ref(&value)).await
            }
            Expr::And(args) => connective(ctx, args, row, false).await,
            Expr::Or(args) => connective(ctx, args, row, true).await,
            Expr::Case { whens, otherwise, .. } => {
                let mut chosen = otherwise.as_deref();
                for (when, then) in whens {
                    if let Datum::Bool(true) = operand(ctx, when, row).await? {
                        chosen = Some(then);
                        break;
                    }
                }
                match chosen {
                    Some(chosen) => operand(ctx, chosen, row).await,
                    None => Ok(Datum::Null),
                }
            }
            Expr::Coalesce { args, .. } => {
                for arg in args {
                    let value = operand(ctx, arg, row).await?;
                    if !value.is_null() {
                        return Ok(value);
                    }
                }
                Ok(Datum::Null)
            }
            Expr::Let { slot, value, body, each_element: true } => match &operand(ctx, value, row).await? {
                Datum::Array(array) => Box::pin(map_elements(ctx, array, *slot, body, row)).await,
                _ => Ok(Datum::Null),
            },
            Expr::Let { slot, value, body, each_element: false } => {
                let mut inner = ctx.clone();
                inner.bind(*slot, operand(ctx, value, row).await?);
                operand(&inner, body, row).await
            }
            Expr::CheckDomain { arg, domain, each_element } => {
                let value = operand(ctx, arg, row).await?;
                check_domain(ctx, domain, Domain::checked_values(&value, *each_element)).await?;
                Ok(value)
            }
            _ => with_all_operands(ctx, expr, row).await,
        }
    })
}

async fn map_elements(ctx: &Context, array: &ArrayValue, slot: usize, body: &Expr, row: &[Datum]) -> SqlResult<Datum> {
    let (mut inner, mut memory) = (ctx.clone(), ctx.reservation());
    let mut elements = Vec::with_capacity(array.elements.len());
    for element in &array.elements {
        ctx.step().await?;
        inner.bind(slot, element.clone());
        let result = vec![operand(&inner, body, row).await?];
        memory.grow(row_bytes(&result))?;
        elements.extend(result);
    }
    Datum::Array(ArrayValue { element: body.ty(), dimensions: array.dimensions.clone(), elements }.into())
        .within_limits()
}

/// AND if `decisive` is false, OR if it is true.
async fn connective(ctx: &Context, args: &[Expr], row: &[Datum], decisive: bool) -> SqlResult<Datum> {
    let mut result = Datum::Bool(!decisive);
    for arg in args {
        match operand(ctx, arg, row).await? {
            Datum::Bool(value) if value == decisive => return Ok(Datum::Bool(decisive)),
            Datum::Null => result = Datum::Null,
            _ => {}
        }
    }
    Ok(result)
}

pub async fn check_domain(ctx: &Context, domain: &Domain, values: &[Datum]) -> SqlResult<()> {
    for value in values {
        domain.check_not_null(value)?;
        for check in &domain.checks {
            if let Datum::Bool(false) = operand(ctx, &check.condition, std::slice::from_ref(value)).await? {
                return Err(domain.violation(check));
            }
        }
    }
    Ok(())
}

/// Evaluates the operands in order, and then the expression itself over their values.
async fn with_all_operands(ctx: &Context, expr: &Expr, row: &[Datum]) -> SqlResult<Datum> {
    let mut values = Vec::new();
    for child in expr.children() {
        values.push(operand(ctx, child, row).await?);
    }
    let (mut over_values, mut index) = (expr.clone(), 0);
    over_values.for_each_child_mut(&mut |child| {
        *child = Expr::Column { index, ty: child.ty() };
        index += 1;
    });
    apply(ctx, &over_values, &values).await
}

/// Evaluates a node whose operands are the columns of `values`.
async fn apply(ctx: &Context, node: &Expr, values: &[Datum]) -> SqlResult<Datum> {
    let evaluate = || node.eval(values, &ctx.eval());
    if PostponedChecks::arise_at(node) { ctx.with_checks(evaluate).await } else { evaluate() }
}
