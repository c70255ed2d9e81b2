//! Finds the few bytes of COPY data that have a meaning.

/// The compiler tests this many bytes with one instruction.
const LANES: usize = 16;

/// The length of the longest prefix without a special byte. `is_special` should have no branches.
#[inline]
pub(crate) fn ordinary_prefix(bytes: &[u8], is_special: impl Fn(u8) -> bool) -> usize {
    let Some(last) = bytes.last_chunk::<LANES>() else {
        return bytes.iter().take_while(|byte| !is_special(**byte)).count();
    };
    let ordinary_in = |chunk: &[u8; LANES]| {
        let mut marks = [0; LANES];
        marks.iter_mut().zip(chunk).for_each(|(mark, byte)| *mark = u8::from(is_special(*byte)).wrapping_neg());
        u128::from_le_bytes(marks).trailing_zeros() as usize / 8
    };
    for (number, chunk) in bytes.as_chunks::<LANES>().0.iter().enumerate() {
        let ordinary = ordinary_in(chunk);
        if ordinary < LANES {
            return number * LANES + ordinary;
        }
    }
    // The last chunk may overlap bytes that are known to be ordinary.
    bytes.len() - LANES + ordinary_in(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_special_byte_is_found_at_each_position() {
        for len in 0..4 * LANES {
            for first in 0..=len {
                let bytes: Vec<u8> = (0..len).map(|at| u8::from(at == first || at == first + 2)).collect();
                assert_eq!(ordinary_prefix(&bytes, |byte| byte == 1), first);
            }
        }
    }
}
