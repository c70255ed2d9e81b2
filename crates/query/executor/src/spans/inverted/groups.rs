//! Finds the groups of an inverted index that a search must read.

use keyspace::Key;
use planner::plan::InvertedTerm;
use sqlstate::SqlResult;
use txn::ScanSpec;

use crate::Context;
use crate::row_format::{IndexFormat, malformed};
use crate::spans::convert::Position;

/// Each group takes a request to find, and has its own posting lists.
const GROUPS_MAX: usize = 2048;

/// The prefixes that the terms follow in the keys. `None` if there are too many.
pub(super) async fn prefixes(
    ctx: &Context,
    index: &IndexFormat,
    term: &InvertedTerm,
) -> SqlResult<Option<Vec<Vec<u8>>>> {
    let Some(column) = index.group_column() else { return Ok(Some(index.shard_prefixes().collect())) };
    if let Some(group) = &term.group {
        let value = ctx.value(group, &[]).await?;
        if value.is_null() {
            return Ok(Some(Vec::new()));
        }
        if let Position::At(value) = Position::of(value, group.ty(), column.ty, &ctx.eval()) {
            return Ok(Some(index.prefixes_of(&[value])?.into_vec()));
        }
    }
    let (mut prefixes, mut unread) = (Vec::new(), index.span());
    while prefixes.len() <= GROUPS_MAX {
        ctx.yield_if_due().await?;
        let first = ScanSpec { rows_max: 1, ..ScanSpec::new(ctx.snapshot(), unread.clone()) };
        let Some(entry) = ctx.txn().reads().scan_many(vec![first]).await?.into_iter().flatten().next() else {
            return Ok(Some(prefixes));
        };
        let prefix = index.group_of(&entry.key).ok_or_else(|| malformed(&entry.key))?;
        unread.start = Key::from(prefix).prefix_end();
        prefixes.push(prefix.to_vec());
    }
    Ok(None)
}
