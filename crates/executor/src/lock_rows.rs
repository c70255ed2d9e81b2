//! FOR UPDATE and its weaker relatives, above joins and filters.

mod candidates;
mod skip_locked;

use expr::{Datum, Expr, Row};
use keyspace::Key;
use txn::{LockMode, LockSpec};

use self::candidates::Candidates;
use self::skip_locked::{FirstAvailable, open_locking_scan, sole_target};
use super::limit::row_count;
use super::row_locks::{Locked, RowLocks};
use super::{BoxOperator, Context, Demand, NextBatch, Operator, Scope, open_for};
use catalog::SqlError;
use catalog::SqlResult;
use planner::plan::{ApplyKind, JoinKind, LockTarget, Node, Plan};

/// Chooses how rows are locked when the first ones are requested, and locks no more than are wanted.
pub struct LockRows<'p> {
    plan: &'p Plan,
    targets: &'p [LockTarget],
    limit: Option<&'p Expr>,
    scope: Scope<'p>,
    demand: Demand,
    /// Produces locked rows, at most `wanted` in a batch.
    locking: Option<BoxOperator<'p>>,
    wanted: Demand,
    /// Rows that may still be locked; `None`: all that come.
    left: Option<u64>,
}

impl<'p> LockRows<'p> {
    pub fn open(
        plan: &'p Plan,
        targets: &'p [LockTarget],
        limit: Option<&'p Expr>,
        scope: &Scope<'p>,
        demand: &Demand,
    ) -> SqlResult<LockRows<'p>> {
        if let Some(target) = targets.iter().find(|target| target.key.iter().any(|column| is_made_up(plan, *column))) {
            let message = format!("{} cannot be applied to the nullable side of an outer join", clause(target.mode));
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let (scope, demand) = (scope.clone(), demand.clone());
        Ok(LockRows { plan, targets, limit, scope, demand, locking: None, wanted: Demand::stated(), left: None })
    }

    async fn open_locking(&mut self, ctx: &Context) -> SqlResult<BoxOperator<'p>> {
        let (plan, targets, on_newer) = (self.plan, self.targets, self.scope.on_newer);
        let skipping = sole_target(ctx, targets, on_newer).await;
        if let Some(target) = skipping
            && let Some(scan) = open_locking_scan(ctx, plan, target.mode, &self.scope, &self.wanted).await?
        {
            return Ok(scan);
        }
        let candidates = Candidates::new(ctx, open_for(plan, &self.scope, &self.demand)?, plan, targets);
        Ok(match skipping {
            Some(target) => Box::new(FirstAvailable::new(candidates, target, &self.wanted)),
            None => {
                let locks = RowLocks::new(plan, on_newer);
                Box::new(LockEach { candidates, targets, locks, demand: self.wanted.clone() })
            }
        })
    }
}

impl Operator for LockRows<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.locking.is_none() {
                self.left = row_count(
                    ctx,
                    self.limit,
                    sqlstate::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE,
                    "LIMIT must not be negative",
                )
                .await?;
                self.locking = Some(self.open_locking(ctx).await?);
            }
            let left = self.left.map_or(usize::MAX, |left| usize::try_from(left).unwrap_or(usize::MAX));
            let Some(locking) = self.locking.as_mut().filter(|_| left > 0) else { return Ok(None) };
            self.wanted.state(left.min(self.demand.rows()));
            let rows = locking.next(ctx).await?;
            if let (Some(left), Some(rows)) = (&mut self.left, &rows) {
                *left -= rows.len() as u64;
            }
            Ok(rows)
        })
    }
}

/// Locks as many candidates as rows are wanted, table by table.
struct LockEach<'p> {
    candidates: Candidates<'p>,
    targets: &'p [LockTarget],
    locks: RowLocks<'p>,
    demand: Demand,
}

impl Operator for LockEach<'_> {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let wanted = self.demand.rows();
            while let Some(mut rows) = self.candidates.next(ctx, wanted).await? {
                ctx.breathe().await?;
                self.candidates.check_snapshot(ctx)?;
                for target in self.targets {
                    rows = lock_target(ctx, &mut self.locks, target, rows, wanted == usize::MAX).await?;
                }
                if !self.locks.is_in_vain() && !rows.is_empty() {
                    return Ok(Some(rows));
                }
            }
            self.locks.finish().map(|()| None)
        })
    }
}

/// Is the column NULL in rows that an outer join below makes up? Under an inner join there may be none of them left:
/// that is not looked into, and what is made up is not locked.
fn is_made_up(plan: &Plan, column: usize) -> bool {
    match &plan.node {
        Node::Project { input, exprs } => {
            matches!(&exprs[column], Expr::Column { index, .. } if is_made_up(input, *index))
        }
        Node::Filter { input, .. } | Node::Sort { input, .. } => is_made_up(input, column),
        Node::Join(join) => {
            let left = join.left.fields.len();
            match join.kind {
                JoinKind::Left => column >= left || is_made_up(&join.left, column),
                JoinKind::Right => column < left || is_made_up(&join.right, column - left),
                JoinKind::Full => true,
                JoinKind::Inner | JoinKind::Semi | JoinKind::Anti => false,
            }
        }
        Node::LookupJoin { input, kind: JoinKind::Left, .. } => {
            column >= input.fields.len() || is_made_up(input, column)
        }
        Node::Apply(apply) => match apply.kind {
            ApplyKind::Lateral { left_join: false, .. } => false,
            _ => column >= apply.outer.fields.len() || is_made_up(&apply.outer, column),
        },
        _ => false,
    }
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
    locks: &mut RowLocks<'_>,
    target: &LockTarget,
    rows: Vec<Row>,
    wants_all: bool,
) -> SqlResult<Vec<Row>> {
    let row_keys = row_keys(ctx, target, &rows)?;
    let keys: Vec<Key> = row_keys.iter().flatten().cloned().collect();
    let lock = LockSpec { mode: target.mode, wait: target.wait, absent_too: false };
    let mut locked = locks.lock(ctx, &keys, lock, wants_all).await?.into_iter();
    let kept = |(row, key): (Row, Option<Key>)| match key {
        Some(_) => locked.next().unwrap_or(Locked::Gone).row(row),
        None => Some(row),
    };
    Ok(rows.into_iter().zip(row_keys).filter_map(kept).collect())
}

/// The primary key of the target's row in each of `rows`; `None` on the nullable side of an outer join.
fn row_keys(ctx: &Context, target: &LockTarget, rows: &[Row]) -> SqlResult<Vec<Option<Key>>> {
    let format = ctx.shared.formats.of(&target.table)?;
    let primary = format.primary();
    let mut sparse = vec![Datum::Null; format.columns.len()];
    let key = |row: &Row| {
        let parts = || target.key.iter().map(|at| &row[*at]);
        if parts().any(Datum::is_null) {
            return Ok(None);
        }
        for ((_, place), part) in primary.key.iter().zip(parts()) {
            sparse[*place] = part.clone();
        }
        primary.key_of(&sparse).map(Some)
    };
    rows.iter().map(key).collect()
}
