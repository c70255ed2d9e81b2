//! INSERT.

use expr::{Datum, Row};

use super::Writer;
use super::conflict::Conflicts;
use super::referential::ReferentialQueue;
use crate::{BoxOperator, Context, NextBatch, Operator, Scope};
use catalog::SqlError;
use catalog::SqlResult;
use planner::plan;

pub struct Insert<'p> {
    node: &'p plan::Insert,
    input: BoxOperator<'p>,
    scope: Scope<'p>,
    /// Until all rows are in.
    work: Option<Work<'p>>,
    done: bool,
    changed: u64,
}

struct Work<'p> {
    writer: Writer,
    /// Place in a table row of each input column.
    places: Vec<usize>,
    foreign: ReferentialQueue,
    conflicts: Option<Conflicts<'p>>,
}

impl<'p> Insert<'p> {
    pub fn new(node: &'p plan::Insert, input: BoxOperator<'p>, scope: &Scope<'p>) -> Insert<'p> {
        Insert { node, input, scope: scope.clone(), work: None, done: false, changed: 0 }
    }

    fn start(&self, ctx: &Context) -> SqlResult<Work<'p>> {
        let writer = Writer::new(&self.node.table, ctx)?;
        let place = |id| writer.format.place(id);
        let places = self.node.columns.iter().map(|id| place(*id)).collect::<Option<Vec<_>>>();
        let places =
            places.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "INSERT names a column that is not there"))?;
        let conflicts = match &self.node.on_conflict {
            Some(clause) => Some(Conflicts::new(&writer, clause, &self.scope)?),
            None => None,
        };
        Ok(Work { writer, places, foreign: ReferentialQueue::default(), conflicts })
    }
}

impl Work<'_> {
    /// A table row: the values at their places, NULL elsewhere.
    fn place(&self, values: Row) -> Row {
        let mut row = vec![Datum::Null; self.writer.format.columns.len()];
        for (place, value) in self.places.iter().zip(values) {
            row[*place] = value;
        }
        row
    }

    /// Table rows from input rows, checked.
    async fn complete(&self, ctx: &Context, node: &plan::Insert, input: Vec<Row>) -> SqlResult<Vec<Row>> {
        let mut rows = Vec::with_capacity(input.len());
        for values in input {
            ctx.step().await?;
            let mut row = self.place(values);
            self.writer.identify(ctx, &mut row);
            self.writer.check_row(ctx, &row, &node.checks).await?;
            rows.push(row);
        }
        Ok(rows)
    }
}

impl Operator for Insert<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.done {
                return Ok(None);
            }
            let mut work = match self.work.take() {
                Some(work) => work,
                None => self.start(ctx)?,
            };
            while let Some(input) = self.input.next(ctx).await? {
                ctx.breathe().await?;
                if let Some(index) = self.node.only_index {
                    let rows: Vec<Row> = input.into_iter().map(|values| work.place(values)).collect();
                    work.writer.add_to_index(ctx, index, &rows).await?;
                    self.changed += rows.len() as u64;
                    continue;
                }
                let rows = work.complete(ctx, self.node, input).await?;
                let rows = match &mut work.conflicts {
                    None => {
                        work.writer.insert(ctx, &rows, &mut work.foreign).await?;
                        if let Some(written) = self.scope.writes.written_rows(self.node.table.oid) {
                            for row in &rows {
                                written.insert(ctx, &work.writer.row_key(row)?)?;
                            }
                        }
                        rows
                    }
                    Some(conflicts) => {
                        conflicts.insert(ctx, &work.writer, &self.node.checks, rows, &mut work.foreign).await?
                    }
                };
                self.changed += rows.len() as u64;
                if self.node.returning.is_empty() || rows.is_empty() {
                    continue;
                }
                let mut out = Vec::with_capacity(rows.len());
                for row in &rows {
                    out.push(ctx.compute(&self.node.returning, row).await?);
                }
                self.work = Some(work);
                return Ok(Some(out));
            }
            self.done = true;
            self.scope.writes.end_part(ctx, work.foreign).await?;
            Ok(None)
        })
    }

    fn changed(&self) -> Option<u64> {
        Some(self.changed)
    }
}
