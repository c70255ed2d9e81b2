//! COPY FROM STDIN.
//!
//! The rows go the way of INSERT: a statement `INSERT INTO t (columns) VALUES ($1, …)` is planned once, and its parameters
//! are each line's fields. They are written in batches to the transaction's buffer, which spills: memory does not grow
//! with the number of lines.

use std::sync::Arc;

use expr::{Datum, Oid, Row};

use super::columns::{Column, copied_columns};
use super::csv::Forced;
use super::options::Options;
use super::rows::RowReader;
use crate::session::answer::Answer;
use crate::session::prepared::Prepared;
use crate::session::run::{Limit, Outcome, read_only_error};
use crate::session::{Output, Session};
use catalog::SqlError;
use catalog::SqlResult;
use executor::{BATCH_ROWS, Context, NextBatch, Operator, Scope, write};
use planner::plan::{Node, Plan};
use syntax::ast::{
    Alias, AssignTarget, CopySource, CopyStatement, Expr, ExprKind, Insert, ObjectName, Query, QueryBody, Select,
    Statement, TableRef, Target,
};

impl Session {
    pub(crate) async fn copy_from(
        &mut self,
        copy: &CopyStatement,
        options: &Options,
        within: &Prepared,
        answer: &mut Answer<'_>,
        limit: &Limit,
    ) -> SqlResult<Outcome> {
        let CopySource::Table { name, columns } = &copy.source else {
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "COPY FROM needs a table"));
        };
        let (open, mut catalog) = self.start_statement(limit).await?;
        let (table, columns, planned) = loop {
            let table = self.find_table(&catalog, name)?;
            crate::session::utility::require_table(&table, "copy to")?;
            if self.block.as_ref().is_some_and(|block| block.modes.read_only) {
                return Err(read_only_error("COPY FROM"));
            }
            let columns = copied_columns(&table, columns)?;
            let statement = insert(name, &columns, copy.filter.as_ref());
            let declared: Vec<Oid> = columns.iter().map(|column| column.ty.oid).collect();
            let prepared = Arc::new(Prepared::new(within.source.clone(), Some(statement), declared, 0));
            let planned = self.plan(&prepared, &catalog)?;
            match self.enter(&planned, &open, limit).await? {
                None => break (table, columns, planned),
                Some(changed) => catalog = changed,
            }
        };
        self.settle_portals(limit).await?;
        let Node::Insert(node) = &planned.plan.node else {
            return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "COPY was planned as something else than an INSERT"));
        };
        let names: Vec<String> = columns.iter().map(|column| column.name.text.clone()).collect();
        let forced = Forced {
            not_null: options.force_not_null.flags("FORCE_NOT_NULL", &names)?,
            null: options.force_null.flags("FORCE_NULL", &names)?,
        };
        let ctx = self.context_of(&planned, &open, catalog, &[]);
        answer.leave();
        let work = async {
            let out = answer.out();
            out.copy_in(options.format, columns.len()).await?;
            let reader = RowReader::new(options, forced, table.name.clone(), columns);
            let input = Input { reader, plan: &node.input, params: ctx.params.clone(), out, is_over: false };
            let mut insert = write::Insert::new(node, Box::new(input), &Scope::default());
            while insert.next(&ctx).await?.is_some() {}
            SqlResult::Ok(insert.changed().unwrap_or(0))
        };
        let count = limit.run(work).await?;
        Ok(Outcome::done(format!("COPY {count}")))
    }
}

/// `INSERT INTO name (columns) VALUES ($1, …)`; with a filter `… SELECT * FROM (VALUES ($1, …)) AS name (columns) WHERE …`.
fn insert(name: &ObjectName, columns: &[Column], filter: Option<&Expr>) -> Statement {
    let params = (1..=columns.len() as u32).map(|number| Expr::new(ExprKind::Param(number), 0)).collect();
    let query = |body| Query {
        with: None,
        body,
        order_by: Vec::new(),
        limit: None,
        offset: None,
        with_ties: false,
        locking: Vec::new(),
        at: 0,
    };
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
        // As PostgreSQL has it, COPY gives identity columns their values whatever they are GENERATED as.
        overriding: Some(syntax::ast::Overriding::SystemValue),
        source: Some(source),
        on_conflict: None,
        returning: Vec::new(),
    }))
}

/// The input of the INSERT.
struct Input<'a, 'o> {
    reader: RowReader<'o>,
    /// What makes the target's row of the parameters.
    plan: &'a Plan,
    params: Vec<Datum>,
    out: &'a mut dyn Output,
    is_over: bool,
}

impl Input<'_, '_> {
    /// The rows that INSERT gets for one line: one, or none where WHERE says no.
    async fn derive(&mut self, ctx: &Context, values: Row, out: &mut Vec<Row>) -> SqlResult<()> {
        for (slot, value) in self.params.iter_mut().zip(values) {
            *slot = value;
        }
        let ctx = Context { shared: ctx.shared.clone(), params: std::mem::take(&mut self.params) };
        match &self.plan.node {
            Node::Values { rows } if rows.len() == 1 => out.push(ctx.compute(&rows[0], &[]).await?),
            _ => {
                let mut root = executor::open(self.plan, &Scope::default())?;
                while let Some(rows) = root.next(&ctx).await? {
                    out.extend(rows);
                }
            }
        }
        self.params = ctx.params;
        Ok(())
    }
}

impl Operator for Input<'_, '_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let mut batch = Vec::new();
            ctx.breathe().await?;
            while batch.len() < BATCH_ROWS {
                match self.reader.next(&ctx.eval())? {
                    Some(values) => self.derive(ctx, values, &mut batch).await?,
                    None if self.is_over => break,
                    None => match self.out.copy_data().await? {
                        Some(data) => self.reader.feed(&data)?,
                        None => {
                            self.reader.finish()?;
                            self.is_over = true;
                        }
                    },
                }
            }
            Ok(Some(batch).filter(|batch| !batch.is_empty()))
        })
    }
}
