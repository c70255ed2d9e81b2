//! The functions of PostgreSQL's hash operator classes, such as `hashtext`.

use sqlstate::SqlResult;
use types::convert::FromDatum;
use types::{Datum, hash};

use crate::native::{Call, Table};

/// Each name gives the 32-bit hash, and with the suffix the 64-bit hash under a seed.
macro_rules! hashes {
    ($suffix:literal: $($name:literal)+) => {
        &[$(($name, standard), (concat!($name, $suffix), extended)),+]
    };
}

pub(super) const FUNCTIONS: &[Table] = &[
    hashes!("extended": "hashint2" "hashint4" "hashint8" "hashoid" "hashtid" "hashfloat4" "hashfloat8" "hashoidvector"),
    hashes!("extended": "hashchar" "hashname" "hashtext" "hashbpchar" "hashenum" "hashinet" "hashmacaddr" "hashmacaddr8"),
    hashes!("_extended": "hash_numeric" "hash_array" "hash_record" "hash_range" "hash_multirange" "hash_aclitem"),
    hashes!("_extended": "time_hash" "timetz_hash" "timestamp_hash" "interval_hash" "uuid_hash" "pg_lsn_hash"),
    hashes!("_extended": "jsonb_hash" "citext_hash" "hstore_hash"),
];

fn standard(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    Ok(Datum::Int4(hash::value(args[0], call.arg_type(0), 0)? as i32))
}

fn extended(call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    hash::value(args[0], call.arg_type(0), i64::from_datum(args[1])?).map(Datum::Int8)
}
