//! *Measures* stored rows: filters them, computes their distances, and keeps their keys in that order until they are returned.

use std::collections::BTreeSet;

use bytes::Bytes;
use env::Reservation;
use functions::Expr;
use keyspace::Key;
use sqlstate::SqlResult;
use types::Datum;

use crate::Context;
use crate::scan::request::Request;
use crate::vector_index::{IndexedRows, rank};

/// The rank of a row's distance, and its key.
pub type Ranked = (u64, Key);

pub struct Ranking {
    pub rows: IndexedRows,
    /// Over a row that consists of the indexed value.
    distance: Expr,
    /// Rows may be returned out of order.
    is_relaxed: bool,
    found: BTreeSet<Ranked>,
    /// The rank of the row that was returned last.
    last_rank: u64,
    has_omitted: bool,
    held: Reservation,
}

/// The memory that a key takes in a set.
pub fn key_bytes(key: &Key) -> usize {
    2 * size_of::<Ranked>() + key.len()
}

impl Ranking {
    pub fn new(ctx: &Context, rows: IndexedRows, distance: Expr, is_relaxed: bool) -> Ranking {
        let (found, held) = (BTreeSet::new(), ctx.reservation());
        Ranking { rows, distance, is_relaxed, found, last_rank: 0, has_omitted: false, held }
    }

    /// The rows that pass the filter of the scan, each with its indexed value.
    pub async fn measure(
        &self,
        ctx: &Context,
        request: &Request<'_>,
        mut entries: Vec<(Key, Bytes)>,
    ) -> SqlResult<Vec<(Ranked, Datum)>> {
        if let Some(filter) = &request.node.filter {
            entries = passing(ctx, request, filter, entries).await?;
        }
        let mut measured = Vec::with_capacity(entries.len());
        for (key, value) in self.rows.values(ctx, entries).await? {
            let rank = match ctx.value(&self.distance, std::slice::from_ref(&value)).await? {
                Datum::Float8(distance) => rank(distance),
                _ => u64::MAX,
            };
            measured.push(((rank, key), value));
        }
        Ok(measured)
    }

    /// Returns false if the row is omitted, because a farther one has been returned.
    pub fn add(&mut self, row: Ranked) -> SqlResult<bool> {
        if row.0 < self.last_rank && !self.is_relaxed {
            self.has_omitted = true;
            return Ok(false);
        }
        self.held.grow(key_bytes(&row.1))?;
        assert!(self.found.insert(row), "a row is added once");
        Ok(true)
    }

    pub fn take_nearest(&mut self) -> Option<Key> {
        let (rank, key) = self.found.pop_first()?;
        self.held.shrink(key_bytes(&key));
        self.last_rank = rank;
        Some(key)
    }

    /// Drops the farthest rows beyond the limits, but never the only one. Returns the nearest of those dropped.
    pub fn truncate(&mut self, rows_max: usize, bytes_max: usize) -> Option<Ranked> {
        let mut dropped = None;
        while self.found.len() > 1
            && (self.found.len() > rows_max || self.held.bytes() > bytes_max)
            && let Some(row) = self.found.pop_last()
        {
            self.held.shrink(key_bytes(&row.1));
            dropped = Some(row);
        }
        dropped
    }

    pub fn clear(&mut self) {
        self.found.clear();
        self.held.clear();
    }

    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    pub fn has_omitted(&self) -> bool {
        self.has_omitted
    }
}

/// The stored rows that pass the filter of the scan.
async fn passing(
    ctx: &Context,
    request: &Request<'_>,
    filter: &Expr,
    entries: Vec<(Key, Bytes)>,
) -> SqlResult<Vec<(Key, Bytes)>> {
    let is_read = |at: usize| filter.any(&mut |node| matches!(node, Expr::Column { index, .. } if *index == at));
    let rows = request.reader.page_rows(ctx, entries.clone(), false, true).await?;
    let mut passed = Vec::new();
    for (mut keyed, entry) in rows.into_iter().zip(entries) {
        request.reader.load(ctx, std::slice::from_mut(&mut keyed), &is_read).await?;
        if ctx.holds(filter, &keyed.row).await? {
            passed.push(entry);
        }
    }
    Ok(passed)
}
