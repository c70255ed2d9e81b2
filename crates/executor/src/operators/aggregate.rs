//! GROUP BY, with a hash table of groups.
//!
//! The output is the keys followed by the aggregates. Without keys there is exactly one group, even for an empty input.
//! Grouping sets are computed in one pass: a row joins one group of each set, with NULL for the keys that the set omits.

mod state;
mod transition;

use catalog::SqlResult;
use env::Reservation;
use expr::{Aggregate, Datum, Expr, Row, SqlType};
use planner::plan::Node;

use self::state::AggregateState;
pub use self::transition::Transition;
use crate::batch::Rows;
use crate::expressions::Evaluator;
use crate::hash_key::KeyMap;
use crate::plan_ref::node_part;
use crate::{BATCH_ROWS, Batch, BoxOperator, Context, NextBatch, Operator, PlanRef, row_bytes};

pub struct HashAggregate {
    input: BoxOperator,
    keys: PlanRef<Vec<Expr>>,
    grouping_sets: PlanRef<Option<Vec<Vec<usize>>>>,
    calls: PlanRef<Vec<Aggregate>>,
    evaluator: Evaluator,
    output: Option<Rows>,
}

/// The groups in order of first appearance.
struct Groups<'c> {
    calls: &'c [Aggregate],
    groups: Vec<Group>,
    /// From the number of the grouping set and the key to an index into `groups`.
    index: KeyMap<usize>,
    held: Reservation,
}

struct Group {
    key: Row,
    states: Vec<AggregateState>,
}

impl HashAggregate {
    pub fn new(input: BoxOperator, plan: &PlanRef) -> HashAggregate {
        HashAggregate {
            input,
            keys: node_part!(plan, Node::Aggregate { keys, .. } => keys),
            grouping_sets: node_part!(plan, Node::Aggregate { grouping_sets, .. } => grouping_sets),
            calls: node_part!(plan, Node::Aggregate { aggregates, .. } => aggregates),
            evaluator: Evaluator::for_node(&plan.node),
            output: None,
        }
    }

    async fn aggregate(&mut self, ctx: &Context) -> SqlResult<Batch> {
        let types = std::iter::once(SqlType::INT8).chain(self.keys.iter().map(Expr::ty));
        let mut groups =
            Groups { calls: &self.calls, groups: Vec::new(), index: KeyMap::new(ctx, types), held: ctx.reservation() };
        let all_keys = [(0..self.keys.len()).collect()];
        let sets: &[Vec<usize>] = self.grouping_sets.as_deref().unwrap_or(&all_keys);
        // The only group of each set without keys.
        let no_key = vec![Datum::Null; self.keys.len()];
        let mut sole_groups = Vec::with_capacity(sets.len());
        for (number, set) in sets.iter().enumerate() {
            sole_groups.push(set.is_empty().then(|| groups.find(ctx, number, set, &no_key)).transpose()?);
        }
        while let Some(batch) = self.input.next(ctx).await? {
            let keys = self.evaluator.batch(ctx, &self.keys, &batch).await?;
            for index in 0..batch.len() {
                for (number, set) in sets.iter().enumerate() {
                    ctx.step().await?;
                    let group = match sole_groups[number] {
                        Some(group) => group,
                        None => groups.find(ctx, number, set, keys.row(index))?,
                    };
                    for (call, state) in groups.calls.iter().zip(&mut groups.groups[group].states) {
                        state.add(ctx, self.evaluator, call, batch.row(index), &mut groups.held).await?;
                    }
                }
            }
        }
        groups.finish(ctx).await
    }
}

impl Groups<'_> {
    /// The index of the group that `key` belongs to in grouping set `number`. Creates the group if it is new.
    fn find(&mut self, ctx: &Context, number: usize, set: &[usize], key: &[Datum]) -> SqlResult<usize> {
        static NULL: Datum = Datum::Null;
        let masked = key.iter().enumerate().map(|(column, value)| if set.contains(&column) { value } else { &NULL });
        let (number, next) = (Datum::Int8(number as i64), self.groups.len());
        let (group, is_new) = self.index.entry([&number].into_iter().chain(masked.clone()), || Ok(next))?;
        if is_new {
            let key: Row = masked.cloned().collect();
            self.held.grow(row_bytes(&key) + self.calls.len() * size_of::<AggregateState>())?;
            let states = self.calls.iter().map(|call| AggregateState::new(ctx, call)).collect::<SqlResult<_>>()?;
            self.groups.push(Group { key, states });
        }
        Ok(*group)
    }

    async fn finish(self, ctx: &Context) -> SqlResult<Batch> {
        let mut output = Batch::with_capacity(self.groups.len());
        for Group { key: mut row, states } in self.groups {
            ctx.step().await?;
            for (call, state) in self.calls.iter().zip(states) {
                row.push(state.finish(ctx, call).await?);
            }
            output.push(row);
        }
        Ok(output)
    }
}

impl Operator for HashAggregate {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.output.is_none() {
                self.output = Some(self.aggregate(ctx).await?.into_iter());
            }
            Ok(self.output.as_mut().and_then(|rows| rows.next_batch(BATCH_ROWS)))
        })
    }
}
