//! The hash functions of PostgreSQL's hash indexes. Applications use them to derive advisory lock keys and shard numbers, so
//! the results are the same as there: Bob Jenkins's lookup3 with PostgreSQL's initial state, on a little-endian machine.

use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("hashtext", |text: &str| hash(text.as_bytes(), 0) as i32),
    scalar!("hashname", |text: &str| hash(text.as_bytes(), 0) as i32),
    scalar!("hashbpchar", |text: &str| hash(text.trim_end_matches(' ').as_bytes(), 0) as i32),
    scalar!("hashtextextended", |text: &str, seed: i64| hash(text.as_bytes(), seed)),
    scalar!("hashint2", |value: i64| hash_integer(value, 0) as i32),
    scalar!("hashint4", |value: i64| hash_integer(value, 0) as i32),
    scalar!("hashint8", |value: i64| hash_integer(value, 0) as i32),
    scalar!("hashint2extended", |value: i64, seed: i64| hash_integer(value, seed)),
    scalar!("hashint4extended", |value: i64, seed: i64| hash_integer(value, seed)),
    scalar!("hashint8extended", |value: i64, seed: i64| hash_integer(value, seed)),
    scalar!("uuid_hash", |uuid: [u8; 16]| hash(&uuid, 0) as i32),
    scalar!("uuid_hash_extended", |uuid: [u8; 16], seed: i64| hash(&uuid, seed)),
]];

/// Equal integers of any width have the same hash.
fn hash_integer(value: i64, seed: i64) -> i64 {
    let high = (value >> 32) as u32;
    hash(&(value as u32 ^ if value < 0 { !high } else { high }).to_le_bytes(), seed)
}

/// The low half is the 32-bit hash.
fn hash(bytes: &[u8], seed: i64) -> i64 {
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
    let (words, rest) = tail.split_at(tail.len().min(8));
    add(&mut state, &[words, &[0], rest].concat());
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
