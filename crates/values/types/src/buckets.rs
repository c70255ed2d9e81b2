//! The bucket that a value names, in the tables of a tenant (docs/internals/decisions/0153-tenants.md).
//!
//! **This is a storage format**: a change loses existing rows. An integer and a UUID name their remainder, so that one can be
//! generated for a given bucket. A prime count of buckets keeps ids with a stride from sharing a few of them.

use crate::{Datum, SqlType, lookup3};

/// Whether the values of this type name buckets. Equal ones must name the same, so a collation must be deterministic.
pub fn supports(ty: SqlType) -> bool {
    match ty.base() {
        SqlType::INT2 | SqlType::INT4 | SqlType::INT8 | SqlType::UUID => true,
        SqlType::TEXT | SqlType::VARCHAR => ty.collation.is_deterministic(),
        _ => false,
    }
}

/// The bucket among `count` of a value of a [supported](supports) type. That of NULL is 0.
#[inline]
pub fn of(value: &Datum, count: u32) -> u32 {
    let number = match value {
        Datum::Int2(number) => i64::from(*number),
        Datum::Int4(number) => i64::from(*number),
        Datum::Int8(number) => *number,
        Datum::Uuid(bytes) => return (u128::from_be_bytes(*bytes) % u128::from(count)) as u32,
        Datum::Text(text) => lookup3::bytes(text.as_bytes(), 0),
        _ => 0,
    };
    number.rem_euclid(i64::from(count)) as u32
}

/// A short hash that stands for an encoded value where the value itself must not be kept.
pub fn fingerprint(encoded: &[u8]) -> [u8; 4] {
    (lookup3::bytes(encoded, 1) as u32).to_be_bytes()
}

/// The greatest integer up to `last` that names the bucket.
pub fn integer_in(last: i64, bucket: u32, count: u32) -> i64 {
    last - i64::from((of(&Datum::Int8(last), count) + count - bucket) % count)
}

/// A UUID that names the bucket, and that differs from `uuid` only in its last 32 bits.
pub fn uuid_in(uuid: [u8; 16], bucket: u32, count: u32) -> [u8; 16] {
    let bits = u128::from_be_bytes(uuid);
    let (high, low) = (bits >> 32 << 32, bits as u32);
    let offset = (bucket + count - (high % u128::from(count)) as u32) % count;
    (high + u128::from(low % (u32::MAX / count) * count + offset)).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_buckets_of_known_values_never_change() {
        let uuid = Datum::Uuid(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef_u128.to_be_bytes());
        let values = [Datum::Null, Datum::Int2(252), Datum::Int4(252), Datum::Int8(-1), uuid, Datum::text("acme")];
        assert_eq!(values.map(|value| of(&value, 251)), [0, 1, 1, 250, 19, 180]);
    }

    proptest! {
        #[test]
        fn generated_values_name_their_bucket(last in 0..i64::MAX, uuid: [u8; 16], count in 2..32_000_u32, choice: u32) {
            let bucket = choice % count;
            let (integer, changed) = (integer_in(last, bucket, count), uuid_in(uuid, bucket, count));
            prop_assert_eq!([of(&Datum::Int8(integer), count), of(&Datum::Uuid(changed), count)], [bucket; 2]);
            prop_assert!((0..i64::from(count)).contains(&(last - integer)));
            prop_assert_eq!(&changed[..12], &uuid[..12]);
        }
    }
}
