//! Reads the rows that UPDATE, DELETE or MERGE is to change, and locks them.

use std::collections::VecDeque;
use std::sync::Arc;

use catalog::TableUse;
use keyspace::Key;
use planner::plan::write::{MergeAction, Operation};
use planner::plan::{self, ApplyKind, JoinKind, KeyMatch, KeyRanges, Node, Plan};
use smallvec::SmallVec;
use sqlstate::SqlResult;
use txn::LockMode;
use types::Row;

use super::latest::{FEW_KEYS, row_lock};
use super::plan::WritePlan;
use super::subplans::Subplans;
use super::unused::unused_columns;
use crate::batch::COMPUTED_BYTES;
use crate::plan_ref::node_part;
use crate::row_locks::{OnNewer, RowLocks};
use crate::scan::{Consumer, Scan};
use crate::{Batch, BoxOperator, Context, Demand, PlanRef};

/// A row of a `Modify` node's input.
pub(super) struct InputRow {
    pub values: Row,
    /// The primary key of the existing row that `values` begins with, if it has been encoded.
    pub key: Option<Key>,
}

impl From<Row> for InputRow {
    fn from(values: Row) -> InputRow {
        InputRow { values, key: None }
    }
}

pub(super) struct Input {
    node: PlanRef<plan::Modify>,
    operator: BoxOperator,
    /// `None` if there is nothing to lock, or the operator returns locked rows.
    locks: Option<(RowLocks, LockMode)>,
    /// The statement may reach a row more than once: through a join, or in another of its parts.
    may_repeat_rows: bool,
    has_one_row_at_most: bool,
    on_newer: OnNewer,
}

impl Input {
    pub fn open(node: &PlanRef<plan::Modify>, subplans: &Subplans, demand: &Demand) -> SqlResult<Input> {
        let scope = &subplans.scope;
        let plan = node.map(|node| &node.input);
        let mode = lock_mode(node);
        let (operator, locks) = match (&plan.node, mode) {
            // The lock is taken by the request that reads. Such a scan fails at the first newer version. It also
            // tests a whole page, so a function in its filter would miss the writes to the rows before.
            (Node::Scan(scan), Some(mode))
                if scan.table.oid == node.table.oid
                    && scope.on_newer == OnNewer::Restart
                    && !plan.may_run_statements() =>
            {
                let consumer = Consumer { node: node.clone(), unused_columns };
                let scan = Scan::locking(node_part!(plan, Node::Scan(scan) => scan), mode, consumer);
                (scope.measured(&plan, Box::new(scan)), None)
            }
            _ => (subplans.open(&plan, demand)?, mode.map(|mode| (RowLocks::new(plan.clone(), scope.on_newer), mode))),
        };
        let may_repeat_rows = mode.is_some() && (scope.writes.is_shared() || may_repeat_rows(&plan));
        let (has_one_row_at_most, on_newer) = (has_one_row_at_most(&plan), scope.on_newer);
        Ok(Input { node: node.clone(), operator, locks, may_repeat_rows, has_one_row_at_most, on_newer })
    }

    /// See [`Operator::reset`](crate::Operator::reset).
    pub fn reset(&mut self) -> bool {
        if let Some((locks, _)) = &mut self.locks {
            *locks = RowLocks::new(self.node.map(|node| &node.input), self.on_newer);
        }
        self.operator.reset()
    }

    /// The next rows; `None` at the end.
    pub async fn next(&mut self, ctx: &Context) -> SqlResult<Option<Batch>> {
        let Some(batch) = self.operator.next(ctx).await? else {
            return self.locks.as_mut().map_or(Ok(()), |(locks, _)| locks.finish()).map(|()| None);
        };
        if self.has_one_row_at_most {
            ctx.shared.cancel.check()?;
        } else {
            ctx.yield_if_due().await?;
        }
        Ok(Some(batch))
    }

    /// Like [`Input::next`], but combines small batches.
    pub async fn next_full(&mut self, ctx: &Context) -> SqlResult<Option<Batch>> {
        let (mut rows, mut bytes) = (Batch::default(), 0);
        while !rows.is_full() && bytes < COMPUTED_BYTES {
            let Some(batch) = self.next(ctx).await? else { break };
            bytes += batch.bytes();
            rows.append(batch);
        }
        Ok((!rows.is_empty()).then_some(rows))
    }

    /// True if the rows need no further locks, and each comes only once.
    pub fn is_final(&self) -> bool {
        self.locks.is_none() && !self.may_repeat_rows
    }

    /// Locks rows that are not [final](Input::is_final), and drops those that are gone. The others get their keys.
    pub async fn lock(&mut self, ctx: &Context, root: &Arc<WritePlan>, rows: &mut VecDeque<InputRow>) -> SqlResult<()> {
        for row in rows.iter_mut() {
            if !has_existing_row(&self.node.operation, &row.values) {
                continue;
            }
            row.key = Some(match root.routes_rows() {
                false => root.row_key(&row.values)?,
                true => {
                    Box::pin(root.key_in_partition(ctx, row.values[..root.width].to_vec(), TableUse::Write)).await?
                }
            });
        }
        let Some((locks, mode)) = &mut self.locks else { return Ok(()) };
        let keys: SmallVec<[Key; FEW_KEYS]> = rows.iter().filter_map(|row| row.key.clone()).collect();
        let mut locked = locks.lock(ctx, &keys, row_lock(*mode), true).await?.into_iter();
        if locks.will_restart() {
            rows.clear();
        }
        rows.retain_mut(|row| {
            if row.key.is_none() {
                return true;
            }
            let current = locked.next().and_then(|it| it.row(std::mem::take(&mut row.values)));
            current.map(|values| row.values = values).is_some()
        });
        Ok(())
    }

    pub fn has_one_row_at_most(&self) -> bool {
        self.has_one_row_at_most
    }

    pub fn may_repeat_rows(&self) -> bool {
        self.may_repeat_rows
    }
}

/// Appends the rows of a batch. A single row keeps its allocation.
#[inline]
pub(super) fn add_rows(rows: &mut VecDeque<InputRow>, batch: Batch) {
    match batch.into_only_row() {
        Ok(row) => rows.push_back(row.into()),
        Err(batch) => rows.extend(batch.into_iter().map(InputRow::from)),
    }
}

/// The action that MERGE takes for an input row.
pub(super) fn chosen<'a>(actions: &'a [MergeAction], input: &Row) -> &'a MergeAction {
    match input.last() {
        Some(types::Datum::Int4(number)) => &actions[*number as usize],
        _ => unreachable!("the input of MERGE ends with the number of an action"),
    }
}

fn has_existing_row(operation: &Operation, input: &Row) -> bool {
    match operation {
        Operation::Merge(actions) => !matches!(chosen(actions, input), MergeAction::Insert(_)),
        _ => true,
    }
}

/// `None` if the operation changes no stored rows. The lock of an update is upgraded when it stores a changed key.
fn lock_mode(node: &plan::Modify) -> Option<LockMode> {
    let table = &node.table;
    let may_delete = match &node.operation {
        _ if !table.stores_rows() && !table.is_table() => return None,
        Operation::Insert(_) | Operation::Load | Operation::BuildIndex(_) => return None,
        Operation::Update(_) => false,
        Operation::Delete => true,
        Operation::Merge(actions) => actions.iter().any(|action| matches!(action, MergeAction::Delete)),
    };
    Some(if may_delete { LockMode::Update } else { LockMode::NoKeyUpdate })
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

/// True for one row of VALUES, and for the lookup of one unique key.
fn has_one_row_at_most(mut plan: &Plan) -> bool {
    loop {
        plan = match &plan.node {
            Node::Values { rows } => return rows.len() <= 1,
            Node::Scan(scan) => {
                let (KeyRanges::Some(ranges), Some(index)) = (&scan.ranges, scan.table.index(scan.index)) else {
                    return false;
                };
                let [range] = &ranges[..] else { return false };
                return index.unique
                    && !index.deferrable
                    && range.equal.len() == index.columns.len()
                    && range.equal.iter().all(|part| matches!(part, KeyMatch::Value(_)));
            }
            Node::Filter { input, .. } | Node::Project { input, .. } => input,
            _ => return false,
        };
    }
}
