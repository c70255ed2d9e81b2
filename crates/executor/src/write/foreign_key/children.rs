//! Finding the rows that reference given parent keys: through an index on the referencing columns if there is a usable
//! one, otherwise by scanning the child table.

use catalog::{IndexState, SqlResult};
use expr::keys::KeyColumn;
use expr::{Row, SqlType};
use keyspace::{Key, Span};
use txn::LockMode;

use super::key::{ForeignKey, equal_value};
use crate::hash_key::{KeyMap, has_null};
use crate::row_format::{IndexFormat, decode_row};
use crate::write::latest::{self, row_lock};
use crate::{BATCH_ROWS, Context};

/// A row of the child table.
pub(super) struct Child {
    pub row: Row,
    pub row_key: Key,
    /// The position of the parent key that it references, in the list that was searched for.
    pub parent: usize,
}

/// The latest rows that reference one of `parent_keys`. With `lock` they are locked for update.
pub(super) async fn find(ctx: &Context, key: &ForeignKey, parent_keys: &[Row], lock: bool) -> SqlResult<Vec<Child>> {
    let mut children = Vec::new();
    if parent_keys.is_empty() {
        return Ok(children);
    }
    let format = &key.child.format;
    let mut wanted: KeyMap<usize> = KeyMap::new(ctx, key.parent.types.iter().copied());
    let mut distinct = Vec::with_capacity(parent_keys.len());
    for (position, values) in parent_keys.iter().enumerate() {
        if wanted.entry(values, || Ok(position))?.1 {
            distinct.push(values);
        }
    }
    let mut parent_of = |row: &Row| {
        let reference = Some(key.child.values(row)).filter(|values| !has_null(values))?;
        wanted.get(&key.parent_key(ctx, &reference)?).copied()
    };
    let mut candidates = Vec::new();
    if let Some((index, order)) = usable_index(key) {
        candidates = look_up(ctx, key, index, &order, distinct).await?;
    } else {
        let layout = format.row_layout()?;
        latest::scan(ctx, latest::scan_spec(ctx, format.primary().span()), |row_key, value| {
            candidates.extend(parent_of(&decode_row(layout, row_key, value)?).map(|_| row_key.clone()));
            Ok(())
        })
        .await?;
    }
    for row_keys in candidates.chunks(BATCH_ROWS) {
        // A row may have changed while its lock was awaited, so its reference is compared again.
        let rows = latest::rows(ctx, format, row_keys, lock.then_some(row_lock(LockMode::Update))).await?;
        children.extend(
            rows.into_iter().filter_map(|(row_key, row)| Some(Child { parent: parent_of(&row)?, row, row_key })),
        );
    }
    Ok(children)
}

/// The primary keys of the rows that `index` has for these parent keys.
async fn look_up(
    ctx: &Context,
    key: &ForeignKey,
    index: &IndexFormat,
    order: &[usize],
    parent_keys: Vec<&Row>,
) -> SqlResult<Vec<Key>> {
    let locator = key.child.format.locator(index)?;
    let mut row_keys = Vec::new();
    for values in parent_keys {
        let child_value = |at: &usize| equal_value(ctx, &values[*at], key.parent.types[*at], key.child.types[*at]);
        let Some(leading) = order.iter().map(child_value).collect::<Option<Row>>() else { continue };
        for prefix in index.prefixes_of(&leading)? {
            let spec = latest::scan_spec(ctx, Span::prefix(prefix.into()));
            latest::scan(ctx, spec, |entry, value| locator.row_key(entry, value).map(|key| row_keys.push(key))).await?;
        }
    }
    Ok(row_keys)
}

/// An index that begins with the referencing columns, and the position in the foreign key of each of those columns.
fn usable_index(key: &ForeignKey) -> Option<(&IndexFormat, Vec<usize>)> {
    if key.child.types.iter().zip(&key.parent.types).any(|(child, parent)| merges_values(*child, *parent)) {
        return None;
    }
    let (format, columns) = (&key.child.format, &key.child.columns);
    let has_all_rows = |index: &&IndexFormat| {
        format.table.index(index.id).is_some_and(|index| index.state == IndexState::Public && index.predicate.is_none())
    };
    format.indexes.iter().filter(has_all_rows).find_map(|index| {
        let leading = index.key.get(..columns.len())?;
        let position = |(part, column): &(KeyColumn, usize)| {
            let at = columns.iter().position(|own| own == column)?;
            // Under a nondeterministic collation, different strings reference the same parent.
            let collation = key.parent.types[at].collation;
            (collation.is_deterministic() || collation == part.ty.collation).then_some(at)
        };
        let order = leading.iter().map(position);
        Some((index, order.collect::<Option<Vec<_>>>()?))
    })
}

/// True if different child values can equal one parent value, so that a single index lookup could miss rows.
fn merges_values(child: SqlType, parent: SqlType) -> bool {
    match parent.base() {
        SqlType::BPCHAR | SqlType::NAME => child.oid != parent.oid,
        SqlType::FLOAT4 | SqlType::FLOAT8 => !matches!(child.base(), SqlType::FLOAT4 | SqlType::FLOAT8 | SqlType::INT2),
        _ => false,
    }
}
