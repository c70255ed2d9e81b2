//! The shard of an entry in a hash-sharded index.
//!
//! The encoded index key is hashed with 64-bit FNV-1a, and then with MurmurHash3's finalizer, which spreads a difference in
//! the last byte over all bits. The shard is the remainder. **This is a storage format**: a change loses existing rows.
//!
//! The shard is part of the key and not a hidden column, so tools and constraints need not know of it. It costs two
//! bytes for each key, and a seek in every shard for each range scan. Another number of shards needs a new index.

pub fn shard_of(columns: &[u8], shards: u32) -> u32 {
    // The remainder is less than `shards`, so it fits.
    (hash(columns) % u64::from(shards)) as u32
}

pub fn hash(bytes: &[u8]) -> u64 {
    const OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0000_0100_0000_01b3;
    finalize(bytes.iter().fold(OFFSET_BASIS, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(PRIME)))
}

/// `fmix64`
fn finalize(mut hash: u64) -> u64 {
    hash = (hash ^ hash >> 33).wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash = (hash ^ hash >> 33).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^ hash >> 33
}
