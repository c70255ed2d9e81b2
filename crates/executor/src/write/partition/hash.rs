//! PostgreSQL's hash of a partition key.
//!
//! A dump loads each hash partition directly, so rows must be assigned exactly as PostgreSQL assigns them. Its function is
//! a variant of Bob Jenkins's lookup3 (`hash_bytes_extended`, little-endian).

use catalog::{SqlError, SqlResult};
use expr::{Datum, SqlType};

/// `HASH_PARTITION_SEED`.
const SEED: u64 = 0x7a5b_2236_7996_dcfd;

/// Whether a hash partition key may have this type.
pub fn supports_hash_partitioning(ty: SqlType) -> bool {
    use SqlType as T;
    let integers = [T::BOOL, T::INT2, T::INT4, T::INT8, T::OID, T::DATE, T::TIME, T::TIMESTAMP, T::TIMESTAMPTZ];
    integers.contains(&ty.base()) || [T::TEXT, T::VARCHAR, T::BPCHAR, T::NAME, T::BYTEA, T::UUID].contains(&ty.base())
}

/// `compute_partition_hash_value`. NULLs do not contribute.
pub(crate) fn partition_hash<'a>(parts: impl Iterator<Item = (&'a Datum, SqlType)>) -> SqlResult<u64> {
    parts.filter(|(value, _)| !value.is_null()).try_fold(0, |combined: u64, (value, ty)| {
        let hash = hash_value(value, ty)?.wrapping_add(0x49a0_f4dd_15e5_a8e3);
        Ok(combined ^ hash.wrapping_add(combined << 54).wrapping_add(combined >> 7))
    })
}

fn hash_value(value: &Datum, ty: SqlType) -> SqlResult<u64> {
    let word = match value {
        Datum::Bool(value) => u32::from(*value),
        Datum::Int2(value) => i32::from(*value) as u32,
        Datum::Int4(value) | Datum::Date(value) => *value as u32,
        Datum::Oid(value) => *value,
        Datum::Int8(value) | Datum::Time(value) | Datum::Timestamp(value) | Datum::TimestampTz(value) => {
            let high = (value >> 32) as u32;
            *value as u32 ^ if *value >= 0 { high } else { !high }
        }
        Datum::Text(text) if ty.base() == SqlType::BPCHAR => {
            return Ok(hash_bytes(text.trim_end_matches(' ').as_bytes()));
        }
        Datum::Text(text) => return Ok(hash_bytes(text.as_bytes())),
        Datum::Bytea(bytes) => return Ok(hash_bytes(bytes)),
        Datum::Uuid(bytes) => return Ok(hash_bytes(bytes)),
        _ => return Err(SqlError::not_supported(format!("hash partitioning by type {ty}"))),
    };
    Ok(hash_bytes(&word.to_le_bytes()))
}

fn hash_bytes(bytes: &[u8]) -> u64 {
    let mut state = State([(0x9e37_79b9_u32 + 3_923_095).wrapping_add(bytes.len() as u32); 3]);
    state.add([(SEED >> 32) as u32, SEED as u32, 0]);
    state.mix();
    let mut blocks = bytes.chunks_exact(12);
    for block in &mut blocks {
        state.add(words(block));
        state.mix();
    }
    let [a, b, c] = words(blocks.remainder());
    state.add([a, b, c << 8]);
    state.finish()
}

/// Up to 12 bytes, padded with zeros.
fn words(block: &[u8]) -> [u32; 3] {
    let mut words = [0; 3];
    for (at, byte) in block.iter().enumerate() {
        words[at / 4] |= u32::from(*byte) << (8 * (at % 4));
    }
    words
}

struct State([u32; 3]);

impl State {
    fn add(&mut self, words: [u32; 3]) {
        self.0.iter_mut().zip(words).for_each(|(state, word)| *state = state.wrapping_add(word));
    }

    fn mix(&mut self) {
        let words = &mut self.0;
        for (step, rotation) in [4, 6, 8, 16, 19, 4].into_iter().enumerate() {
            let (a, b, c) = (step % 3, (step + 1) % 3, (step + 2) % 3);
            words[a] = words[a].wrapping_sub(words[c]) ^ words[c].rotate_left(rotation);
            words[c] = words[c].wrapping_add(words[b]);
        }
    }

    fn finish(self) -> u64 {
        let mut words = self.0;
        for (step, rotation) in [14, 11, 25, 16, 4, 14, 24].into_iter().enumerate() {
            let (source, target) = ((step + 1) % 3, (step + 2) % 3);
            words[target] = (words[target] ^ words[source]).wrapping_sub(words[source].rotate_left(rotation));
        }
        u64::from(words[1]) << 32 | u64::from(words[2])
    }
}
