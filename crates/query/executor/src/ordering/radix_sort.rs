//! A stable sort of entries by their abbreviations alone, one byte after another from the least significant.

use sqlstate::SqlResult;

use crate::context::Context;

/// The number of entries that are moved between two checks for cancellation.
const MOVED_PER_CHECK: usize = 1 << 16;

/// It skips the bytes in which all abbreviations agree, so small integers need only two or three passes.
pub async fn sorted(ctx: &Context, mut entries: Vec<(u64, usize)>) -> SqlResult<Vec<(u64, usize)>> {
    if entries.is_sorted_by_key(|entry| entry.0) {
        return Ok(entries);
    }
    let differing = entries.iter().fold(0, |bits, entry| bits | (entry.0 ^ entries[0].0));
    let mut moved = vec![(0, 0); entries.len()];
    for shift in (0..u64::BITS).step_by(8) {
        if byte_at(differing, shift) == 0 {
            continue;
        }
        let mut positions = first_positions(&entries, shift);
        for chunk in entries.chunks(MOVED_PER_CHECK) {
            ctx.yield_if_due().await?;
            for entry in chunk {
                let position = &mut positions[byte_at(entry.0, shift)];
                moved[*position] = *entry;
                *position += 1;
            }
        }
        std::mem::swap(&mut entries, &mut moved);
    }
    Ok(entries)
}

/// For each value of a byte, the number of entries that have a smaller one.
fn first_positions(entries: &[(u64, usize)], shift: u32) -> [usize; 256] {
    let (mut positions, mut before) = ([0; 256], 0);
    entries.iter().for_each(|entry| positions[byte_at(entry.0, shift)] += 1);
    for position in &mut positions {
        before += std::mem::replace(position, before);
    }
    positions
}

fn byte_at(word: u64, shift: u32) -> usize {
    usize::from((word >> shift) as u8)
}
