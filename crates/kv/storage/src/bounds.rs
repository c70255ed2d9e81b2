//! Converts bounds of keys to bounds of stored entries, whose keys have an eight-byte suffix.
//!
//! An entry of key `k` is `k ++ suffix`. A bound that is a key, a prefix or the end of a prefix needs no change. But
//! the entries of `k` sort on both sides of its successor `k ++ 00`. So an end bound that may be a successor is widened
//! to include all entries of `k`, and the reader compares each key with the true bound.

use crate::SUFFIX_LEN;

/// The end bound for the entries of keys below `end`. It may include a few more.
pub fn entries_end(end: &[u8]) -> Vec<u8> {
    match end.split_last() {
        Some((0, key)) => after_entries(key),
        _ => end.to_vec(),
    }
}

/// A bound above all entries of `key`, and below those of every higher key.
pub fn after_entries(key: &[u8]) -> Vec<u8> {
    let mut bound = Vec::with_capacity(key.len() + SUFFIX_LEN + 1);
    bound.extend_from_slice(key);
    bound.extend_from_slice(&[0xff; SUFFIX_LEN + 1]);
    bound
}
