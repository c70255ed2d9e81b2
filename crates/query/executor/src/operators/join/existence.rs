//! A semi or anti join without keys, which reads its right input only as far as a left row needs it.
//!
//! The first match decides a left row. The join can therefore end although its right input is huge, or a recursion without
//! an end.

use columnar::KeyFilter;
use functions::Expr;
use planner::plan::expression::is_volatile;
use planner::plan::{self, JoinKind, Node};
use sqlstate::SqlResult;
use types::Datum;

use super::condition::JoinCondition;
use crate::deferred_error::DeferredError;
use crate::operator::BufferedInput;
use crate::plan_ref::node_part;
use crate::scope::Opener;
use crate::spill::{LastBlock, Spool};
use crate::stepping::Step;
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope, may_reset};

pub struct ExistenceJoin {
    node: PlanRef<plan::Join>,
    left: BufferedInput,
    /// `None` after its last row, unless it can run again.
    right: Option<BoxOperator>,
    has_read_all: bool,
    right_demand: Demand,
    /// The right rows so far.
    read: Spool,
    condition: JoinCondition,
    /// A left row that fails it has no match.
    left_term: JoinCondition,
    demand: Demand,
    step: Step,
    error: DeferredError,
}

impl ExistenceJoin {
    pub fn suits(join: &plan::Join) -> bool {
        matches!(join.kind, JoinKind::Semi | JoinKind::Anti) && join.equal.is_empty()
    }

    pub fn open(
        plan: &PlanRef,
        scope: &Scope,
        opener: Opener,
        demand: &Demand,
        step: Step,
    ) -> SqlResult<ExistenceJoin> {
        let node = node_part!(plan, Node::Join(join) => join);
        // An input that generates its rows may never fill a batch. Tables are read faster in full batches.
        let generates = |node: &Node| matches!(node, Node::CteScan { .. } | Node::ProjectSet { .. });
        let is_stepwise = node.right.nodes().any(generates) || !node.right.is_repeatable();
        let right_demand = if is_stepwise { Demand::at_most(1) } else { Demand::default() };
        Ok(ExistenceJoin {
            left: BufferedInput::new(opener(&plan.input(0), scope, demand)?),
            right: Some(opener(&plan.input(1), scope, &right_demand)?),
            has_read_all: false,
            right_demand,
            read: Spool::new(&scope.meter(plan)),
            condition: JoinCondition::new(node.try_map(|join| join.condition.as_ref())),
            left_term: JoinCondition::new(node.try_map(left_term)),
            demand: demand.clone(),
            step,
            error: DeferredError::default(),
            node,
        })
    }

    /// Joins batches of left rows until one has a result.
    async fn fill(&mut self, ctx: &Context, output: &mut Batch) -> SqlResult<()> {
        let is_semi = matches!(self.node.kind, JoinKind::Semi);
        while output.is_empty() {
            if is_semi && self.has_read_all && self.read.is_empty() && self.node.left.is_repeatable() {
                break;
            }
            let Some(rows) = self.left.next(ctx, self.demand.rows().min(self.step.rows())).await? else { break };
            for index in 0..rows.len() {
                let row = rows.row(index);
                if self.has_match(ctx, row).await? == is_semi {
                    output.push(row.iter().cloned());
                }
            }
        }
        Ok(())
    }

    async fn has_match(&mut self, ctx: &Context, left: &[Datum]) -> SqlResult<bool> {
        let (mut position, mut last_block) = (0, LastBlock::default());
        while position < self.read.len() || self.read_more(ctx).await? {
            ctx.step().await?;
            let right = self.read.row_near(position, &mut last_block)?;
            if self.condition.holds(ctx, left, right).await? {
                return Ok(true);
            }
            if position == 0 && !self.left_term.holds(ctx, left, right).await? {
                break;
            }
            position += 1;
        }
        Ok(false)
    }

    /// Returns false at the end. The demand doubles, so that a long input is read in full batches.
    async fn read_more(&mut self, ctx: &Context) -> SqlResult<bool> {
        let Some(right) = self.right.as_mut().filter(|_| !self.has_read_all) else { return Ok(false) };
        let Some(batch) = right.next(ctx).await? else {
            self.has_read_all = true;
            self.right.take_if(|right| !(may_reset(&self.node.right) && right.reset()));
            return Ok(false);
        };
        self.read.append(ctx, batch)?;
        self.right_demand.set(self.read.len());
        Ok(true)
    }
}

/// The first term of the condition, if the left row alone decides it and the right input may stay unread.
fn left_term(join: &plan::Join) -> Option<&Expr> {
    let first = match join.condition.as_ref()? {
        Expr::And(terms) => terms.first()?,
        only => only,
    };
    let width = join.left.fields.len();
    let reads_right = first.any(&mut |part| matches!(part, Expr::Column { index, .. } if *index >= width));
    (!reads_right && !is_volatile(first) && join.right.is_repeatable()).then_some(first)
}

impl Operator for ExistenceJoin {
    fn reset(&mut self) -> bool {
        // The error may be that of an input.
        if self.error.raise().is_err() {
            return false;
        }
        (self.has_read_all, self.read) = Default::default();
        self.right_demand.set(1);
        self.condition.reset();
        self.left_term.reset();
        self.left.reset() && self.right.as_mut().is_some_and(|right| right.reset())
    }

    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        self.left.restrict(column, filter);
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
