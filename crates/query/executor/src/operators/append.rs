//! Returns the rows of several inputs. Unless they are merged, an input is opened only when its turn comes.

mod merge;

use std::collections::VecDeque;

use columnar::KeyFilter;
use planner::plan::Node;
use sqlstate::SqlResult;

use self::merge::MergeAppend;
use crate::operator::KeyFilters;
use crate::ordering::SortKeys;
use crate::pruning::wanted_inputs;
use crate::scope::Opener;
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope, may_reset};

/// The most inputs whose operators are kept for the next run.
const KEPT_INPUTS_MAX: usize = 16;

pub struct Append {
    plan: PlanRef,
    is_started: bool,
    /// The positions of the inputs that follow.
    pending: VecDeque<usize>,
    /// The operator of the input at a position, or else one that merges them all.
    current: Option<(Option<usize>, BoxOperator)>,
    /// The inputs that are ready for another run, with the one that was used last at the end.
    kept: Vec<(usize, BoxOperator)>,
    /// See [`may_reset`].
    may_reset: bool,
    scope: Scope,
    opener: Opener,
    demand: Demand,
    key_filters: KeyFilters,
}

impl Append {
    /// `plan` is an `Append` or a UNION.
    pub fn new(plan: &PlanRef, scope: &Scope, opener: Opener, demand: &Demand) -> Append {
        Append {
            plan: plan.clone(),
            is_started: false,
            pending: VecDeque::new(),
            current: None,
            kept: Vec::new(),
            may_reset: may_reset(plan),
            scope: scope.clone(),
            opener,
            demand: demand.clone(),
            key_filters: KeyFilters::new(),
        }
    }

    fn input(&self, position: usize) -> PlanRef {
        self.plan.map(|plan| match &plan.node {
            Node::Append(append) => &append.inputs[position],
            union => union.input_list()[position],
        })
    }

    /// Chooses the inputs, and opens them if they are to be merged.
    async fn start(&mut self, ctx: &Context) -> SqlResult<()> {
        self.pending = match &self.plan.node {
            Node::Append(append) => match &append.partitioning {
                Some(partitioning) => wanted_inputs(ctx, partitioning).await?.into(),
                None => (0..append.inputs.len()).collect(),
            },
            _ => [0, 1].into(),
        };
        let order = self.plan.try_map(|plan| match &plan.node {
            Node::Append(append) if !append.order.is_empty() => Some(append.order.as_slice()),
            _ => None,
        });
        let Some(order) = order else { return Ok(()) };
        let (positions, width) = (std::mem::take(&mut self.pending), self.plan.width());
        let reads_together = positions.iter().all(|position| merge::is_plain_read(ctx, &self.input(*position)));
        let inputs = positions.into_iter().map(|position| self.open(position)).collect::<SqlResult<_>>()?;
        let merge = MergeAppend::new(ctx, inputs, SortKeys::new(order, width), width, self.scope.meter(&self.plan));
        let merge = if reads_together { merge.reading_together(&self.demand) } else { merge };
        self.current = Some((None, Box::new(merge)));
        Ok(())
    }

    fn open(&mut self, position: usize) -> SqlResult<BoxOperator> {
        let mut input = match self.kept.iter().position(|(kept, _)| *kept == position) {
            Some(at) => self.kept.remove(at).1,
            None => (self.opener)(&self.input(position), &self.scope, &self.demand)?,
        };
        self.key_filters.iter().for_each(|(column, filter)| input.restrict(*column, filter));
        Ok(input)
    }

    fn close_current(&mut self) {
        if let Some((Some(position), mut input)) = self.current.take()
            && self.may_reset
            && input.reset()
        {
            if self.kept.len() == KEPT_INPUTS_MAX {
                self.kept.remove(0);
            }
            self.kept.push((position, input));
        }
    }
}

impl Operator for Append {
    fn reset(&mut self) -> bool {
        self.close_current();
        (self.is_started, self.pending) = Default::default();
        self.key_filters.clear();
        true
    }

    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        self.key_filters.push((column, filter.clone()));
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if !std::mem::replace(&mut self.is_started, true) {
                self.start(ctx).await?;
            }
            loop {
                if let Some((_, input)) = &mut self.current
                    && let Some(batch) = input.next(ctx).await?
                {
                    return Ok(Some(batch));
                }
                self.close_current();
                let Some(position) = self.pending.pop_front() else { return Ok(None) };
                ctx.step().await?;
                self.current = Some((Some(position), self.open(position)?));
            }
        })
    }
}
