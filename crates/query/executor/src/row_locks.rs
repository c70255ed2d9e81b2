//! Locks rows that were read at the statement's snapshot, and handles those that have a newer version by then.
//!
//! The statement is restarted at a new timestamp and keeps its locks (protocol rule 21). On a busy table that alone would
//! take a long statement only one batch further per attempt, so later attempts do more ([`OnNewer`]).
//!
//! A recheck cannot follow a row whose primary key has changed, so the statement then restarts after all, or fails. The first
//! attempts do not recheck, because the statement would then see two states of the database even where a restart is cheap.

use std::collections::BTreeSet;

use bytes::Bytes;
use keyspace::{Key, Span};
use txn::{ChangesRequest, Isolation, KeyChange, LockSpec, LockWait};
use types::Row;

use super::large_values::read_row;
use super::spans::{Targets, Versions, targets};
use super::{Context, PlanRef};
use catalog::SystemColumn;
use planner::plan::{Node, Plan, Scan};
use sqlstate::{Retry, SqlError, SqlResult};

/// What a statement does when a row that it has locked has a newer version than it read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum OnNewer {
    /// Fail at once, so that the statement is restarted.
    #[default]
    Restart,
    /// Lock the remaining rows without changing them, and then restart. Only rows that qualify for the first time can cause
    /// another restart.
    LockTheRest,
    /// Continue with the newer version if it still qualifies, like PostgreSQL's EvalPlanQual. This needs READ COMMITTED, a plan
    /// over one table and rows that have kept their primary keys, and is otherwise `LockTheRest`.
    Recheck,
}

impl OnNewer {
    /// The strategy after this many restarts.
    pub fn after(restarts: u32, isolation: Isolation) -> OnNewer {
        match restarts {
            0 | 1 => OnNewer::Restart,
            4.. if isolation == Isolation::ReadCommitted => OnNewer::Recheck,
            _ => OnNewer::LockTheRest,
        }
    }
}

/// The state of a row once it is locked.
pub(super) enum Locked {
    AsRead,
    /// The input row, recomputed from the newer version.
    Changed(Row),
    /// It was deleted, no longer qualifies, or was skipped because another transaction has locked it.
    Gone,
}

impl Locked {
    pub fn row(self, as_read: Row) -> Option<Row> {
        match self {
            Locked::AsRead => Some(as_read),
            Locked::Changed(row) => Some(row),
            Locked::Gone => None,
        }
    }
}

/// Locks the rows that an operator gets from its input.
pub(super) struct RowLocks {
    input: PlanRef,
    on_newer: OnNewer,
    /// The error that restarts the statement once the remaining rows are locked.
    restart: Option<SqlError>,
}

impl RowLocks {
    pub fn new(input: PlanRef, on_newer: OnNewer) -> RowLocks {
        let on_newer = match on_newer {
            OnNewer::Recheck if !can_recheck(&input) => OnNewer::LockTheRest,
            other => other,
        };
        RowLocks { input, on_newer, restart: None }
    }

    /// Locks rows by their keys in the primary index. `wants_all`: the statement is going to lock all the rows of the input.
    pub async fn lock(
        &mut self,
        ctx: &Context,
        keys: &[Key],
        lock: LockSpec,
        wants_all: bool,
    ) -> SqlResult<Vec<Locked>> {
        let found = ctx.txn().reads().get(ctx.snapshot(), keys, Some(lock)).await;
        let error = match found.map_err(SqlError::from) {
            Ok(found) => {
                found.iter().flatten().for_each(|row| ctx.note_stored_row(row));
                return Ok(found.iter().map(|row| row.as_ref().map_or(Locked::Gone, |_| Locked::AsRead)).collect());
            }
            Err(error) if error.0.retry == Retry::Statement => error,
            Err(error) => return Err(error),
        };
        // A function may have had an irreversible effect since the statement began.
        let must_recheck = ctx.txn().isolation() == Isolation::ReadCommitted && !ctx.session()?.may_restart();
        if must_recheck && !self.will_restart() && can_recheck(&self.input) {
            self.on_newer = OnNewer::Recheck;
        }
        if self.on_newer == OnNewer::Recheck {
            // Boxed, to keep the futures of all writes small.
            match Box::pin(self.recheck(ctx, keys, lock)).await? {
                Some(locked) => return Ok(locked),
                None => self.on_newer = OnNewer::LockTheRest,
            }
        }
        if self.on_newer == OnNewer::Restart || !wants_all {
            return Err(error);
        }
        self.restart.get_or_insert(error);
        Ok(keys.iter().map(|_| Locked::AsRead).collect())
    }

    /// Whether the statement is going to restart. Its remaining rows must only be locked.
    pub fn will_restart(&self) -> bool {
        self.restart.is_some()
    }

    /// Fails with the pending restart, if there is one. Called at the end of the input.
    pub fn finish(&mut self) -> SqlResult<()> {
        self.restart.take().map_or(Ok(()), Err)
    }

    /// `None` if one of the rows may have got another key.
    async fn recheck(&self, ctx: &Context, keys: &[Key], lock: LockSpec) -> SqlResult<Option<Vec<Locked>>> {
        env::probe!("rows_were_rechecked");
        let read = ctx.txn().reads().get(ctx.snapshot(), keys, None).await?;
        // Like a constraint check, this reads the latest version, and the transaction commits above it.
        let newest = ctx.txn().reads().get_latest(ctx.snapshot(), keys, Some(lock)).await?;
        newest.iter().flatten().for_each(|row| ctx.note_stored_row(row));
        let gone: BTreeSet<&Key> = keys.iter().zip(&newest).filter(|(_, row)| row.is_none()).map(|it| it.0).collect();
        // SKIP LOCKED may skip a row that another transaction has just changed.
        if !gone.is_empty()
            && lock.wait != LockWait::SkipLocked
            && let Some(scan) = self.input.nodes().find_map(Node::scan).filter(|scan| scan.table.row_id().is_none())
            && may_have_new_keys(ctx, ctx.shared.formats.get(&scan.table, &ctx.shared.catalog)?.primary().span(), &gone)
                .await?
        {
            return Ok(None);
        }
        let mut locked = Vec::with_capacity(keys.len());
        for ((key, read), newest) in keys.iter().zip(read).zip(newest) {
            locked.push(match newest {
                None => Locked::Gone,
                // Conditions may be volatile, so they are not evaluated again for an unchanged row.
                Some(newest) if read.as_ref() == Some(&newest) => Locked::AsRead,
                Some(newest) => row_of(ctx, &self.input, key, &newest).await?.map_or(Locked::Gone, Locked::Changed),
            });
        }
        Ok(Some(locked))
    }
}

/// Whether a commit since the snapshot has deleted one of the keys `gone`, and has also added a key to their table, whose rows are
/// in `span`. That is all that a change of a primary key leaves in the store.
async fn may_have_new_keys(ctx: &Context, span: Span, gone: &BTreeSet<&Key>) -> SqlResult<bool> {
    let client = ctx.session()?.client();
    let (after, at) = (ctx.snapshot().timestamp, client.timestamp().await?.at);
    let mut next = Some(ChangesRequest { spans: vec![span], after, at, first_key_at: at, stream: 0 });
    let (mut deletions, mut insertions) = (BTreeSet::new(), BTreeSet::new());
    while let Some(request) = next {
        ctx.yield_if_due().await?;
        let page = client.changes(request).await?;
        for KeyChange { key, at, old, new } in page.changes {
            if old.is_none() {
                insertions.insert(at);
            } else if new.is_none() && gone.contains(&key) {
                deletions.insert(at);
            }
        }
        next = page.resume;
    }
    Ok(!deletions.is_disjoint(&insertions))
}

/// Whether every row that the plan locks can be rechecked by itself.
pub fn rechecks_all(plan: &Plan) -> bool {
    match &plan.node {
        Node::LockRows { input, .. } => can_recheck(input),
        node => node.inputs().into_iter().all(rechecks_all),
    }
}

/// Whether each output row is computed from exactly one row of one table.
fn can_recheck(plan: &Plan) -> bool {
    match &plan.node {
        Node::Scan(scan) => {
            scan.columns.iter().all(|column| SystemColumn::of(*column).is_none())
                && scan.table.index(scan.index).is_some_and(catalog::IndexDescriptor::is_plain)
        }
        Node::Filter { input, .. }
        | Node::Barrier { input }
        | Node::Project { input, .. }
        | Node::Sort { input, limit: None, .. } => can_recheck(input),
        _ => false,
    }
}

/// The row that such a plan computes from this entry of the primary index, if any.
async fn row_of(ctx: &Context, plan: &Plan, key: &Key, value: &Bytes) -> SqlResult<Option<Row>> {
    let mut above = Vec::new();
    let mut node = &plan.node;
    let scan = loop {
        match node {
            Node::Scan(scan) => break scan,
            Node::Filter { input, .. }
            | Node::Barrier { input }
            | Node::Project { input, .. }
            | Node::Sort { input, .. } => {
                above.push(std::mem::replace(&mut node, &input.node));
            }
            _ => unreachable!("only rows of one table are rechecked"),
        }
    };
    let Some(mut row) = scanned(ctx, scan, key, value).await? else { return Ok(None) };
    for node in above.into_iter().rev() {
        match node {
            Node::Filter { condition, .. } if !ctx.holds(condition, &row).await? => return Ok(None),
            Node::Project { exprs, .. } => row = ctx.compute(exprs, &row).await?,
            _ => {}
        }
    }
    Ok(Some(row))
}

async fn scanned(ctx: &Context, scan: &Scan, key: &Key, value: &Bytes) -> SqlResult<Option<Row>> {
    let format = ctx.shared.formats.get(&scan.table, &ctx.shared.catalog)?;
    let whole = read_row(ctx, format.row_layout()?, key, value).await?;
    let missing = || SqlError::new(sqlstate::INTERNAL_ERROR, "a scan uses an index or a column that does not exist");
    // Conditions that have become bounds of the index are not in the filter any more.
    let index = format.index(scan.index).ok_or_else(missing)?;
    let entry = index.key_of(&whole)?;
    let is_within = match targets(ctx, index, &scan.ranges, Versions::All).await? {
        Targets::Points(keys) => keys.contains(&entry),
        Targets::Spans(spans) => spans.iter().any(|span| span.contains(&entry)),
    };
    if !is_within {
        return Ok(None);
    }
    let column = |id| format.position(id).map(|position| whole[position].clone()).ok_or_else(missing);
    let row = scan.columns.iter().copied().map(column).collect::<SqlResult<Row>>()?;
    match &scan.filter {
        Some(filter) if !ctx.holds(filter, &row).await? => Ok(None),
        _ => Ok(Some(row)),
    }
}
