//! Row locks of FOR UPDATE, FOR NO KEY UPDATE, FOR SHARE and FOR KEY SHARE.

mod candidates;
mod skip_locked;

use catalog::TableUse;
use functions::Expr;
use keyspace::Key;
use planner::plan::{ApplyKind, JoinKind, LockTarget, Node, Plan};
use sqlstate::{SqlError, SqlResult};
use txn::{LockMode, LockSpec, WrittenBy};
use types::{Datum, Row};

use self::candidates::Candidates;
use self::skip_locked::{FirstAvailable, open_locking_scan, sole_target};
use super::limit::limit_count;
use crate::operator::BufferedInput;
use crate::plan_ref::node_part;
use crate::row_locks::{Locked, OnNewer, RowLocks};
use crate::scope::Opener;
use crate::write::WritePlan;
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

/// Chooses how rows are locked when the first ones are requested, and locks no more than are demanded.
///
/// As in PostgreSQL, it skips a row that a later command of the transaction has updated or deleted by the time the row is
/// requested. That command may be in a function of this statement, or in the body of a loop over it. It also skips the rows
/// that the statement itself has changed, if its input reads a data-modifying CTE. Otherwise the order of the lock and the
/// change would depend on the plan.
pub struct LockRows {
    input: PlanRef,
    targets: PlanRef<[LockTarget]>,
    limit: PlanRef<Option<Expr>>,
    scope: Scope,
    opener: Opener,
    demand: Demand,
    /// Produces locked rows, at most `locking_demand` in a batch.
    locking: Option<(Method, BufferedInput)>,
    /// False while `locking` is left from an earlier run.
    is_started: bool,
    locking_demand: Demand,
    /// The number of rows that may still be locked; `usize::MAX` without a limit.
    remaining: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    SkippingScan,
    FirstAvailable,
    LockEach,
}

impl LockRows {
    pub fn open(plan: &PlanRef, scope: &Scope, opener: Opener, demand: &Demand) -> SqlResult<LockRows> {
        let (input, targets) = (plan.input(0), node_part!(plan, Node::LockRows { targets, .. } => targets.as_slice()));
        let is_nullable = |target: &&LockTarget| target.key.iter().any(|column| is_null_extended(&input, *column));
        if let Some(target) = targets.iter().find(is_nullable) {
            let message = format!("{} cannot be applied to the nullable side of an outer join", clause(target.mode));
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(LockRows {
            input,
            targets,
            limit: node_part!(plan, Node::LockRows { limit, .. } => limit),
            scope: scope.clone(),
            opener,
            demand: demand.clone(),
            locking: None,
            is_started: false,
            locking_demand: Demand::adjustable(),
            remaining: usize::MAX,
        })
    }

    /// The operator that locks in this run. It is that of the last run if the method is the same.
    async fn open_locking(&mut self, ctx: &Context) -> SqlResult<(Method, BufferedInput)> {
        let (input, targets, demand) = (&self.input, &self.targets, &self.locking_demand);
        let skipping = sole_target(ctx, targets, self.scope.on_newer);
        let suits = |method: Method| skipping.is_some() == (method != Method::LockEach);
        let kept = match self.locking.take().filter(|(method, _)| suits(*method)) {
            // A scan may be possible with other parameters.
            kept @ (None | Some((Method::FirstAvailable, _))) => kept,
            Some(kept) => return Ok(kept),
        };
        // A function that is called for one row must not run before the earlier rows have been returned.
        let single_rows = input.may_run_statements().then(|| Demand::at_most(1));
        if let Some(target) = &skipping
            && let Some(scan) =
                open_locking_scan(ctx, input, target.mode, &self.scope, demand, single_rows.as_ref()).await?
        {
            return Ok((Method::SkippingScan, BufferedInput::new(scan)));
        }
        if let Some(kept) = kept {
            return Ok(kept);
        }
        let rows = (self.opener)(input, &self.scope, single_rows.as_ref().unwrap_or(&self.demand))?;
        let candidates = Candidates::new(ctx, rows, input, targets);
        let (method, operator): (_, BoxOperator) = match skipping {
            Some(target) => (Method::FirstAvailable, Box::new(FirstAvailable::new(candidates, target, demand))),
            None => {
                let (input, on_newer) = (input.clone(), self.scope.on_newer);
                let (targets, demand) = (targets.clone(), demand.clone());
                let locks = RowLocks::new(input.clone(), on_newer);
                (Method::LockEach, Box::new(LockEach { candidates, targets, input, on_newer, locks, demand }))
            }
        };
        Ok((method, BufferedInput::new(operator)))
    }
}

impl Operator for LockRows {
    fn reset(&mut self) -> bool {
        (self.is_started, self.remaining) = (false, usize::MAX);
        self.locking_demand.set(usize::MAX);
        self.locking.take_if(|(_, locking)| !locking.reset());
        true
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        if self.remaining == 0 {
            return NextBatch::end();
        }
        NextBatch::new(async move {
            if !self.is_started {
                self.remaining = limit_count(ctx, &self.limit).await?;
                self.locking = Some(self.open_locking(ctx).await?);
                self.is_started = true;
            }
            let Some((_, locking)) = self.locking.as_mut().filter(|_| self.remaining > 0) else { return Ok(None) };
            self.locking_demand.set(self.remaining.min(self.demand.rows()));
            // A function above this operator may change the rows that follow the one for which it is called.
            let rows_max = if self.scope.runs_statements { 1 } else { usize::MAX };
            while let Some(mut rows) = locking.next(ctx, rows_max).await? {
                let follows_writes = self.scope.drives_writes(&self.input);
                if follows_writes || ctx.txn().snapshot().command != ctx.snapshot().command {
                    Box::pin(remove_modified(ctx, &self.targets, &mut rows, follows_writes)).await?;
                }
                if self.remaining < usize::MAX {
                    self.remaining -= rows.len();
                }
                if !rows.is_empty() {
                    return Ok(Some(rows));
                }
            }
            Ok(None)
        })
    }
}

/// Removes the rows in which a later command has updated or deleted the row of any target. With `own_too`, so
/// does a change by this statement.
async fn remove_modified(ctx: &Context, targets: &[LockTarget], rows: &mut Batch, own_too: bool) -> SqlResult<()> {
    ctx.step().await?;
    for target in targets {
        let mut are_unmodified = Vec::with_capacity(rows.len());
        for key in target_keys(ctx, target, rows).await? {
            let author = key.map(|key| ctx.txn().writes().written_since(ctx.snapshot(), &key)).transpose()?.flatten();
            are_unmodified.push(author.is_none_or(|author| author == WrittenBy::ThisCommand && !own_too));
        }
        rows.retain(&are_unmodified);
    }
    Ok(())
}

/// Locks as many candidates as rows are demanded, table by table.
struct LockEach {
    candidates: Candidates,
    targets: PlanRef<[LockTarget]>,
    input: PlanRef,
    on_newer: OnNewer,
    locks: RowLocks,
    demand: Demand,
}

impl Operator for LockEach {
    fn reset(&mut self) -> bool {
        self.locks = RowLocks::new(self.input.clone(), self.on_newer);
        self.candidates.reset()
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let wanted = self.demand.rows();
            while let Some(mut rows) = self.candidates.next(ctx, wanted).await? {
                ctx.yield_if_due().await?;
                self.candidates.check_snapshot(ctx)?;
                for target in self.targets.iter() {
                    rows = lock_target(ctx, &mut self.locks, target, rows, wanted == usize::MAX).await?;
                }
                if !self.locks.will_restart() && !rows.is_empty() {
                    return Ok(Some(rows));
                }
            }
            self.locks.finish().map(|()| None)
        })
    }
}

/// Whether an outer join null-extends the column. The optimiser has made it an inner join if a condition above it
/// removes those rows. Null-extended rows that this does not find are not locked.
fn is_null_extended(plan: &Plan, column: usize) -> bool {
    match &plan.node {
        Node::Project { input, exprs } => match &exprs[column] {
            Expr::Column { index, .. } => is_null_extended(input, *index),
            // The nullable side of a left join that has become an anti join.
            other => matches!(other, Expr::Const { value: Datum::Null, .. }) && input.nodes().any(is_join),
        },
        Node::Filter { input, .. } | Node::Sort { input, .. } => is_null_extended(input, column),
        Node::Join(join) => {
            let left = join.left.fields.len();
            match join.kind {
                JoinKind::Left => column >= left || is_null_extended(&join.left, column),
                JoinKind::Right => column < left || is_null_extended(&join.right, column - left),
                JoinKind::Full => true,
                JoinKind::Inner if column >= left => is_null_extended(&join.right, column - left),
                JoinKind::Inner | JoinKind::Semi | JoinKind::Anti => is_null_extended(&join.left, column),
            }
        }
        Node::LookupJoin { input, kind: JoinKind::Left, .. } => {
            column >= input.fields.len() || is_null_extended(input, column)
        }
        Node::LookupJoin { input, .. } => column < input.fields.len() && is_null_extended(input, column),
        Node::Apply(apply) => match apply.kind {
            ApplyKind::Lateral { left_join: false, .. } if column >= apply.outer.fields.len() => false,
            _ => column >= apply.outer.fields.len() || is_null_extended(&apply.outer, column),
        },
        _ => false,
    }
}

fn is_join(node: &Node) -> bool {
    matches!(node, Node::Join(_) | Node::LookupJoin { .. } | Node::Apply(_))
}

fn clause(mode: LockMode) -> &'static str {
    match mode {
        LockMode::KeyShare => "FOR KEY SHARE",
        LockMode::Share => "FOR SHARE",
        LockMode::NoKeyUpdate => "FOR NO KEY UPDATE",
        _ => "FOR UPDATE",
    }
}

/// Locks one table's rows; drops those that SKIP LOCKED passes over. The nullable side of an outer join has no row to lock.
async fn lock_target(
    ctx: &Context,
    locks: &mut RowLocks,
    target: &LockTarget,
    rows: Batch,
    wants_all: bool,
) -> SqlResult<Batch> {
    let row_keys = target_keys(ctx, target, &rows).await?;
    let keys: Vec<Key> = row_keys.iter().flatten().cloned().collect();
    let lock = LockSpec { mode: target.mode, wait: target.wait, absent_too: false };
    let mut locked = locks.lock(ctx, &keys, lock, wants_all).await?.into_iter();
    let kept = |(row, key): (_, Option<Key>)| match key {
        Some(_) => locked.next().unwrap_or(Locked::Gone).row(row),
        None => Some(row),
    };
    Ok(rows.into_iter().zip(row_keys).filter_map(kept).collect())
}

/// The primary key of the target's row in each of `rows`; `None` on the nullable side of an outer join.
async fn target_keys(ctx: &Context, target: &LockTarget, rows: &Batch) -> SqlResult<Vec<Option<Key>>> {
    match target.table.stores_rows() {
        true => row_keys(ctx, target, rows),
        false => Box::pin(keys_in_partitions(ctx, target, rows)).await,
    }
}

/// [`target_keys`] for a table that stores rows.
fn row_keys(ctx: &Context, target: &LockTarget, rows: &Batch) -> SqlResult<Vec<Option<Key>>> {
    let format = ctx.shared.formats.get(&target.table, &ctx.shared.catalog)?;
    let primary = format.primary();
    let mut sparse = vec![Datum::Null; format.columns.len()];
    let key = |row: &[Datum]| {
        let parts = || target.key.iter().map(|at| &row[*at]);
        if parts().any(Datum::is_null) {
            return Ok(None);
        }
        for ((_, position), part) in primary.key.iter().zip(parts()) {
            sparse[*position] = part.clone();
        }
        primary.key_of(&sparse).map(Some)
    };
    rows.iter().map(key).collect()
}

/// [`target_keys`] for a partitioned table. The target's key is then the whole table row.
async fn keys_in_partitions(ctx: &Context, target: &LockTarget, rows: &Batch) -> SqlResult<Vec<Option<Key>>> {
    let plan = WritePlan::of(ctx, &target.table)?;
    let table_rows: Vec<Row> = rows.iter().map(|row| target.key.iter().map(|at| row[*at].clone()).collect()).collect();
    let mut keys = Vec::with_capacity(table_rows.len());
    for row in table_rows {
        let exists = !row.iter().all(Datum::is_null);
        keys.push(if exists { Some(plan.key_in_partition(ctx, row, TableUse::Lock).await?) } else { None });
    }
    Ok(keys)
}
