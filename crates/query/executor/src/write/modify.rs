//! The `Modify` operator: derives changes from its input rows, has them written, and computes RETURNING.
//!
//! The input of an INSERT is computed one row at a time if it calls a volatile user function, or if it is volatile and
//! a later stage could notice. A data-modifying CTE returns each row before it writes the next if its statement calls
//! such a function, `currval` or `lastval`.

use std::collections::BTreeSet;

use catalog::TriggerEvent;
use env::FastPath;
use functions::Expr;
use planner::plan::counter::Counter;
use planner::plan::expression::{calls_volatile_routine, is_volatile, reads_last_value};
use planner::plan::write::{Assignment, CheckedRow, MergeAction, Operation, ViewCheck};
use planner::plan::{self, Node};
use sqlstate::{ErrorKind, Retry, SqlError, SqlResult};
use txn::WrittenBy;
use types::{Datum, FunctionId, Row};

use super::after::SharedQueue;
use super::backfill::{Build, add_to_index};
use super::change::Change;
use super::claims::ClaimBatch;
use super::conflict::Upsert;
use super::direct;
use super::plan::{WritePlan, has_before_row_trigger};
use super::planning::uses_setting;
use super::policy::Policies;
use super::stages::{Stage, Stages};
use super::store::StoreOptions;
use super::subplans::Subplans;
use super::target::{Input, InputRow, chosen};
use super::writer::Writer;
use crate::batch::COMPUTED_BYTES;
use crate::expressions::Specialised;
use crate::plan_ref::node_part;
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef};

/// Opens the operator of a `Modify` node.
pub fn open_modify(plan: &PlanRef, subplans: Subplans) -> SqlResult<BoxOperator> {
    let node = node_part!(plan, Node::Modify(node) => &**node);
    // A volatile function in the input must see the rows that were written before it is called.
    let input_runs_statements = runs_statements_between_rows(&node);
    let table = &node.table;
    let may_observe_input = !table.triggers.is_empty()
        || !table.checks.is_empty()
        || table.partition_scheme().is_some()
        || statement_observes_input(&node);
    let has_counter = Counter::of(&node).is_some();
    let demand = if input_runs_statements && !has_counter
        || returns_single_rows(&node, &subplans) && has_volatile_input(&node)
    {
        Demand::at_most(1)
    } else if has_counter || may_observe_input && has_volatile_input(&node) {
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
        demand,
        input_runs_statements,
        is_input_done: false,
        state: State::NotStarted,
    }))
}

fn runs_statements_between_rows(node: &plan::Modify) -> bool {
    node.input.calls_volatile_routine() || node.input.repeats_set_config()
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

/// Whether the consumer must get each row before the next one is written.
fn returns_single_rows(node: &plan::Modify, subplans: &Subplans) -> bool {
    subplans.scope.returns_single_rows && !node.returning.is_empty()
}

/// Whether computing the input has effects that a later stage could notice.
fn has_volatile_input(node: &plan::Modify) -> bool {
    match node.operation {
        Operation::Insert(_) => node.input.any_expr(is_volatile),
        // Each input row would take a request for its lock, which a call of `random` does not justify.
        Operation::Update(_) | Operation::Delete | Operation::Merge(_) => node.input.any_expr(advances_sequence),
        Operation::Load | Operation::BuildIndex(_) => false,
    }
}

fn advances_sequence(expr: &Expr) -> bool {
    const NEXTVAL: FunctionId = FunctionId(1574);
    expr.any(&mut |part| part.builtin_function() == Some(NEXTVAL))
}

/// Whether the expression can tell how far a sequence has advanced.
fn observes_sequences(expr: &Expr) -> bool {
    calls_volatile_routine(expr) || reads_last_value(expr) || advances_sequence(expr)
}

/// Whether RETURNING, ON CONFLICT, a policy or a view's condition observes sequences.
fn statement_observes_input(node: &plan::Modify) -> bool {
    let mut observes =
        node.inputs().skip(1).any(|subplan| subplan.may_run_statements() || subplan.any_expr(observes_sequences));
    node.exprs(&mut |expr| observes |= observes_sequences(expr));
    observes
}

type InputRows = std::vec::IntoIter<InputRow>;

struct Modify {
    node: PlanRef<plan::Modify>,
    subplans: Subplans,
    input: Input,
    demand: Demand,
    input_runs_statements: bool,
    is_input_done: bool,
    state: State,
}

#[expect(clippy::large_enum_variant, reason = "there is one for each write of a plan")]
enum State {
    NotStarted,
    Running(Modification),
    Done { count: u64 },
}

impl Operator for Modify {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if matches!(self.state, State::NotStarted) {
                let mut modification = Modification::begin(ctx, self.node.clone(), self.subplans.clone()).await?;
                modification.may_repeat_rows = self.input.may_repeat_rows();
                modification.is_last_write = !self.input_runs_statements
                    && !self.subplans.scope.writes.is_shared()
                    && direct::may_check_at_commit(ctx, &self.node, modification.stages);
                if self.input_runs_statements && !modification.batches_counter || modification.observes_input(ctx) {
                    self.demand.set(1);
                }
                self.state = State::Running(modification);
            }
            let State::Running(modification) = &mut self.state else { return Ok(None) };
            if !self.is_input_done {
                let claims = modification.claim_batch(ctx);
                let mut returned = Batch::default();
                let outcome = modification.write_input(ctx, &mut self.input, &claims, &mut returned).await;
                self.is_input_done = claims.finish(ctx, outcome).await?;
                if !returned.is_empty() {
                    return Ok(Some(returned));
                }
            }
            self.state = State::Done { count: modification.finish(ctx).await? };
            Ok(None)
        })
    }

    fn changed(&self) -> Option<u64> {
        Some(match &self.state {
            State::NotStarted => 0,
            State::Running(modification) => modification.count,
            State::Done { count } => *count,
        })
    }
}

/// One execution of a `Modify` node. COPY FROM pushes its rows into it directly.
pub struct Modification {
    node: PlanRef<plan::Modify>,
    /// Those of an UPDATE.
    assignments: Specialised<Assignment>,
    subplans: Subplans,
    writer: Writer,
    queue: SharedQueue,
    stages: Stages,
    may_repeat_rows: bool,
    is_last_write: bool,
    /// The only calls of `set_config` are those of a [`Counter`], and they may run ahead of the writes.
    batches_counter: bool,
    /// The locked input rows that wait until the consumer has got the row before them.
    waiting: InputRows,
    /// Replaces the caller's context once [`Modification::lock_partitions`] has moved the statement.
    advanced: Option<Context>,
    count: u64,
}

impl Modification {
    /// Fires the BEFORE STATEMENT triggers.
    pub async fn begin(ctx: &Context, node: PlanRef<plan::Modify>, subplans: Subplans) -> SqlResult<Modification> {
        let root = WritePlan::of(ctx, &node.table)?;
        node.operation.events().into_iter().try_for_each(|event| root.check_replica_identity(event))?;
        // An update computes its new rows here, so RETURNING would see the sequence values of later rows.
        let observes_updates = matches!(node.operation, Operation::Update(_) | Operation::Merge(_))
            && node.returning.iter().any(observes_sequences);
        // A subquery of DO UPDATE can make a data-modifying CTE run, which must find the earlier rows stored.
        let drives_writes = node.inputs().skip(1).any(|subplan| subplans.scope.drives_writes(subplan));
        let stages = root.stages.for_statement(&node) | Stage::NestedStatements.when(observes_updates || drives_writes);
        let is_load = matches!(node.operation, Operation::Load | Operation::BuildIndex(_));
        let policies = Policies::of(&node, &subplans);
        let writer =
            Writer { is_load, policies, ..Writer::new(root, ctx.snapshot(), &node.operation.assigned_columns()) };
        let queue = subplans.scope.writes.0.clone().unwrap_or_default();
        if !writer.root.triggers.is_empty() {
            Box::pin(queue.lock().await.begin(ctx, &writer.root, &writer.assigned, &node.operation.events())).await?;
        }
        // Those triggers may have changed the counter.
        let batches_counter = !drives_writes
            && may_batch_counter(ctx, &node, &writer.root)
            && ctx.fast_paths().take(FastPath::BatchedCounter);
        let stages = stages - Stage::NestedStatements.when(batches_counter);
        let (may_repeat_rows, is_last_write) = (false, false);
        let waiting = InputRows::default();
        let assignments = node.map(|node| match &node.operation {
            Operation::Update(assignments) => assignments.as_slice(),
            _ => &[],
        });
        Ok(Modification {
            node,
            assignments: Specialised::new(assignments),
            subplans,
            writer,
            queue,
            stages,
            may_repeat_rows,
            is_last_write,
            batches_counter,
            waiting,
            advanced: None,
            count: 0,
        })
    }

    /// Whether COPY must write each line before it reads the next. A default or a trigger may also change the settings under which
    /// that line is read.
    pub fn needs_single_lines(&self, ctx: &Context) -> bool {
        self.node.input.may_run_statements() || self.has_insertion_trigger(ctx) || self.observes_input(ctx)
    }

    fn has_insertion_trigger(&self, ctx: &Context) -> bool {
        self.is_row_at_a_time()
            && has_before_row_trigger(&ctx.shared.catalog, &self.writer.root.table, TriggerEvent::Insert)
    }

    /// Whether each input row must be written before the next one is computed.
    fn needs_single_rows(&self, ctx: &Context) -> bool {
        !self.batches_counter && runs_statements_between_rows(&self.node) || self.observes_input(ctx)
    }

    /// Whether the stages of a row could see the side effects of computing later rows, for example through `currval`.
    fn observes_input(&self, ctx: &Context) -> bool {
        let root = &self.writer.root;
        let mut conditions = root.checks.iter().map(|check| &check.condition).chain(root.triggers.0.iter().flatten());
        let has_observer = statement_observes_input(&self.node)
            || conditions.any(observes_sequences)
            || self.has_insertion_trigger(ctx);
        has_observer && has_volatile_input(&self.node)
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
            && !(is_single || self.is_row_at_a_time() || self.needs_single_rows(ctx));
        // Returning rows ends the batch of claims, so keep writing while that batch is open.
        while returned.is_empty() || !is_single && claims.is_open() && !returned.is_full() && bytes < COMPUTED_BYTES {
            if let Some(row) = self.waiting.next() {
                returned.append(self.process(ctx, vec![row]).await?);
                continue;
            }
            let session = ctx.session()?;
            let as_role = self.node.input_role.and_then(|role| session.run_as(role));
            let batch = if gathers_input { Box::pin(input.next_full(ctx)).await? } else { input.next(ctx).await? };
            let Some(mut batch) = batch else { return Ok(true) };
            drop(as_role);
            // The table's functions must not choose the search path under which `input_role` computes the next rows.
            let _settings = self.node.input_role.map(|_| session.preserve_settings());
            if input.is_final() && !self.is_last_write {
                let Some(declined) = self.write_directly(ctx, batch).await? else { continue };
                batch = declined;
            }
            let rows = input.lock(ctx, &self.writer.root, batch).await?;
            if is_single {
                self.waiting = rows.into_iter();
                continue;
            }
            let rows = self.process(ctx, rows).await?;
            bytes += rows.bytes();
            returned.append(rows);
            claims.check_if_full(ctx).await?;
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
        let outcome = self.process(ctx, rows.into_iter().map(InputRow::from).collect()).await;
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
                    self.stages = self.stages | self.writer.root.stages;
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
        let Some(path) = direct::path(ctx, &self.node, self.stages, rows.len()) else { return Ok(Some(rows)) };
        let count = rows.len() as u64;
        let declined = Box::pin(direct::try_write(ctx, &self.node, &self.writer, rows)).await?;
        if declined.is_none() {
            ctx.fast_paths().count(path);
            self.count += count;
        }
        Ok(declined)
    }

    /// Runs the AFTER events, unless other parts of the statement share them. Returns the number of changed rows.
    pub async fn finish(&mut self, ctx: &Context) -> SqlResult<u64> {
        let ctx = self.advanced.as_ref().unwrap_or(ctx);
        let mut queue = self.queue.lock().await;
        if !self.writer.root.triggers.is_empty() {
            Box::pin(queue.end(ctx, &self.writer.root, &self.writer.assigned, &self.node.operation.events())).await?;
        }
        if !self.subplans.scope.writes.is_shared() && !queue.is_empty() {
            Box::pin(queue.run(ctx)).await?;
        }
        Ok(self.count)
    }

    fn is_row_at_a_time(&self) -> bool {
        self.stages.has_any(Stage::NestedStatements)
    }

    /// Writes a batch of input rows and returns their RETURNING rows.
    async fn process(&mut self, ctx: &Context, rows: Vec<InputRow>) -> SqlResult<Batch> {
        self.assignments.prepare(ctx, rows.len());
        let mut returned = Batch::default();
        if !self.is_row_at_a_time() {
            let mut rows = rows.into_iter();
            while !rows.as_slice().is_empty() {
                self.process_together(ctx, &mut rows, &mut returned).await?;
                if !rows.as_slice().is_empty() {
                    ctx.yield_if_due().await?;
                }
            }
            return Ok(returned);
        }
        for row in rows {
            self.process_together(ctx, &mut vec![row].into_iter(), &mut returned).await?;
        }
        Ok(returned)
    }

    /// Writes at least one of the rows, and leaves the last ones if they are large.
    async fn process_together(&mut self, ctx: &Context, rows: &mut InputRows, returned: &mut Batch) -> SqlResult<()> {
        let changes = match &self.node.operation {
            Operation::BuildIndex(index) => {
                let rows: Vec<Row> = rows.map(|row| row.values).collect();
                self.count += rows.len() as u64;
                return Box::pin(add_to_index(ctx, &self.writer.root, *index, &rows, Build::Private)).await;
            }
            Operation::Insert(Some(_)) => Box::pin(self.upsert(ctx, rows)).await?,
            _ => self.change(ctx, rows).await?,
        };
        self.count += changes.iter().filter(|change| change.is_reported()).count() as u64;
        if !self.node.view_checks.is_empty() {
            Box::pin(self.check_views(ctx, &changes)).await?;
        }
        if !self.node.returning.is_empty() {
            let mut versions = match self.node.location.versions {
                Some(_) => super::change::versions(&self.writer.root, &changes),
                None => Vec::new(),
            }
            .into_iter();
            for Change { plan, old, new, rest, .. } in changes.into_iter().filter(Change::is_reported) {
                let (stored, location) = (new.or(old).unwrap_or_default(), self.node.location);
                let ctid = match location.ctid {
                    Some(_) if plan.format.is_some() => {
                        ctx.ctids_of(&plan.table, [plan.row_key(&stored)?].iter())?.pop()
                    }
                    _ => Some(Datum::Null),
                };
                let mut row = plan.to_ancestor(&self.writer.root, stored);
                row.extend(rest);
                let table_oid = location.table_oid.map(|position| (position, Datum::Oid(plan.table.oid.0)));
                for (position, value) in table_oid.into_iter().chain(location.ctid.zip(ctid)) {
                    row.resize(row.len().max(position + 1), Datum::Null);
                    row[position] = value;
                }
                if let Some((position, versions)) = location.versions.zip(versions.next()) {
                    row.resize(position, Datum::Null);
                    row.extend(versions);
                }
                returned.push(ctx.compute(&self.node.returning, &row).await?);
            }
        }
        Ok(())
    }

    async fn change(&self, ctx: &Context, rows: &mut InputRows) -> SqlResult<Vec<Change>> {
        let mut changes = Vec::with_capacity(rows.len());
        let prepared = self.prepare(ctx, rows, &mut changes).await;
        let allows_swaps = matches!(self.node.operation, Operation::Update(_));
        let options = StoreOptions { allows_swaps, is_last_write: self.is_last_write, ..StoreOptions::default() };
        // A unique violation in an earlier row takes precedence over a constraint violation in a later one.
        if prepared.as_ref().err().is_none_or(|error| error.kind() == ErrorKind::Constraint && !allows_swaps) {
            self.check_new_rows(ctx, &changes).await?;
            self.writer.apply(ctx, &changes, options, &mut *self.queue.lock().await).await?;
        }
        prepared.map(|()| changes)
    }

    async fn upsert(&self, ctx: &Context, rows: &mut InputRows) -> SqlResult<Vec<Change>> {
        let mut proposed = Vec::with_capacity(rows.len());
        self.prepare(ctx, rows, &mut proposed).await?;
        self.check_new_rows(ctx, &proposed).await?;
        let clause = self.node.map(|node| match &node.operation {
            Operation::Insert(Some(clause)) => clause,
            _ => unreachable!("the statement has ON CONFLICT"),
        });
        let arbiters = clause.arbiters_for(&ctx.shared.catalog, &self.node.table, &ctx.eval())?;
        Upsert {
            clause: clause.clone(),
            arbiters: &arbiters,
            subplans: &self.subplans,
            writer: &self.writer,
            queue: &self.queue,
        }
        .run(ctx, proposed)
        .await
    }

    async fn prepare(&self, ctx: &Context, rows: &mut InputRows, changes: &mut Vec<Change>) -> SqlResult<()> {
        if let (Operation::Merge(actions), Some(policies)) = (&self.node.operation, &self.writer.policies) {
            Box::pin(self.check_merge_targets(ctx, policies, actions, rows.as_slice())).await?;
        }
        let (mut reached, mut bytes) = (BTreeSet::new(), 0);
        while bytes < COMPUTED_BYTES
            && let Some(row) = rows.next()
        {
            // Only the first change to a row counts.
            if let Some(key) = row.key.as_ref().filter(|_| self.may_repeat_rows)
                && (!reached.insert(key.clone())
                    || ctx.txn().written_since(self.writer.snapshot, key)? == Some(WrittenBy::ThisCommand))
            {
                if matches!(self.node.operation, Operation::Merge(_)) {
                    return Err(merged_twice());
                }
                continue;
            }
            let mut change = match self.node.operation {
                Operation::Insert(_) | Operation::Load => self.insertion(row.values),
                _ => self.derive(ctx, row).await?,
            };
            // Rows may share a value in memory, but each is encoded with a copy.
            let new_bytes = change.new.iter().flatten().map(Datum::heap_bytes).sum::<usize>();
            interrupt::reserve_encoded(new_bytes)?;
            bytes += new_bytes;
            if self.writer.prepare_plain(ctx, &mut change) {
                changes.push(change);
            } else {
                self.writer.prepare(ctx, change, changes).await?;
            }
        }
        Ok(())
    }

    async fn check_new_rows(&self, ctx: &Context, changes: &[Change]) -> SqlResult<()> {
        if self.writer.policies.is_none() {
            return Ok(());
        }
        Box::pin(self.writer.check_policies(ctx, changes.iter().collect())).await
    }

    /// MERGE does not skip a row that policies forbid it to change. It fails.
    async fn check_merge_targets(
        &self,
        ctx: &Context,
        policies: &Policies,
        actions: &[MergeAction],
        rows: &[InputRow],
    ) -> SqlResult<()> {
        let (mut updated, mut deleted) = (Vec::new(), Vec::new());
        for InputRow { values, .. } in rows {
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
    fn insertion(&self, mut row: Row) -> Change {
        row.reserve_exact(self.writer.root.width.saturating_sub(row.len()));
        row.resize(self.writer.root.width, Datum::Null);
        Change::new(&self.writer.root, None, Some(row))
    }

    /// The change that the operation makes of an input row.
    async fn derive(&self, ctx: &Context, InputRow { mut values, key }: InputRow) -> SqlResult<Change> {
        let root = &self.writer.root;
        let assignments: Option<&[Assignment]> = match &self.node.operation {
            Operation::Insert(_) | Operation::Load | Operation::BuildIndex(_) => return Ok(self.insertion(values)),
            Operation::Update(_) => Some(&self.assignments),
            Operation::Delete => None,
            Operation::Merge(actions) => match chosen(actions, &values) {
                MergeAction::Insert(exprs) => {
                    let insertion = self.insertion(ctx.compute(exprs, &values).await?);
                    return Ok(Change { rest: values.split_off(root.width), ..insertion });
                }
                MergeAction::Update(assignments) => Some(assignments),
                MergeAction::Delete => None,
            },
        };
        let mut new = None;
        if let Some(assignments) = assignments {
            let new = new.insert(values[..root.width].to_vec());
            for assignment in assignments {
                new[assignment.column] = ctx.value(&assignment.value, &values).await?;
            }
        }
        let rest = values.split_off(root.width);
        Ok(Change { old_key: key, rest, ..Change::new(root, Some(values), new) })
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
