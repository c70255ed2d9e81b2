//! Foreign keys with a PERIOD. The parent rows that equal a reference in the other columns must together cover its period.
//!
//! Rows on both sides are found by those other columns, with the search for children. The parents that overlap a new
//! reference are locked FOR SHARE. KEY SHARE would not stop an update of the period, which is in no unique index.

use std::collections::BTreeMap;

use catalog::{ColumnId, ForeignKeyDescriptor, Table};
use keyspace::Key;
use sqlstate::SqlResult;
use txn::LockMode;
use types::modules::range::{Ranges, Span};
use types::{Datum, Row};

use super::children::{Child, Children};
use super::parents::ParentRead;
use crate::Context;
use crate::hash_key::KeyMap;
use crate::write::change::differ;
use crate::write::latest::{self, row_lock};
use crate::write::plan::{ForeignKey, missing, position_of};

/// Parent keys, grouped by the columns before the period.
#[derive(Default)]
struct Groups<'k> {
    prefixes: Vec<Row>,
    /// The keys with each prefix.
    keys: Vec<Vec<&'k Row>>,
    /// The group of each key, in the order in which they were given.
    of_key: Vec<usize>,
}

impl<'k> Groups<'k> {
    fn new(ctx: &Context, key: &ForeignKey, keys: Vec<&'k Row>) -> SqlResult<Groups<'k>> {
        let width = key.parent.types.len() - 1;
        let mut known: KeyMap<usize> = KeyMap::new(ctx, key.parent.types[..width].iter().copied());
        let mut groups = Groups::default();
        for key in keys {
            let next = groups.prefixes.len();
            let group = *known.entry(&key[..width], || Ok(next))?.0;
            if group == next {
                groups.prefixes.push(key[..width].to_vec());
                groups.keys.push(Vec::new());
            }
            groups.keys[group].push(key);
            groups.of_key.push(group);
        }
        Ok(groups)
    }

    /// A key of the group whose period overlaps this one.
    fn overlapping(&self, group: usize, period: &Datum) -> Option<&'k Row> {
        let overlaps = |a: &Span| spans_of(period).iter().any(|b| a.lower < b.upper && b.lower < a.upper);
        self.keys[group].iter().copied().find(|key| spans_of(period_of(key)).iter().any(overlaps))
    }
}

impl ForeignKey {
    /// For each parent key, whether parent rows cover it. Nothing covers `None` or an empty period.
    pub(super) async fn are_covered(
        &self,
        ctx: &Context,
        keys: &[Option<Row>],
        read: ParentRead,
    ) -> SqlResult<Vec<bool>> {
        let groups = Groups::new(ctx, self, keys.iter().flatten().collect())?;
        let covered = loop {
            if let Some(covered) = self.parent_periods(ctx, &groups, read).await? {
                break covered;
            }
        };
        let mut of_key = groups.of_key.iter();
        let mut is_covered = |key: &Row| {
            let (Some(group), wanted) = (of_key.next(), spans_of(period_of(key))) else { return false };
            let is_within = |span: &Span| {
                covered[*group]
                    .span_above(&span.lower)
                    .is_some_and(|it| it.lower <= span.lower && span.upper <= it.upper)
            };
            !wanted.is_empty() && wanted.iter().all(is_within)
        };
        Ok(keys.iter().map(|key| key.as_ref().is_some_and(&mut is_covered)).collect())
    }

    /// For each group, the union of the parents' periods that overlap its keys. `None` if a parent changed before it was
    /// locked, since its writer may have given the period to a new row.
    async fn parent_periods(
        &self,
        ctx: &Context,
        groups: &Groups<'_>,
        read: ParentRead,
    ) -> SqlResult<Option<Vec<Ranges>>> {
        let mut spans: Vec<Vec<Span>> = vec![Vec::new(); groups.prefixes.len()];
        for table in ctx.shared.catalog.partition_tree(&self.parent.table) {
            if !table.stores_rows() {
                continue;
            }
            let (search, period) = self.search_in(ctx, table, &self.parent.ids_in(table))?;
            let compared = [&search.child.columns[..], &[period]].concat();
            let mut parents = Children::find(ctx, &search, &groups.prefixes).await?.with_period(period);
            while let Some(batch) = parents.next_batch(ctx, None).await? {
                let mut needed: BTreeMap<Key, Row> = BTreeMap::new();
                for Child { row, parent: group } in batch {
                    if groups.overlapping(group, &row[period]).is_some() {
                        spans[group].extend_from_slice(spans_of(&row[period]));
                        needed.insert(search.child.format.primary().key_of(&row)?, row);
                    }
                }
                if matches!(read, ParentRead::Locked) {
                    let row_keys: Vec<Key> = needed.keys().cloned().collect();
                    let lock = Some(row_lock(LockMode::Share));
                    let locked =
                        latest::rows(ctx, &search.child.format, &row_keys, lock, &|at| compared.contains(&at)).await?;
                    if locked.len() < needed.len()
                        || locked.iter().any(|(key, row)| differ(&needed[key], row, &compared))
                    {
                        return Ok(None);
                    }
                }
            }
        }
        let ty = *self.parent.types.last().ok_or_else(|| missing("column"))?;
        Ok(Some(spans.into_iter().map(|spans| Ranges::new(ty, spans)).collect()))
    }

    /// 23503 if a child row overlaps one of these former parent keys, and is no longer covered.
    pub(super) async fn check_lost_periods(&self, ctx: &Context, parent_keys: &[Row]) -> SqlResult<()> {
        let groups = Groups::new(ctx, self, parent_keys.iter().collect())?;
        let (search, period) = self.search_in(ctx, self.child.table(), &self.descriptor.columns)?;
        let mut children = Children::find(ctx, &search, &groups.prefixes).await?.with_period(period);
        while let Some(batch) = children.next_batch(ctx, None).await? {
            let (mut lost, mut wanted) = (Vec::new(), Vec::new());
            for Child { row, parent: group } in batch {
                if let Some(key) = groups.overlapping(group, &row[period]) {
                    lost.push(key);
                    wanted.push(self.parent_key(ctx, &self.child.values(&row)).await?);
                }
            }
            let covered =
                self.declared.as_deref().unwrap_or(self).are_covered(ctx, &wanted, ParentRead::Locked).await?;
            if let Some(position) = covered.iter().position(|is_covered| !is_covered) {
                return Err(self.still_referenced(ctx, lost[position]));
            }
        }
        Ok(())
    }

    /// A key without the period whose children are the rows of `table`, and the position of the period in those rows.
    fn search_in(&self, ctx: &Context, table: &Table, columns: &[ColumnId]) -> SqlResult<(ForeignKey, usize)> {
        let (period, others) = columns.split_last().ok_or_else(|| missing("column"))?;
        let key = &self.descriptor;
        let referenced = key.target_columns[..others.len()].to_vec();
        let plain = ForeignKeyDescriptor::new(key.oid, &key.name, others.to_vec(), key.target, referenced);
        Ok((ForeignKey::new(ctx, table, &plain)?, position_of(table, *period)?))
    }
}

fn period_of(key: &[Datum]) -> &Datum {
    key.last().expect("a temporal key ends with its period")
}

fn spans_of(period: &Datum) -> &[Span] {
    period.downcast::<Ranges>().map_or(&[], |ranges| &ranges.spans)
}
