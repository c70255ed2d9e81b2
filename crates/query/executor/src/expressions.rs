//! How operators evaluate the expressions of their plan node.
//!
//! Expressions are classified once, when an operator is opened. Pure ones are evaluated synchronously, a batch at a
//! time. The others go through the asynchronous [`Context::value`], row by row, which keeps their side effects in order.

mod folding;
mod sorted_lists;
mod specialised;

use std::ops::Range;

use functions::{Expr, SortKey};
use planner::plan::expression::{is_row_free, is_volatile, reads_settings};
use planner::plan::{Node, deeper};
use sqlstate::SqlResult;
use types::{Datum, Row};

pub use self::specialised::Specialised;
use crate::batch::{Batch, COMPUTED_BYTES};
use crate::context::Context;
use crate::eval::{immediate_value, may_wait};
use crate::plan_ref::PlanRef;

/// The number of rows that are evaluated synchronously between two checks for cancellation.
const ROWS_PER_CHECK: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evaluator {
    Synchronous,
    Asynchronous,
}

impl Evaluator {
    pub fn for_exprs<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> Evaluator {
        if exprs.into_iter().any(may_wait) { Evaluator::Asynchronous } else { Evaluator::Synchronous }
    }

    /// An evaluator for all expressions of a plan node.
    pub fn for_node(node: &Node) -> Evaluator {
        if node.any_expr(may_wait) { Evaluator::Asynchronous } else { Evaluator::Synchronous }
    }

    pub async fn value(self, ctx: &Context, expr: &Expr, row: &[Datum]) -> SqlResult<Datum> {
        match self {
            Evaluator::Synchronous => Ok(expr.eval(row, &ctx.eval())?),
            Evaluator::Asynchronous => ctx.value(expr, row).await,
        }
    }

    /// Whether the condition is true, as opposed to false or NULL.
    pub async fn holds(self, ctx: &Context, condition: &Expr, row: &[Datum]) -> SqlResult<bool> {
        match self {
            Evaluator::Synchronous => condition.holds(row, &ctx.eval()),
            Evaluator::Asynchronous => ctx.holds(condition, row).await,
        }
    }

    /// Evaluates `exprs` over one row.
    pub async fn row<E: AsExpr>(self, ctx: &Context, exprs: &[E], row: &[Datum]) -> SqlResult<Row> {
        if self == Evaluator::Synchronous {
            return evaluate_pure(ctx, exprs, row);
        }
        let mut values = Row::with_capacity(exprs.len());
        for expr in exprs {
            values.push(ctx.value(expr.as_expr(), row).await?);
        }
        Ok(values)
    }

    /// Like [`Evaluator::row`], but appends to `values`.
    pub async fn append<E: AsExpr>(self, ctx: &Context, exprs: &[E], row: &[Datum], values: &mut Row) -> SqlResult<()> {
        for expr in exprs {
            values.push(match expr.as_expr() {
                Expr::Column { index, .. } => row[*index].clone(),
                computed => self.value(ctx, computed, row).await?,
            });
        }
        Ok(())
    }

    /// Evaluates `exprs` over each row of a batch.
    pub async fn batch<E: AsExpr>(self, ctx: &Context, exprs: &[E], input: &Batch) -> SqlResult<Batch> {
        let mut output = Batch::default();
        self.extend(ctx, exprs, input, &mut output).await.map(|()| output)
    }

    /// Like [`Evaluator::batch`], into an empty `output`. After an error it has the results for the rows before the failing one.
    pub async fn extend<E: AsExpr>(
        self,
        ctx: &Context,
        exprs: &[E],
        input: &Batch,
        output: &mut Batch,
    ) -> SqlResult<()> {
        self.extend_until(ctx, exprs, input, output, input.len(), None).await
    }

    /// Like [`Evaluator::extend`], but stops after `rows` rows, or after the chunk with which the computed values reach `bytes_max`.
    async fn extend_until<E: AsExpr>(
        self,
        ctx: &Context,
        exprs: &[E],
        input: &Batch,
        output: &mut Batch,
        rows: usize,
        bytes_max: Option<usize>,
    ) -> SqlResult<()> {
        *output = Batch::with_capacity(rows, exprs.len());
        if exprs.iter().all(|expr| matches!(expr.as_expr(), Expr::Column { .. } | Expr::Const { .. })) {
            input.iter().take(rows).for_each(|row| output.push(exprs.iter().map(|expr| copy_of(expr.as_expr(), row))));
            return Ok(());
        }
        let mut bytes = 0;
        for chunk in chunks(rows) {
            if chunk.start > 0 {
                if let Some(bytes_max) = bytes_max {
                    bytes += computed_bytes(exprs, output, chunk.start - ROWS_PER_CHECK..chunk.start);
                    if bytes >= bytes_max {
                        break;
                    }
                }
                ctx.yield_if_due().await?;
            }
            if self == Evaluator::Synchronous {
                extend_pure(ctx, exprs, input, chunk, output)?;
                continue;
            }
            for row in chunk {
                output.push(self.row(ctx, exprs, input.row(row)).await?);
            }
        }
        Ok(())
    }
}

fn extend_pure<E: AsExpr>(
    ctx: &Context,
    exprs: &[E],
    input: &Batch,
    mut rows: Range<usize>,
    output: &mut Batch,
) -> SqlResult<()> {
    let eval = ctx.eval();
    let values = |row| exprs.iter().map(move |expr| expr.as_expr().eval(input.row(row), &eval));
    rows.try_for_each(|row| output.try_push(values(row)))
}

fn computed_bytes<E: AsExpr>(exprs: &[E], output: &Batch, rows: Range<usize>) -> usize {
    let columns =
        (0..exprs.len()).filter(|at| !matches!(exprs[*at].as_expr(), Expr::Column { .. } | Expr::Const { .. }));
    columns.flat_map(|column| rows.clone().map(move |row| output.row(row)[column].heap_bytes())).sum()
}

#[inline]
fn copy_of(expr: &Expr, row: &[Datum]) -> Datum {
    match expr {
        Expr::Column { index, .. } => row[*index].clone(),
        Expr::Const { value, .. } => value.clone(),
        _ => unreachable!("the expression computes nothing"),
    }
}

/// Divides the rows of a batch into the runs between two checks for cancellation.
pub fn chunks(rows: usize) -> impl Iterator<Item = Range<usize>> + Send {
    (0..rows).step_by(ROWS_PER_CHECK).map(move |start| start..rows.min(start + ROWS_PER_CHECK))
}

pub fn evaluate_pure<E: AsExpr>(ctx: &Context, exprs: &[E], row: &[Datum]) -> SqlResult<Row> {
    let eval = ctx.eval();
    let mut values = Row::with_capacity(exprs.len());
    for expr in exprs {
        values.push(expr.as_expr().eval(row, &eval)?);
    }
    Ok(values)
}

/// Replaces the parts of an expression that read no column by their values in this statement. A part that fails stays, and
/// raises its error if a row gets that far.
pub fn fold_constants(expr: &mut Expr, ctx: &Context) {
    // The body of a `Let` reads a slot that changes with each row.
    if matches!(expr, Expr::Const { .. } | Expr::Let { .. }) {
        return;
    }
    let mut is_constant = !matches!(expr, Expr::Column { .. });
    expr.for_each_child_mut(&mut |part| {
        deeper(|| fold_constants(part, ctx));
        is_constant &= matches!(part, Expr::Const { .. });
    });
    if is_constant && let Some(value) = immediate_value(expr, ctx) {
        *expr = Expr::Const { value, ty: expr.ty() };
    }
}

/// An element of a list of expressions.
pub trait AsExpr: Sync {
    fn as_expr(&self) -> &Expr;
}

impl AsExpr for Expr {
    fn as_expr(&self) -> &Expr {
        self
    }
}

impl AsExpr for &Expr {
    fn as_expr(&self) -> &Expr {
        self
    }
}

impl AsExpr for PlanRef<Expr> {
    fn as_expr(&self) -> &Expr {
        self
    }
}

impl AsExpr for SortKey {
    fn as_expr(&self) -> &Expr {
        &self.expr
    }
}

/// A list of expressions that is evaluated for many rows, always with the same parameters.
pub struct Projection {
    exprs: Specialised<Expr>,
    evaluator: Evaluator,
}

impl Projection {
    pub fn new(exprs: PlanRef<[Expr]>) -> Projection {
        let evaluator = Evaluator::for_exprs(exprs.iter());
        // A filter often has to compute its list, as in a policy, which costs more than scanning it.
        Projection { evaluator, exprs: Specialised::new(exprs).watching_settings().early() }
    }

    pub fn exprs(&self) -> &[Expr] {
        &self.exprs
    }

    /// See [`Operator::reset`](crate::Operator::reset).
    pub fn reset(&mut self) {
        self.exprs.reset();
    }

    /// Whether so many rows can be evaluated without a wait and without a check for cancellation.
    pub fn is_immediate(&self, rows: usize) -> bool {
        self.evaluator == Evaluator::Synchronous && rows <= ROWS_PER_CHECK
    }

    /// [`Projection::apply`] for an input that [is immediate](Projection::is_immediate).
    pub fn apply_now(&mut self, ctx: &Context, input: &Batch, output: &mut Batch) -> SqlResult<()> {
        self.exprs.prepare(ctx, input.len());
        *output = Batch::with_capacity(input.len(), self.exprs.len());
        extend_pure(ctx, &self.exprs[..], input, 0..input.len(), output)
    }

    /// Fills the empty `output` with the result for each input row, up to the first row that fails. If the results are
    /// large, it leaves the last rows out.
    pub async fn apply(&mut self, ctx: &Context, input: &Batch, output: &mut Batch) -> SqlResult<()> {
        if self.evaluator == Evaluator::Asynchronous && input.len() > 1 {
            ctx.expect_evaluations(&mut self.exprs.iter(), input.len());
        }
        self.resume(ctx, input, output).await
    }

    /// Continues with the rows that [`Projection::apply`] has left.
    pub async fn resume(&mut self, ctx: &Context, input: &Batch, output: &mut Batch) -> SqlResult<()> {
        self.exprs.prepare(ctx, input.len());
        // A folded value counts for each row, because the consumer may compute as large a key from it for the whole batch.
        let rows = (COMPUTED_BYTES / self.exprs.folded_bytes().max(1)).max(ROWS_PER_CHECK).min(input.len());
        self.evaluator.extend_until(ctx, &self.exprs[..], input, output, rows, Some(COMPUTED_BYTES)).await
    }
}

/// A condition that is evaluated for many rows, always with the same parameters.
pub struct Predicate {
    tested: Projection,
    /// The whole condition, while `tested` lacks its terms without columns.
    whole: Option<Box<Projection>>,
}

impl Predicate {
    pub fn new(condition: PlanRef<Expr>) -> Predicate {
        Predicate { tested: Projection::new(condition.map(std::slice::from_ref)), whole: None }
    }

    /// See [`Operator::reset`](crate::Operator::reset).
    pub fn reset(&mut self) {
        if let Some(whole) = self.whole.take() {
            self.tested = *whole;
        }
        self.tested.reset();
    }

    /// See [`Projection::is_immediate`].
    pub fn is_immediate(&self, rows: usize) -> bool {
        self.tested.is_immediate(rows)
    }

    /// [`Predicate::retain`] for a batch that [is immediate](Predicate::is_immediate).
    pub fn retain_now(&mut self, ctx: &Context, batch: &mut Batch) -> SqlResult<()> {
        self.tested.exprs.prepare(ctx, batch.len());
        let (condition, eval, mut results) = (&self.tested.exprs[0], ctx.eval(), [false; ROWS_PER_CHECK]);
        let test = |(row, result): (&[Datum], &mut bool)| condition.holds(row, &eval).map(|holds| *result = holds);
        let outcome = batch.iter().zip(&mut results).try_for_each(test);
        batch.retain(&results[..batch.len()]);
        outcome
    }

    /// Whether a term without columns could get another value between two rows.
    pub fn has_changing_one_time_terms(&self) -> bool {
        self.tested.exprs[0].filter_terms().iter().any(|term| is_one_time(term) && reads_settings(term))
    }

    /// Stops testing the terms that [`Context::passes_one_time_conditions`] has found true.
    pub fn drop_one_time_terms(&mut self) {
        let others = self.tested.exprs[0].filter_terms().iter().filter(|term| !is_one_time(term));
        let rest = Predicate::new(PlanRef::new(Expr::And(others.cloned().collect()))).tested;
        let replaced = std::mem::replace(&mut self.tested, rest);
        self.whole.get_or_insert_with(|| Box::new(replaced));
    }

    pub async fn holds(&mut self, ctx: &Context, row: &[Datum]) -> SqlResult<bool> {
        self.tested.exprs.prepare(ctx, 1);
        self.tested.evaluator.holds(ctx, &self.tested.exprs[0], row).await
    }

    /// Keeps the rows that satisfy the condition. After an error, those of them before the failing row are left.
    pub async fn retain(&mut self, ctx: &Context, batch: &mut Batch) -> SqlResult<()> {
        self.tested.exprs.prepare(ctx, batch.len());
        let mut results = Vec::with_capacity(batch.len());
        let outcome = self.test(ctx, batch, &mut results).await;
        batch.retain(&results);
        outcome
    }

    async fn test(&self, ctx: &Context, batch: &Batch, results: &mut Vec<bool>) -> SqlResult<()> {
        let condition = &self.tested.exprs[0];
        for chunk in chunks(batch.len()) {
            if chunk.start > 0 {
                ctx.yield_if_due().await?;
            }
            if self.tested.evaluator == Evaluator::Synchronous {
                let eval = ctx.eval();
                for row in chunk {
                    results.push(condition.holds(batch.row(row), &eval)?);
                }
                continue;
            }
            for row in chunk {
                results.push(ctx.holds(condition, batch.row(row)).await?);
            }
        }
        Ok(())
    }

    /// Moves the rows that satisfy the condition to `selected`. Stops at the first error.
    pub async fn select<R: AsRef<[Datum]> + Send>(
        &mut self,
        ctx: &Context,
        rows: &mut (impl ExactSizeIterator<Item = R> + Send),
        selected: &mut (impl Extend<R> + Send),
    ) -> SqlResult<()> {
        self.tested.exprs.prepare(ctx, rows.len());
        let condition = &self.tested.exprs[0];
        for (index, row) in rows.enumerate() {
            if (index + 1).is_multiple_of(ROWS_PER_CHECK) {
                ctx.yield_if_due().await?;
            }
            let holds = match self.tested.evaluator {
                Evaluator::Synchronous => condition.holds(row.as_ref(), &ctx.eval())?,
                Evaluator::Asynchronous => ctx.holds(condition, row.as_ref()).await?,
            };
            if holds {
                selected.extend([row]);
            }
        }
        Ok(())
    }
}

fn is_one_time(term: &Expr) -> bool {
    is_row_free(term) && !is_volatile(term)
}
