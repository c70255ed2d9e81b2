//! Appends the value of a scalar, EXISTS, ARRAY, ANY or ALL subquery to each outer row.

use env::FastPath;
use functions::Expr;
use planner::plan::{ApplyKind, Field};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, FunctionId, SqlType};

use super::membership::Membership;
use super::memo::Memo;
use super::outer_rows::OuterRows;
use super::run::Run;
use super::subquery::Subquery;
use crate::deferred_error::DeferredError;
use crate::eval::{array_of, is_inequality};
use crate::expressions::Evaluator;
use crate::kept_tables::Loan;
use crate::spill::{LastBlock, Meter, Spool};
use crate::{Batch, Context, NextBatch, Operator, collect};

/// ANY and ALL ask for so many rows at first. One of these often decides the result.
const FIRST_COMPARED_ROWS: usize = 64;

/// So many rows are looked up in a hashed subquery between two checks for cancellation.
const TESTED_ROWS: usize = 32;

pub struct SubqueryValue {
    outer: OuterRows,
    subquery: Subquery,
    /// The value of an uncorrelated scalar, EXISTS or ARRAY subquery.
    cached: Option<Datum>,
    memo: Option<Memo>,
    is_started: bool,
    /// The rows of an uncorrelated IN or NOT IN subquery.
    members: Loan<Membership>,
    compared: Option<Box<Compared>>,
    meter: Meter,
    error: DeferredError,
}

/// The rows of any other ANY or ALL subquery, which is read only as far as the comparisons need.
struct Compared {
    rows: Spool,
    rest: Run,
}

impl Compared {
    /// Returns false at the end.
    async fn read_more(&mut self, ctx: &Context) -> SqlResult<bool> {
        let Some(batch) = self.rest.next(ctx).await? else {
            self.rest.complete();
            return Ok(false);
        };
        self.rest.demand_all();
        self.rows.append(ctx, batch)?;
        Ok(true)
    }
}

impl SubqueryValue {
    pub(super) fn new(outer: OuterRows, subquery: Subquery, members: Loan<Membership>, meter: Meter) -> SubqueryValue {
        SubqueryValue {
            outer,
            subquery,
            cached: None,
            memo: None,
            is_started: false,
            members,
            compared: None,
            meter,
            error: DeferredError::default(),
        }
    }

    /// Starts no subquery once the demand is met.
    async fn fill(&mut self, ctx: &Context, output: &mut Batch) -> SqlResult<()> {
        if !std::mem::replace(&mut self.is_started, true) {
            self.memo = Memo::of(ctx, &self.subquery.node);
        }
        while let Some(row) = self.outer.next(ctx, &mut self.subquery, self.memo.as_mut()).await? {
            ctx.step().await?;
            let value = self.value(ctx, &row).await?;
            if output.is_empty() {
                *output = self.outer.output(row.len() + 1);
            }
            output.push(row.into_iter().chain([value]));
            while !self.outer.is_drained() && self.test_members(ctx, output)? {
                ctx.yield_if_due().await?;
            }
            if self.outer.is_drained() || !(self.outer.is_next_due(output.len()) || self.is_next_free(output.len())) {
                break;
            }
        }
        self.memo.take_if(|memo| memo.is_useless());
        Ok(())
    }

    /// Looks up some more outer rows in a hashed subquery, without a future for each. Returns false if that is not possible.
    fn test_members(&mut self, ctx: &Context, output: &mut Batch) -> SqlResult<bool> {
        let node = &self.subquery.node;
        let (ApplyKind::Compare { left, all, .. }, Some(members)) = (&node.kind, &mut self.members.table) else {
            return Ok(false);
        };
        let [operand] = &left[..] else { return Ok(false) };
        if self.subquery.evaluator != Evaluator::Synchronous
            || self.outer.step.is_limited()
            || !ctx.fast_paths().take(FastPath::MembershipBatch)
        {
            return Ok(false);
        }
        let eval = ctx.eval();
        self.outer.extend(TESTED_ROWS, output, |row| {
            if let Some(guard) = &node.guard
                && !guard.holds(row, &eval)?
            {
                return Ok(Datum::Null);
            }
            let found = members.contains_value(&operand.eval(row, &eval)?)?;
            Ok(found.map_or(Datum::Null, |found| Datum::Bool(found != *all)))
        })?;
        Ok(true)
    }

    /// Whether a further row needs no run and has no side effect. Whole batches spare a join above many small requests.
    fn is_next_free(&self, produced: usize) -> bool {
        (self.cached.is_some() || self.members.table.is_some())
            && self.subquery.evaluator == Evaluator::Synchronous
            && produced < self.outer.step.rows()
    }

    async fn value(&mut self, ctx: &Context, outer: &[Datum]) -> SqlResult<Datum> {
        let (node, evaluator) = (&self.subquery.node, self.subquery.evaluator);
        if let Some(guard) = &node.guard
            && !evaluator.holds(ctx, guard, outer).await?
        {
            return Ok(Datum::Null);
        }
        if let Some(value) = &self.cached {
            return Ok(value.clone());
        }
        let node = node.clone();
        if let ApplyKind::Compare { left, operators, all } = &node.kind {
            let values = evaluator.row(ctx, left, outer).await?;
            return Ok(self
                .compare(ctx, outer, left, &values, operators, *all)
                .await?
                .map_or(Datum::Null, Datum::Bool));
        }
        self.subquery.bind(ctx, outer).await?;
        if let Some(value) = self.memo.as_mut().and_then(|memo| memo.get(self.subquery.bound_values())) {
            ctx.fast_paths().count(FastPath::SubqueryMemo);
            return Ok(value);
        }
        let value = self.run(ctx).await?;
        self.memo.iter_mut().for_each(|memo| memo.insert(&value));
        self.cached = (!self.subquery.is_correlated()).then(|| value.clone());
        Ok(value)
    }

    /// The value of a scalar, EXISTS or ARRAY subquery for the row that has been bound.
    async fn run(&mut self, ctx: &Context) -> SqlResult<Datum> {
        let needed = self.subquery.node.kind.rows_needed();
        let mut inner = self.subquery.open_bound(ctx, needed.map(|rows| rows as usize))?;
        let (node, ctx) = (&self.subquery.node, self.subquery.context());
        let value = match node.kind {
            ApplyKind::Scalar => only_value(&mut inner, ctx).await?,
            ApplyKind::Exists => Datum::Bool(inner.next(ctx).await?.is_some()),
            ApplyKind::Array => {
                let rows = collect(&mut inner, ctx).await?;
                array_of(node.inner.fields[0].ty, rows.rows().iter().map(|row| row[0].clone()).collect())?
            }
            ApplyKind::Compare { .. } | ApplyKind::Lateral { .. } => unreachable!("the subquery is not a value"),
        };
        self.subquery.finish(inner);
        Ok(value)
    }

    /// `left op ANY|ALL (subquery)`. The result is unknown if a comparison is and no other one decides.
    async fn compare(
        &mut self,
        ctx: &Context,
        outer: &[Datum],
        operands: &[Expr],
        left: &[Datum],
        operators: &[FunctionId],
        all: bool,
    ) -> SqlResult<Option<bool>> {
        if self.members.table.is_none() && !self.subquery.is_correlated() && Membership::serves(operators, all) {
            let mut inner = self.subquery.open(ctx, outer, None).await?;
            let types = self.subquery.node.inner.types();
            let members = Box::pin(Membership::read(&mut inner, types, ctx, &self.meter)).await?;
            self.subquery.finish(inner);
            self.members.table = Some(Box::new(members));
            if !ctx.fast_paths().is_enabled(FastPath::ReusedSubquery) {
                self.members.abandon();
            }
        }
        if let Some(members) = &mut self.members.table {
            return Ok(members.contains(ctx, left).await?.map(|found| found != all));
        }
        let mut is_unknown = false;
        let (comparison, mut both) =
            (row_comparison(operands, operators, &self.subquery.node.inner.fields), left.to_vec());
        if self.compared.is_none() || self.subquery.is_correlated() {
            if let Some(earlier) = self.compared.take() {
                self.subquery.finish(earlier.rest);
            }
            let rest = self.subquery.open(ctx, outer, Some(FIRST_COMPARED_ROWS)).await?;
            self.compared = Some(Box::new(Compared { rows: Spool::new(&self.meter), rest }));
        }
        let (compared, mut tested) = (self.compared.as_mut().expect("the subquery has been opened"), 0);
        while tested < compared.rows.len() || compared.read_more(self.subquery.context()).await? {
            let mut last_block = LastBlock::default();
            for position in tested..compared.rows.len() {
                both.truncate(left.len());
                both.extend_from_slice(compared.rows.row_near(position, &mut last_block)?);
                ctx.step().await?;
                match comparison.eval_bool(&both, &ctx.eval())? {
                    None => is_unknown = true,
                    // The first TRUE decides ANY, the first FALSE decides ALL.
                    Some(result) if result != all => return Ok(Some(result)),
                    Some(_) => {}
                }
            }
            tested = compared.rows.len();
        }
        Ok((!is_unknown).then_some(all))
    }
}

/// NULL for no row, and an error for more than one.
async fn only_value(inner: &mut dyn Operator, ctx: &Context) -> SqlResult<Datum> {
    let Some(batch) = inner.next(ctx).await? else { return Ok(Datum::Null) };
    if batch.len() > 1 || inner.next(ctx).await?.is_some() {
        let message = "more than one row returned by a subquery used as an expression";
        return Err(SqlError::new(sqlstate::CARDINALITY_VIOLATION, message));
    }
    Ok(batch.row(0)[0].clone())
}

/// `(a, b) op (c, d)` over the row `(a, b, c, d)`: rows differ if any column does, and are equal if all columns are.
fn row_comparison(left: &[Expr], operators: &[FunctionId], right: &[Field]) -> Expr {
    let pair = |(index, function): (usize, &FunctionId)| {
        let of_right = Expr::Column { index: left.len() + index, ty: right[index].ty };
        let args = vec![Expr::Column { index, ty: left[index].ty() }, of_right];
        Expr::Call { function: *function, args, ty: SqlType::BOOL }
    };
    let pairs = operators.iter().enumerate().map(pair).collect();
    if operators.first().is_some_and(|operator| is_inequality(*operator)) { Expr::Or(pairs) } else { Expr::And(pairs) }
}

impl Operator for SubqueryValue {
    fn reset(&mut self) -> bool {
        if self.error.raise().is_err() || !self.subquery.reset() {
            return false;
        }
        (self.cached, self.memo, self.is_started, self.members.table, self.compared) = Default::default();
        self.outer.reset()
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.error.raise()?;
            let mut output = Batch::default();
            let outcome = self.fill(ctx, &mut output).await;
            self.error.batch(output, outcome)
        })
    }
}
