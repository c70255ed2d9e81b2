//! DELETE.

use super::referential::ReferentialQueue;
use super::{Target, Writer};
use crate::{Context, NextBatch, Operator};
use catalog::SqlResult;
use planner::plan;

pub struct Delete<'p> {
    node: &'p plan::Delete,
    target: Target<'p>,
    work: Option<Work>,
    done: bool,
    changed: u64,
}

struct Work {
    writer: Writer,
    foreign: ReferentialQueue,
}

impl<'p> Delete<'p> {
    pub fn new(node: &'p plan::Delete, target: Target<'p>) -> Delete<'p> {
        Delete { node, target, work: None, done: false, changed: 0 }
    }

    fn start(&self, ctx: &Context) -> SqlResult<Work> {
        Ok(Work { writer: Writer::new(&self.node.table, ctx)?, foreign: ReferentialQueue::default() })
    }
}

impl Operator for Delete<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.done {
                return Ok(None);
            }
            let mut work = match self.work.take() {
                Some(work) => work,
                None => self.start(ctx)?,
            };
            while let Some(mut rows) = self.target.next(ctx, &work.writer).await? {
                self.changed += rows.len() as u64;
                let mut out = Vec::new();
                if !self.node.returning.is_empty() {
                    for row in &rows {
                        out.push(ctx.compute(&self.node.returning, row).await?);
                    }
                }
                let width = work.writer.format.columns.len();
                rows.iter_mut().for_each(|row| row.truncate(width));
                work.writer.delete(ctx, &rows, &mut work.foreign).await?;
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
