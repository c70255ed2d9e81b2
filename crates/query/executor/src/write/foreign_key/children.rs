//! Finds the rows that reference given parent keys, in the part of the child table that [`super::access`] chooses.
//!
//! The lock on a parent keeps new children away, but a child can get another primary key without it. So a search reads
//! all its entries and rows at one timestamp. If a row that it has found is gone by the time it is locked, the search is
//! repeated for the keys that it has not had yet.

use bytes::Bytes;
use catalog::TableUse;
use keyspace::{Key, Span, Timestamp};
use sqlstate::{Retry, SqlError, SqlResult};
use txn::{Isolation, LockMode, LockSpec, ScanSpec};
use types::references::has_references;
use types::rows::{WHOLE_ROW, take_tuple};
use types::{Datum, Row, SqlType};

use super::access::ChildAccess;
use crate::hash_key::{KeyMap, KeySet, has_null};
use crate::row_format::{decode_row, malformed};
use crate::spans::SpanScans;
use crate::write::latest::{self, row_lock};
use crate::write::plan::ForeignKey;
use crate::{Context, Spool};

/// A row of the child table.
pub(super) struct Child {
    pub row: Row,
    /// The position of the parent key that it references, in the list that was searched for.
    pub parent: usize,
}

/// A cursor over the latest rows that reference one of some parent keys.
pub(super) struct Children<'k> {
    key: &'k ForeignKey,
    /// The position of each parent key.
    parents: KeyMap<usize>,
    distinct: Vec<&'k Row>,
    /// Encoded primary keys, and the first that has not been read.
    candidates: Spool,
    next: usize,
    /// The timestamp of the last search, if it needed a fresh one.
    searched_at: Option<Timestamp>,
    /// A row that the last search found has changed since.
    is_outdated: bool,
    /// The candidates of the searches before the last one.
    earlier: Option<KeySet>,
    restart: Option<SqlError>,
    /// The position of a further column that the caller reads.
    period: Option<usize>,
}

impl<'k> Children<'k> {
    pub async fn find(ctx: &Context, key: &'k ForeignKey, parent_keys: &'k [Row]) -> SqlResult<Children<'k>> {
        let mut parents: KeyMap<usize> = KeyMap::new(ctx, key.parent.types.iter().copied());
        let mut distinct = Vec::with_capacity(parent_keys.len());
        for (position, values) in parent_keys.iter().enumerate() {
            if parents.entry(&key.parent.comparable(values)[..], || Ok(position))?.1 {
                distinct.push(values);
            }
        }
        let mut children = Children {
            key,
            parents,
            distinct,
            candidates: Spool::default(),
            next: 0,
            searched_at: None,
            is_outdated: false,
            earlier: None,
            restart: None,
            period: None,
        };
        if !parent_keys.is_empty() {
            // A schema change also locks a partitioned table before its partitions.
            let (declaring, _) = ctx.shared.catalog.original_key(key.child.table(), &key.descriptor);
            for table in [declaring, key.child.table()] {
                ctx.lock_table(table, TableUse::Lock).await?;
            }
            children.search(ctx).await?;
        }
        Ok(children)
    }

    pub fn with_period(self, position: usize) -> Children<'k> {
        Children { period: Some(position), ..self }
    }

    /// The position of a parent key that a row references. It waits for transactions that are deleting such rows.
    pub async fn first_parent(ctx: &Context, key: &ForeignKey, parent_keys: &[Row]) -> SqlResult<Option<usize>> {
        if parent_keys.is_empty() {
            return Ok(None);
        }
        let first = Children::find(ctx, key, parent_keys).await?.next_batch(ctx, Some(LockMode::KeyShare)).await?;
        Ok(first.into_iter().flatten().map(|child| child.parent).min())
    }

    /// A batch is never empty.
    pub async fn next_batch(&mut self, ctx: &Context, lock: Option<LockMode>) -> SqlResult<Option<Vec<Child>>> {
        loop {
            let Some(candidates) = self.candidates.batch_at(&mut self.next)? else {
                self.restart.take().map_or(Ok(()), Err)?;
                if !std::mem::take(&mut self.is_outdated) {
                    return Ok(None);
                }
                Box::pin(self.search_again(ctx)).await?;
                continue;
            };
            let row_key = |candidate: &[Datum]| match candidate {
                [Datum::Bytea(key)] => Key::from(&key[..]),
                _ => unreachable!("a candidate is one key"),
            };
            let row_keys: Vec<Key> = candidates.iter().map(row_key).collect();
            // Changing a row needs all its values.
            let (columns, period) = (&self.key.child, self.period);
            let is_wanted = |position: usize| {
                lock.is_some_and(is_for_change) || columns.columns.contains(&position) || period == Some(position)
            };
            // Keys without a row are locked too, so that a row that has moved away cannot return unnoticed.
            let spec = lock.map(|mode| LockSpec { absent_too: true, ..row_lock(mode) });
            let values = match read_rows(ctx, &row_keys, spec, self.searched_at).await {
                // The other rows are locked first, so that one restart is enough.
                Err(error) if error.0.retry == Retry::Statement => {
                    self.restart = Some(error);
                    continue;
                }
                values => values?,
            };
            let rows = latest::decode(ctx, &columns.format, &row_keys, values, &is_wanted).await?;
            // A row may have changed while its lock was awaited, so its reference is compared again.
            let mut children = Vec::with_capacity(rows.len());
            for row in rows.into_iter().flatten() {
                if let Some(parent) = self.parent_of(ctx, &row).await? {
                    children.push(Child { row, parent });
                }
            }
            self.is_outdated |= children.len() < row_keys.len();
            if !children.is_empty() {
                return Ok(Some(children));
            }
        }
    }

    async fn search_again(&mut self, ctx: &Context) -> SqlResult<()> {
        let earlier = self.earlier.get_or_insert_with(|| KeySet::new(ctx, [SqlType::BYTEA]));
        let mut position = 0;
        while let Some(candidates) = self.candidates.batch_at(&mut position)? {
            candidates.iter().try_for_each(|candidate| earlier.insert(candidate).map(drop))?;
        }
        (self.candidates, self.next) = (Spool::default(), 0);
        self.search(ctx).await
    }

    async fn parent_of(&mut self, ctx: &Context, row: &Row) -> SqlResult<Option<usize>> {
        let reference = self.key.child.values(row);
        self.referenced_by(ctx, &reference).await
    }

    async fn referenced_by(&mut self, ctx: &Context, reference: &[Datum]) -> SqlResult<Option<usize>> {
        if has_null(reference) {
            return Ok(None);
        }
        let parent_key = self.key.parent_key(ctx, reference).await?;
        Ok(parent_key.and_then(|key| self.parents.get(&self.key.parent.comparable(&key)[..]).copied()))
    }

    fn add_candidate(&mut self, ctx: &Context, row_key: &[u8]) -> SqlResult<()> {
        let candidate = [Datum::Bytea(row_key.into())];
        if self.earlier.as_mut().is_some_and(|earlier| earlier.contains(&candidate)) {
            return Ok(());
        }
        self.candidates.push(ctx, candidate)
    }

    async fn search(&mut self, ctx: &Context) -> SqlResult<()> {
        let access = ChildAccess::choose(ctx, self.key);
        let program = access.program(ctx, &self.distinct).await?;
        let keys = access.leading_values(ctx, &self.distinct);
        if keys.as_ref().is_none_or(|keys| !keys.is_empty()) && !ctx.txn().writes().owns(&access.index().span()) {
            self.searched_at = ctx.txn().reads().timestamp_for_check().await?;
        }
        let spec = ScanSpec { checked_at: self.searched_at, ..latest::scan_spec(ctx, Span::default()) };
        let spans = access.spans(ctx, keys, spec.clone()).await?;
        let mut scans = SpanScans::new(ScanSpec { program: program.clone(), ..spec }, Vec::new());
        scans.extend(spans);
        while !scans.has_ended() {
            ctx.yield_if_due().await?;
            let page = scans.next(ctx).await?;
            self.add_page(ctx, &access, &page, program.is_some()).await?;
        }
        Ok(())
    }

    /// Only children become candidates, since those may be locked.
    async fn add_page(
        &mut self,
        ctx: &Context,
        access: &ChildAccess<'_>,
        page: &[(Key, Bytes)],
        is_pushed: bool,
    ) -> SqlResult<()> {
        let format = &self.key.child.format;
        let locator = format.locator(access.index())?;
        let row_key = |(key, value): &(Key, Bytes)| locator.row_key(key, value);
        if access.is_exact() {
            return page.iter().try_for_each(|entry| self.add_candidate(ctx, &row_key(entry)?));
        }
        let columns = format.access(access.number, &self.key.descriptor.columns)?;
        let is_incomplete =
            |value: &[u8]| if is_pushed { value.first() == Some(&WHOLE_ROW) } else { has_references(value) };
        if !columns.is_covering || page.iter().any(|(_, value)| is_incomplete(value)) {
            let wanted = &self.key.child.columns;
            let row_keys = page.iter().map(row_key).collect::<SqlResult<Vec<Key>>>()?;
            let values = read_rows(ctx, &row_keys, None, self.searched_at).await?;
            let rows = latest::decode(ctx, format, &row_keys, values, &|at| wanted.contains(&at)).await?;
            for (row_key, row) in row_keys.iter().zip(rows) {
                let is_candidate = match row {
                    Some(row) => self.parent_of(ctx, &row).await?.is_some(),
                    // A row that vanished while its large values were read may have been a child.
                    None => true,
                };
                if is_candidate {
                    self.add_candidate(ctx, row_key)?;
                }
            }
            return Ok(());
        }
        for entry @ (key, value) in page {
            let reference = match is_pushed {
                true => take_tuple(value, columns.layout.width).map_err(|_| malformed(key))?,
                false => decode_row(&columns.layout, key, value)?,
            };
            if self.referenced_by(ctx, &reference).await?.is_some() {
                self.add_candidate(ctx, &row_key(entry)?)?;
            }
        }
        Ok(())
    }
}

fn is_for_change(mode: LockMode) -> bool {
    matches!(mode, LockMode::NoKeyUpdate | LockMode::Update)
}

/// A transaction that keeps its snapshot must not change a newer version of a row. It would remove that version's index
/// entries, and go on seeing those of the older one.
async fn read_rows(
    ctx: &Context,
    keys: &[Key],
    lock: Option<LockSpec>,
    searched_at: Option<Timestamp>,
) -> SqlResult<Vec<Option<Bytes>>> {
    ctx.yield_if_due().await?;
    if let (None, Some(at)) = (lock, searched_at) {
        return Ok(ctx.txn().reads().get_checked_at(ctx.snapshot().with_own_writes(), keys, at).await?);
    }
    if lock.is_some_and(|lock| is_for_change(lock.mode)) && ctx.txn().isolation() != Isolation::ReadCommitted {
        return Ok(ctx.txn().reads().get(ctx.snapshot().with_own_writes(), keys, lock).await?);
    }
    let values = latest::get(ctx, keys, lock).await?;
    // KEY SHARE notices neither a new row nor a new reference, so it may have returned the state of the snapshot.
    if lock.is_some_and(|lock| lock.mode == LockMode::KeyShare) {
        latest::get(ctx, keys, None).await
    } else {
        Ok(values)
    }
}

impl ForeignKey {
    /// 23503 if a child row references one of these former parent keys and no parent has that key now.
    pub async fn check_no_action(&self, ctx: &Context, parent_keys: &[Row]) -> SqlResult<()> {
        if self.descriptor.period {
            return Box::pin(self.check_lost_periods(ctx, parent_keys)).await;
        }
        let children = Children::find(ctx, self, parent_keys).await?;
        if children.candidates.is_empty() {
            return Ok(());
        }
        drop(children);
        // The children of a key that has a parent again are not locked.
        let absent = self.absent_parents(ctx, parent_keys).await?;
        match Children::first_parent(ctx, self, &absent).await? {
            Some(parent) => Err(self.still_referenced(ctx, &absent[parent])),
            None => Ok(()),
        }
    }
}
