//! Returns the rows of several inputs. Unless they are merged, an input is opened only when its turn comes.

mod merge;
mod pruning;

use std::collections::VecDeque;

use columnar::fragment::KeyFilter;
use planner::plan::{Node, Partitioning};
use sqlstate::SqlResult;

use self::merge::MergeAppend;
use self::pruning::pruned_partitions;
use crate::operator::KeyFilters;
use crate::ordering::SortKeys;
use crate::plan_ref::node_part;
use crate::scope::Opener;
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

pub struct Append {
    pending: VecDeque<PlanRef>,
    /// Set until the inputs have been pruned.
    partitioning: Option<PlanRef<Partitioning>>,
    /// Set until the inputs have been opened, if they are to be merged.
    order: Option<SortKeys>,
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
        let pending = match plan.node {
            Node::Append(_) => node_part!(plan, Node::Append(append) => append.inputs.as_slice()).each().collect(),
            _ => [plan.input(0), plan.input(1)].into(),
        };
        let partitioning = plan.try_map(|plan| match &plan.node {
            Node::Append(append) => append.partitioning.as_deref(),
            _ => None,
        });
        let order = plan.try_map(|plan| match &plan.node {
            Node::Append(append) if !append.order.is_empty() => Some(append.order.as_slice()),
            _ => None,
        });
        Append {
            order: order.map(|keys| SortKeys::new(keys, plan.width())),
            width: plan.width(),
            pending,
            partitioning,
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

    async fn prune(&mut self, ctx: &Context, partitioning: &Partitioning) -> SqlResult<()> {
        let pruned = pruned_partitions(ctx, partitioning).await?;
        let mut partitions = partitioning.partitions.iter();
        self.pending.retain(|_| partitions.next().is_none_or(|partition| pruned.binary_search(partition).is_err()));
        Ok(())
    }
}

impl Operator for Append {
    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        self.key_filters.push((column, filter.clone()));
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if let Some(partitioning) = self.partitioning.take() {
                self.prune(ctx, &partitioning).await?;
            }
            if let Some(keys) = self.order.take() {
                let inputs =
                    std::mem::take(&mut self.pending).iter().map(|input| self.open(input)).collect::<SqlResult<_>>()?;
                self.current = Some(Box::new(MergeAppend::new(inputs, keys, self.width)));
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
