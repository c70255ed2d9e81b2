//! Returns the rows of several inputs. Unless they are merged, an input is opened only when its turn comes.

mod merge;

use std::collections::VecDeque;

use columnar::fragment::KeyFilter;
use planner::plan::{self, Node};
use sqlstate::SqlResult;

use self::merge::MergeAppend;
use crate::operator::KeyFilters;
use crate::ordering::SortKeys;
use crate::plan_ref::node_part;
use crate::pruning::wanted_inputs;
use crate::scope::Opener;
use crate::spill::Meter;
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

pub struct Append {
    pending: VecDeque<PlanRef>,
    /// An `Append` node, until its inputs have been chosen.
    node: Option<PlanRef<plan::Append>>,
    /// Set until the inputs have been opened, if they are to be merged.
    order: Option<(SortKeys, Meter)>,
    width: usize,
    current: Option<BoxOperator>,
    scope: Scope,
    opener: Opener,
    demand: Demand,
    key_filters: KeyFilters,
}

impl Append {
    /// `plan` is an `Append` or a UNION.
    pub fn new(plan: &PlanRef, scope: &Scope, opener: Opener, demand: &Demand) -> Append {
        let (pending, node) = match plan.node {
            Node::Append(_) => (VecDeque::new(), Some(node_part!(plan, Node::Append(append) => append))),
            _ => ([plan.input(0), plan.input(1)].into(), None),
        };
        let order = plan.try_map(|plan| match &plan.node {
            Node::Append(append) if !append.order.is_empty() => Some(append.order.as_slice()),
            _ => None,
        });
        Append {
            order: order.map(|keys| (SortKeys::new(keys, plan.width()), scope.meter(plan))),
            width: plan.width(),
            pending,
            node,
            current: None,
            scope: scope.clone(),
            opener,
            demand: demand.clone(),
            key_filters: KeyFilters::new(),
        }
    }

    fn open(&self, input: &PlanRef) -> SqlResult<BoxOperator> {
        let mut input = (self.opener)(input, &self.scope, &self.demand)?;
        self.key_filters.iter().for_each(|(column, filter)| input.restrict(*column, filter));
        Ok(input)
    }
}

impl Operator for Append {
    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        self.key_filters.push((column, filter.clone()));
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if let Some(node) = self.node.take() {
                let wanted = match &node.partitioning {
                    Some(partitioning) => wanted_inputs(ctx, partitioning).await?,
                    None => (0..node.inputs.len()).collect(),
                };
                self.pending.extend(wanted.into_iter().map(|input| node.map(|node| &node.inputs[input])));
            }
            if let Some((keys, meter)) = self.order.take() {
                let reads_together = self.pending.iter().all(|input| merge::is_plain_read(ctx, input));
                let inputs =
                    std::mem::take(&mut self.pending).iter().map(|input| self.open(input)).collect::<SqlResult<_>>()?;
                let merge = MergeAppend::new(ctx, inputs, keys, self.width, meter);
                self.current =
                    Some(Box::new(if reads_together { merge.reading_together(&self.demand) } else { merge }));
            }
            loop {
                if let Some(input) = &mut self.current
                    && let Some(batch) = input.next(ctx).await?
                {
                    return Ok(Some(batch));
                }
                let Some(input) = self.pending.pop_front() else { return Ok(None) };
                ctx.step().await?;
                self.current = Some(self.open(&input)?);
            }
        })
    }
}
