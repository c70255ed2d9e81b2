//! The `Modify` operator: derives changes from its input rows, has them written, and computes RETURNING.
//!
//! The first run compiles the statement into a [`Modification`], which later runs reuse together with its buffers.

mod queue;

use std::collections::VecDeque;

use catalog::{TriggerDescriptor, TriggerEvent};
use env::{BoxFuture, FastPath};
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use planner::plan::counter::Counter;
use planner::plan::write::{Assignment, CheckedRow, MergeAction, Operation, ViewCheck};
use planner::plan::{self, Node};
use sqlstate::{ErrorKind, Retry, SqlError, SqlResult};
use txn::WrittenBy;
use types::{Datum, Row};

pub use self::queue::WriteQueue;
use super::after::QueueHandle;
use super::backfill::{Build, add_to_index};
use super::change::Change;
use super::claims::ClaimBatch;
use super::conflict::Upsert;
use super::direct;
use super::encoded::trim;
use super::plan::{WritePlan, has_before_row_trigger};
use super::planning::uses_setting;
use super::policy::Policies;
use super::row_order::{
    has_volatile_input, observes_sequences, returns_single_rows, runs_statements_between_rows, statement_observes_input,
};
use super::steps::{WriteStep, WriteSteps};
use super::store::StoreOptions;
use super::subplans::Subplans;
use super::target::{Input, InputRow, add_rows, chosen};
use super::writer::Writer;
use crate::batch::COMPUTED_BYTES;
use crate::expressions::{Evaluator, Specialised};
use crate::plan_ref::node_part;
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, may_wait};

/// The largest queue of input rows that is kept between runs.
const KEPT_ROWS_MAX: usize = 32;

/// Opens the operator of a `Modify` node.
pub fn open_modify(plan: &PlanRef, subplans: Subplans) -> SqlResult<BoxOperator> {
    let node = node_part!(plan, Node::Modify(node) => &**node);
    // A volatile function in the input must see the rows that were written before it is called.
    let input_runs_statements = runs_statements_between_rows(&node);
    let table = &node.table;
    let may_observe_input = || {
        !table.triggers.is_empty()
            || !table.checks.is_empty()
            || table.partition_scheme().is_some()
            || statement_observes_input(&node)
    };
    let has_counter = Counter::of(&node).is_some();
    let demand = if input_runs_statements && !has_counter
        || returns_single_rows(&node, &subplans) && has_volatile_input(&node)
    {
        Demand::at_most(1)
    } else if has_counter || has_volatile_input(&node) && may_observe_input() {
        // A counter's first value and the triggers of partitions are known only when the statement runs.
        Demand::adjustable()
    } else {
        Demand::default()
    };
    let input = Input::open(&node, &subplans, &demand)?;
    Ok(Box::new(Modify {
        node,
        subplans,
        input,
        rows_demanded: demand.rows(),
        demand,
        input_runs_statements,
        modification: None,
        phase: Phase::NotStarted,
    }))
}

/// Whether the node has a [`Counter`] that may run ahead of the writes, given its present value and the table.
fn may_batch_counter(ctx: &Context, node: &plan::Modify, root: &WritePlan) -> bool {
    /// The highest initial count. It leaves a margin, so that increments which run ahead of the writes cannot overflow.
    const START_MAX: i32 = i32::MAX / 2;
    let Some(counter) = Counter::of(node) else { return false };
    // The general path raises the error of a value that is no integer.
    let Ok(Datum::Int4(start)) = counter.count().eval(&[], &ctx.eval()) else { return false };
    (counter.start_min()..=START_MAX).contains(&start)
        && ctx.session().is_ok_and(|session| session.is_custom_setting(counter.name()))
        && !root.is_row_at_a_time()
        && !uses_setting(&ctx.shared.catalog, &root.table, counter.name())
}

struct Modify {
    node: PlanRef<plan::Modify>,
    subplans: Subplans,
    input: Input,
    demand: Demand,
    /// The value of `demand` before a run.
    rows_demanded: usize,
    input_runs_statements: bool,
    /// `None` before the first run.
    modification: Option<Modification>,
    phase: Phase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    NotStarted,
    Writing,
    /// The input has ended. The AFTER events wait until the consumer has got the last rows.
    Written,
    Done,
}

impl Modify {
    async fn run(&mut self, ctx: &Context) -> SqlResult<Option<Batch>> {
        if self.modification.is_none() {
            self.compile(ctx)?;
        }
        let modification = self.modification.as_mut().expect("the statement is compiled");
        if self.phase == Phase::NotStarted {
            self.phase = Phase::Writing;
            modification.start(ctx).await?;
            modification.is_last_write = !self.input_runs_statements
                && !self.subplans.scope.writes.is_shared()
                && direct::may_check_at_commit(ctx, &self.node, modification.steps);
            if self.input_runs_statements && !modification.batches_counter || modification.observes_input {
                self.demand.set(1);
            }
        }
        let mut returned = Batch::default();
        if self.phase == Phase::Writing {
            let claims = modification.claim_batch(ctx);
            let outcome = modification.write_input(ctx, &mut self.input, &claims, &mut returned).await;
            match claims.finish(ctx, outcome).await {
                Ok(true) => self.phase = Phase::Written,
                Ok(false) => {}
                Err(error) => return Err(modification.first_error(ctx, error).await),
            }
        }
        if self.phase == Phase::Written && (returned.is_empty() || !modification.has_after_events()) {
            if let Err(error) = modification.finish(ctx).await {
                return Err(modification.first_error(ctx, error).await);
            }
            self.phase = Phase::Done;
        }
        Ok(returned.non_empty())
    }

    #[cold]
    fn compile(&mut self, ctx: &Context) -> SqlResult<()> {
        let modification = Modification::compile(ctx, self.node.clone(), self.subplans.clone())?;
        self.modification.insert(modification).may_repeat_rows = self.input.may_repeat_rows();
        Ok(())
    }
}

impl Operator for Modify {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        if self.phase == Phase::Done { NextBatch::end() } else { NextBatch::new(self.run(ctx)) }
    }

    fn reset(&mut self) -> bool {
        if let Some(modification) = &mut self.modification {
            modification.count = 0;
            if self.phase != Phase::Done {
                modification.release();
            }
        }
        self.phase = Phase::NotStarted;
        self.demand.set(self.rows_demanded);
        self.subplans.scope.writes.reset() && self.input.reset()
    }

    fn changed(&self) -> Option<u64> {
        Some(self.modification.as_ref().map_or(0, |modification| modification.count))
    }
}

/// The compiled form of a `Modify` node, and the state of its current run. COPY FROM pushes its rows into it directly.
pub struct Modification {
    node: PlanRef<plan::Modify>,
    subplans: Subplans,
    writer: Writer,
    queue: QueueHandle,
    /// Those of an UPDATE.
    assignments: Specialised<Assignment>,
    /// For all expressions of the node.
    evaluator: Evaluator,
    /// The steps of a run that does not batch a counter.
    compiled_steps: WriteSteps,
    /// The table has statement-level triggers or transition tables.
    has_statement_events: bool,
    /// The node has a [`Counter`], and drives no data-modifying CTE.
    has_counter: bool,
    /// The steps of a row could see the side effects of computing later rows, for example through `currval`.
    observes_input: bool,
    may_repeat_rows: bool,

    steps: WriteSteps,
    is_last_write: bool,
    /// The only calls of `set_config` are those of a [`Counter`], and they may run ahead of the writes.
    batches_counter: bool,
    /// The locked input rows that have not been written yet.
    rows: VecDeque<InputRow>,
    /// Empty between batches.
    changes: Vec<Change>,
    /// An empty row, whose allocation the next new row takes.
    spare_row: Row,
    /// Replaces the caller's context once [`Modification::lock_partitions`] has moved the statement.
    advanced: Option<Context>,
    count: u64,
}

impl Modification {
    /// Fires the BEFORE STATEMENT triggers.
    pub async fn begin(ctx: &Context, node: PlanRef<plan::Modify>, subplans: Subplans) -> SqlResult<Modification> {
        let mut modification = Modification::compile(ctx, node, subplans)?;
        modification.start(ctx).await.map(|()| modification)
    }

    /// Resolves all that follows from the plan and the catalog.
    fn compile(ctx: &Context, node: PlanRef<plan::Modify>, subplans: Subplans) -> SqlResult<Modification> {
        let root = WritePlan::of(ctx, &node.table)?;
        node.operation.events().into_iter().try_for_each(|event| root.check_replica_identity(event))?;
        // An update computes its new rows here, so RETURNING would see the sequence values of later rows.
        let observes_updates = matches!(node.operation, Operation::Update(_) | Operation::Merge(_))
            && node.returning.iter().any(observes_sequences);
        // A subquery of DO UPDATE can make a data-modifying CTE run, which must find the earlier rows stored.
        let drives_writes = node.inputs().skip(1).any(|subplan| subplans.scope.drives_writes(subplan));
        let steps =
            root.steps.for_statement(&node) | WriteStep::NestedStatements.when(observes_updates || drives_writes);
        let is_load = matches!(node.operation, Operation::Load | Operation::BuildIndex(_));
        let policies = Policies::of(&node, &subplans);
        let writer =
            Writer { is_load, policies, ..Writer::new(root, ctx.snapshot(), &node.operation.assigned_columns()) };
        let assignments = node.map(|node| match &node.operation {
            Operation::Update(assignments) => assignments.as_slice(),
            _ => &[],
        });
        let mut waits = false;
        node.exprs(&mut |expr| waits |= may_wait(expr));
        let needs_statement =
            |it: &TriggerDescriptor| !it.for_each_row || it.old_table.is_some() || it.new_table.is_some();
        let mut modification = Modification {
            queue: QueueHandle::of(&subplans.scope.writes),
            assignments: Specialised::new(assignments),
            evaluator: if waits { Evaluator::Asynchronous } else { Evaluator::Synchronous },
            compiled_steps: steps,
            has_statement_events: node.table.triggers.iter().any(needs_statement),
            has_counter: !drives_writes && Counter::of(&node).is_some(),
            observes_input: false,
            may_repeat_rows: false,
            node,
            subplans,
            writer,
            steps,
            is_last_write: false,
            batches_counter: false,
            rows: VecDeque::new(),
            changes: Vec::new(),
            spare_row: Row::new(),
            advanced: None,
            count: 0,
        };
        modification.observes_input = has_volatile_input(&modification.node) && modification.has_observer(ctx);
        Ok(modification)
    }

    /// Starts a run, and fires its BEFORE STATEMENT triggers.
    async fn start(&mut self, ctx: &Context) -> SqlResult<()> {
        debug_assert!(self.count == 0 && self.rows.is_empty() && self.changes.is_empty());
        self.writer.snapshot = ctx.snapshot();
        if self.has_statement_events {
            let (events, mut queue) = (self.node.operation.events(), self.queue.lock().await);
            Box::pin(queue.begin(ctx, &self.writer.root, &self.writer.assigned, &events)).await?;
        }
        // Those triggers may have changed the counter.
        self.batches_counter = self.has_counter
            && may_batch_counter(ctx, &self.node, &self.writer.root)
            && ctx.fast_paths().take(FastPath::BatchedCounter);
        self.steps = self.compiled_steps - WriteStep::NestedStatements.when(self.batches_counter);
        Ok(())
    }

    /// See [`Writes::first_error`](super::store::Writes::first_error).
    #[cold]
    fn first_error<'a>(&'a self, ctx: &'a Context, later: SqlError) -> BoxFuture<'a, SqlError> {
        Box::pin(self.writer.writes.first_error(ctx, &self.writer.root.table, later))
    }

    /// Drops the rows and events of a run, and the buffers that have grown large.
    fn release(&mut self) {
        self.assignments.reset();
        self.writer.writes.trim();
        trim(&mut self.changes);
        trim(&mut self.spare_row);
        if self.rows.capacity() > KEPT_ROWS_MAX {
            self.rows = VecDeque::new()
        } else {
            self.rows.clear()
        }
        if let Some(queue) = self.queue.own() {
            queue.clear();
        }
    }

    /// Whether COPY must write each line before it reads the next. A default or a trigger may also change the settings under which
    /// that line is read.
    pub fn needs_single_lines(&self, ctx: &Context) -> bool {
        self.node.input.may_run_statements() || self.has_insertion_trigger(ctx) || self.observes_input
    }

    fn has_insertion_trigger(&self, ctx: &Context) -> bool {
        self.is_row_at_a_time()
            && has_before_row_trigger(&ctx.shared.catalog, &self.writer.root.table, TriggerEvent::Insert)
    }

    /// Whether each input row must be written before the next one is computed.
    fn needs_single_rows(&self) -> bool {
        !self.batches_counter && runs_statements_between_rows(&self.node) || self.observes_input
    }

    /// Whether a step can tell how far the input has been computed.
    fn has_observer(&self, ctx: &Context) -> bool {
        let root = &self.writer.root;
        let mut conditions = root.checks.iter().map(|check| &check.condition).chain(root.triggers.0.iter().flatten());
        statement_observes_input(&self.node) || conditions.any(observes_sequences) || self.has_insertion_trigger(ctx)
    }

    /// Lets the rows that are written until the result is finished have their unique keys checked together.
    pub fn claim_batch<'c>(&self, ctx: &'c Context) -> ClaimBatch<'c> {
        if self.is_row_at_a_time() { ClaimBatch::open(ctx) } else { ClaimBatch::default() }
    }

    /// Writes the rows of `input` until there are enough to return. Returns whether the input has ended.
    async fn write_input(
        &mut self,
        ctx: &Context,
        input: &mut Input,
        claims: &ClaimBatch<'_>,
        returned: &mut Batch,
    ) -> SqlResult<bool> {
        let (mut bytes, is_single) = (0, returns_single_rows(&self.node, &self.subplans));
        // If the statement calls `set_config`, the input may return one row at a time, so its batches are combined.
        let gathers_input = self.subplans.scope.stepping.is_change_certain()
            && matches!(self.node.operation, Operation::Insert(Some(_)))
            && !(is_single || self.is_row_at_a_time() || self.needs_single_rows());
        // Returning rows ends the batch of claims, so keep writing while that batch is open. Reaching the end of a one-row
        // input saves the next call its future.
        let keeps_writing = !is_single && (claims.is_open() || input.has_one_row_at_most());
        while returned.is_empty() || keeps_writing && !returned.is_full() && bytes < COMPUTED_BYTES {
            let mut _settings = None;
            if self.rows.is_empty() {
                let (role, session) = (self.node.input_role, ctx.session()?);
                let as_role = role.and_then(|role| session.run_as(role));
                let batch = if gathers_input { Box::pin(input.next_full(ctx)).await? } else { input.next(ctx).await? };
                let Some(mut batch) = batch else { return Ok(true) };
                drop(as_role);
                // The table's functions must not choose the search path under which `input_role` computes the next rows.
                _settings = role.map(|_| session.preserve_settings());
                if input.is_final() && !self.is_last_write {
                    if self.may_read_ahead(ctx, batch.len()) {
                        return Box::pin(self.write_all(ctx, batch, input)).await.map(|()| true);
                    }
                    let Some(declined) = self.write_directly(ctx, batch).await? else { continue };
                    batch = declined;
                }
                add_rows(&mut self.rows, batch);
                if !input.is_final() {
                    Box::pin(input.lock(ctx, &self.writer.root, &mut self.rows)).await?;
                }
            }
            let (first, count) = (returned.len(), if is_single { self.rows.len().min(1) } else { self.rows.len() });
            self.process(ctx, count, returned).await?;
            if claims.is_open() && !is_single {
                bytes += returned.bytes_from(first);
                claims.check_if_full(ctx).await?;
            }
        }
        Ok(false)
    }

    /// Inserts rows that have the layout of the node's input.
    pub async fn write(&mut self, ctx: &Context, rows: Batch) -> SqlResult<()> {
        if self.writer.root.partitioning.is_some() && !ctx.session()?.may_restart() {
            Box::pin(self.lock_partitions(ctx, &rows)).await?;
        }
        let advanced = self.advanced.clone();
        let ctx = advanced.as_ref().unwrap_or(ctx);
        let Some(rows) = self.write_directly(ctx, rows).await? else { return Ok(()) };
        let claims = self.claim_batch(ctx);
        add_rows(&mut self.rows, rows);
        let outcome = self.process(ctx, self.rows.len(), &mut Batch::default()).await;
        claims.finish(ctx, outcome).await.map(drop)
    }

    /// Locks the partitions of a batch before any of its rows has had an effect. If one has changed, a statement that cannot
    /// restart goes on under the new schema. The tables that it has written are locked, and so are the same there.
    async fn lock_partitions(&mut self, ctx: &Context, rows: &Batch) -> SqlResult<()> {
        let mut next = 0;
        while next < rows.len() {
            let ctx = self.advanced.as_ref().unwrap_or(ctx);
            match self.writer.root.lock_route(ctx, rows.row(next)).await {
                Ok(()) => next += 1,
                Err(error) if error.0.retry == Retry::Statement => {
                    let advanced = ctx.advanced().await?.ok_or(error)?;
                    self.writer.root = WritePlan::by_oid(&advanced, self.node.table.oid)?;
                    self.writer.snapshot = advanced.snapshot();
                    self.steps = self.steps | self.writer.root.steps;
                    // A new partition may take some of the earlier rows.
                    (self.advanced, next) = (Some(advanced), 0);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the rows if they need the whole pipeline.
    async fn write_directly(&mut self, ctx: &Context, rows: Batch) -> SqlResult<Option<Batch>> {
        if !direct::applies(ctx, &self.node, self.steps, rows.len()) {
            return Ok(Some(rows));
        }
        let count = rows.len() as u64;
        let declined = Box::pin(direct::try_write(ctx, &self.node, &self.writer, rows)).await?;
        if declined.is_none() {
            ctx.fast_paths().count(FastPath::DirectWrite);
            self.count += count;
        }
        Ok(declined)
    }

    /// Whether [`Modification::finish`] has anything to queue or to run.
    fn has_after_events(&mut self) -> bool {
        self.has_statement_events || self.queue.own().is_some_and(|queue| !queue.is_empty())
    }

    /// Runs the AFTER events, unless other parts of the statement share them. Returns the number of changed rows.
    pub async fn finish(&mut self, ctx: &Context) -> SqlResult<u64> {
        let ctx = self.advanced.as_ref().unwrap_or(ctx);
        if self.count > crate::BATCH_ROWS as u64 {
            ctx.txn().writes().spill_in_parallel(true).await?;
        }
        if self.has_statement_events {
            let (events, mut queue) = (self.node.operation.events(), self.queue.lock().await);
            Box::pin(queue.end(ctx, &self.writer.root, &self.writer.assigned, &events)).await?;
        }
        if let Some(queue) = self.queue.own().filter(|queue| !queue.is_empty()) {
            Box::pin(queue.run(ctx)).await?;
        }
        self.release();
        Ok(self.count)
    }

    fn is_row_at_a_time(&self) -> bool {
        self.steps.has_any(WriteStep::NestedStatements)
    }

    /// Writes the next `count` input rows, and appends their RETURNING rows to `returned`.
    async fn process(&mut self, ctx: &Context, count: usize, returned: &mut Batch) -> SqlResult<()> {
        self.assignments.prepare(ctx, count);
        let rest = self.rows.len() - count;
        while self.rows.len() > rest {
            // A step leaves the last of its rows to the next one if they are large.
            let together = if self.is_row_at_a_time() { 1 } else { self.rows.len() - rest };
            match self.node.operation {
                Operation::BuildIndex(index) => {
                    let rows: Vec<Row> = self.rows.drain(..together).map(|row| row.values).collect();
                    self.count += rows.len() as u64;
                    Box::pin(add_to_index(ctx, &self.writer.root, index, &rows, Build::Private)).await?;
                }
                Operation::Insert(Some(_)) => Box::pin(self.upsert(ctx, together)).await?,
                _ => self.change(ctx, together).await?,
            }
            self.count += self.changes.iter().filter(|change| change.is_reported()).count() as u64;
            if !self.node.view_checks.is_empty() {
                Box::pin(self.check_views(ctx, &self.changes)).await?;
            }
            if !self.node.returning.is_empty() {
                self.compute_returning(ctx, returned).await?;
            }
            if let Some(row) = self.changes.last_mut().and_then(|change| change.new.take()) {
                self.spare_row = row;
                self.spare_row.clear();
            }
            self.changes.clear();
            if self.rows.len() > rest && !self.is_row_at_a_time() {
                ctx.yield_if_due().await?;
            }
        }
        Ok(())
    }

    /// Leaves the rows of the changes in an unspecified layout.
    async fn compute_returning(&mut self, ctx: &Context, returned: &mut Batch) -> SqlResult<()> {
        let (root, location, exprs) = (&self.writer.root, self.node.location, &self.node.returning[..]);
        let mut versions = match location.versions {
            Some(_) => super::change::versions(root, &self.changes),
            None => Vec::new(),
        }
        .into_iter();
        if returned.is_empty() {
            *returned = Batch::with_capacity(self.changes.len(), exprs.len());
        }
        for change in &mut self.changes {
            if !change.is_reported() {
                continue;
            }
            let (plan, stored) = (&change.plan, change.new.take().or_else(|| change.old.take()).unwrap_or_default());
            let ctid = match location.ctid {
                Some(_) if plan.format.is_some() => ctx.ctids_of(&plan.table, [plan.row_key(&stored)?].iter())?.pop(),
                _ => Some(Datum::Null),
            };
            let row = change.new.insert(plan.to_ancestor(root, stored));
            row.append(&mut change.rest);
            let table_oid = location.table_oid.map(|position| (position, Datum::Oid(plan.table.oid.0)));
            for (position, value) in table_oid.into_iter().chain(location.ctid.zip(ctid)) {
                row.resize(row.len().max(position + 1), Datum::Null);
                row[position] = value;
            }
            if let Some((position, versions)) = location.versions.zip(versions.next()) {
                row.resize(position, Datum::Null);
                row.extend(versions);
            }
            if self.evaluator == Evaluator::Synchronous {
                ctx.step().await?;
                let eval = ctx.eval();
                returned.try_push(exprs.iter().map(|expr| expr.eval(&row[..], &eval)))?;
            } else {
                returned.push(ctx.compute(exprs, row).await?);
            }
        }
        Ok(())
    }

    async fn change(&mut self, ctx: &Context, count: usize) -> SqlResult<()> {
        let prepared = self.prepare(ctx, count).await;
        let allows_swaps = matches!(self.node.operation, Operation::Update(_));
        let may_lock_parents = self.steps.has_any(WriteStep::References)
            && matches!(self.node.operation, Operation::Insert(None))
            && self.steps.permit(FastPath::SharedRequest, &self.node.operation);
        let options = StoreOptions {
            allows_swaps,
            is_last_write: self.is_last_write,
            may_lock_parents,
            ..StoreOptions::default()
        };
        // A unique violation in an earlier row takes precedence over a constraint violation in a later one.
        if prepared.as_ref().err().is_none_or(|error| error.kind() == ErrorKind::Constraint && !allows_swaps) {
            if self.writer.policies.is_some() {
                Box::pin(self.writer.check_policies(ctx, self.changes.iter().collect())).await?;
            }
            self.writer.apply(ctx, &self.changes, options, &mut *self.queue.lock().await).await?;
        }
        prepared
    }

    async fn upsert(&mut self, ctx: &Context, count: usize) -> SqlResult<()> {
        self.prepare(ctx, count).await?;
        if self.writer.policies.is_some() {
            self.writer.check_policies(ctx, self.changes.iter().collect()).await?;
        }
        let clause = self.node.map(|node| match &node.operation {
            Operation::Insert(Some(clause)) => clause,
            _ => unreachable!("the statement has ON CONFLICT"),
        });
        let arbiters = clause.arbiters_for(&ctx.shared.catalog, &self.node.table, &ctx.eval())?;
        let mut upsert = Upsert {
            clause: clause.clone(),
            arbiters: &arbiters,
            subplans: &self.subplans,
            evaluator: self.evaluator,
            has_returning: !self.node.returning.is_empty(),
            writer: &mut self.writer,
            queue: &mut self.queue,
        };
        self.changes = upsert.run(ctx, std::mem::take(&mut self.changes)).await?;
        Ok(())
    }

    /// Turns at least one of the next `count` input rows into changes, and takes those through the steps before storage.
    async fn prepare(&mut self, ctx: &Context, count: usize) -> SqlResult<()> {
        if let (Operation::Merge(actions), Some(policies)) = (&self.node.operation, &self.writer.policies) {
            Box::pin(self.check_merge_targets(ctx, policies, actions, count)).await?;
        }
        self.changes.reserve(count);
        let capacity = if count > 1 { count } else { 0 };
        let mut reached =
            self.may_repeat_rows.then(|| HashSet::with_capacity_and_hasher(capacity, FixedState::default()));
        let (mut bytes, rest) = (0, self.rows.len() - count);
        while bytes < COMPUTED_BYTES
            && self.rows.len() > rest
            && let Some(row) = self.rows.pop_front()
        {
            // Only the first change to a row counts.
            if let (Some(key), Some(reached)) = (&row.key, &mut reached)
                && (count > 1 && !reached.insert(key.clone())
                    || ctx.txn().writes().written_since(self.writer.snapshot, key)? == Some(WrittenBy::ThisCommand))
            {
                if matches!(self.node.operation, Operation::Merge(_)) {
                    return Err(merged_twice());
                }
                continue;
            }
            let change = match self.node.operation {
                Operation::Insert(_) | Operation::Load => self.insertion(row.values),
                _ => self.derive(ctx, row).await?,
            };
            // Rows may share a value in memory, but each is encoded with a copy.
            let new_bytes = change.new.iter().flatten().map(Datum::heap_bytes).sum::<usize>();
            interrupt::reserve_encoded(new_bytes)?;
            bytes += new_bytes;
            self.writer.prepare(ctx, change, &mut self.changes).await?;
        }
        Ok(())
    }

    /// MERGE does not skip a row that policies forbid it to change. It fails.
    async fn check_merge_targets(
        &self,
        ctx: &Context,
        policies: &Policies,
        actions: &[MergeAction],
        count: usize,
    ) -> SqlResult<()> {
        let (mut updated, mut deleted) = (Vec::new(), Vec::new());
        for InputRow { values, .. } in self.rows.range(..count) {
            match chosen(actions, values) {
                MergeAction::Insert(_) => {}
                MergeAction::Update(_) => updated.push(values[..self.writer.root.width].to_vec()),
                MergeAction::Delete => deleted.push(values[..self.writer.root.width].to_vec()),
            }
        }
        policies.check(ctx, CheckedRow::MergeUpdates, updated).await?;
        policies.check(ctx, CheckedRow::MergeDeletes, deleted).await
    }

    #[inline]
    fn insertion(&mut self, mut row: Row) -> Change {
        if row.capacity() < self.writer.root.width {
            self.spare_row.reserve_exact(self.writer.root.width);
            self.spare_row.append(&mut row);
            row = std::mem::take(&mut self.spare_row);
        }
        row.resize(self.writer.root.width, Datum::Null);
        Change::new(&self.writer.root, None, Some(row))
    }

    /// The change that the operation makes of an input row.
    async fn derive(&mut self, ctx: &Context, InputRow { mut values, key }: InputRow) -> SqlResult<Change> {
        let width = self.writer.root.width;
        let assignments: Option<&[Assignment]> = match &self.node.operation {
            Operation::Insert(_) | Operation::Load | Operation::BuildIndex(_) => return Ok(self.insertion(values)),
            Operation::Update(_) => Some(&self.assignments),
            Operation::Delete => None,
            Operation::Merge(actions) => match chosen(actions, &values) {
                MergeAction::Insert(exprs) => {
                    let new = self.evaluator.row(ctx, &exprs[..], &values).await?;
                    return Ok(Change { rest: values.split_off(width), ..self.insertion(new) });
                }
                MergeAction::Update(assignments) => Some(assignments),
                MergeAction::Delete => None,
            },
        };
        let mut new = None;
        if let Some(assignments) = assignments {
            let new = new.insert(std::mem::take(&mut self.spare_row));
            new.extend_from_slice(&values[..width]);
            for assignment in assignments {
                new[assignment.column] = match self.evaluator {
                    Evaluator::Synchronous => assignment.value.eval(&values, &ctx.eval())?,
                    Evaluator::Asynchronous => ctx.value(&assignment.value, &values).await?,
                };
            }
        }
        let rest = values.split_off(width);
        Ok(Change { old_key: key, rest, ..Change::new(&self.writer.root, Some(values), new) })
    }

    /// 44000 if a new row is not visible in a view with a CHECK OPTION.
    async fn check_views(&self, ctx: &Context, changes: &[Change]) -> SqlResult<()> {
        let root = &self.writer.root;
        let new_row = |change: &Change| Some(change.plan.to_ancestor(root, change.new.clone()?));
        let rows: Vec<Row> = changes.iter().filter_map(new_row).collect();
        if self.violated_view(ctx, &rows).await?.is_none() {
            return Ok(());
        }
        for row in &rows {
            if let Some(view) = self.violated_view(ctx, std::slice::from_ref(row)).await? {
                let message = format!("new row violates check option for view \"{view}\"");
                return Err(root.row_error(ctx, sqlstate::WITH_CHECK_OPTION_VIOLATION, message, row));
            }
        }
        Ok(())
    }

    /// The name of the first view that does not show all of `rows`.
    async fn violated_view(&self, ctx: &Context, rows: &[Row]) -> SqlResult<Option<&str>> {
        for (number, ViewCheck { view, .. }) in self.node.view_checks.iter().enumerate() {
            let query = self.node.map(|node| &node.view_checks[number].visible);
            if self.subplans.run(ctx, &query, rows).await?.len() < rows.len() {
                return Ok(Some(view));
            }
        }
        Ok(None)
    }
}

fn merged_twice() -> SqlError {
    SqlError::new(sqlstate::CARDINALITY_VIOLATION, "MERGE command cannot affect row a second time")
        .with_hint("Ensure that not more than one source row matches any one target row.")
}
