//! Joins without an equality: each left row meets each right row.

use expr::Row;

use super::deferred_error::DeferredError;
use super::hash_join::{keeps_right, pad_left, pad_right};
use super::sorted_lists::Specialised;
use super::{BATCH_ROWS, BoxOperator, Context, Demand, HeldRows, NextBatch, Operator, Scope, collect, open, open_for};
use catalog::SqlResult;
use planner::plan::{Join, JoinKind};

pub struct NestedLoop<'p> {
    join: &'p Join,
    condition: Option<Specialised<'p>>,
    error: DeferredError,
    left: BoxOperator<'p>,
    right: BoxOperator<'p>,
    demand: Demand,
    held: Option<HeldRows>,
    matched: Vec<bool>,
    pending: std::vec::IntoIter<Row>,
    current: Option<Current>,
    left_done: bool,
    unmatched_from: usize,
}

/// A left row on its way over the right rows.
struct Current {
    left: Row,
    at: usize,
    found: bool,
}

impl<'p> NestedLoop<'p> {
    pub fn open(join: &'p Join, scope: &Scope<'p>, demand: &Demand) -> SqlResult<NestedLoop<'p>> {
        Ok(NestedLoop {
            join,
            condition: join.condition.as_ref().map(Specialised::new),
            error: DeferredError::default(),
            left: open_for(&join.left, scope, demand)?,
            right: open(&join.right, scope)?,
            demand: demand.clone(),
            held: None,
            matched: Vec::new(),
            pending: Vec::new().into_iter(),
            current: None,
            left_done: false,
            unmatched_from: 0,
        })
    }

    /// Goes on with `current` until it is done or the batch is full.
    async fn advance(&mut self, ctx: &Context, mut current: Current, out: &mut Vec<Row>) -> SqlResult<Option<Current>> {
        let join = self.join;
        let right = self.held.as_ref().unwrap_or_else(|| unreachable!("the right side is read first")).rows();
        while current.at < right.len() {
            if out.len() >= BATCH_ROWS {
                return Ok(Some(current));
            }
            ctx.step().await?;
            let at = current.at;
            current.at += 1;
            let mut pair = Vec::with_capacity(current.left.len() + right[at].len());
            pair.extend(current.left.iter().cloned());
            pair.extend(right[at].iter().cloned());
            let matches = match &mut self.condition {
                None => true,
                Some(condition) => ctx.holds(condition.get(ctx), &pair).await?,
            };
            if !matches {
                continue;
            }
            current.found = true;
            match join.kind {
                JoinKind::Semi => {
                    out.push(current.left);
                    return Ok(None);
                }
                JoinKind::Anti => return Ok(None),
                JoinKind::Right | JoinKind::Full => self.matched[at] = true,
                JoinKind::Inner | JoinKind::Left => {}
            }
            out.push(pair);
        }
        if !current.found {
            match join.kind {
                JoinKind::Anti => out.push(current.left),
                JoinKind::Left | JoinKind::Full => out.push(pad_right(current.left, join.right.fields.len())),
                JoinKind::Inner | JoinKind::Right | JoinKind::Semi => {}
            }
        }
        Ok(None)
    }

    /// Joins left rows until the batch is full.
    async fn fill(&mut self, ctx: &Context, out: &mut Vec<Row>) -> SqlResult<()> {
        while out.len() < BATCH_ROWS && !self.left_done {
            let current = match self.current.take() {
                Some(current) => current,
                None => match self.pending.next() {
                    Some(left) => Current { left, at: 0, found: false },
                    None if out.len() >= self.demand.rows() => break,
                    None => {
                        match self.left.next(ctx).await? {
                            Some(rows) => {
                                ctx.breathe().await?;
                                self.pending = rows.into_iter();
                            }
                            None => self.left_done = true,
                        }
                        continue;
                    }
                },
            };
            self.current = self.advance(ctx, current, out).await?;
        }
        Ok(())
    }

    fn unmatched(&mut self) -> Option<Vec<Row>> {
        let right = self.held.as_ref()?.rows();
        let left_width = self.join.left.fields.len();
        let mut out = Vec::new();
        while out.len() < BATCH_ROWS && self.unmatched_from < self.matched.len() {
            if !self.matched[self.unmatched_from] {
                out.push(pad_left(left_width, &right[self.unmatched_from]));
            }
            self.unmatched_from += 1;
        }
        Some(out).filter(|out| !out.is_empty())
    }
}

impl Operator for NestedLoop<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.held.is_none() {
                let held = collect(&mut *self.right, ctx).await?;
                self.matched = vec![false; if keeps_right(self.join.kind) { held.len() } else { 0 }];
                self.held = Some(held);
            }
            self.error.raise()?;
            ctx.breathe().await?;
            let mut out = Vec::new();
            let outcome = self.fill(ctx, &mut out).await;
            Ok(self.error.batch(out, outcome)?.or_else(|| self.unmatched()))
        })
    }
}
