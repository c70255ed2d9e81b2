//! Reads the outer rows of an `Apply`, and starts the subqueries of many rows at once so that they share requests.
//!
//! Each row has its own operators and parameter slots, so the subquery may have any shape. The `Apply` still takes one row
//! after another, and finds that its subquery has [started](Run::start).
//!
//! Running ahead must not show. So only [pure](is_pure) subqueries do. A run that fails or exceeds a limit is discarded with
//! the runs after it, and is repeated alone if the consumer reaches its row. Only then is an error raised.

use std::collections::VecDeque;

use env::FastPath;
use planner::plan::{ApplyKind, Node, Plan, deeper};
use sqlstate::{ErrorKind, SqlError, SqlResult};
use types::{Datum, Row};

use super::memo::Memo;
use super::run::{Lead, Run};
use super::subquery::Subquery;
use crate::expressions::Evaluator;
use crate::speculation::{WIDTH_MAX, is_pure, run_ahead};
use crate::stepping::Step;
use crate::{BATCH_ROWS, Batch, BoxOperator, Context, Demand, SettingsMark};

/// The most plan nodes that the runs of a subquery have open, with those beside them in enclosing batches.
const NODES_MAX: usize = 32_768;

/// The most parameter values that are copied for a batch.
const PARAMS_MAX: usize = 1 << 16;

/// Hashing more rows than this for each run costs more than a request of its own.
const REHASHED_ROWS_MAX: f64 = 2000.0;

pub struct OuterRows {
    input: BoxOperator,
    demand: Demand,
    pub step: Step,
    /// The settings under which the runs ahead and the memo's results were computed.
    settings: Option<Box<dyn SettingsMark>>,
    /// The rows from `position` on have not been returned.
    rows: Batch,
    position: usize,
    /// For the next rows: the run of each, unless it needs none.
    ahead: VecDeque<Option<Run>>,
    /// The size of the last batch, and the limit on it once that is known.
    width: usize,
    width_max: Option<usize>,
    /// The batches in a row that were cut short, and the rows to run alone before the next attempt.
    failures: u32,
    pause: usize,
}

impl OuterRows {
    pub fn new(input: BoxOperator, demand: &Demand, step: Step) -> OuterRows {
        let (demand, rows, ahead) = (demand.clone(), Batch::default(), VecDeque::new());
        OuterRows {
            input,
            demand,
            step,
            settings: None,
            rows,
            position: 0,
            ahead,
            width: 0,
            width_max: None,
            failures: 0,
            pause: 0,
        }
    }

    /// See [`Operator::reset`](crate::Operator::reset).
    pub fn reset(&mut self) -> bool {
        (self.settings, self.rows, self.position, self.ahead) = Default::default();
        (self.width, self.width_max, self.failures, self.pause) = Default::default();
        self.input.reset()
    }

    /// Whether the current batch of the input has been consumed.
    pub fn is_drained(&self) -> bool {
        self.position == self.rows.len()
    }

    /// An empty batch with room for one row of `width` columns for the last outer row, and for each that is due after it.
    pub fn output(&self, width: usize) -> Batch {
        let rows = self.rows.len() - self.position + 1;
        Batch::with_capacity(rows.min(self.demand.rows()).min(self.step.rows()), width)
    }

    /// Whether to continue after `produced` output rows: the consumer needs more, or the next row's subquery has already run.
    pub fn is_next_due(&self, produced: usize) -> bool {
        if produced >= self.step.rows() || produced > 0 && self.step.ends_with_batch && self.is_drained() {
            return false;
        }
        produced < self.demand.rows() || self.ahead.front().is_some_and(|run| run.as_ref().is_none_or(Run::is_complete))
    }

    /// The next row. If its run has started, `subquery` returns that when it is opened.
    pub async fn next(
        &mut self,
        ctx: &Context,
        subquery: &mut Subquery,
        mut memo: Option<&mut Memo>,
    ) -> SqlResult<Option<Row>> {
        if self.is_drained() {
            let Some(rows) = self.input.next(ctx).await? else { return Ok(None) };
            (self.rows, self.position) = (rows, 0);
            ctx.yield_if_due().await?;
        }
        if self.step.watches_settings && self.have_settings_changed(ctx) {
            self.ahead.clear();
            self.back_off();
            if let Some(memo) = &mut memo {
                **memo = Memo::default();
            }
        }
        if self.ahead.is_empty() {
            if let Some(memo) = &mut memo {
                memo.begin_batch();
            }
            let count = self.next_width(ctx, subquery);
            if count > 1 {
                Box::pin(self.start_runs(ctx, subquery, memo, count)).await?;
            }
        }
        subquery.started = self.ahead.pop_front().flatten();
        self.position += 1;
        Ok(Some(self.rows.take_row(self.position - 1).collect()))
    }

    /// Moves at most `rows` rows of the current batch to `output`, each with a further value. Their subqueries must not have started.
    pub fn extend(
        &mut self,
        rows: usize,
        output: &mut Batch,
        mut value: impl FnMut(&[Datum]) -> SqlResult<Datum>,
    ) -> SqlResult<()> {
        debug_assert!(self.ahead.is_empty());
        for position in self.position..self.rows.len().min(self.position + rows) {
            self.position += 1;
            let value = value(self.rows.row(position))?;
            output.push(self.rows.take_row(position).chain([value]));
        }
        Ok(())
    }

    /// Compares the settings with those of the last call.
    fn have_settings_changed(&mut self, ctx: &Context) -> bool {
        if self.settings.as_mut().is_some_and(|mark| mark.is_current()) {
            return false;
        }
        std::mem::replace(&mut self.settings, ctx.mark_settings()).is_some()
    }

    fn back_off(&mut self) {
        (self.width, self.pause) = ((self.ahead.len() / 2).max(1), 1 << self.failures.min(16));
        self.failures = self.failures.saturating_add(1);
    }

    /// The size of a batch starts at the demand, and doubles.
    fn next_width(&mut self, ctx: &Context, subquery: &Subquery) -> usize {
        let left = self.rows.len() - self.position;
        // On a single node a read is a function call, which costs less than its share of a request.
        let is_local = || ctx.txn().reads().is_on_single_node() && !ctx.fast_paths().are_eager();
        if self.pause > 0 || left == 1 || !ctx.fast_paths().is_enabled(FastPath::SharedRequest) || is_local() {
            self.pause = self.pause.saturating_sub(1);
            return 1;
        }
        let least = if self.failures == 0 { self.demand.rows() } else { 1 };
        self.width = least.max(self.width * 2).min(*self.width_max.get_or_insert_with(|| width_max(ctx, subquery)));
        self.width.min(left)
    }

    async fn start_runs(
        &mut self,
        ctx: &Context,
        subquery: &mut Subquery,
        mut memo: Option<&mut Memo>,
        count: usize,
    ) -> SqlResult<()> {
        let mut contexts = Vec::with_capacity(count);
        for at in self.position..self.position + count {
            ctx.step().await?;
            let Ok(bound) = bind(ctx, subquery, self.rows.row(at), memo.as_deref_mut()) else { break };
            contexts.push(bound);
        }
        let mut results = run_all(ctx, subquery, &contexts, self.demand.rows()).await?.into_iter();
        for bound in &contexts {
            match bound.as_ref().map(|_| results.next()) {
                None => self.ahead.push_back(None),
                Some(Some(Ok(run))) => self.ahead.push_back(Some(run)),
                Some(Some(Err(error))) if ends_statement(&error) => return Err(error),
                Some(Some(Err(_))) => break,
                Some(None) => {
                    // The batch has exceeded a limit, as the next one of this size would.
                    self.width_max = Some((count / 2).max(2));
                    break;
                }
            }
        }
        if self.ahead.len() == count {
            self.failures = 0;
        } else {
            self.back_off();
        }
        Ok(())
    }
}

/// It is 1 if the subquery must run row by row, or gains nothing: it reads no table, or so much that a scan runs in parallel.
fn width_max(ctx: &Context, subquery: &Subquery) -> usize {
    let inner = &subquery.node.inner;
    let fitting = (NODES_MAX / inner.nodes().count()).min(PARAMS_MAX / (ctx.params.len() + 1));
    let width = fitting / subquery.scope.runs.unwrap_or(1);
    if width < 2 || keeps_large_table(inner) {
        return 1;
    }
    let largest_scan = inner.nodes().filter_map(Node::scan).map(|scan| scan.bulk_rows()).max();
    let stops_early =
        matches!(subquery.node.kind, ApplyKind::Exists) || inner.nodes().any(|node| matches!(node, Node::Limit { .. }));
    let gains = largest_scan.is_some_and(|rows| stops_early || rows < FastPath::ParallelScan.threshold());
    if !gains || !subquery.is_correlated() || subquery.evaluator != Evaluator::Synchronous || !is_pure(ctx, inner) {
        return 1;
    }
    width.min(WIDTH_MAX)
}

/// A [kept table](crate::kept_tables) serves one run at a time.
fn keeps_large_table(plan: &Plan) -> bool {
    let inputs = plan.node.input_list();
    plan.hashes_invariant && inputs[1].rows > REHASHED_ROWS_MAX
        || inputs.into_iter().any(|input| deeper(|| keeps_large_table(input)))
}

/// The context of the run for an outer row; `None` if the row needs no run.
fn bind(ctx: &Context, subquery: &Subquery, outer: &[Datum], memo: Option<&mut Memo>) -> SqlResult<Option<Context>> {
    let (node, eval) = (&subquery.node, ctx.eval());
    if let Some(guard) = &node.guard
        && !guard.holds(outer, &eval)?
    {
        return Ok(None);
    }
    let mut bound = ctx.clone();
    for (slot, expr) in &node.bindings {
        bound.bind(*slot, expr.eval(outer, &eval)?);
    }
    let is_new = memo.is_none_or(|memo| memo.claim(node.bindings.iter().map(|(slot, _)| &bound.params[*slot])));
    Ok(is_new.then_some(bound))
}

/// The runs under the first contexts, for a consumer of the `Apply` that needs `demanded` rows.
async fn run_all(
    ctx: &Context,
    subquery: &mut Subquery,
    contexts: &[Option<Context>],
    demanded: usize,
) -> SqlResult<Vec<SqlResult<Run>>> {
    let mut frozen = Vec::new();
    for cte in subquery.outer_ctes() {
        frozen.push(cte.lock().await.freeze());
    }
    let kind = &subquery.node.kind;
    let needed = kind.rows_needed().map(|rows| rows as usize);
    // Requesting one extra row shows whether a run has ended.
    let limit = needed.or(demanded.checked_add(1).filter(|_| matches!(kind, ApplyKind::Lateral { .. })));
    let lead = Lead { rows: limit.unwrap_or(BATCH_ROWS).min(BATCH_ROWS), is_final: needed.is_some() };
    let mut runs = Vec::with_capacity(contexts.len());
    for bound in contexts.iter().flatten() {
        runs.push(Run::start(bound, subquery.tree(ctx, contexts.len(), limit)?, lead));
    }
    Ok(run_ahead(ctx, runs).await)
}

/// Whether the error is about the transaction or the cluster, so that repeating the run cannot help. A run that lacked memory
/// beside the others may succeed alone.
fn ends_statement(error: &SqlError) -> bool {
    error.kind().is_interruption() && error.kind() != ErrorKind::Resources
}
