//! COPY FROM STDIN.
//!
//! An `INSERT INTO t (columns) VALUES ($1, …)` is planned once, and the fields of each line are its parameters. Rows
//! are written in batches to the transaction's write buffer, which spills, so memory does not grow with the number of
//! lines.

use std::ops::RangeInclusive;
use std::sync::Arc;

use types::{Datum, Oid, SqlType};

use super::batches::{Batches, ParsedLines};
use super::channel::Peer;
use super::columns::{Column, copied_columns, query};
use super::csv::Forced;
use super::defaults::Defaults;
use super::options::Options;
use super::rejects::Rejects;
use super::rows::RowReader;
use super::single_lines::SingleLines;
use crate::commands::maintenance::require_rows;
use crate::monitor::proto::Progress;
use crate::services::Effect;
use crate::statement::{Prepared, Request, StatementContext, runner};
use crate::statement::{snapshot, transaction};
use catalog::{Catalog, RelationKind, Table, TriggerDescriptor, TriggerEvent, TriggerTiming};
use executor::write::{Modification, Subplans};
use executor::{BATCH_ROWS, Batch, Context, PlanRef, Scope};
use planner::plan::Node;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{
    Alias, AssignTarget, CopyFormat, CopySource, CopyStatement, Expr, ExprKind, Insert, ObjectName, QueryBody, Select,
    Statement, TableRef, Target,
};

/// Returns the number of rows.
pub async fn run(
    cx: &StatementContext,
    copy: &CopyStatement,
    options: Options,
    within: &Prepared,
    peer: Peer<'_, '_>,
) -> SqlResult<u64> {
    let CopySource::Table { name, columns } = &copy.source else {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "COPY FROM needs a table"));
    };
    let mut snapshot = snapshot::begin_statement(cx).await?;
    peer.authorize(cx, &snapshot.catalog, true)?;
    let (table, columns, invocation) = loop {
        let table = cx.find_table(&snapshot.catalog, name)?;
        check_target(cx, &snapshot.catalog, &table)?;
        let columns = copied_columns(&table, columns)?;
        let declared: Vec<Oid> = columns.iter().map(|column| column.ty.oid).collect();
        let prepared = Arc::new(
            Prepared::new(within.source.clone(), insert(name, &columns, copy.filter.as_ref()), declared)
                .with_varying_parameters(),
        );
        let invocation = runner::admit(cx, Request::new(&prepared, &[]), &mut snapshot).await?;
        // The table may have been altered while the statement waited for its lock.
        if cx.find_table(&snapshot.catalog, name)? == table {
            break (table, columns, invocation);
        }
    };
    transaction::materialize_portals(cx).await?;
    let names: Vec<String> = columns.iter().map(|column| column.name.text.clone()).collect();
    let forced = Forced {
        not_null: options.force_not_null.flags("FORCE_NOT_NULL", &names)?,
        null: options.force_null.flags("FORCE_NULL", &names)?,
    };
    let (catalog, marker) = (&snapshot.catalog, &copy.options.default);
    let defaults =
        marker.as_ref().map(|_| Defaults::of(catalog, &cx.search_path(catalog), &table, &columns)).transpose()?;
    let rejects = Rejects::of(&copy.options, &cx.session().state);
    let plan = PlanRef::within(invocation.planned.clone(), |planned| &planned.plan);
    let ctx = runner::executor_context(cx, &snapshot, invocation);
    let work = async {
        // The client does not send its data again, so the statements of triggers must restart by themselves.
        if matches!(peer, Peer::Client(_)) {
            cx.state().note_effect(Effect::Irreversible);
        }
        let source = peer.source(cx, options.format, columns.len()).await?;
        let input = Input::new(plan.input(0), ctx.clone(), &columns, options.format);
        let reader = RowReader::new(Arc::new(options), forced, table.name.clone(), columns)
            .tolerating(marker.clone(), rejects.clone());
        let progress = Progress { command: "COPY FROM".to_owned(), table: table.oid.0, ..Progress::default() };
        let node = plan.try_map(|plan| if let Node::Modify(node) = &plan.node { Some(&**node) } else { None });
        let node = node.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "COPY was not planned as an INSERT"))?;
        let modification =
            Modification::begin(&ctx, node, Subplans::new(&Scope::default(), executor::open_for)).await?;
        let needs_single_lines = modification.needs_single_lines(&ctx);
        let mut load = Load { cx, ctx: &ctx, table: &table, defaults, input, modification, progress };
        if needs_single_lines {
            Box::pin(load.write_single_lines(SingleLines::new(source, reader))).await?;
        } else {
            load.write_batches(Batches::new(cx.env(), source, reader, cx.eval_scope())).await?;
        }
        if let Some(rejects) = &rejects {
            rejects.report_total();
        }
        load.modification.finish(&ctx).await
    };
    cx.guard(work).await
}

/// Writes parsed lines to the table.
struct Load<'a> {
    cx: &'a StatementContext,
    ctx: &'a Context,
    table: &'a Table,
    defaults: Option<Defaults>,
    input: Input,
    modification: Modification,
    progress: Progress,
}

impl Load<'_> {
    async fn write_batches(&mut self, mut batches: Batches<'_>) -> SqlResult<()> {
        loop {
            self.show_progress(batches.bytes_received);
            self.ctx.yield_if_due().await?;
            let Some(ParsedLines { rows: lines, checks, numbers }) = batches.next().await? else { return Ok(()) };
            self.ctx.run_postponed(checks).await.map_err(|error| in_lines(error, self.table, numbers.clone()))?;
            let rows = self.rows_of(lines).await?;
            self.modification.write(self.ctx, rows).await.map_err(|error| in_lines(error, self.table, numbers))?;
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
            let has_ended = outcome.map_err(|error| in_lines(error, table, first..=lines.number()))??;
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
        self.cx.state().progress(|shown| *shown = Some(self.progress.clone()));
    }
}

/// Rows are written in batches, so an error can be in any of their lines.
fn in_lines(error: SqlError, table: &Table, numbers: RangeInclusive<u64>) -> SqlError {
    let (first, last) = numbers.into_inner();
    let lines = if first == last { format!("line {last}") } else { format!("lines {first} to {last}") };
    error.in_context(format!("COPY {}, {lines}", table.name))
}

fn check_target(cx: &StatementContext, catalog: &Catalog, table: &Table) -> SqlResult<()> {
    let takes_inserts = |trigger: &TriggerDescriptor| {
        trigger.timing == TriggerTiming::InsteadOf && trigger.events.contains(&TriggerEvent::Insert)
    };
    if !table.triggers.iter().any(takes_inserts) {
        require_rows(table, "copy to").map_err(|error| match table.kind {
            RelationKind::View { .. } => {
                error.with_hint("To enable copying to a view, provide an INSTEAD OF INSERT trigger.")
            }
            _ => error,
        })?;
    }
    if cx.principal(catalog).is_subject_to_policies(table) {
        let error = SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "COPY FROM not supported with row-level security");
        return Err(error.with_hint("Use INSERT statements instead."));
    }
    transaction::require_read_write(cx, "COPY FROM")
}

/// `INSERT INTO name (columns) VALUES ($1, …)`; with a filter `… SELECT * FROM (VALUES ($1, …)) AS name (columns) WHERE …`.
fn insert(name: &ObjectName, columns: &[Column], filter: Option<&Expr>) -> Statement {
    let params = (1..=columns.len() as u32).map(|number| Expr::new(ExprKind::Param(number), 0)).collect();
    let values = query(QueryBody::Values(vec![params]));
    let source = match filter {
        None => values,
        Some(filter) => {
            let names = columns.iter().map(|column| column.name.clone()).collect();
            let alias = Some(Alias { name: name.name.clone(), columns: names });
            let from = TableRef::Query { query: Box::new(values), lateral: false, alias, at: 0 };
            let all = Target { expr: Expr::new(ExprKind::Star(Vec::new()), 0), alias: None };
            let select =
                Select { targets: vec![all], from: vec![from], filter: Some(filter.clone()), ..Select::default() };
            query(QueryBody::Select(Box::new(select)))
        }
    };
    let target = |column: &Column| AssignTarget { column: column.name.clone(), indirection: Vec::new() };
    Statement::Insert(Box::new(Insert {
        with: None,
        table: name.clone(),
        alias: None,
        columns: columns.iter().map(target).collect(),
        // As in PostgreSQL, COPY overrides the values of identity columns.
        overriding: Some(syntax::ast::Overriding::SystemValue),
        source: Some(source),
        on_conflict: None,
        returning: syntax::ast::Returning::default(),
    }))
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
            self.ctx.shared.host.expect_evaluations(&mut exprs.iter(), lines.len(), &self.ctx.eval());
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
