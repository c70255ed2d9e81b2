//! Writes the data of COPY FROM to a table.
//!
//! The [INSERT](crate::insert) is planned once, and the fields of each line are its parameters. Rows are written in batches to
//! the transaction's write buffer, which spills, so memory does not grow with the number of lines.

use std::ops::RangeInclusive;
use std::sync::Arc;

use catalog::{Catalog, SearchPath, Table};
use env::BoxFuture;
use executor::write::{Modification, Subplans, WriteQueue};
use executor::{BATCH_ROWS, Batch, Context, PlanRef, Scope};
use planner::plan::Node;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CopyFormat, CopyOptions};
use types::{Datum, SqlType};

use crate::batches::Batches;
use crate::columns::Column;
use crate::csv::Forced;
use crate::defaults::Defaults;
use crate::options::Options;
use crate::rejects::Rejects;
use crate::rows::{ParsedLines, RowReader};
use crate::session::{Progress, Session, Source};
use crate::single_lines::SingleLines;

/// A COPY FROM whose options fit its columns.
pub struct Load<'a> {
    table: &'a Table,
    columns: Vec<Column>,
    given: &'a CopyOptions,
    options: Options,
    forced: Forced,
    defaults: Option<Defaults>,
}

impl<'a> Load<'a> {
    pub fn new(
        catalog: &Catalog,
        path: &SearchPath,
        table: &'a Table,
        columns: Vec<Column>,
        given: &'a CopyOptions,
        options: Options,
    ) -> SqlResult<Load<'a>> {
        let names: Vec<String> = columns.iter().map(|column| column.name.text.clone()).collect();
        let forced = Forced {
            not_null: options.force_not_null.flags("FORCE_NOT_NULL", &names)?,
            null: options.force_null.flags("FORCE_NULL", &names)?,
        };
        let defaults = given.default.as_ref().map(|_| Defaults::of(catalog, path, table, &columns)).transpose()?;
        Ok(Load { table, columns, given, options, forced, defaults })
    }

    /// `plan` is that of the INSERT. Returns the number of rows.
    pub fn run(
        self,
        ctx: &'a Context,
        plan: PlanRef,
        source: &'a mut dyn Source,
        session: &'a dyn Session,
    ) -> BoxFuture<'a, SqlResult<u64>> {
        Box::pin(async move {
            let Load { table, columns, given, options, forced, defaults } = self;
            let rejects = Rejects::of(given, session);
            let input = Input::new(plan.input(0), ctx.clone(), &columns, options.format);
            let reader = RowReader::new(Arc::new(options), forced, table.name.clone(), columns)
                .with_strict_marker(ctx.shared.host.settings().is_version_18)
                .tolerating(given.default.clone(), rejects.clone());
            let node = plan.try_map(|plan| if let Node::Modify(node) = &plan.node { Some(&**node) } else { None });
            let node =
                node.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "COPY was not planned as an INSERT"))?;
            let modification =
                Modification::begin(ctx, node, Subplans::new(&Scope::default(), executor::open_for)).await?;
            let needs_single_lines = modification.needs_single_lines(ctx);
            let mut loader =
                Loader { session, ctx, table, defaults, input, modification, progress: Progress::default() };
            if needs_single_lines {
                Box::pin(loader.write_single_lines(SingleLines::new(source, reader))).await?;
            } else {
                loader.write_batches(Batches::new(ctx, session, source, reader)).await?;
            }
            if let Some(rejects) = &rejects {
                rejects.report_total();
            }
            loader.modification.finish(ctx).await
        })
    }
}

/// Writes parsed lines to the table.
struct Loader<'a> {
    session: &'a dyn Session,
    ctx: &'a Context,
    table: &'a Table,
    defaults: Option<Defaults>,
    input: Input,
    modification: Modification,
    progress: Progress,
}

impl Loader<'_> {
    async fn write_batches(&mut self, batches: Batches<'_>) -> SqlResult<()> {
        let mut queue = WriteQueue::new(self.ctx);
        let outcome = self.enqueue_batches(batches, &mut queue).await;
        // The queued rows precede the lines that have failed.
        self.modification.flush(self.ctx, &mut queue).await?;
        outcome
    }

    async fn enqueue_batches(&mut self, mut batches: Batches<'_>, queue: &mut WriteQueue) -> SqlResult<()> {
        let ctx = self.ctx;
        loop {
            if !batches.has_next() {
                self.modification.flush(ctx, queue).await?;
            }
            self.show_progress(batches.bytes_received);
            ctx.yield_if_due().await?;
            let Some(ParsedLines { rows: lines, checks, numbers }) = batches.next().await? else { return Ok(()) };
            // These may call functions that read the table.
            if !checks.is_empty() || self.defaults.is_some() {
                self.modification.flush(ctx, queue).await?;
            }
            let context = context_of(self.table, numbers);
            ctx.run_postponed(checks).await.map_err(|error| error.in_context(&context))?;
            let rows = self.rows_of(lines).await.map_err(|error| error.in_context(&context))?;
            self.modification.enqueue(ctx, queue, rows, Some(context)).await?;
        }
    }

    /// The unique keys of a batch of lines are still checked together.
    async fn write_single_lines(&mut self, mut lines: SingleLines<'_>) -> SqlResult<()> {
        let (ctx, table) = (self.ctx, self.table);
        loop {
            self.show_progress(lines.bytes_received);
            let (first, claims) = (lines.number() + 1, self.modification.claim_batch(ctx));
            let outcome = self.write_in_turn(&mut lines).await;
            let outcome = claims.finish(ctx, outcome).await;
            let has_ended = outcome.map_err(|error| error.in_context(context_of(table, first..=lines.number())))??;
            if has_ended {
                return Ok(());
            }
        }
    }

    /// Writes up to a batch of lines. The inner result tells whether the data has ended. Its errors have their context already.
    async fn write_in_turn(&mut self, lines: &mut SingleLines<'_>) -> SqlResult<SqlResult<bool>> {
        for _ in 0..BATCH_ROWS {
            let line = match lines.next(self.ctx).await {
                Ok(Some(line)) => line,
                Ok(None) => return Ok(Ok(true)),
                Err(error) => return Ok(Err(error)),
            };
            let rows = self.rows_of(line).await?;
            self.modification.write(self.ctx, rows).await?;
        }
        Ok(Ok(false))
    }

    async fn rows_of(&mut self, mut lines: Batch) -> SqlResult<Batch> {
        if let Some(defaults) = &self.defaults {
            lines = Box::pin(defaults.fill(self.ctx, lines)).await?;
        }
        let count = lines.len() as u64;
        let rows = self.input.rows_of(lines).await?;
        self.progress.rows += rows.len() as u64;
        self.progress.rows_excluded += count - rows.len() as u64;
        Ok(rows)
    }

    fn show_progress(&mut self, bytes: u64) {
        self.progress.bytes = bytes;
        self.session.show_progress(self.progress);
    }
}

/// Rows are written in batches, so an error can be in any of their lines.
fn context_of(table: &Table, numbers: RangeInclusive<u64>) -> String {
    let (first, last) = numbers.into_inner();
    let lines = if first == last { format!("line {last}") } else { format!("lines {first} to {last}") };
    format!("COPY {}, {lines}", table.name)
}

/// Turns the fields of lines into the input rows of the INSERT.
struct Input {
    /// Computes the row to insert from the parameters, which are the fields of one line.
    plan: PlanRef,
    /// The same as expressions, if the plan does nothing else.
    exprs: Option<Arc<[functions::Expr]>>,
    ctx: Context,
}

/// The field, if `expr` only applies the length or precision that the field's input function has applied already.
fn fitted_field<'e>(expr: &'e functions::Expr, columns: &[Column]) -> Option<&'e functions::Expr> {
    let functions::Expr::Cast { arg, ty, .. } = expr else { return None };
    let functions::Expr::Param { index, .. } = **arg else { return None };
    let fitted = [SqlType::VARCHAR, SqlType::BPCHAR, SqlType::NUMERIC, SqlType::TIMESTAMP, SqlType::TIMESTAMPTZ];
    (columns.get(index)?.ty == *ty && fitted.contains(&ty.base())).then_some(arg)
}

impl Input {
    fn new(plan: PlanRef, ctx: Context, columns: &[Column], format: CopyFormat) -> Input {
        let simplify =
            |expr| fitted_field(expr, columns).filter(|_| format != CopyFormat::Binary).unwrap_or(expr).clone();
        let exprs = match &plan.node {
            Node::Values { rows } if rows.len() == 1 => Some(rows[0].iter().map(simplify).collect()),
            _ => None,
        };
        Input { plan, exprs, ctx }
    }

    /// Leaves out the lines that the WHERE clause rejects.
    async fn rows_of(&mut self, lines: Batch) -> SqlResult<Batch> {
        match self.exprs.clone() {
            Some(exprs) => self.compute(&exprs, lines).await,
            None => self.run_plan(lines).await,
        }
    }

    /// Replaces the fields of each line by the values of `exprs`.
    async fn compute(&mut self, exprs: &[functions::Expr], mut lines: Batch) -> SqlResult<Batch> {
        let is_field = |(position, expr): (usize, &functions::Expr)| matches!(expr, functions::Expr::Param { index, .. } if *index == position);
        if lines.width() == exprs.len() && exprs.iter().enumerate().all(is_field) {
            return Ok(lines);
        }
        let may_wait = exprs.iter().any(executor::may_wait);
        if may_wait {
            self.ctx.expect_evaluations(&mut exprs.iter(), lines.len());
        }
        let mut out = Batch::with_capacity(lines.len(), exprs.len());
        for line in 0..lines.len() {
            self.bind(lines.take_row(line));
            if may_wait {
                out.push(self.ctx.compute(exprs, &[]).await?);
                continue;
            }
            let eval = self.ctx.eval();
            out.try_push(exprs.iter().map(|expr| expr.eval(&[], &eval)))?;
        }
        Ok(out)
    }

    async fn run_plan(&mut self, mut lines: Batch) -> SqlResult<Batch> {
        let mut out = Batch::default();
        for line in 0..lines.len() {
            self.bind(lines.take_row(line));
            let mut root = executor::open(&self.plan, &Scope::default())?;
            while let Some(rows) = root.next(&self.ctx).await? {
                out.append(rows);
            }
        }
        Ok(out)
    }

    /// Moves the fields of a line to the parameters.
    fn bind(&mut self, line: impl Iterator<Item = Datum>) {
        self.ctx.params.iter_mut().zip(line).for_each(|(slot, value)| *slot = value);
    }
}
