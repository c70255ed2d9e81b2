//! The rows that an UPDATE or a DELETE changes: locked, and each once.

use expr::{Datum, Row, SqlType};
use txn::{LockMode, LockSpec, LockWait};

use super::Writer;
use crate::SqlResult;
use crate::catalog::Table;
use crate::exec::hash_key::KeySet;
use crate::exec::row_locks::{OnNewer, RowLocks};
use crate::exec::scan::Scan;
use crate::exec::{BoxOperator, Context, Scope, open};
use crate::plan::{Node, Plan};

/// Input rows, which begin with a row of the table.
pub(crate) struct Target<'p> {
    input: BoxOperator<'p>,
    width: usize,
    mode: LockMode,
    /// `None`: the input's rows come locked.
    locks: Option<RowLocks<'p>>,
    /// Rows so far, where a join may bring one several times: the first time counts.
    seen: Option<KeySet>,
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
        Ok(Target { input, width: plan.fields.len(), mode, locks, seen: None })
    }

    /// The next rows, perhaps none; `None` at the end.
    pub(super) async fn next(&mut self, ctx: &Context, writer: &Writer) -> SqlResult<Option<Vec<Row>>> {
        let Some(input) = self.input.next(ctx).await? else {
            return self.locks.as_mut().map_or(Ok(()), RowLocks::finish).map(|()| None);
        };
        ctx.breathe().await?;
        let is_join = self.width > writer.format.columns.len();
        if self.locks.is_none() && !is_join {
            return Ok(Some(input));
        }
        let (mut keys, mut rows) = (Vec::with_capacity(input.len()), Vec::with_capacity(input.len()));
        for row in input {
            let key = writer.row_key(&row)?;
            let seen = is_join.then(|| self.seen.get_or_insert_with(|| KeySet::new(ctx, [SqlType::BYTEA])));
            if seen.map_or(Ok(true), |seen| seen.insert(&[Datum::Bytea(key.0.clone())]))? {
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
