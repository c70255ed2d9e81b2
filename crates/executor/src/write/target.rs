//! The rows that an UPDATE or a DELETE changes: locked, and each once.

use expr::Row;
use txn::{LockMode, LockSpec, LockWait};

use super::Writer;
use super::statement::{StatementWrites, WrittenRows};
use crate::row_locks::{OnNewer, RowLocks};
use crate::scan::Scan;
use crate::{BoxOperator, Context, Scope, open};
use catalog::SqlResult;
use catalog::Table;
use planner::plan::{ApplyKind, JoinKind, Node, Plan};

/// Input rows, which begin with a row of the table.
pub struct Target<'p> {
    input: BoxOperator<'p>,
    mode: LockMode,
    /// `None`: the input's rows come locked.
    locks: Option<RowLocks<'p>>,
    /// Set if a row can come again, through a join or in another part of the statement. Only the first time counts.
    seen: Option<WrittenRows>,
    pub(super) statement: StatementWrites,
}

impl<'p> Target<'p> {
    pub fn open(plan: &'p Plan, table: &Table, mode: LockMode, scope: &Scope<'p>) -> SqlResult<Target<'p>> {
        let (input, locks) = match &plan.node {
            // The lock goes along with the request that reads. Such a scan ends at the first newer version.
            Node::Scan(node) if node.table.oid == table.oid && scope.on_newer == OnNewer::RunAgain => {
                (scope.measured(plan, Box::new(Scan::locking(node, mode))), None)
            }
            _ => (open(plan, scope)?, Some(RowLocks::new(plan, scope.on_newer))),
        };
        let statement = scope.writes.clone();
        let seen = statement.written_rows(table.oid).or_else(|| may_repeat_rows(plan).then(WrittenRows::default));
        Ok(Target { input, mode, locks, seen, statement })
    }

    /// The next rows, perhaps none; `None` at the end.
    pub(super) async fn next(&mut self, ctx: &Context, writer: &Writer) -> SqlResult<Option<Vec<Row>>> {
        let Some(input) = self.input.next(ctx).await? else {
            return self.locks.as_mut().map_or(Ok(()), RowLocks::finish).map(|()| None);
        };
        ctx.breathe().await?;
        if self.locks.is_none() && self.seen.is_none() {
            return Ok(Some(input));
        }
        let (mut keys, mut rows) = (Vec::with_capacity(input.len()), Vec::with_capacity(input.len()));
        for row in input {
            let key = writer.row_key(&row)?;
            if self.seen.as_ref().map_or(Ok(true), |seen| seen.insert(ctx, &key))? {
                keys.push(key);
                rows.push(row);
            }
        }
        let Some(locks) = &mut self.locks else { return Ok(Some(rows)) };
        let lock = LockSpec { mode: self.mode, wait: LockWait::Block { timeout: None }, absent_too: false };
        let locked = locks.lock(ctx, &keys, lock, true).await?;
        if locks.is_in_vain() {
            return Ok(Some(Vec::new()));
        }
        Ok(Some(locked.into_iter().zip(rows).filter_map(|(locked, row)| locked.row(row)).collect()))
    }
}

/// False only if the plan is known to produce each row of the target table at most once.
fn may_repeat_rows(mut plan: &Plan) -> bool {
    loop {
        plan = match &plan.node {
            Node::Scan(_) => return false,
            Node::Filter { input, .. } | Node::Project { input, .. } => input,
            Node::LookupJoin { input, kind: JoinKind::Semi | JoinKind::Anti, .. } => input,
            Node::Join(join) if matches!(join.kind, JoinKind::Semi | JoinKind::Anti) => &join.left,
            Node::Apply(apply) if !matches!(apply.kind, ApplyKind::Lateral { .. }) => &apply.outer,
            _ => return true,
        };
    }
}
