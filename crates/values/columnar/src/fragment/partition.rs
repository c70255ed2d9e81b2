//! The share of a scan's rows that one task of a shuffle reads.
//!
//! All nodes must put equal keys into the same partition, so the hash function is part of the wire format.

use functions::Expr;
use sqlstate::SqlResult;
use types::{Datum, SqlType, keys};

use super::key_filter::{KeyFilter, SPREAD};
use crate::{Evaluator, RowIndex, Vector};

/// About so many bytes of a key's values are computed at once.
const KEY_BYTES_MAX: usize = 8 << 20;

/// The rows whose `keys` hash to partition `number` of `count`.
#[derive(Clone, Debug)]
pub struct Partition {
    pub keys: Vec<Expr>,
    pub number: u32,
    pub count: u32,
}

impl Partition {
    pub(super) fn select(&self, eval: Evaluator<'_>, rows: &[RowIndex]) -> SqlResult<Vec<RowIndex>> {
        let (mut hashes, mut buffer) = (vec![0; rows.len()], Vec::new());
        for key in &self.keys {
            let (ty, mut done) = (key.ty(), 0);
            while done < rows.len() {
                let (values, count) = eval.leading_values(key, &rows[done..], KEY_BYTES_MAX)?;
                let own = hashes[done..][..count].iter_mut();
                match values {
                    Vector::Words(words) if words.nulls.is_none() && KeyFilter::serves(ty) => {
                        own.zip(words.values).for_each(|(hash, word)| *hash = mix(*hash, word));
                    }
                    _ => own.enumerate().for_each(|(row, hash)| *hash = add(*hash, &values.get(row), ty, &mut buffer)),
                }
                done += count;
            }
        }
        let is_own = |hash: u64| ((hash >> 32) * u64::from(self.count)) >> 32 == u64::from(self.number);
        Ok(rows.iter().zip(hashes).filter_map(|(row, hash)| is_own(hash).then_some(*row)).collect())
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
