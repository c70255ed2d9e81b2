//! GROUP BY. The output is the keys followed by the aggregates.
//!
//! Groups are kept in a hash table. If the rows of each group are adjacent, all but the last group are returned after each
//! batch. Otherwise the table is returned at the end; once it fills the memory, rows of new groups [overflow] into
//! partitions, each of which is then aggregated in the same way. If the states in a full table still grow, as that of `array_agg`
//! does, its groups are [suspended] and their further rows are sorted. A single group spills the [arguments] of DISTINCT and
//! ORDER BY.
//!
//! Without keys there is exactly one group, even for an empty input. Grouping sets are computed in one pass: a row joins one
//! group of each set, with NULL for the keys that the set omits and the set's number as a further key.

mod arguments;
mod groups;
mod overflow;
mod state;
mod suspended;
mod transition;
mod user;

use columnar::KeyFilter;
use env::FastPath;
use functions::Expr;
use planner::plan::Node;
use planner::plan::expression::{may_run_statements, reads_settings};
use sqlstate::SqlResult;
use types::{Datum, SqlType};

use self::groups::{Finished, Groups};
use self::overflow::{Overflow, SpilledColumns};
pub use self::transition::Transition;
use super::project::input_column;
use super::reduction;
use crate::expressions::{Evaluator, Specialised};
use crate::operator::{BufferedInput, KeyFilters};
use crate::plan_ref::node_part;
use crate::spill::{Meter, Partition, WorkMemory};
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope, may_reset};

/// Memory is checked between batches. If little is left, a batch is shortened so that each row may add this many bytes, but not
/// to fewer than [`ROWS_MIN`] rows.
const ROW_BYTES: usize = 1 << 10;
const ROWS_MIN: usize = 64;

pub struct Aggregation {
    plan: PlanRef,
    scope: Scope,
    /// `None` after its end, unless it can run again.
    input: Option<BufferedInput>,
    /// See [`may_reset`].
    may_reset: bool,
    /// For the columns of the input.
    key_filters: KeyFilters,
    demand: Demand,
    evaluator: Evaluator,
    /// The state with which each call begins, once a run has derived it.
    initial: Vec<Transition>,
    running: Option<Box<Running>>,
}

struct Running {
    keys: Specialised<Expr>,
    grouping_sets: PlanRef<Option<Vec<Vec<usize>>>>,
    evaluator: Evaluator,
    input: Input,
    may_reset_input: bool,
    /// The position of the first key in an input row that has its keys already.
    keys_at: Option<usize>,
    is_ordered: bool,
    /// A key may change the settings under which the arguments of its row are computed.
    takes_single_rows: bool,
    groups: Groups,
    finished: Finished,
    memory: WorkMemory,
    meter: Meter,
    spilled: SpilledColumns,
    overflow: Option<Box<Overflow>>,
    /// How often the rows of `input` have been divided.
    level: u64,
    /// The inputs that follow.
    pending: Vec<Partition>,
}

/// The source of the next rows.
enum Input {
    /// The input of the [`Aggregation`].
    Planned,
    /// Partial groups, or rows that were spilled.
    Other(BufferedInput),
    Ended,
}

impl Aggregation {
    pub fn over(plan: &PlanRef, input: BoxOperator, scope: &Scope) -> Aggregation {
        let (plan, scope) = (plan.clone(), scope.clone());
        Aggregation {
            may_reset: may_reset(&plan),
            evaluator: Evaluator::for_node(&plan.node),
            initial: Vec::new(),
            plan,
            scope,
            input: Some(BufferedInput::new(input)),
            key_filters: KeyFilters::new(),
            demand: Demand::default(),
            running: None,
        }
    }

    pub fn for_demand(self, demand: &Demand) -> Aggregation {
        Aggregation { demand: demand.clone(), ..self }
    }

    /// Whether the groups that the consumer wants have too few rows to be worth a fragment.
    fn stops_early(&self) -> bool {
        let Node::Aggregate { input, ordered: true, .. } = &self.plan.node else { return false };
        let group_rows = (input.rows / self.plan.rows.max(1.0)).max(1.0);
        self.demand.rows() as f64 * group_rows < FastPath::Fragment.threshold() as f64
    }

    async fn start(&mut self, ctx: &Context) -> SqlResult<Running> {
        let plan = &self.plan;
        let partial = match self.stops_early() {
            true => None,
            false => reduction::partial_groups(ctx, plan, &self.key_filters, &self.scope).await?,
        };
        let keys = node_part!(plan, Node::Aggregate { keys, .. } => keys.as_slice());
        let grouping_sets = node_part!(plan, Node::Aggregate { grouping_sets, .. } => grouping_sets);
        let calls = node_part!(plan, Node::Aggregate { aggregates, .. } => aggregates.as_slice());
        let (evaluator, meter) = (self.evaluator, self.scope.meter(plan));
        let types = keys.iter().map(Expr::ty).chain(grouping_sets.iter().map(|_| SqlType::INT8)).collect();
        let takes_single_rows = keys.iter().any(may_run_statements)
            && calls.iter().any(|call| call.args.iter().chain(&call.filter).any(reads_settings));
        let mut groups = Groups::new(ctx, types, keys.len(), calls, evaluator, partial.is_some());
        groups.swap_initial(&mut self.initial);
        match &*grouping_sets {
            None if keys.is_empty() => groups.create(&[])?,
            None => {}
            Some(sets) => {
                for (number, _) in sets.iter().enumerate().filter(|(_, set)| set.is_empty()) {
                    groups.create(&key_in_set(&vec![Datum::Null; keys.len()], number, &[]).collect::<Vec<_>>())?;
                }
            }
        }
        let are_columns = grouping_sets.is_none() && keys.iter().all(|key| matches!(key, Expr::Column { .. }));
        Ok(Running {
            spilled: SpilledColumns {
                input: if partial.is_some() { plan.width() } else { plan.input(0).width() },
                keys: if are_columns || partial.is_some() { 0 } else { groups.key_width() },
            },
            keys_at: partial.as_ref().map(|_| 0),
            input: partial.map_or(Input::Planned, |partial| Input::Other(BufferedInput::new(partial))),
            may_reset_input: self.may_reset,
            is_ordered: matches!(plan.node, Node::Aggregate { ordered: true, .. }),
            takes_single_rows,
            finished: Finished::default(),
            memory: WorkMemory::new(ctx, &meter),
            overflow: None,
            level: 0,
            pending: Vec::new(),
            keys: Specialised::new(keys),
            grouping_sets,
            evaluator,
            groups,
            meter,
        })
    }
}

fn key_in_set(key: &[Datum], number: usize, set: &[usize]) -> impl Iterator<Item = Datum> {
    let masked = key.iter().enumerate().map(|(at, value)| if set.contains(&at) { value.clone() } else { Datum::Null });
    masked.chain([Datum::Int8(number as i64)])
}

impl Running {
    /// Whether an aggregate without keys has returned its rows. It then holds no memory.
    fn has_returned_total(&self) -> bool {
        self.keys.is_empty() && matches!(self.input, Input::Ended) && self.finished.is_empty()
    }

    async fn next(&mut self, ctx: &Context, planned: &mut Option<BufferedInput>) -> SqlResult<Option<Batch>> {
        loop {
            if let Some(batch) = self.groups.output(ctx, &mut self.finished).await? {
                return Ok(Some(batch));
            }
            let input = match &mut self.input {
                Input::Planned => planned.as_mut(),
                Input::Other(input) => Some(input),
                Input::Ended => None,
            };
            let Some(input) = input else {
                if !self.groups.has_suspended() {
                    self.memory.release();
                }
                if let Some(overflow) = self.overflow.take() {
                    let rows = Box::pin(overflow.finish(ctx, &mut self.pending)).await?;
                    self.input = Input::Other(BufferedInput::new(rows));
                    self.keys_at = if self.spilled.keys > 0 { Some(self.spilled.input) } else { self.keys_at };
                    self.is_ordered = true;
                } else if let Some(rest) = self.groups.take_suspended() {
                    self.finished = rest;
                } else if let Some(Partition { rows, level }) = self.pending.pop() {
                    self.input = Input::Other(BufferedInput::new(Box::new(rows)));
                    (self.level, self.is_ordered) = (level, false);
                } else {
                    return Ok(None);
                }
                continue;
            };
            let rows_max = if self.takes_single_rows { 1 } else { (self.memory.share() / ROW_BYTES).max(ROWS_MIN) };
            match input.next(ctx, rows_max).await? {
                Some(batch) => self.add_batch(ctx, &batch).await?,
                None => {
                    // Either way the input releases its memory.
                    planned.take_if(|input| !(self.may_reset_input && input.reset()));
                    (self.input, self.finished) = (Input::Ended, self.groups.take_all());
                }
            }
        }
    }

    async fn add_batch(&mut self, ctx: &Context, rows: &Batch) -> SqlResult<()> {
        let (sets, state_bytes) = (self.grouping_sets.clone(), self.groups.state_bytes());
        self.keys.prepare(ctx, rows.len());
        match (self.keys_at, &*sets) {
            (Some(at), _) => self.add(ctx, rows, &rows.columns(at..at + self.groups.key_width())).await?,
            (None, None) if self.keys.is_empty() => self.add(ctx, rows, &Batch::default()).await?,
            (None, None) => self.add(ctx, rows, &self.evaluator.batch(ctx, &self.keys[..], rows).await?).await?,
            (None, Some(sets)) => {
                let keys = self.evaluator.batch(ctx, &self.keys[..], rows).await?;
                for (number, set) in sets.iter().enumerate() {
                    let mut of_set = Batch::default();
                    keys.iter().for_each(|key| of_set.push(key_in_set(key, number, set)));
                    self.add(ctx, rows, &of_set).await?;
                }
            }
        }
        if self.is_ordered {
            self.finished = self.groups.take_all_but_last();
        }
        self.limit_memory(ctx, self.groups.state_bytes() > state_bytes).await
    }

    async fn limit_memory(&mut self, ctx: &Context, have_states_grown: bool) -> SqlResult<()> {
        if self.is_ordered || self.keys.is_empty() {
            return self.groups.limit_arguments(ctx, &self.meter).await;
        }
        if self.overflow.is_none() && !self.groups.fits(&mut self.memory) {
            self.overflow = Some(Box::new(Overflow::new(ctx, &self.meter, self.spilled, self.level)?));
        }
        if self.overflow.is_some() && have_states_grown {
            self.groups.suspend(ctx);
        }
        Ok(())
    }

    async fn add(&mut self, ctx: &Context, rows: &Batch, keys: &Batch) -> SqlResult<()> {
        self.groups.add(ctx, rows, keys, self.overflow.as_deref_mut()).await?;
        match &mut self.overflow {
            Some(overflow) => Box::pin(overflow.end_batch(ctx)).await,
            None => Ok(()),
        }
    }
}

impl Operator for Aggregation {
    fn reset(&mut self) -> bool {
        if let Some(mut running) = self.running.take() {
            running.groups.swap_initial(&mut self.initial);
        }
        self.key_filters.clear();
        self.input.as_mut().is_some_and(BufferedInput::reset)
    }

    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        if let Node::Aggregate { keys, grouping_sets: None, .. } = &self.plan.node
            && self.running.is_none()
            && let Some((input, column)) = self.input.as_mut().zip(input_column(keys, column))
        {
            input.restrict(column, filter);
            self.key_filters.push((column, filter.clone()));
        }
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        if self.running.as_deref().is_some_and(Running::has_returned_total) {
            return NextBatch::end();
        }
        NextBatch::new(async move {
            if self.running.is_none() {
                self.running = Some(Box::new(self.start(ctx).await?));
            }
            self.running.as_mut().expect("the operator has started").next(ctx, &mut self.input).await
        })
    }
}
