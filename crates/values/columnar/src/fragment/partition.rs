//! The share of a scan's rows that one task of a shuffle reads.
//!
//! All nodes must put equal keys into the same partition, so the hash function is part of the wire format.

use functions::Expr;
use sqlstate::SqlResult;
use types::{Datum, SqlType, keys};

use crate::evaluator::Evaluator;
use crate::hash::SPREAD;
use crate::key_filter::KeyFilter;
use crate::selection::{RowIndex, positions};

/// The rows whose `keys` hash to partition `number` of `count`.
#[derive(Clone, Debug)]
pub struct Partition {
    pub keys: Vec<Expr>,
    pub number: u32,
    pub count: u32,
}

impl Partition {
    pub(super) fn select(&self, eval: Evaluator<'_>) -> SqlResult<Vec<RowIndex>> {
        let keys = eval.project(self.keys.iter())?;
        let (mut hashes, mut buffer) = (vec![0; keys.len], Vec::new());
        for (values, ty) in keys.columns.iter().zip(self.keys.iter().map(Expr::ty)) {
            match KeyFilter::serves(ty).then(|| values.words(keys.len)).flatten().filter(|it| it.nulls.is_none()) {
                Some(words) => hashes.iter_mut().zip(words.values).for_each(|(hash, word)| *hash = mix(*hash, word)),
                None => {
                    for (row, hash) in hashes.iter_mut().enumerate() {
                        *hash = add(*hash, &values.get(row)?, ty, &mut buffer);
                    }
                }
            }
        }
        let is_own = |hash: u64| ((hash >> 32) * u64::from(self.count)) >> 32 == u64::from(self.number);
        Ok(positions(hashes.into_iter().map(is_own)))
    }
}

fn add(hash: u64, value: &Datum, ty: SqlType, buffer: &mut Vec<u8>) -> u64 {
    if KeyFilter::serves(ty) {
        return mix(hash, KeyFilter::word(value).unwrap_or(0));
    }
    buffer.clear();
    keys::put_grouping(buffer, value, ty);
    buffer
        .chunks(8)
        .fold(hash, |hash, bytes| mix(hash, bytes.iter().fold(0, |word, byte| word << 8 | i64::from(*byte))))
}

#[inline]
fn mix(hash: u64, word: i64) -> u64 {
    let product = (hash ^ word.cast_unsigned()).wrapping_mul(SPREAD);
    (product ^ product >> 32).wrapping_mul(SPREAD)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_of_a_key_never_changes() {
        let hash = |value: Datum, ty| add(0, &value, ty, &mut Vec::new());
        assert_eq!(hash(Datum::Int2(-7), SqlType::INT2), hash(Datum::Int8(-7), SqlType::INT8));
        assert_eq!(hash(Datum::Int4(1), SqlType::INT4), 0xab16_9eb8_05b8_c71c);
        assert_eq!(hash(Datum::text("a longer key"), SqlType::TEXT), 0xaecd_c490_af18_3c54);
    }
}
