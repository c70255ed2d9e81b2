//! COPY FROM STDIN.
//!
//! An `INSERT INTO t (columns) VALUES ($1, …)` is planned once, and the fields of each line are its parameters. Rows
//! are written in batches to the transaction's write buffer, which spills, so memory does not grow with the number of
//! lines.

use std::sync::Arc;

use expr::{Oid, Row};

use super::columns::{Column, copied_columns};
use super::csv::Forced;
use super::options::Options;
use super::rows::RowReader;
use crate::commands::maintenance::require_rows;
use crate::monitor::proto::Progress;
use crate::statement::{Output, Prepared, Request, ResultWriter, StatementContext};
use crate::statement::{execution, snapshot, transaction};
use catalog::{Catalog, RelationKind, SqlError, SqlResult, Table, TriggerDescriptor, TriggerEvent, TriggerTiming};
use executor::write::{Modification, Subplans};
use executor::{BATCH_ROWS, Context, PlanRef, Scope};
use planner::plan::Node;
use syntax::ast::{
    Alias, AssignTarget, CopySource, CopyStatement, Expr, ExprKind, Insert, ObjectName, QueryBody, Select, Statement,
    TableRef, Target,
};

/// A batch of wide lines ends at about this size.
const BATCH_BYTES: usize = 1 << 20;

/// Returns the number of rows.
pub async fn run(
    cx: &StatementContext,
    copy: &CopyStatement,
    options: &Options,
    within: &Prepared,
    client: &mut ResultWriter<'_>,
) -> SqlResult<u64> {
    let CopySource::Table { name, columns } = &copy.source else {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "COPY FROM needs a table"));
    };
    let mut snapshot = snapshot::begin_statement(cx).await?;
    let (table, columns, invocation) = loop {
        let table = cx.find_table(&snapshot.catalog, name)?;
        check_target(cx, &snapshot.catalog, &table)?;
        let columns = copied_columns(&table, columns)?;
        let declared: Vec<Oid> = columns.iter().map(|column| column.ty.oid).collect();
        let prepared =
            Arc::new(Prepared::new(within.source.clone(), insert(name, &columns, copy.filter.as_ref()), declared));
        let invocation = execution::admit(cx, Request::new(&prepared, &[]), &mut snapshot).await?;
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
    let plan = PlanRef::within(invocation.planned.clone(), |planned| &planned.plan);
    let ctx = execution::executor_context(cx, &snapshot, invocation);
    let out = client.begin_copy();
    let work = async {
        out.copy_in(options.format, columns.len()).await?;
        let reader = RowReader::new(options, forced, table.name.clone(), columns);
        let progress = Progress { command: "COPY FROM".to_owned(), table: table.oid.0, ..Progress::default() };
        let mut input = Input { reader, plan: plan.input(0), ctx: ctx.clone(), out, is_over: false, progress };
        let node = plan.try_map(|plan| if let Node::Modify(node) = &plan.node { Some(&**node) } else { None });
        let node = node.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "COPY was not planned as an INSERT"))?;
        let mut modification =
            Modification::begin(&ctx, node, Subplans::new(&Scope::default(), executor::open_for)).await?;
        let mut first_line = 1;
        loop {
            cx.state().progress(|shown| *shown = Some(input.progress.clone()));
            let Some(rows) = input.next().await? else { break };
            modification.write(&ctx, rows).await.map_err(|error| input.reader.since_line(first_line, error))?;
            first_line = input.reader.line() + 1;
        }
        modification.finish(&ctx).await
    };
    cx.guard(work).await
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
    let values = super::query(QueryBody::Values(vec![params]));
    let source = match filter {
        None => values,
        Some(filter) => {
            let names = columns.iter().map(|column| column.name.clone()).collect();
            let alias = Some(Alias { name: name.name.clone(), columns: names });
            let from = TableRef::Query { query: Box::new(values), lateral: false, alias, at: 0 };
            let all = Target { expr: Expr::new(ExprKind::Star(Vec::new()), 0), alias: None };
            let select =
                Select { targets: vec![all], from: vec![from], filter: Some(filter.clone()), ..Select::default() };
            super::query(QueryBody::Select(Box::new(select)))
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
        returning: Vec::new(),
    }))
}

/// Turns the client's data into the input rows of the INSERT.
struct Input<'a, 'o> {
    reader: RowReader<'o>,
    /// Computes the row to insert from the parameters, which are the fields of one line.
    plan: PlanRef,
    ctx: Context,
    out: &'a mut dyn Output,
    is_over: bool,
    progress: Progress,
}

impl Input<'_, '_> {
    /// The rows of the next lines, without those that the WHERE clause rejects. `None` at the end.
    async fn next(&mut self) -> SqlResult<Option<Vec<Row>>> {
        self.ctx.yield_if_due().await?;
        let mut lines = self.read_lines().await?;
        if lines.is_empty() {
            return Ok(None);
        }
        let (plan, count) = (self.plan.clone(), lines.len());
        let rows = match &plan.node {
            Node::Values { rows } if rows.len() == 1 => {
                self.compute(&rows[0], &mut lines).await?;
                lines
            }
            _ => self.run_plan(lines).await?,
        };
        self.progress.rows += rows.len() as u64;
        self.progress.rows_excluded += (count - rows.len()) as u64;
        Ok(Some(rows))
    }

    /// The fields of a batch of lines.
    async fn read_lines(&mut self) -> SqlResult<Vec<Row>> {
        let (mut lines, mut bytes) = (Vec::with_capacity(BATCH_ROWS), 0);
        while lines.len() < BATCH_ROWS {
            match self.reader.next(&self.ctx.eval())? {
                Some(fields) => lines.push(fields),
                None if self.is_over || bytes >= BATCH_BYTES && !lines.is_empty() => break,
                None => match self.out.copy_data().await? {
                    Some(data) => {
                        bytes += data.len();
                        self.reader.feed(&data)?;
                    }
                    None => {
                        self.reader.finish()?;
                        self.is_over = true;
                    }
                },
            }
        }
        self.progress.bytes += bytes as u64;
        Ok(lines)
    }

    /// Replaces the fields of each line by the values of `exprs`.
    async fn compute(&mut self, exprs: &[expr::Expr], lines: &mut [Row]) -> SqlResult<()> {
        let is_field = |(position, expr): (usize, &expr::Expr)| matches!(expr, expr::Expr::Param { index, .. } if *index == position);
        if lines[0].len() == exprs.len() && exprs.iter().enumerate().all(is_field) {
            return Ok(());
        }
        let may_wait = exprs.iter().any(executor::may_wait);
        if may_wait {
            self.ctx.shared.host.expect_evaluations(&mut exprs.iter(), lines.len(), &self.ctx.eval());
        }
        for line in lines {
            self.bind(line);
            if may_wait {
                *line = self.ctx.compute(exprs, &[]).await?;
                continue;
            }
            let eval = self.ctx.eval();
            for expr in exprs {
                line.push(expr.eval(&[], &eval)?);
            }
        }
        Ok(())
    }

    async fn run_plan(&mut self, lines: Vec<Row>) -> SqlResult<Vec<Row>> {
        let mut out = Vec::with_capacity(lines.len());
        for mut line in lines {
            self.bind(&mut line);
            let mut root = executor::open(&self.plan, &Scope::default())?;
            while let Some(rows) = root.next(&self.ctx).await? {
                out.extend(rows);
            }
        }
        Ok(out)
    }

    /// Moves the fields of a line to the parameters.
    fn bind(&mut self, line: &mut Row) {
        self.ctx.params.iter_mut().zip(line.drain(..)).for_each(|(slot, value)| *slot = value);
    }
}
