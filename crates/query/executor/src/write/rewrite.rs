//! Fills and maintains the new storage of an online rewrite (docs/internals/decisions/0120-online-rewrites.md).
//!
//! ```text
//! /old/1/old key                 → the row
//! /new/REWRITE_LINKS/old key     → the key of its copy
//! /new/1/new key                 → the copy, which also has index entries and large values
//! ```
//!
//! # Invariants
//!
//! * At every timestamp a row has a link if and only if it has a copy, and the copy shows the row as it is then.
//! * A row without a link has had its key since before the rewrite began, and the job has not reached it yet.
//! * A transaction that changes or copies a row locks the key of its link, whether or not the link exists.
//! * Every write of a link counts as a change of its key, so KEY SHARE is enough to keep the job away from a row.

pub(super) mod copy;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use catalog::TableRewrite;
use env::BoxFuture;
use keyspace::{IndexId, Key, PackedWrite, index_span, table_span};
use planner::plan::expression;
use sqlstate::{ErrorKind, Retry, SCHEMA_CHANGED, SqlError, SqlResult, TRY_AGAIN};
use txn::{LockMode, LockSpec, Snapshot};
use types::{Datum, Row};

use super::change::{Change, differ};
use super::column_mask::ColumnMask;
use super::exclusion::{ExclusionRead, check_exclusion};
use super::latest::{self, CLAIM, row_lock};
use super::plan::{ColumnSource, RewritePlan, WritePlan, missing};
use super::planning::evaluable;
use super::row_ids::row_id;
use super::store::{StoreOptions, Writes, store};
use crate::Context;
use crate::large_values::ALL;
use crate::row_format::TableFormat;

/// The lock on a link that stays as it is. Unlike a stronger lock it survives the loss of its leader (protocol rule 19).
const KEEP_LINK: LockSpec = LockSpec { absent_too: true, ..row_lock(LockMode::KeyShare) };

/// The key of a link, and the key of its copy. `None` deletes the link.
type Link = (Key, Option<Key>);

/// A change in the old storage. Each version of the row comes with the key of its link.
struct LinkedChange<'r> {
    old: Option<(Key, &'r Row)>,
    new: Option<(Key, &'r Row)>,
    /// The copy of `old` with its key, if there is one.
    copy: Option<(Key, Row)>,
}

impl LinkedChange<'_> {
    fn keeps_key(&self) -> bool {
        matches!((&self.old, &self.new), (Some((old, _)), Some((new, _))) if old == new)
    }

    /// A value of the copy that is still right. A volatile default is thus computed only once for a row.
    fn unchanged_value(&self, position: usize, inputs: &[usize]) -> Option<Datum> {
        let (old, new, copy) = (self.old.as_ref()?.1, self.new.as_ref()?.1, &self.copy.as_ref()?.1);
        (!differ(old, new, inputs)).then(|| copy[position].clone())
    }
}

impl RewritePlan {
    pub(super) fn new(ctx: &Context, source: &Arc<TableFormat>, rewrite: &TableRewrite) -> SqlResult<RewritePlan> {
        let mut columns = Vec::new();
        for column in rewrite.target.row_columns() {
            let stored = rewrite.values.iter().find(|(id, _)| *id == column.id);
            columns.push(match (stored, source.position(column.id)) {
                _ if column.generated.is_some() => ColumnSource::Null,
                (Some((_, stored)), _) => {
                    let (value, mut inputs) = (evaluable(ctx, &source.table, stored)?, Vec::new());
                    expression::columns(&value, &mut |input| inputs.push(input));
                    ColumnSource::Computed { value, inputs }
                }
                (None, Some(position)) => ColumnSource::Kept(position),
                (None, None) if column.hidden => ColumnSource::RowId,
                (None, None) => ColumnSource::Null,
            });
        }
        let storage = rewrite.target.storage().ok_or_else(|| missing("storage"))?;
        Ok(RewritePlan {
            source: source.clone(),
            target: Arc::new(WritePlan::build(ctx, &rewrite.target)?),
            span: table_span(storage),
            links: index_span(storage, IndexId::REWRITE_LINKS),
            columns,
        })
    }

    fn link_of(&self, row_key: &Key) -> Key {
        [&self.links.start[..], &row_key[self.source.primary().prefix().len()..]].concat().into()
    }

    /// The key in the old storage to which a link belongs.
    pub fn row_key_of(&self, link: &Key) -> Key {
        let mut key = self.source.primary().prefix().to_vec();
        key.extend_from_slice(&link[self.links.start.len()..]);
        key.into()
    }

    /// Whether a copy agrees with its row in the columns that keep their values.
    pub fn agrees(&self, row: &Row, copy: &Row) -> bool {
        self.columns.iter().zip(copy).all(|(source, value)| match source {
            ColumnSource::Kept(position) => row[*position].is_identical(value),
            ColumnSource::Computed { .. } | ColumnSource::RowId | ColumnSource::Null => true,
        })
    }

    /// Repeats in the new storage the changes that the command with `snapshot` has stored in the old one.
    pub(super) fn follow<'a>(
        &'a self,
        ctx: &'a Context,
        snapshot: Snapshot,
        changes: &'a [&'a Change],
    ) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            ctx.txn().writes().mark_derived(&self.span);
            let mut linked = Vec::with_capacity(changes.len());
            for change in changes {
                let (old, new) = (self.with_link(change.old.as_ref())?, self.with_link(change.new.as_ref())?);
                linked.push(LinkedChange { old, new, copy: None });
            }
            self.find_copies(ctx, &mut linked).await?;
            // A row without a copy is left to the job, which has yet to reach it, unless the row is new or has a new
            // key.
            linked.retain(|change| change.copy.is_some() || change.new.is_some() && !change.keeps_key());
            let applied = self.apply(ctx, snapshot, linked).await;
            applied.map_err(|error| {
                // A data exception may quote a value. The session hides it from a role that cannot read the table.
                let table = &self.source.table;
                let error = if error.kind() == ErrorKind::Data {
                    error.on_table(ctx.schema_of(table), &table.name)
                } else {
                    error
                };
                error.in_context(format!("converting a row for the rewrite of table \"{}\"", table.name))
            })
        })
    }

    fn with_link<'r>(&self, row: Option<&'r Row>) -> SqlResult<Option<(Key, &'r Row)>> {
        let Some(row) = row else { return Ok(None) };
        Ok(Some((self.link_of(&self.source.primary().key_of(row)?), row)))
    }

    /// Locks the links and the copies. The job may have written them after the statement's snapshot.
    async fn find_copies(&self, ctx: &Context, changes: &mut [LinkedChange<'_>]) -> SqlResult<()> {
        let mut links: Vec<Key> = changes
            .iter()
            .flat_map(|change| change.old.iter().chain(&change.new))
            .map(|(link, _)| link.clone())
            .collect();
        links.sort_unstable();
        links.dedup();
        let (link_lock, copy_mode) = match changes.iter().all(|change| change.keeps_key()) {
            true => (KEEP_LINK, LockMode::NoKeyUpdate),
            false => (CLAIM, LockMode::Update),
        };
        let found = latest::get(ctx, &links, Some(link_lock)).await?;
        let wanted: Vec<Option<Key>> = changes
            .iter()
            .map(|change| found[links.binary_search(&change.old.as_ref()?.0).ok()?].clone().map(Key::new))
            .collect();
        let keys: Vec<Key> = wanted.iter().flatten().cloned().collect();
        let copies = latest::rows(ctx, self.target.format(), &keys, Some(row_lock(copy_mode)), ALL).await?;
        let mut copies: BTreeMap<Key, Row> = copies.into_iter().collect();
        for (change, key) in changes.iter_mut().zip(wanted) {
            change.copy = key.map(|key| copies.remove_entry(&key).ok_or_else(has_ended)).transpose()?;
        }
        Ok(())
    }

    async fn apply(&self, ctx: &Context, snapshot: Snapshot, linked: Vec<LinkedChange<'_>>) -> SqlResult<()> {
        if linked.is_empty() {
            return Ok(());
        }
        let are_links_claimed = !linked.iter().all(|change| change.keeps_key());
        let rows = self.convert(ctx, &linked).await?;
        let (mut changes, mut links) = (Vec::with_capacity(rows.len()), Vec::<Link>::with_capacity(rows.len()));
        for (change, mut new) in linked.into_iter().zip(rows) {
            let (keeps_key, mut new_key) = (change.keeps_key(), None);
            if let Some(row) = &mut new {
                self.target.compute_generated(ctx, row).await?;
                self.target.apply_modifiers(ctx, None, row, ColumnMask::ALL)?;
                self.target.check_types(ctx, None, row, ColumnMask::ALL)?;
                self.target.check_row(ctx, row, true).await?;
                new_key = Some(self.target.row_key(row)?);
            }
            let (old_key, old) = change.copy.unzip();
            if !keeps_key || old_key != new_key {
                links.extend(change.old.filter(|_| old.is_some()).map(|(link, _)| (link, None)));
                links.extend(change.new.map(|(link, _)| (link, new_key)));
            }
            changes.push(Change { old_key, ..Change::new(&self.target, old, new) });
        }
        // A link that one row gives up and another takes over is written, not deleted.
        links.sort_unstable_by(|a, b| (&a.0, a.1.is_none()).cmp(&(&b.0, b.1.is_none())));
        links.dedup_by(|later, earlier| later.0 == earlier.0);
        let options = StoreOptions { allows_swaps: true, ..StoreOptions::default() };
        store(ctx, snapshot, &changes, options, &mut Writes::default()).await?;
        if !are_links_claimed && !links.is_empty() {
            let keys: Vec<Key> = links.iter().map(|(link, _)| link.clone()).collect();
            latest::get(ctx, &keys, Some(CLAIM)).await?;
        }
        write_links(ctx, snapshot, &links)?;
        self.check_exclusions(ctx, &changes).await
    }

    /// The new version of each copy, without its generated columns.
    async fn convert(&self, ctx: &Context, changes: &[LinkedChange<'_>]) -> SqlResult<Vec<Option<Row>>> {
        let mut rows: Vec<Option<Row>> = changes.iter().map(|change| self.known_values(ctx, change)).collect();
        let mut session = None;
        for (position, source) in self.columns.iter().enumerate() {
            let ColumnSource::Computed { value, inputs } = source else { continue };
            let mut pending: Vec<(&Row, &mut Datum)> = Vec::new();
            for (change, converted) in changes.iter().zip(&mut rows) {
                let (Some((_, row)), Some(converted)) = (&change.new, converted) else { continue };
                match change.unchanged_value(position, inputs) {
                    Some(unchanged) => converted[position] = unchanged,
                    None => pending.push((*row, &mut converted[position])),
                }
            }
            if pending.is_empty() {
                continue;
            }
            if session.is_none() {
                session = ctx.session()?.enter_rewrite(&self.source.table)?;
            }
            let mut ctx = ctx.with_catalog(ctx.shared.catalog.clone());
            if let Some(began_at) = self.source.table.rewrite.as_ref().and_then(|rewrite| rewrite.began_at) {
                let shared = Arc::get_mut(&mut ctx.shared).expect("the context is new");
                (shared.statement_time, shared.transaction_time) = (began_at, began_at);
            }
            ctx.expect_evaluations(&mut std::iter::once(value), pending.len());
            for (row, result) in pending {
                *result = ctx.value(value, row).await?;
            }
        }
        drop(session);
        Ok(rows)
    }

    /// The new version of a copy, with NULL in the columns that have to be computed.
    fn known_values(&self, ctx: &Context, change: &LinkedChange<'_>) -> Option<Row> {
        let row = change.new.as_ref()?.1;
        let new_id = || row_id(ctx.txn().began_at().into(), ctx.shared.row_ids.fetch_add(1, Ordering::Relaxed));
        let values = self.columns.iter().enumerate().map(|(position, source)| match source {
            ColumnSource::Kept(old) => row[*old].clone(),
            ColumnSource::RowId => change.unchanged_value(position, &[]).unwrap_or_else(new_id),
            ColumnSource::Computed { .. } | ColumnSource::Null => Datum::Null,
        });
        Some(values.collect())
    }

    /// DDL admits a deferrable constraint only if it holds for the copies whenever it holds for the rows.
    async fn check_exclusions(&self, ctx: &Context, changes: &[Change]) -> SqlResult<()> {
        for index in &self.target.indexes {
            if index.has_exclusion() && !index.descriptor().deferrable {
                let rows: Vec<&Row> = changes
                    .iter()
                    .filter(|change| change.pair().is_none_or(|(old, new)| differ(old, new, &index.columns)))
                    .filter_map(|change| change.new.as_ref())
                    .collect();
                Box::pin(check_exclusion(ctx, index, &rows, ExclusionRead::Locked)).await?;
            }
        }
        Ok(())
    }
}

fn write_links(ctx: &Context, snapshot: Snapshot, links: &[Link]) -> SqlResult<()> {
    let writes = links.iter().map(|(link, copy)| {
        let value = copy.as_deref();
        (&link[..], PackedWrite { value, changes_key: true, must_be_absent: false, is_locked: false })
    });
    Ok(ctx.txn().writes().put_batch(snapshot, writes)?)
}

/// The error for a link whose copy is missing. That happens only if the rewrite has finished since the statement's
/// snapshot.
fn has_ended() -> SqlError {
    SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED).with_hint(TRY_AGAIN).retryable(Retry::Statement)
}
