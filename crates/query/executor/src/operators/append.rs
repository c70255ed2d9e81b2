//! Concatenates the rows of several inputs. An input is opened only when its turn comes.

mod pruning;

use std::collections::VecDeque;

use columnar::fragment::KeyFilter;
use planner::plan::{Node, Partitioning};
use sqlstate::SqlResult;

use self::pruning::pruned_partitions;
use crate::operator::KeyFilters;
use crate::plan_ref::node_part;
use crate::scope::Opener;
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

pub struct Append {
    pending: VecDeque<PlanRef>,
    /// Set until the inputs have been pruned.
    partitioning: Option<PlanRef<Partitioning>>,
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
        Append {
            pending,
            partitioning,
            current: None,
            scope: scope.clone(),
            opener,
            demand: demand.clone(),
            key_filters: KeyFilters::new(),
        }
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
            loop {
                if let Some(input) = &mut self.current
                    && let Some(batch) = input.next(ctx).await?
                {
                    return Ok(Some(batch));
                }
                let Some(input) = self.pending.pop_front() else { return Ok(None) };
                ctx.step().await?;
                let input = self.current.insert((self.opener)(&input, &self.scope, &self.demand)?);
                self.key_filters.iter().for_each(|(column, filter)| input.restrict(*column, filter));
            }
        })
    }
}
