//! FOR UPDATE and its weaker relatives, above joins and filters.

use async_trait::async_trait;
use expr::{Datum, Expr, Row};
use txn::{LockMode, LockSpec};

use super::demand::Pieces;
use super::limit::row_count;
use super::row_locks::{Locked, RowLocks};
use super::{Context, Demand, Operator, Scope, open_for};
use crate::plan::{ApplyKind, JoinKind, LockTarget, Node, Plan};
use crate::{SqlError, SqlResult};

pub(crate) struct LockRows<'p> {
    input: Pieces<'p>,
    targets: &'p [LockTarget],
    locks: RowLocks<'p>,
    limit: Option<&'p Expr>,
    /// Rows that may still be locked; `None`: all that come.
    left: Option<u64>,
    demand: Demand,
    is_started: bool,
}

impl<'p> LockRows<'p> {
    pub fn open(
        input: &'p Plan,
        targets: &'p [LockTarget],
        limit: Option<&'p Expr>,
        scope: &Scope<'p>,
        demand: &Demand,
    ) -> SqlResult<LockRows<'p>> {
        if let Some(target) = targets.iter().find(|target| target.key.iter().any(|column| is_made_up(input, *column))) {
            let message = format!("{} cannot be applied to the nullable side of an outer join", clause(target.mode));
            return Err(SqlError::new("0A000", message));
        }
        let locks = RowLocks::new(input, scope.on_newer);
        let input = Pieces::new(open_for(input, scope, demand)?);
        Ok(LockRows { input, targets, locks, limit, left: None, demand: demand.clone(), is_started: false })
    }

    /// As many rows as may be locked now; `None` at the end.
    async fn rows(&mut self, ctx: &Context) -> SqlResult<Option<Vec<Row>>> {
        let left = self.left.map_or(usize::MAX, |left| usize::try_from(left).unwrap_or(usize::MAX));
        if left == 0 {
            return Ok(None);
        }
        self.input.next(ctx, left.min(self.demand.rows())).await
    }
}

#[async_trait]
impl Operator for LockRows<'_> {
    async fn next(&mut self, ctx: &Context) -> SqlResult<Option<Vec<Row>>> {
        if !std::mem::replace(&mut self.is_started, true) {
            self.left = row_count(ctx, self.limit, "2201W", "LIMIT must not be negative").await?;
        }
        while let Some(mut rows) = self.rows(ctx).await? {
            ctx.breathe().await?;
            let wants_all = self.left.is_none() && self.demand.rows() == usize::MAX;
            for target in self.targets {
                rows = lock_target(ctx, &mut self.locks, target, rows, wants_all).await?;
            }
            if self.locks.is_in_vain() {
                continue;
            }
            if let Some(left) = &mut self.left {
                *left -= rows.len() as u64;
            }
            if !rows.is_empty() {
                return Ok(Some(rows));
            }
        }
        self.locks.finish().map(|()| None)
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
    let format = ctx.shared.formats.of(&target.table)?;
    let primary = format.primary();
    let mut keys = Vec::with_capacity(rows.len());
    let mut has_row = Vec::with_capacity(rows.len());
    let mut sparse = vec![Datum::Null; format.columns.len()];
    for row in &rows {
        let parts = || target.key.iter().map(|at| &row[*at]);
        let is_there = !parts().any(Datum::is_null);
        has_row.push(is_there);
        if is_there {
            for ((_, place), part) in primary.key.iter().zip(parts()) {
                sparse[*place] = part.clone();
            }
            keys.push(primary.key_of(&sparse)?);
        }
    }
    let lock = LockSpec { mode: target.mode, wait: target.wait, absent_too: false };
    let mut locked = locks.lock(ctx, &keys, lock, wants_all).await?.into_iter();
    let kept = |(row, has_row)| if has_row { locked.next().unwrap_or(Locked::Gone).row(row) } else { Some(row) };
    Ok(rows.into_iter().zip(has_row).filter_map(kept).collect())
}
