//! Finding the rows that reference given parent keys: through an index on the referencing columns if there is a usable
//! one, otherwise by scanning the child table.

use bytes::Bytes;
use expr::{Row, SqlType};
use keyspace::{Key, Span};
use txn::{LockMode, LockSpec, LockWait, ScanSpec, Visible};

use super::foreign_key::{ForeignKey, equal_value};
use crate::hash_key::{KeyMap, has_null};
use crate::row_format::{IndexFormat, decode_row};
use crate::{BATCH_ROWS, Context};
use catalog::IndexState;
use catalog::SqlResult;

/// A row of the child table.
pub(super) struct Child {
    pub row: Row,
    /// The position of the parent key that it references, in the list that was searched for.
    pub parent: usize,
}

/// The current rows that reference one of `parent_keys`. With `lock` they are locked for update.
pub(super) async fn find(ctx: &Context, key: &ForeignKey, parent_keys: &[Row], lock: bool) -> SqlResult<Vec<Child>> {
    let format = &key.child.format;
    let layout = format.row_layout()?;
    let mut wanted: KeyMap<usize> = KeyMap::new(ctx, key.parent.types.iter().copied());
    let mut distinct = Vec::with_capacity(parent_keys.len());
    for (position, values) in parent_keys.iter().enumerate() {
        if wanted.entry(values, || Ok(position))?.1 {
            distinct.push(values);
        }
    }
    let mut as_child = |row_key: &Key, value: &Bytes| -> SqlResult<Option<Child>> {
        let row = decode_row(&layout, row_key, value)?;
        let reference = Some(key.child.values(&row)).filter(|values| !has_null(values));
        let parent_key = reference.and_then(|reference| key.parent_key(ctx, &reference));
        let parent = parent_key.and_then(|values| wanted.get(&values).copied());
        Ok(parent.map(|parent| Child { row, parent }))
    };
    let mut candidates = Vec::new();
    match usable_index(key) {
        Some((index, order)) => {
            let locator = format.locator(index)?;
            for values in distinct {
                let child_value =
                    |at: &usize| equal_value(ctx, &values[*at], key.parent.types[*at], key.child.types[*at]);
                let Some(leading) = order.iter().map(child_value).collect::<Option<Row>>() else { continue };
                for prefix in index.prefixes_of(&leading)? {
                    scan_current(ctx, Span::prefix(prefix.into()), |entry, value| {
                        candidates.push(locator.row_key(entry, value)?);
                        Ok(())
                    })
                    .await?;
                }
            }
        }
        None if distinct.is_empty() => {}
        None => {
            scan_current(ctx, format.primary().span(), |row_key, value| {
                candidates.extend(as_child(row_key, value)?.map(|_| row_key.clone()));
                Ok(())
            })
            .await?;
        }
    }
    let wait = LockWait::Block { timeout: None };
    let lock = lock.then_some(LockSpec { mode: LockMode::Update, wait, absent_too: false });
    let mut children = Vec::with_capacity(candidates.len());
    for row_keys in candidates.chunks(BATCH_ROWS) {
        ctx.breathe().await?;
        let values = ctx.txn().get_many(row_keys, lock, Visible::Everything, true).await?;
        for (row_key, value) in row_keys.iter().zip(values) {
            // The row may have changed while its lock was awaited.
            if let Some(value) = value {
                children.extend(as_child(row_key, &value)?);
            }
        }
    }
    Ok(children)
}

/// An index that begins with the referencing columns, and the position in the foreign key of each of those columns.
fn usable_index(key: &ForeignKey) -> Option<(&IndexFormat, Vec<usize>)> {
    if key.child.types.iter().zip(&key.parent.types).any(|(child, parent)| merges_values(*child, *parent)) {
        return None;
    }
    let (format, columns) = (&key.child.format, &key.child.columns);
    let is_public =
        |index: &&IndexFormat| format.table.index(index.id).is_some_and(|index| index.state == IndexState::Public);
    format.indexes.iter().filter(is_public).find_map(|index| {
        let leading = index.key.get(..columns.len())?;
        let order = leading.iter().map(|(_, column)| columns.iter().position(|own| own == column));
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

/// Visits the latest committed entries of a span, with the transaction's own writes.
async fn scan_current(
    ctx: &Context,
    span: Span,
    mut visit: impl FnMut(&Key, &Bytes) -> SqlResult<()>,
) -> SqlResult<()> {
    let visible = Visible::Everything;
    let spec = ScanSpec { span, reverse: false, rows_max: 0, program: None, lock: None, visible, untracked: true };
    let mut scan = ctx.txn().scan(spec);
    loop {
        ctx.breathe().await?;
        let page = scan.next_page().await?;
        if page.is_empty() {
            return Ok(());
        }
        page.iter().try_for_each(|entry| visit(&entry.key, &entry.value))?;
    }
}
