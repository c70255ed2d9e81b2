//! `SKIP LOCKED` on one table, with the leaders deciding which rows to skip (protocol.md, rule 38).
//!
//! If the query reads the primary index in order, one request filters, skips and locks. Other queries read candidates
//! consistently, because an index entry has to match its row, and offer many of them to one locking request.

use std::collections::VecDeque;

use keyspace::{Key, table_span};
use txn::{LockMode, LockWait};
use types::Row;

use super::{Candidates, row_keys};
use crate::operators::project::Project;
use crate::plan_ref::node_part;
use crate::scan::SkipLockedScan;
use crate::{BATCH_ROWS, Batch, BoxOperator, Context, Demand, NextBatch, OnNewer, Operator, PlanRef, Scope};
use planner::plan::{LockTarget, Node};
use sqlstate::SqlResult;

/// The only target, if its leaders may skip rows on their own. They also skip a row with a newer version, which is right
/// only if its writer ran during this statement and excludes this lock mode. They know nothing of buffered writes.
pub(super) fn sole_target(
    ctx: &Context,
    targets: &PlanRef<[LockTarget]>,
    on_newer: OnNewer,
) -> Option<PlanRef<LockTarget>> {
    let [target] = &**targets else { return None };
    let applies = target.wait == LockWait::SkipLocked
        && target.mode != LockMode::KeyShare
        && on_newer != OnNewer::Recheck
        && ctx.txn().is_fresh(ctx.snapshot())
        && target
            .table
            .storage()
            .is_some_and(|storage| !ctx.txn().writes().has_own_writes(ctx.snapshot(), &table_span(storage)));
    applies.then(|| targets.map(|targets| &targets[0]))
}

/// `plan` with locked rows, if it only projects a scan that can lock as it reads. `projection_demand` replaces `demand`
/// above the scan.
pub(super) async fn open_locking_scan(
    ctx: &Context,
    plan: &PlanRef,
    mode: LockMode,
    scope: &Scope,
    demand: &Demand,
    projection_demand: Option<&Demand>,
) -> SqlResult<Option<BoxOperator>> {
    let (mut projections, mut source) = (Vec::new(), plan.clone());
    let mut stepping = scope.stepping.clone();
    while let Node::Project { .. } = source.node {
        let input = source.input(0);
        let (step, of_input) = stepping.enter(&source).unwrap_or_default();
        stepping = of_input;
        projections.push((std::mem::replace(&mut source, input), step));
    }
    let Node::Scan(_) = source.node else { return Ok(None) };
    let node = node_part!(source, Node::Scan(scan) => scan);
    let Some(scan) = SkipLockedScan::open(ctx, node, mode, demand).await? else { return Ok(None) };
    let mut operator = scope.measured(&source, Box::new(scan));
    for (plan, step) in projections.into_iter().rev() {
        let projection = Project::new(operator, &plan, projection_demand.unwrap_or(demand)).with_step(step);
        operator = scope.measured(&plan, Box::new(projection));
    }
    Ok(Some(operator))
}

/// Locks the first available of its candidates, offering many in one request.
pub(super) struct FirstAvailable {
    candidates: Candidates,
    target: PlanRef<LockTarget>,
    /// Read and not tried yet. A null-extended row has no key and needs no lock.
    waiting: VecDeque<(Option<Key>, Row)>,
    demand: Demand,
}

impl FirstAvailable {
    pub fn new(candidates: Candidates, target: PlanRef<LockTarget>, demand: &Demand) -> FirstAvailable {
        FirstAvailable { candidates, target, waiting: VecDeque::new(), demand: demand.clone() }
    }
}

impl Operator for FirstAvailable {
    fn reset(&mut self) -> bool {
        self.waiting = VecDeque::new();
        self.candidates.reset()
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            loop {
                ctx.yield_if_due().await?;
                if self.waiting.is_empty() {
                    let Some(rows) = self.candidates.next(ctx, BATCH_ROWS).await? else { return Ok(None) };
                    self.waiting = row_keys(ctx, &self.target, &rows)?.into_iter().zip(rows).collect();
                }
                self.candidates.check_snapshot(ctx)?;
                let keys: Vec<Key> = self.waiting.iter().map_while(|(key, _)| key.clone()).collect();
                let locked = match keys.is_empty() {
                    true => vec![true],
                    false => {
                        ctx.txn()
                            .locks()
                            .lock_skip_locked(ctx.snapshot(), &keys, self.target.mode, self.demand.rows())
                            .await?
                    }
                };
                let tried = self.waiting.drain(..locked.len()).zip(locked);
                let rows: Batch = tried.filter_map(|((_, row), is_locked)| is_locked.then_some(row)).collect();
                if !rows.is_empty() {
                    return Ok(Some(rows));
                }
            }
        })
    }
}
