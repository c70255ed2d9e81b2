//! The rows that are offered for locking.

use expr::Row;
use keyspace::{Span, Timestamp, table_span};
use txn::{Conflict, Isolation, LockWait, TxnError};

use crate::demand::Pieces;
use crate::{BoxOperator, Context};
use catalog::SqlResult;
use planner::plan::{LockTarget, Node, Plan};

/// An input whose reads of the tables under `SKIP LOCKED` stay out of the transaction's read set. Otherwise every consumer of
/// a queue would conflict with every other one, and with every producer.
pub(super) struct Candidates<'p> {
    input: Pieces<'p>,
    untracked: Vec<Span>,
    read_at: Timestamp,
}

impl<'p> Candidates<'p> {
    /// `input` runs `plan`.
    pub fn new(ctx: &Context, input: BoxOperator<'p>, plan: &Plan, targets: &[LockTarget]) -> Candidates<'p> {
        // A second use of the table, in a subquery or a self-join, is an ordinary read.
        let is_untracked = |target: &&LockTarget| target.wait == LockWait::SkipLocked && reads_of(plan, target) == 1;
        let untracked =
            targets.iter().filter(is_untracked).filter_map(|target| target.table.storage()).map(table_span).collect();
        Candidates { input: Pieces::new(input), untracked, read_at: ctx.txn().stamp().at }
    }

    /// The next rows, at least one and at most `most`; `None` at the end.
    pub async fn next(&mut self, ctx: &Context, most: usize) -> SqlResult<Option<Vec<Row>>> {
        let _untracked = ctx.txn().untracked(&self.untracked);
        self.input.next(ctx, most).await
    }

    /// To be called before rows are locked. If a cursor was open while its SERIALIZABLE transaction moved to a later
    /// timestamp, untracked rows that it had read were not refreshed, and a lock would not notice that they have changed.
    pub fn check_snapshot(&self, ctx: &Context) -> SqlResult<()> {
        let txn = ctx.txn();
        if self.untracked.is_empty() || txn.isolation() != Isolation::Serializable || txn.stamp().at == self.read_at {
            return Ok(());
        }
        Err(TxnError::Serialization { why: Conflict::ReadChanged, key: None, other: None }.into())
    }
}

/// The number of operators in `plan` that may read the target's table.
fn reads_of(plan: &Plan, target: &LockTarget) -> usize {
    let (mut reads, mut unvisited) = (0, vec![plan]);
    while let Some(plan) = unvisited.pop() {
        reads += usize::from(match &plan.node {
            Node::Scan(scan) => scan.table.oid == target.table.oid,
            Node::LookupJoin { scan, .. } => scan.table.oid == target.table.oid,
            // The query of a CTE runs when its rows are first requested.
            Node::CteScan { .. } => true,
            _ => false,
        });
        unvisited.extend(plan.node.inputs());
    }
    reads
}
