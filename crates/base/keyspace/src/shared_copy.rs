//! Copies of short byte strings that are going to be cloned.

use bytes::Bytes;

/// Like [`Bytes::copy_from_slice`], whose first clone allocates a reference count. A short copy has that in its one allocation.
pub fn shared_copy(bytes: &[u8]) -> Bytes {
    // With the reference count, these are size classes of the allocator.
    match bytes.len() {
        1..=24 => copy_into::<24>(bytes),
        25..=40 => copy_into::<40>(bytes),
        41..=72 => copy_into::<72>(bytes),
        73..=120 => copy_into::<120>(bytes),
        121..=248 => copy_into::<248>(bytes),
        _ => Bytes::copy_from_slice(bytes),
    }
}

fn copy_into<const CAPACITY: usize>(bytes: &[u8]) -> Bytes {
    let mut array = [0; CAPACITY];
    array[..bytes.len()].copy_from_slice(bytes);
    let mut copy = Bytes::from_owner(array);
    copy.truncate(bytes.len());
    copy
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_any_length_has_its_bytes() {
        let bytes: Vec<u8> = (0..=u8::MAX).rev().collect();
        (0..=bytes.len()).for_each(|len| assert_eq!(shared_copy(&bytes[..len]), bytes[..len]));
    }
}
