//! The delta of a source, whose members may differ between the two timestamps.
//!
//! A member that it has at both contributes its changed rows. Any other contributes all its rows: TRUNCATE, a rewrite and a
//! change of the partitions thus look like deletions and insertions.

use std::collections::BTreeMap;

use planner::optimise::incremental::Member;
use sqlstate::{SqlError, SqlResult};

use super::bag::Bag;
use super::reader::{Cursor, Reader, SIGNS};
use super::row_changes::RowChanges;
use crate::Context;

/// The most rows of the members that a source has lost, and of those that it has gained. Beyond it the round fails, because
/// running the whole query needs less memory.
const WHOLE_ROWS_MAX: usize = 100_000;

/// The arrays are for the old and the new timestamp.
pub(super) async fn add_delta(
    readers: &[Reader<'_>; 2],
    members: [&[Member]; 2],
    changes: &RowChanges,
    delta: &mut Bag,
) -> SqlResult<()> {
    let (then, now) = (&readers[0], &readers[1]);
    let (mut unpaired, mut gained) = (BTreeMap::<&str, Vec<&Member>>::new(), Vec::new());
    for old in members[0] {
        unpaired.entry(old.signature.as_str()).or_default().push(old);
    }
    for new in members[1] {
        let Some(old) = unpaired.get_mut(new.signature.as_str()).and_then(Vec::pop) else {
            gained.push(new);
            continue;
        };
        if let (Some(old_read), Some(new_read)) = (&old.read, &new.read) {
            let mut rows = Bag::new(&now.ctx);
            changes.add_versions(&then.ctx, old_read, 0, &mut rows).await?;
            changes.add_versions(&now.ctx, new_read, 1, &mut rows).await?;
            add_mapped(&now.ctx, new, rows, delta).await?;
        }
    }
    let lost: Vec<&Member> = unpaired.into_values().flatten().collect();
    add_whole(then, &lost, SIGNS[0], delta).await?;
    add_whole(now, &gained, SIGNS[1], delta).await
}

async fn add_whole(reader: &Reader<'_>, members: &[&Member], sign: i64, delta: &mut Bag) -> SqlResult<()> {
    let mut count = 0;
    for member in members {
        let mut cursor = Cursor::open(&reader.ctx, reader.circuit.member_rows(member))?;
        while let Some(batch) = cursor.next_rows().await? {
            count += batch.len();
            if count > WHOLE_ROWS_MAX {
                let message = "a large source was added, removed or replaced";
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            let mut rows = Bag::new(&reader.ctx);
            batch.into_iter().try_for_each(|row| rows.add(row, sign))?;
            add_mapped(&reader.ctx, member, rows, delta).await?;
        }
    }
    Ok(())
}

async fn add_mapped(ctx: &Context, member: &Member, mut rows: Bag, delta: &mut Bag) -> SqlResult<()> {
    for mapping in &member.mappings {
        rows = rows.map(ctx, mapping).await?;
    }
    if delta.is_empty() {
        *delta = rows;
        return Ok(());
    }
    delta.add_all(&rows, 1)
}
