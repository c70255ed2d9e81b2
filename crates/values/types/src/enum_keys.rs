//! The byte strings that represent enum labels in rows and index keys.
//!
//! A key is a fraction in base 256 without trailing zeros, so the order of the bytes is the order of the labels and a
//! further key fits between any two. ALTER TYPE … ADD VALUE therefore never rewrites a row.

/// The distance from the last key to one that is appended. Appending is the common case, and must keep keys short.
const APPEND_STEP: u16 = 4;

/// Evenly spaced keys for the labels of a new enum.
pub fn initial(count: usize) -> Vec<Vec<u8>> {
    let slots = count as u128 + 1;
    let width = slots.ilog2() as usize / 8 + 1;
    let key = |position: u128| {
        let bytes = ((position << (8 * width)) / slots).to_be_bytes();
        let mut key = bytes[bytes.len() - width..].to_vec();
        while key.pop_if(|byte| *byte == 0).is_some() {}
        key
    };
    (1..slots).map(key).collect()
}

/// A key that sorts after `before` and before `after`. `None` is the start or the end of the enum.
pub fn between(before: Option<&[u8]>, after: Option<&[u8]>) -> Vec<u8> {
    let before = before.unwrap_or_default();
    assert!(after.is_none_or(|after| before < after), "the keys of an enum are distinct and sorted");
    let is_append = after.is_none();
    let (mut key, mut after) = (Vec::new(), after);
    loop {
        let digit = |bytes: &[u8]| u16::from(bytes.get(key.len()).copied().unwrap_or(0));
        let (low, high) = (digit(before), after.map_or(256, digit));
        if high - low > 1 {
            let middle = (low + high) / 2;
            key.push(if is_append { middle.min(low + APPEND_STEP) } else { middle } as u8);
            return key;
        }
        key.push(low as u8);
        // Once a digit is below that of `after`, the digits that follow are free.
        after = after.filter(|_| low == high);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn keys_stay_sorted(count in 0..600_usize, inserts: Vec<prop::sample::Index>) {
            let mut keys = initial(count);
            prop_assert_eq!(keys.len(), count);
            for insert in inserts {
                // Most insertions crowd at the start, where keys grow.
                let position = insert.index(keys.len().min(3) + 1);
                let key = between(keys[..position].last().map(|key| &key[..]), keys.get(position).map(|key| &key[..]));
                keys.insert(position, key);
            }
            prop_assert!(keys.is_sorted_by(|a, b| a < b));
            prop_assert!(keys.iter().all(|key| key.last().is_some_and(|last| *last != 0)));
        }
    }

    #[test]
    fn appended_keys_grow_slowly() {
        let last = (0..300).fold(initial(1).remove(0), |last, _| between(Some(&last), None));
        assert!(last.len() <= 6, "{last:?}");
    }
}
