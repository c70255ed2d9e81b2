//! Finds the few bytes of COPY data that have a meaning.

/// The compiler tests this many bytes with one instruction.
const LANES: usize = 16;

/// The length of the longest prefix without a special byte. `is_special` should have no branches.
#[inline]
pub(crate) fn ordinary_prefix(bytes: &[u8], is_special: impl Fn(u8) -> bool) -> usize {
    let is_ordinary = |chunk: &&[u8; LANES]| !chunk.iter().fold(false, |found, byte| found | is_special(*byte));
    let skipped = bytes.as_chunks::<LANES>().0.iter().take_while(is_ordinary).count() * LANES;
    skipped + bytes[skipped..].iter().take_while(|byte| !is_special(**byte)).count()
}
