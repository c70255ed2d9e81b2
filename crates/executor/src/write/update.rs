//! UPDATE.

use expr::Row;
use txn::LockMode;

use super::referential::ReferentialQueue;
use super::{Target, Writer, assign};
use crate::{Context, NextBatch, Operator};
use catalog::SqlError;
use catalog::SqlResult;
use planner::plan;

pub struct Update<'p> {
    node: &'p plan::Update,
    target: Target<'p>,
    work: Option<Work>,
    done: bool,
    changed: u64,
}

struct Work {
    writer: Writer,
    places: Vec<usize>,
    foreign: ReferentialQueue,
}

impl<'p> Update<'p> {
    pub fn new(node: &'p plan::Update, target: Target<'p>) -> Update<'p> {
        Update { node, target, work: None, done: false, changed: 0 }
    }

    fn start(&self, ctx: &Context) -> SqlResult<Work> {
        let writer = Writer::new(&self.node.table, ctx)?;
        let places = self.node.assignments.iter().map(|(id, _)| writer.format.place(*id)).collect::<Option<Vec<_>>>();
        let places =
            places.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "UPDATE sets a column that is not there"))?;
        Ok(Work { writer, places, foreign: ReferentialQueue::default() })
    }
}

impl Work {
    /// `(old row, new row, the rest of the input row)` of rows that are locked.
    async fn change(&self, ctx: &Context, node: &plan::Update, input: Vec<Row>) -> SqlResult<Vec<(Row, Row, Row)>> {
        let width = self.writer.format.columns.len();
        let mut changes = Vec::with_capacity(input.len());
        for mut row in input {
            ctx.step().await?;
            let mut values = Vec::with_capacity(node.assignments.len());
            for (_, expr) in &node.assignments {
                values.push(ctx.value(expr, &row).await?);
            }
            let rest = row.split_off(width);
            let new = assign(&row, &self.places, values);
            self.writer.check_row(ctx, &new, &node.checks).await?;
            changes.push((row, new, rest));
        }
        Ok(changes)
    }
}

/// A row whose key others refer to is locked against them only when the key may change.
pub fn update_lock(node: &plan::Update) -> LockMode {
    let unique = node.table.indexes.iter().filter(|index| index.unique);
    let mut keys = unique.flat_map(|index| &index.columns);
    let may_change_key = keys.any(|key| node.assignments.iter().any(|(id, _)| *id == key.column));
    if may_change_key { LockMode::Update } else { LockMode::NoKeyUpdate }
}

impl Operator for Update<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.done {
                return Ok(None);
            }
            let mut work = match self.work.take() {
                Some(work) => work,
                None => self.start(ctx)?,
            };
            while let Some(input) = self.target.next(ctx, &work.writer).await? {
                let changes = work.change(ctx, self.node, input).await?;
                self.changed += changes.len() as u64;
                let written = self.target.statement.written_rows(self.node.table.oid);
                let mut pairs = Vec::with_capacity(changes.len());
                let mut out = Vec::new();
                for (old, new, rest) in changes {
                    if !self.node.returning.is_empty() {
                        let mut row = new.clone();
                        row.extend(rest);
                        out.push(ctx.compute(&self.node.returning, &row).await?);
                    }
                    if let Some(written) = &written {
                        written.insert(ctx, &work.writer.row_key(&new)?)?;
                    }
                    pairs.push((old, new));
                }
                work.writer.update(ctx, &pairs, &mut work.foreign).await?;
                if !out.is_empty() {
                    self.work = Some(work);
                    return Ok(Some(out));
                }
            }
            self.done = true;
            self.target.statement.end_part(ctx, work.foreign).await?;
            Ok(None)
        })
    }

    fn changed(&self) -> Option<u64> {
        Some(self.changed)
    }
}
