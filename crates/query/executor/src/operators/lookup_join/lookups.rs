//! Reads the table rows for a batch of input rows: one round of requests for their index entries, and one for the rows.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use env::FastPath;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use keyspace::Key;
use planner::plan::Scan;
use planner::plan::index::Shards;
use sqlstate::{SqlError, SqlResult};

use crate::scan::{KeyedRow, Reader};
use crate::spans::{Entries, PointKey, RangeKey, Targets, scan_targets};
use crate::speculation::{WIDTH_MAX, run_ahead};
use crate::{Batch, Context, PlanRef, may_wait};

/// About so many bytes of large values are loaded for the entries of one request.
const LARGE_BYTES_MAX: usize = 16 << 20;

/// No further input row is looked up beside this many keys and spans, or this many bytes of them.
const TARGETS_MAX: usize = 4096;
const KEY_BYTES_MAX: usize = 4 << 20;

/// An input row with more keys reads them page by page.
const POINTS_MAX: usize = 16;

/// The most rows that are fetched at a time.
const ROWS_MAX: usize = 4096;

/// The factor by which a quota grows each time that it is not enough.
const GROWTH: usize = 4;

pub struct Lookups {
    scan: PlanRef<Scan>,
    reader: Reader,
    point: Option<PointKey>,
    range: Option<RangeKey>,
    /// For consecutive input rows.
    pub pending: VecDeque<Matches>,
    quota: Quota,
    /// Some of the pending lookups have the same entries.
    has_copies: bool,
    /// A row was not where it was guessed to be.
    has_missed: bool,
}

/// How many table rows to fetch next.
#[derive(Clone, Copy)]
pub enum Quota {
    ForEach(usize),
    /// This many rows in total, starting with the first input row.
    InAll(usize),
}

/// The table rows for one input row, before the filter and the join condition are applied. In scan order, they are `rows`,
/// the rows of `entries`, and those of `rest`.
#[derive(Default)]
pub struct Matches {
    pub rows: Vec<KeyedRow>,
    entries: VecDeque<(Key, Bytes)>,
    rest: Option<Box<Entries>>,
    pub has_match: bool,
    /// It is raised when the join reaches the input row.
    pub error: Option<SqlError>,
}

impl Matches {
    /// Whether all rows have been fetched.
    pub fn has_ended(&self) -> bool {
        self.entries.is_empty() && self.rest.is_none()
    }

    pub fn end(&mut self) {
        (self.entries, self.rest) = (VecDeque::new(), None);
    }

    pub fn fail(&mut self, error: SqlError) {
        self.end();
        self.error = Some(error);
    }

    /// Returns false if the next entries need a request.
    fn take_fetched(&mut self) -> SqlResult<bool> {
        if let Some(rest) = &mut self.rest {
            self.entries = rest.fetched()?.into();
        }
        self.rest.take_if(|rest| rest.has_ended());
        Ok(self.rest.is_none() || !self.entries.is_empty())
    }

    async fn read_entries(&mut self, ctx: &Context) -> SqlResult<()> {
        if let Some(rest) = &mut self.rest {
            self.entries = rest.next(ctx).await?.unwrap_or_default().into();
        }
        self.rest.take_if(|rest| rest.has_ended());
        Ok(())
    }
}

impl Lookups {
    pub fn new(ctx: &Context, scan: PlanRef<Scan>) -> SqlResult<Lookups> {
        let reader = Reader::new(ctx, &scan)?;
        Ok(Lookups {
            point: PointKey::of(&scan, reader.index()),
            range: RangeKey::of(&scan, reader.index()),
            reader,
            scan,
            pending: VecDeque::new(),
            quota: Quota::InAll(0),
            has_copies: false,
            has_missed: false,
        })
    }

    /// See [`Operator::reset`](crate::Operator::reset).
    pub fn reset(&mut self) {
        (self.pending, self.quota, self.has_copies) = (VecDeque::new(), Quota::InAll(0), false);
        self.has_missed = false;
    }

    /// Begins the lookups for at least one row of `outer`, from `first` on.
    pub async fn begin(&mut self, ctx: &Context, outer: &Batch, first: usize, quota: Quota) -> SqlResult<()> {
        debug_assert!(self.pending.is_empty(), "the earlier input rows have been joined");
        self.has_copies = false;
        // An entry costs less than its row, so the first pages have some to spare.
        let expected;
        (self.quota, expected) = match (self.quota, quota) {
            (Quota::InAll(reached), Quota::InAll(rows)) => {
                (Quota::InAll(reached.max(rows)), reached.max(rows.saturating_mul(GROWTH)))
            }
            (_, Quota::ForEach(rows) | Quota::InAll(rows)) => (quota, rows),
        };
        let (mut points, mut targets, mut key_bytes) = (Vec::new(), 0, 0);
        let is_prepared =
            (self.point.is_some() || self.range.is_some()) && ctx.fast_paths().take(FastPath::PreparedKey);
        let mut listed = match self.reads_directory() {
            true => Box::pin(self.listed_targets(ctx, outer, first)).await.into_iter(),
            false => Default::default(),
        };
        let end = if listed.len() > 0 { first + listed.len() } else { outer.len() };
        self.pending.reserve(end - first);
        for at in first..end {
            let mut matches = Matches::default();
            let (index, row) = (self.reader.index(), outer.row(at));
            let found = match (is_prepared, &mut self.point, &mut self.range) {
                (true, Some(point), _) => {
                    point.evaluate(ctx, index, row).map(|key| Targets::Points(Vec::from_iter(key)))
                }
                (true, _, Some(range)) => range.evaluate(ctx, index, row),
                _ => match listed.next() {
                    Some(found) => found,
                    None => scan_targets(ctx, &self.scan, index, row).await,
                },
            };
            key_bytes += found.as_ref().map_or(0, Targets::key_bytes);
            match found {
                Ok(Targets::Points(mut keys)) if keys.len() <= POINTS_MAX => {
                    if self.scan.reverse {
                        keys.reverse();
                    }
                    points.extend(keys.into_iter().map(|key| (at - first, key)));
                }
                Ok(many) => {
                    targets += many.count();
                    matches.rest = Some(Box::new(Entries::new(many, self.scan.reverse).expecting(expected)));
                }
                Err(error) => matches.fail(error),
            }
            let is_last =
                matches.error.is_some() || targets + points.len() >= TARGETS_MAX || key_bytes >= KEY_BYTES_MAX;
            self.pending.push_back(matches);
            if is_last {
                break;
            }
        }
        let rows = if points.is_empty() { 0 } else { self.read_points(ctx, points).await? };
        ctx.count_reads(&self.scan, self.pending.len() as u64, rows);
        Ok(())
    }

    /// Whether each lookup first reads the directory of the index, and may do so beside the others.
    fn reads_directory(&self) -> bool {
        let mut may_run_ahead = self.scan.shards() == Shards::Listed;
        if may_run_ahead {
            self.scan.ranges.exprs(&mut |expr| may_run_ahead &= !may_wait(expr));
        }
        may_run_ahead && !self.scan.filter.as_ref().is_some_and(may_wait)
    }

    /// The targets of at least one row of `outer`, from `first` on. Their reads of the directory share requests.
    async fn listed_targets(&self, ctx: &Context, outer: &Batch, first: usize) -> Vec<SqlResult<Targets>> {
        let mut reads = Vec::new();
        for at in (first..outer.len()).take(WIDTH_MAX) {
            reads.push(scan_targets(ctx, &self.scan, self.reader.index(), outer.row(at)));
        }
        run_ahead(ctx, reads).await
    }

    /// Continues the first lookup, and others in the same requests.
    pub async fn read_more(&mut self, ctx: &Context) -> SqlResult<()> {
        ctx.yield_if_due().await?;
        let waiting = self.pending.iter().take_while(|matches| matches.entries.is_empty()).count();
        let (mut is_due, repeats) = (vec![true; waiting], self.repeats(ctx, waiting));
        repeats.iter().for_each(|(at, _)| is_due[*at] = false);
        self.read_entries(ctx, &is_due).await?;
        is_due.fill(false);
        for (at, first) in repeats {
            if self.pending[first].rest.is_none() {
                let entries = self.pending[first].entries.clone();
                self.pending[at] = Matches { entries, ..Matches::default() };
                self.has_copies = true;
            } else {
                // Spans of more than one page are read again.
                is_due[at] = !self.pending[first].entries.is_empty();
            }
        }
        if is_due.contains(&true) {
            self.read_entries(ctx, &is_due).await?;
        }
        let (entries, owners) = self.take_entries();
        let rows = self.fetch(ctx, entries, owners).await?;
        ctx.count_reads(&self.scan, 0, rows);
        Ok(())
    }

    /// Among the first `count` lookups, pairs each with the first that is about to read the same spans. Under a quota
    /// there are none, since a first page then seldom has all entries.
    fn repeats(&self, ctx: &Context, count: usize) -> Vec<(usize, usize)> {
        let (mut firsts, mut repeats) = (BTreeMap::new(), Vec::new());
        if count < 2
            || !matches!(self.quota, Quota::InAll(usize::MAX))
            || !ctx.fast_paths().is_enabled(FastPath::SharedRequest)
        {
            return repeats;
        }
        for (at, matches) in self.pending.iter().take(count).enumerate() {
            if let Some(spans) = matches.rest.as_deref().map(Entries::unread_spans).filter(|spans| !spans.is_empty()) {
                let first: usize = *firsts.entry(spans).or_insert(at);
                repeats.extend((first < at).then_some((at, first)));
            }
        }
        repeats
    }

    /// Reads a page for each lookup that is due, in shared requests.
    async fn read_entries(&mut self, ctx: &Context, is_due: &[bool]) -> SqlResult<()> {
        if ctx.fast_paths().is_enabled(FastPath::SharedRequest) {
            let mut scans = Vec::new();
            for (matches, is_due) in self.pending.iter_mut().zip(is_due) {
                if let (true, Some(rest)) = (*is_due, &mut matches.rest) {
                    rest.open_first(ctx, &mut scans);
                }
            }
            txn::Scan::fetch_pages(scans).await?;
        }
        let mut reads = Vec::new();
        for (matches, is_due) in self.pending.iter_mut().zip(is_due) {
            if *is_due && !matches.take_fetched()? {
                reads.push(matches.read_entries(ctx));
            }
        }
        run_ahead(ctx, reads).await.into_iter().collect()
    }

    /// The entries within the quota, and for each the position of its lookup. The rows that are held count against it.
    fn take_entries(&mut self) -> (Vec<(Key, Bytes)>, Vec<usize>) {
        let (each, mut left) = match self.quota {
            Quota::ForEach(rows) => (rows, ROWS_MAX),
            Quota::InAll(rows) => (ROWS_MAX, rows.min(ROWS_MAX)),
        };
        let (Quota::ForEach(rows) | Quota::InAll(rows)) = &mut self.quota;
        *rows = rows.saturating_mul(GROWTH);
        let (mut entries, mut owners, mut large_bytes) = (Vec::new(), Vec::new(), 0);
        for (at, matches) in self.pending.iter_mut().enumerate() {
            left = left.saturating_sub(matches.rows.len());
            let fits = |(_, row): &&(Key, Bytes)| {
                let had_room = large_bytes < LARGE_BYTES_MAX;
                large_bytes += self.reader.large_bytes(row);
                had_room
            };
            let count = matches.entries.iter().take(each.min(left)).take_while(fits).count();
            left -= count;
            entries.extend(matches.entries.drain(..count));
            owners.resize(entries.len(), at);
        }
        (entries, owners)
    }

    /// `points` are pairs of the position of a lookup and a key. Returns the number of rows found.
    async fn read_points(&mut self, ctx: &Context, points: Vec<(usize, Key)>) -> SqlResult<u64> {
        // Rows of a batch often have the same key.
        let mut keys: Vec<Key> = points.iter().map(|(_, key)| key.clone()).collect();
        keys.sort_unstable();
        keys.dedup();
        if let Some(row_keys) = (!self.has_missed).then(|| self.reader.guess_rows::<Vec<Key>>(ctx, &keys)).flatten() {
            let values = ctx.txn().reads().get(ctx.snapshot(), &row_keys, None).await?;
            let row = |key: &Key| {
                let position = keys.binary_search(key).ok()?;
                Some((row_keys[position].clone(), values[position].clone()?))
            };
            match points.iter().map(|(_, key)| row(key)).collect() {
                Some(rows) => return Box::pin(self.add_guessed(ctx, rows, &points)).await,
                None => self.has_missed = true,
            }
        }
        let values = ctx.txn().reads().get(ctx.snapshot(), &keys, None).await?;
        let (mut entries, mut owners) = (Vec::new(), Vec::new());
        for (at, key) in points {
            if let Some(value) = &values[keys.binary_search(&key).expect("all keys were requested")] {
                entries.push((key, value.clone()));
                owners.push(at);
            }
        }
        self.fetch(ctx, entries, owners).await
    }

    /// `rows` has an entry of the primary index for each of the `points`.
    async fn add_guessed(&mut self, ctx: &Context, rows: Vec<(Key, Bytes)>, points: &[(usize, Key)]) -> SqlResult<u64> {
        let (reader, scan) = (&self.reader, &*self.scan);
        let rows = reader.fetched_rows(ctx, rows, true, &|position| !reader.is_late(ctx, scan, position)).await?;
        points.iter().zip(rows).for_each(|((at, _), row)| self.pending[*at].rows.push(row));
        Ok(points.len() as u64)
    }

    async fn fetch(&mut self, ctx: &Context, entries: Vec<(Key, Bytes)>, owners: Vec<usize>) -> SqlResult<u64> {
        let is_locking = self.scan.lock.is_some();
        let (reader, scan) = (&self.reader, &*self.scan);
        let is_wanted = |position: usize| !reader.is_late(ctx, scan, position);
        if self.has_copies {
            let (distinct, positions) = without_repeats(&entries);
            let rows = reader.rows(ctx, distinct, is_locking, &is_wanted).await?;
            for (at, position) in owners.iter().zip(positions) {
                let KeyedRow { key, row } = &rows[position];
                self.pending[*at].rows.push(KeyedRow { key: key.clone(), row: row.clone() });
            }
        } else {
            let rows = reader.rows(ctx, entries, is_locking, &is_wanted).await?;
            owners.iter().zip(rows).for_each(|(at, row)| self.pending[*at].rows.push(row));
        }
        Ok(owners.len() as u64)
    }
}

/// The different entries, and the position of each entry among them.
fn without_repeats(entries: &[(Key, Bytes)]) -> (Vec<(Key, Bytes)>, Vec<usize>) {
    let mut known: HashMap<&[u8], usize, FixedState> =
        HashMap::with_capacity_and_hasher(entries.len(), FixedState::default());
    let (mut distinct, mut positions) = (Vec::new(), Vec::with_capacity(entries.len()));
    for entry in entries {
        let position = *known.entry(&entry.0[..]).or_insert(distinct.len());
        if position == distinct.len() {
            distinct.push(entry.clone());
        }
        positions.push(position);
    }
    (distinct, positions)
}
