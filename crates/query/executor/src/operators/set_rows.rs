//! Runs set-returning functions side by side, for `ROWS FROM` and for select lists.
//!
//! The calls advance in lockstep. One that has ended yields NULLs until all have ended.

use functions::{Call, Expr, PostponedChecks, set_returning};
use planner::plan::{Callee, SetCall};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, FunctionId, Row, SqlType};

use crate::Context;
use crate::eval::RoutineCall;
use crate::expressions::Evaluator;

/// The running calls for one set of arguments.
pub(super) struct SetRows {
    calls: Vec<Running>,
}

struct Running {
    /// `None` after its end.
    rows: Option<set_returning::Rows>,
    width: usize,
    /// The composite type that a routine returns. The routine may have altered it.
    composite: Option<SqlType>,
}

impl SetRows {
    /// Evaluates the arguments over `row` and starts the calls.
    pub async fn start(ctx: &Context, evaluator: Evaluator, calls: &[&SetCall], row: &[Datum]) -> SqlResult<SetRows> {
        let mut running = Vec::with_capacity(calls.len());
        for call in calls {
            let args = evaluator.row(ctx, &call.args, row).await?;
            let is_routine = matches!(call.function, Callee::Routine(_));
            let composite = call.columns.first().copied().filter(|ty| is_routine && ty.is_composite());
            running.push(Running { rows: Some(rows_of(ctx, call, args).await?), width: call.columns.len(), composite });
        }
        Ok(SetRows { calls: running })
    }

    /// The next rows of all calls, concatenated; `None` when all have ended.
    pub fn next(&mut self, ctx: &Context) -> SqlResult<Option<Row>> {
        if let [only] = &mut self.calls[..] {
            return only.next(ctx);
        }
        let mut output = Row::new();
        let mut has_row = false;
        for call in &mut self.calls {
            let row = call.next(ctx)?;
            has_row |= row.is_some();
            output.extend(row.unwrap_or_else(|| vec![Datum::Null; call.width]));
        }
        Ok(has_row.then_some(output))
    }
}

impl Running {
    fn next(&mut self, ctx: &Context) -> SqlResult<Option<Row>> {
        let Some(row) = self.rows.as_mut().and_then(Iterator::next) else {
            self.rows = None;
            return Ok(None);
        };
        let mut row = row?;
        if row.len() != self.width {
            return Err(SqlError::new(
                sqlstate::INTERNAL_ERROR,
                "a set-returning function returned a row of the wrong width",
            ));
        }
        if let Some(ty) = self.composite {
            ctx.eval().update_fields(&mut row[0], ty)?;
        }
        Ok(Some(row))
    }
}

async fn rows_of(ctx: &Context, call: &SetCall, args: Row) -> SqlResult<set_returning::Rows> {
    let result = call.result();
    let session = ctx.session()?;
    if let Callee::Builtin(function) = &call.function
        && let Some(running) = session.call_table_function(ctx, *function, &args, result)
    {
        return Ok(Box::new(running.await?.map(|value| value.map(|value| vec![value]))));
    }
    let rows = match &call.function {
        Callee::Routine(routine) if routine.strict && args.iter().any(Datum::is_null) => Vec::new(),
        Callee::Routine(routine) => {
            let types: Vec<SqlType> = call.args.iter().map(Expr::argument_type).collect();
            let values = RoutineCall { routine, arg_types: &types, ty: result }.set(ctx, args).await?;
            return Ok(Box::new(values.map(|value| value.map(|value| vec![value]))));
        }
        Callee::Builtin(function) if !functions::by_id(*function).is_some_and(|entry| entry.returns_set) => {
            vec![one_row(ctx, *function, call, args).await?]
        }
        Callee::Builtin(function) if set_returning::is_native(*function) => {
            let args: Vec<&Datum> = args.iter().collect();
            let call = || set_returning::call(*function, &Call::with_arguments(&ctx.eval(), &call.args, result), &args);
            return if PostponedChecks::arise_in(*function, result) { ctx.with_checks(call).await } else { call() };
        }
        Callee::Builtin(function) => match session.call_blocking(ctx, *function, &args) {
            Some(running) => rows_of_array(running.await?),
            None => session.call_set(*function, &args.iter().collect::<Vec<_>>())?,
        },
    };
    Ok(Box::new(rows.into_iter().map(Ok)))
}

/// A function that may wait returns its set as an array of records.
fn rows_of_array(set: Datum) -> Vec<Row> {
    let Datum::Array(set) = set else { return Vec::new() };
    set.elements
        .iter()
        .filter_map(|row| if let Datum::Record(fields) = row { Some(fields.to_vec()) } else { None })
        .collect()
}

/// A scalar function yields one row, which has several columns if it returns a record.
async fn one_row(ctx: &Context, function: FunctionId, call: &SetCall, args: Row) -> SqlResult<Row> {
    let ty = if let [ty] = call.columns[..] { ty } else { SqlType::RECORD };
    let constant = |(value, arg): (Datum, &Expr)| arg.with_its_domain(Expr::Const { value, ty: arg.ty() });
    let args = args.into_iter().zip(&call.args).map(constant).collect();
    let expr = Expr::Call { function, args, ty };
    let width = call.columns.len();
    Ok(match ctx.value(&expr, &[]).await? {
        Datum::Record(fields) if width != 1 => fields.to_vec(),
        Datum::Null if width != 1 => vec![Datum::Null; width],
        value => vec![value],
    })
}
