//! Finds the rows that reference given parent keys, in the part of the child table that [`super::access`] chooses.

use std::collections::BTreeSet;

use bytes::Bytes;
use keyspace::{Key, Span};
use sqlstate::SqlResult;
use txn::{LockMode, ScanSpec};
use types::references::has_references;
use types::rows::{WHOLE_ROW, take_tuple};
use types::{Datum, Row};

use super::access::ChildAccess;
use crate::hash_key::{KeyMap, has_null};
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
    /// Encoded primary keys, and the first that has not been read.
    candidates: Spool,
    next: usize,
    /// The position of a further column that the caller reads.
    period: Option<usize>,
}

impl<'k> Children<'k> {
    pub async fn find(ctx: &Context, key: &'k ForeignKey, parent_keys: &[Row]) -> SqlResult<Children<'k>> {
        let mut parents: KeyMap<usize> = KeyMap::new(ctx, key.parent.types.iter().copied());
        let mut distinct = Vec::with_capacity(parent_keys.len());
        for (position, values) in parent_keys.iter().enumerate() {
            if parents.entry(&key.parent.comparable(values)[..], || Ok(position))?.1 {
                distinct.push(values);
            }
        }
        let mut children = Children { key, parents, candidates: Spool::default(), next: 0, period: None };
        if !distinct.is_empty() {
            children.search(ctx, &distinct).await?;
        }
        Ok(children)
    }

    pub fn with_period(self, position: usize) -> Children<'k> {
        Children { period: Some(position), ..self }
    }

    /// The position of a parent key that a row references.
    pub async fn first_parent(ctx: &Context, key: &ForeignKey, parent_keys: &[Row]) -> SqlResult<Option<usize>> {
        if parent_keys.is_empty() {
            return Ok(None);
        }
        let first = Children::find(ctx, key, parent_keys).await?.next_batch(ctx, None).await?;
        Ok(first.map(|children| children[0].parent))
    }

    /// A batch is never empty.
    pub async fn next_batch(&mut self, ctx: &Context, lock: Option<LockMode>) -> SqlResult<Option<Vec<Child>>> {
        while let Some(candidates) = self.candidates.batch_at(&mut self.next)? {
            let row_key = |candidate: &[Datum]| match candidate {
                [Datum::Bytea(key)] => Key::from(&key[..]),
                _ => unreachable!("a candidate is one key"),
            };
            let row_keys: Vec<Key> = candidates.iter().map(row_key).collect();
            // Rows are locked in order to be changed, and that needs all their values.
            let (columns, period) = (&self.key.child, self.period);
            let is_wanted =
                |position: usize| lock.is_some() || columns.columns.contains(&position) || period == Some(position);
            let rows = latest::rows(ctx, &columns.format, &row_keys, lock.map(row_lock), &is_wanted).await?;
            // A row may have changed while its lock was awaited, so its reference is compared again.
            let child = |(_, row)| Some(Child { parent: self.parent_of(ctx, &row)?, row });
            let children: Vec<Child> = rows.into_iter().filter_map(child).collect();
            if !children.is_empty() {
                return Ok(Some(children));
            }
        }
        Ok(None)
    }

    fn parent_of(&mut self, ctx: &Context, row: &Row) -> Option<usize> {
        self.referenced_by(ctx, &self.key.child.values(row))
    }

    fn referenced_by(&mut self, ctx: &Context, reference: &[Datum]) -> Option<usize> {
        let parent_key = self.key.parent_key(ctx, Some(reference).filter(|values| !has_null(values))?)?;
        self.parents.get(&self.key.parent.comparable(&parent_key)[..]).copied()
    }

    fn add_candidate(&mut self, ctx: &Context, row_key: &[u8]) -> SqlResult<()> {
        self.candidates.push(ctx, [Datum::Bytea(row_key.into())])
    }

    async fn search(&mut self, ctx: &Context, parent_keys: &[&Row]) -> SqlResult<()> {
        let access = ChildAccess::choose(ctx, self.key);
        let program = access.program(ctx, parent_keys).await?;
        let spec = ScanSpec { program: program.clone(), ..latest::scan_spec(ctx, Span::default()) };
        let mut scans = SpanScans::new(spec, Vec::new());
        scans.extend(access.spans(ctx, parent_keys)?);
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
            let mut rows = latest::rows(ctx, format, &row_keys, None, &|at| wanted.contains(&at)).await?;
            rows.retain(|(_, row)| self.parent_of(ctx, row).is_some());
            return rows.iter().try_for_each(|(row_key, _)| self.add_candidate(ctx, row_key));
        }
        for entry @ (key, value) in page {
            let reference = match is_pushed {
                true => take_tuple(value, columns.layout.width).map_err(|_| malformed(key))?,
                false => decode_row(&columns.layout, key, value)?,
            };
            if self.referenced_by(ctx, &reference).is_some() {
                self.add_candidate(ctx, &row_key(entry)?)?;
            }
        }
        Ok(())
    }
}

impl ForeignKey {
    /// 23503 if a child row references one of these former parent keys and no parent has that key now.
    pub async fn check_no_action(&self, ctx: &Context, parent_keys: &[Row]) -> SqlResult<()> {
        if self.descriptor.period {
            return Box::pin(self.check_lost_periods(ctx, parent_keys)).await;
        }
        let (mut children, mut positions) = (Children::find(ctx, self, parent_keys).await?, BTreeSet::new());
        while let Some(batch) = children.next_batch(ctx, None).await? {
            positions.extend(batch.iter().map(|child| child.parent));
        }
        drop(children);
        let referenced: Vec<Row> = positions.into_iter().map(|position| parent_keys[position].clone()).collect();
        self.require_parents(ctx, &referenced).await
    }
}
