//! The rows that are offered for locking.

use keyspace::{Span, Timestamp, table_span};
use txn::{Conflict, Isolation, LockWait, TxnError};

use crate::operator::BufferedInput;
use crate::{Batch, BoxOperator, Context};
use catalog::Table;
use planner::plan::{LockTarget, Node, Plan};
use sqlstate::SqlResult;

/// An input whose reads of the tables under `SKIP LOCKED` stay out of the transaction's read set. Otherwise every consumer of
/// a queue would conflict with every other one, and with every producer.
pub(super) struct Candidates {
    input: BufferedInput,
    untracked: Vec<Span>,
    /// Set by the first read of a run.
    read_at: Option<Timestamp>,
}

impl Candidates {
    /// `input` runs `plan`.
    pub fn new(ctx: &Context, input: BoxOperator, plan: &Plan, targets: &[LockTarget]) -> Candidates {
        let is_skipping = |table: &Table| {
            let mut ancestors = [table].into_iter().chain(ctx.shared.catalog.ancestors(table));
            ancestors.any(|table| targets.iter().any(|it| it.wait == LockWait::SkipLocked && it.table.oid == table.oid))
        };
        let tables = plan.nodes().filter_map(Node::scan).map(|scan| &scan.table).filter(|table| is_skipping(table));
        // A second use of the table, in a subquery or a self-join, is an ordinary read.
        let untracked =
            tables.filter(|it| is_only_read(ctx, plan, it)).filter_map(|it| it.storage()).map(table_span).collect();
        Candidates { input: BufferedInput::new(input), untracked, read_at: None }
    }

    /// See [`Operator::reset`](crate::Operator::reset).
    pub fn reset(&mut self) -> bool {
        self.read_at = None;
        self.input.reset()
    }

    /// The next rows, at least one and at most `rows_max`; `None` at the end.
    pub async fn next(&mut self, ctx: &Context, rows_max: usize) -> SqlResult<Option<Batch>> {
        self.read_at.get_or_insert_with(|| ctx.txn().timestamp().at);
        let _untracked = ctx.txn().reads().untracked(&self.untracked);
        self.input.next(ctx, rows_max).await
    }

    /// To be called before rows are locked. If a cursor was open while its SERIALIZABLE transaction moved to a later
    /// timestamp, untracked rows that it had read were not refreshed, and a lock would not notice that they have changed.
    pub fn check_snapshot(&self, ctx: &Context) -> SqlResult<()> {
        let txn = ctx.txn();
        if self.untracked.is_empty()
            || txn.isolation() != Isolation::Serializable
            || Some(txn.timestamp().at) == self.read_at
        {
            return Ok(());
        }
        Err(TxnError::Serialization { why: Conflict::ReadChanged, key: None, other: None }.into())
    }
}

/// Whether exactly one operator in `plan` can read the table. A CTE or a user-defined function may read any.
fn is_only_read(ctx: &Context, plan: &Plan, table: &Table) -> bool {
    let may_read = |node: &&Node| {
        matches!(node, Node::CteScan { .. }) || node.scan().is_some_and(|scan| scan.table.oid == table.oid)
    };
    plan.nodes().filter(may_read).count() == 1 && !plan.calls_routine(&ctx.shared.catalog)
}
