//! Bob Jenkins's hash function lookup3, with PostgreSQL's initial state.

/// Equal integers of any width have the same hash.
pub(crate) fn integer(value: i64, seed: i64) -> i64 {
    let high = (value >> 32) as u32;
    bytes(&(value as u32 ^ if value < 0 { !high } else { high }).to_le_bytes(), seed)
}

pub(crate) fn bytes(bytes: &[u8], seed: i64) -> i64 {
    let mut state = [(0x9e37_79b9_u32 + 3_923_095).wrapping_add(bytes.len() as u32); 3];
    if seed != 0 {
        add(&mut state, &seed.rotate_left(32).to_le_bytes());
        mix(&mut state);
    }
    let (blocks, tail) = bytes.as_chunks::<12>();
    for block in blocks {
        add(&mut state, block);
        mix(&mut state);
    }
    // The lowest byte of the third word stays free.
    let (mut last, (words, rest)) = ([0; 12], tail.split_at(tail.len().min(8)));
    last[..words.len()].copy_from_slice(words);
    last[9..9 + rest.len()].copy_from_slice(rest);
    add(&mut state, &last);
    for (step, rotation) in [14, 11, 25, 16, 4, 14, 24].into_iter().enumerate() {
        let (target, source) = ((step + 2) % 3, state[(step + 1) % 3]);
        state[target] = (state[target] ^ source).wrapping_sub(source.rotate_left(rotation));
    }
    i64::from(state[1]) << 32 | i64::from(state[2])
}

/// Adds up to twelve bytes, as three little-endian words.
fn add(state: &mut [u32; 3], bytes: &[u8]) {
    for (word, bytes) in state.iter_mut().zip(bytes.chunks(4)) {
        *word = word.wrapping_add(bytes.iter().rfold(0, |value, byte| value << 8 | u32::from(*byte)));
    }
}

fn mix(state: &mut [u32; 3]) {
    for (step, rotation) in [4, 6, 8, 16, 19, 4].into_iter().enumerate() {
        let [a, b, c] = [step % 3, (step + 1) % 3, (step + 2) % 3];
        state[a] = state[a].wrapping_sub(state[c]) ^ state[c].rotate_left(rotation);
        state[c] = state[c].wrapping_add(state[b]);
    }
}
