//! Reads the net changes of a view's sources between two timestamps.
//!
//! It sends the requests of a change stream (protocol.md, rule 41), but needs neither transactions nor their order.

use std::collections::BTreeMap;

use bytes::Bytes;
use catalog::TableDescriptor;
use env::Reservation;
use keyspace::{IndexId, Key, Span, Timestamp, index_span};
use planner::optimise::incremental::{Circuit, TableRead};
use sqlstate::SqlResult;
use txn::{ChangesRequest, KeyChange, TxnClient};

use super::bag::{Bag, ENTRY_BYTES, select};
use super::reader::SIGNS;
use crate::Context;

/// The most ranges that are read at the same time.
const PARALLEL_MAX: usize = 8;

pub struct RowChanges {
    /// The stored row at the old and at the new timestamp.
    rows: BTreeMap<Key, [Option<Bytes>; 2]>,
    held: Reservation,
}

impl RowChanges {
    /// The changes in `(after, at]` of the storage that the circuits of both timestamps read.
    pub async fn read(
        ctx: &Context,
        client: &TxnClient,
        view: &TableDescriptor,
        (old, new): (&Circuit, &Circuit),
        (after, at): (Timestamp, Timestamp),
    ) -> SqlResult<RowChanges> {
        let spans = common_spans(old, new);
        let request = |spans| ChangesRequest { spans, after, at, first_key_at: at, stream: u64::from(view.oid.0) };
        let mut requests: Vec<ChangesRequest> = client.by_range(&spans).await?.into_iter().map(request).collect();
        let mut changes = RowChanges { rows: BTreeMap::new(), held: ctx.reservation() };
        while !requests.is_empty() {
            ctx.yield_if_due().await?;
            let next = requests.split_off(requests.len().saturating_sub(PARALLEL_MAX));
            let pages: Vec<_> = next.into_iter().map(|request| client.changes(request)).collect();
            for page in futures::future::try_join_all(pages).await? {
                page.changes.into_iter().try_for_each(|change| changes.add(change))?;
                requests.extend(page.resume);
            }
        }
        changes.rows.retain(|_, [old, new]| old != new);
        Ok(changes)
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The changes of a key arrive newest first.
    fn add(&mut self, KeyChange { key, old, new, .. }: KeyChange) -> SqlResult<()> {
        self.held.grow(ENTRY_BYTES + key.len() + old.iter().chain(&new).map(Bytes::len).sum::<usize>())?;
        self.rows.entry(key).or_insert([None, new])[0] = old;
        Ok(())
    }

    /// Adds the old (0) or the new (1) versions of a source's changed rows to its delta. `ctx` reads at their timestamp.
    pub(super) async fn add_versions(
        &self,
        ctx: &Context,
        source: &TableRead,
        version: usize,
        delta: &mut Bag,
    ) -> SqlResult<()> {
        let span = rows_of(&source.table);
        let changed = self.rows.range(span.start..span.end);
        if changed.clone().next().is_none() {
            return Ok(());
        }
        let format = ctx.shared.formats.get(&source.table, &ctx.shared.catalog)?;
        let (layout, is_read) = (format.row_layout()?, |position: usize| source.positions.contains(&position));
        for (key, versions) in changed {
            let Some(value) = &versions[version] else { continue };
            ctx.step().await?;
            let mut row = ctx.decode(layout, key, value)?;
            ctx.load(layout, std::slice::from_mut(&mut row), &is_read).await?;
            let row = select(&row, &source.positions);
            if let Some(filter) = &source.filter
                && !ctx.holds(filter, &row).await?
            {
                continue;
            }
            delta.add(row, SIGNS[version])?;
        }
        Ok(())
    }
}

fn common_spans(old: &Circuit, new: &Circuit) -> Vec<Span> {
    let was_read =
        |table: &TableDescriptor| old.sources.binary_search_by_key(&table.storage(), |it| it.storage()).is_ok();
    new.sources.iter().filter(|table| was_read(table)).map(|table| rows_of(table)).collect()
}

pub(super) fn rows_of(table: &TableDescriptor) -> Span {
    index_span(table.storage().expect("the relation stores rows"), IndexId::PRIMARY)
}
