//! INSERT … ON CONFLICT.
//!
//! The arbiter keys of a batch are locked and looked up in one request. The proposed rows are then decided one by one, each
//! seeing the keys that earlier rows have taken or freed. DO UPDATE may not change a row that the statement has written.

use std::collections::BTreeMap;

use expr::{Datum, Expr, Row};
use keyspace::{IndexId, Key};
use txn::{LockMode, LockSpec, LockWait, Visible};

use super::referential::ReferentialQueue;
use super::statement::WrittenRows;
use super::{Writer, assign};
use crate::row_format::{IndexFormat, decode_row, malformed};
use crate::{Context, Scope, open};
use catalog::ColumnId;
use catalog::SqlError;
use catalog::SqlResult;
use planner::plan::{Check, ConflictAction, OnConflict, Plan};

pub(super) struct Conflicts<'p> {
    arbiters: Vec<IndexId>,
    action: Action<'p>,
    /// Set if some part of the statement needs to know the rows that were written.
    written: Option<WrittenRows>,
}

enum Action<'p> {
    DoNothing,
    Update {
        columns: Vec<usize>,
        assignments: &'p [(ColumnId, Expr)],
        condition: Option<&'p Expr>,
    },
    /// With subqueries.
    UpdateByQuery {
        columns: Vec<usize>,
        id: usize,
        rows: &'p Plan,
        scope: Scope<'p>,
    },
}

/// Arbiter keys that are taken, each with the primary key of the row that has it.
type Holders = BTreeMap<Key, Key>;

/// Writes that have been decided but not sent to the [`Writer`]. They are batched as long as their order has no effect.
#[derive(Default)]
struct PendingWrites {
    inserts: Vec<Row>,
    updates: Vec<(Row, Row)>,
    /// One of `updates` frees or takes a unique key.
    moves_keys: bool,
}

impl PendingWrites {
    async fn flush(&mut self, ctx: &Context, writer: &Writer, foreign: &mut ReferentialQueue) -> SqlResult<()> {
        let PendingWrites { inserts, updates, .. } = std::mem::take(self);
        if !inserts.is_empty() {
            writer.insert(ctx, &inserts, foreign).await?;
        }
        if !updates.is_empty() {
            writer.update(ctx, &updates, foreign).await?;
        }
        Ok(())
    }
}

impl<'p> Conflicts<'p> {
    pub fn new(writer: &Writer, clause: &'p OnConflict, scope: &Scope<'p>) -> SqlResult<Conflicts<'p>> {
        let unique = writer.unique_indexes().map(|index| index.id);
        let arbiters = unique.filter(|id| clause.arbiters.is_empty() || clause.arbiters.contains(id)).collect();
        let position = |id: &ColumnId| {
            writer
                .format
                .place(*id)
                .ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "ON CONFLICT sets a missing column"))
        };
        let action = match &clause.action {
            ConflictAction::DoNothing => Action::DoNothing,
            ConflictAction::Update { assignments, condition } => Action::Update {
                columns: assignments.iter().map(|(id, _)| position(id)).collect::<SqlResult<_>>()?,
                assignments,
                condition: condition.as_ref(),
            },
            ConflictAction::UpdateByQuery { id, columns, rows } => {
                let columns = columns.iter().map(position).collect::<SqlResult<_>>()?;
                Action::UpdateByQuery { columns, id: *id, rows, scope: scope.clone() }
            }
        };
        let updates = !matches!(action, Action::DoNothing);
        let written = scope.writes.written_rows(writer.table().oid).or_else(|| updates.then(WrittenRows::default));
        Ok(Conflicts { arbiters, action, written })
    }

    /// Returns the rows that were inserted or updated, in the order in which they were proposed. Each has one more column,
    /// which is true if the row was updated.
    pub async fn insert(
        &mut self,
        ctx: &Context,
        writer: &Writer,
        checks: &[Check],
        rows: Vec<Row>,
        foreign: &mut ReferentialQueue,
    ) -> SqlResult<Vec<Row>> {
        let arbiters: Vec<&IndexFormat> =
            writer.format.indexes.iter().filter(|index| self.arbiters.contains(&index.id)).collect();
        let keys = rows.iter().map(|row| arbiter_keys(&arbiters, row)).collect::<SqlResult<Vec<_>>>()?;
        let mut holders = look_up(ctx, writer, &arbiters, &keys).await?;
        let existing = match self.action {
            Action::DoNothing => BTreeMap::new(),
            _ => lock_rows(ctx, writer, &holders).await?,
        };
        let conflicting = |keys: &Vec<Key>| holder_of(&holders, keys).and_then(|row_key| existing.get(row_key));
        let conflicting: Vec<Option<&Row>> = keys.iter().map(conflicting).collect();
        let mut queried = self.run_update_query(ctx, &rows, &conflicting).await?;
        let mut pending = PendingWrites::default();
        let mut out = Vec::new();
        for (position, (mut row, keys)) in rows.into_iter().zip(keys).enumerate() {
            ctx.step().await?;
            let Some(holder) = holder_of(&holders, &keys).cloned() else {
                if pending.moves_keys {
                    pending.flush(ctx, writer, foreign).await?;
                }
                self.take_keys(ctx, &mut holders, keys, writer.row_key(&row)?)?;
                pending.inserts.push(row.clone());
                row.push(Datum::Bool(false));
                out.push(row);
                continue;
            };
            if matches!(self.action, Action::DoNothing) {
                continue;
            }
            if self.written.as_ref().is_some_and(|written| written.contains(&holder)) {
                // An earlier row's unique violation comes first.
                pending.flush(ctx, writer, foreign).await?;
                return Err(affected_twice());
            }
            let old = existing.get(&holder).ok_or_else(|| malformed(&holder))?;
            let new = match &self.action {
                Action::Update { columns, assignments, condition } => {
                    evaluate_update(ctx, assignments, *condition, old, &row).await?.map(|set| assign(old, columns, set))
                }
                _ => queried.remove(&position),
            };
            // A row that WHERE rejects may still be updated for a later proposed row.
            let Some(mut new) = new else { continue };
            writer.check_row(ctx, &new, checks).await?;
            if writer.changes_key(old, &new)? {
                if !pending.inserts.is_empty() {
                    pending.flush(ctx, writer, foreign).await?;
                }
                pending.moves_keys = true;
                for freed in arbiter_keys(&arbiters, old)? {
                    holders.remove(&freed);
                }
                self.take_keys(ctx, &mut holders, arbiter_keys(&arbiters, &new)?, writer.row_key(&new)?)?;
            }
            self.mark_written(ctx, &holder)?;
            pending.updates.push((old.clone(), new.clone()));
            new.push(Datum::Bool(true));
            out.push(new);
        }
        pending.flush(ctx, writer, foreign).await?;
        Ok(out)
    }

    fn take_keys(&self, ctx: &Context, holders: &mut Holders, keys: Vec<Key>, row_key: Key) -> SqlResult<()> {
        holders.extend(keys.into_iter().map(|key| (key, row_key.clone())));
        self.mark_written(ctx, &row_key)
    }

    fn mark_written(&self, ctx: &Context, row_key: &Key) -> SqlResult<()> {
        self.written.as_ref().map_or(Ok(()), |written| written.insert(ctx, row_key).map(drop))
    }

    /// Runs a DO UPDATE that has subqueries for the whole batch. Returns the updated rows by the position of the proposed
    /// row, without those that WHERE rejects.
    async fn run_update_query(
        &self,
        ctx: &Context,
        proposed: &[Row],
        conflicting: &[Option<&Row>],
    ) -> SqlResult<BTreeMap<usize, Row>> {
        let mut updated = BTreeMap::new();
        let Action::UpdateByQuery { columns, id, rows, scope } = &self.action else { return Ok(updated) };
        let mut input = Vec::new();
        for (position, (old, row)) in conflicting.iter().zip(proposed).enumerate() {
            if let Some(old) = old {
                input.push([&old[..], &row[..], &[Datum::Int8(position as i64)][..]].concat());
            }
        }
        let mut query = open(rows, &scope.with_rows(*id, input))?;
        while let Some(found) = query.next(ctx).await? {
            for mut values in found {
                let Datum::Int8(position) = values.remove(0) else { unreachable!("the position comes first") };
                let position = position as usize;
                updated.extend(conflicting[position].map(|old| (position, assign(old, columns, values))));
            }
        }
        Ok(updated)
    }
}

/// The values that DO UPDATE assigns; `None` if its WHERE rejects the row.
async fn evaluate_update(
    ctx: &Context,
    assignments: &[(ColumnId, Expr)],
    condition: Option<&Expr>,
    old: &Row,
    proposed: &Row,
) -> SqlResult<Option<Row>> {
    let both = [&old[..], &proposed[..]].concat();
    if let Some(condition) = condition
        && !ctx.holds(condition, &both).await?
    {
        return Ok(None);
    }
    let mut values = Row::with_capacity(assignments.len());
    for (_, expr) in assignments {
        values.push(ctx.value(expr, &both).await?);
    }
    Ok(Some(values))
}

/// A row's keys in the arbiter indexes. A key with a NULL conflicts with nothing and is left out.
fn arbiter_keys(arbiters: &[&IndexFormat], row: &Row) -> SqlResult<Vec<Key>> {
    let has_no_null = |index: &&&IndexFormat| index.key.iter().all(|(_, column)| !row[*column].is_null());
    arbiters.iter().filter(has_no_null).map(|index| index.key_of(row)).collect()
}

fn holder_of<'h>(holders: &'h Holders, keys: &[Key]) -> Option<&'h Key> {
    keys.iter().find_map(|key| holders.get(key))
}

/// Locks the arbiter keys of a batch and finds the rows that have them.
async fn look_up(ctx: &Context, writer: &Writer, arbiters: &[&IndexFormat], keys: &[Vec<Key>]) -> SqlResult<Holders> {
    let mut keys = keys.concat();
    keys.sort_unstable();
    keys.dedup();
    let lock = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
    let found = ctx.txn().get_many(&keys, Some(lock), Visible::Everything, false).await?;
    let mut holders = Holders::new();
    for index in arbiters {
        let locator = writer.format.locator(index)?;
        for (key, value) in keys.iter().zip(&found) {
            if let Some(value) = value.as_ref().filter(|_| key.starts_with(index.prefix())) {
                holders.insert(key.clone(), locator.row_key(key, value)?);
            }
        }
    }
    Ok(holders)
}

/// Locks and reads the conflicting rows, by primary key.
async fn lock_rows(ctx: &Context, writer: &Writer, holders: &Holders) -> SqlResult<BTreeMap<Key, Row>> {
    let mut keys: Vec<Key> = holders.values().cloned().collect();
    if keys.is_empty() {
        return Ok(BTreeMap::new());
    }
    keys.sort_unstable();
    keys.dedup();
    let lock = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: false };
    let values = ctx.txn().get_many(&keys, Some(lock), Visible::Everything, false).await?;
    let layout = writer.format.row_layout()?;
    let mut rows = BTreeMap::new();
    for (key, value) in keys.into_iter().zip(values) {
        let row = decode_row(&layout, &key, &value.ok_or_else(|| malformed(&key))?)?;
        rows.insert(key, row);
    }
    Ok(rows)
}

fn affected_twice() -> SqlError {
    SqlError::new(sqlstate::CARDINALITY_VIOLATION, "ON CONFLICT DO UPDATE command cannot affect row a second time")
        .with_hint(
            "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
        )
}
