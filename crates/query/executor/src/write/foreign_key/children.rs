//! Finding the rows that reference given parent keys: through an index on the referencing columns if there is a usable
//! one, otherwise by scanning the child table.

use std::collections::BTreeSet;

use catalog::{ColumnId, IndexState};
use functions::Expr;
use keyspace::{Key, Span};
use planner::optimise::implies;
use sqlstate::SqlResult;
use txn::LockMode;
use types::keys::KeyColumn;
use types::{Datum, KeyFidelity, Row, SqlType};

use super::key::equal_value;
use crate::hash_key::{KeyMap, has_null};
use crate::row_format::{IndexFormat, decode_row};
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
        let mut children = Children { key, parents, candidates: Spool::default(), next: 0 };
        if !distinct.is_empty() {
            match usable_index(ctx, key) {
                Some((index, order)) => children.look_up(ctx, index, &order, distinct).await?,
                None => children.scan(ctx).await?,
            }
        }
        Ok(children)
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
            let rows = latest::rows(ctx, &self.key.child.format, &row_keys, lock.map(row_lock)).await?;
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
        let reference = Some(self.key.child.values(row)).filter(|values| !has_null(values))?;
        let parent_key = self.key.parent_key(ctx, &reference)?;
        self.parents.get(&self.key.parent.comparable(&parent_key)[..]).copied()
    }

    fn add_candidate(&mut self, ctx: &Context, row_key: &[u8]) -> SqlResult<()> {
        self.candidates.push(ctx, [Datum::Bytea(row_key.into())])
    }

    async fn scan(&mut self, ctx: &Context) -> SqlResult<()> {
        let format = &self.key.child.format;
        let (layout, spec) = (format.row_layout()?, latest::scan_spec(ctx, format.primary().span()));
        latest::scan(ctx, spec, |row_key, value| match self.parent_of(ctx, &decode_row(layout, row_key, value)?) {
            Some(_) => self.add_candidate(ctx, row_key),
            None => Ok(()),
        })
        .await
    }

    async fn look_up(
        &mut self,
        ctx: &Context,
        index: &IndexFormat,
        order: &[usize],
        parent_keys: Vec<&Row>,
    ) -> SqlResult<()> {
        let (key, locator) = (self.key, self.key.child.format.locator(index)?);
        for values in parent_keys {
            let child_value = |at: &usize| equal_value(ctx, &values[*at], key.parent.types[*at], key.child.types[*at]);
            let Some(leading) = order.iter().map(child_value).collect::<Option<Row>>() else { continue };
            for prefix in index.prefixes_of(&leading)? {
                let spec = latest::scan_spec(ctx, Span::prefix(prefix.into()));
                latest::scan(ctx, spec, |entry, value| self.add_candidate(ctx, &locator.row_key(entry, value)?))
                    .await?;
            }
        }
        Ok(())
    }
}

/// An index that begins with the referencing columns, and the position in the foreign key of each of those columns.
fn usable_index<'k>(ctx: &Context, key: &'k ForeignKey) -> Option<(&'k IndexFormat, Vec<usize>)> {
    if key.child.types.iter().zip(&key.parent.types).any(|(child, parent)| merges_values(*child, *parent)) {
        return None;
    }
    let (format, columns) = (&key.child.format, &key.child.columns);
    let is_searchable = |index: &&IndexFormat| {
        format.table.index(index.id).is_some_and(|index| {
            let limits = ctx.shared.catalog.index_limits(&format.table, index);
            let finds_equal = |column: &ColumnId| limits.fidelity(*column) >= KeyFidelity::Equality;
            !limits.is_unreliable && (key.parent.is_bytewise || key.descriptor.columns.iter().all(finds_equal))
        })
    };
    format.indexes.iter().filter(is_searchable).find_map(|index| {
        let leading = index.key.get(..columns.len())?;
        let position = |(part, column): &(KeyColumn, usize)| {
            let at = columns.iter().position(|own| own == column)?;
            // Under a nondeterministic collation, different strings reference the same parent.
            let collation = key.parent.types[at].collation;
            (collation.is_deterministic() || collation == part.ty.collation).then_some(at)
        };
        let order = leading.iter().map(position).collect::<Option<Vec<_>>>()?;
        has_all_children(key, index).then_some((index, order))
    })
}

/// Whether the index has an entry for each row that references a parent. Such a row has no NULL in the referencing columns.
fn has_all_children(key: &ForeignKey, index: &IndexFormat) -> bool {
    let table = &key.child.format.table;
    let Some(index) = table.index(index.id).filter(|index| index.state == IndexState::Public) else { return false };
    let Some(predicate) = &index.predicate else { return true };
    // For a composite value, IS NOT NULL tests the fields.
    let scalars = key.child.columns.iter().zip(&key.child.types).filter(|(_, ty)| !ty.is_row());
    let known: Vec<Expr> = scalars
        .map(|(&index, &ty)| Expr::IsNull { arg: Box::new(Expr::Column { index, ty }), negated: true })
        .collect();
    predicate.over_row(table).is_ok_and(|predicate| implies(&known, &predicate))
}

/// True if different child values can equal one parent value, so that a single index lookup could miss rows.
fn merges_values(child: SqlType, parent: SqlType) -> bool {
    match parent.base() {
        SqlType::BPCHAR | SqlType::NAME => child.oid != parent.oid,
        SqlType::FLOAT4 | SqlType::FLOAT8 => !matches!(child.base(), SqlType::FLOAT4 | SqlType::FLOAT8 | SqlType::INT2),
        _ => false,
    }
}

impl ForeignKey {
    /// 23503 if a child row references one of these former parent keys and no parent has that key now.
    pub async fn check_no_action(&self, ctx: &Context, parent_keys: &[Row]) -> SqlResult<()> {
        let (mut children, mut positions) = (Children::find(ctx, self, parent_keys).await?, BTreeSet::new());
        while let Some(batch) = children.next_batch(ctx, None).await? {
            positions.extend(batch.iter().map(|child| child.parent));
        }
        drop(children);
        let referenced: Vec<Row> = positions.into_iter().map(|position| parent_keys[position].clone()).collect();
        self.require_parents(ctx, &referenced).await
    }
}
