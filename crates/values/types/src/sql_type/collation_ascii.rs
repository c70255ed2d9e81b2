//! ICU's root order for ASCII text, from a table. It gives the same results and the same sort keys as ICU.
//!
//! ```text
//! sort key = primary weights  01  secondary weights  01  tertiary weights
//! ```

use std::cmp::Ordering;

use icu_collator::CollatorBorrowed;

/// It ends the weights of a level in a sort key.
pub(super) const LEVEL_SEPARATOR: u8 = 1;

/// The secondary weight of a character without an accent, and the tertiary weight of one that is not a capital.
const COMMON: u8 = 5;

/// The longest runs of common weights that one byte stands for.
const SECONDARY_RUN_MAX: u8 = 0x21;
const TERTIARY_RUN_MAX: u8 = 0x61;

#[derive(Clone, Copy)]
struct Weights {
    /// The bytes of the primary weight, followed by zeros.
    primary: u32,
    /// Zero for a character that is ignored.
    primary_bytes: u8,
    tertiary: u8,
}

/// The weights of the ASCII characters. The methods return `None` if they need those of any other character.
pub(super) struct AsciiOrder([Option<Weights>; 128]);

impl AsciiOrder {
    /// `icu` must have [plain](super::CollationRules::are_plain) rules.
    pub fn new(icu: &CollatorBorrowed<'_>) -> AsciiOrder {
        let key_of = |text: &str| {
            let mut key = Vec::new();
            let Ok(()) = icu.write_sort_key_to(text, &mut key);
            key
        };
        AsciiOrder(std::array::from_fn(|code| {
            let text = char::from(code as u8).to_string();
            let key = key_of(&text);
            if key == [LEVEL_SEPARATOR; 2] {
                return Some(Weights { primary: 0, primary_bytes: 0, tertiary: 0 });
            }
            let [primary @ .., LEVEL_SEPARATOR, COMMON, LEVEL_SEPARATOR, tertiary] = &key[..] else { return None };
            let mut bytes = [0; 4];
            bytes.get_mut(..primary.len())?.copy_from_slice(primary);
            // ICU omits the first byte of some weights if the previous weight has the same.
            let is_uncompressed = key_of(&text.repeat(2)).starts_with(&primary.repeat(2));
            let (primary_bytes, tertiary) = (primary.len() as u8, *tertiary);
            is_uncompressed.then_some(Weights { primary: u32::from_be_bytes(bytes), primary_bytes, tertiary })
        }))
    }

    #[inline]
    fn of(&self, code: u8) -> Option<Weights> {
        *self.0.get(usize::from(code))?
    }

    /// The weights of the characters that are not ignored.
    #[inline]
    fn weights(&self, text: &str) -> impl Iterator<Item = Option<Weights>> {
        text.bytes().map(|code| self.of(code)).filter(|weights| weights.is_none_or(|it| it.primary_bytes > 0))
    }

    pub fn compare(&self, a: &str, b: &str) -> Option<Ordering> {
        let (mut a, mut b, mut by_case) = (self.weights(a), self.weights(b), Ordering::Equal);
        loop {
            let (x, y) = match (a.next(), b.next()) {
                (Some(x), Some(y)) => (x?, y?),
                // The longer text is the greater one if it goes on with a primary weight.
                (Some(next), None) => return next.map(|_| Ordering::Greater),
                (None, Some(next)) => return next.map(|_| Ordering::Less),
                (None, None) => return Some(by_case),
            };
            if x.primary != y.primary {
                return Some(x.primary.cmp(&y.primary));
            }
            by_case = by_case.then(x.tertiary.cmp(&y.tertiary));
        }
    }

    /// The first eight bytes of the sort key, if its primary weights have that many.
    pub fn abbreviation(&self, text: &str) -> Option<u64> {
        let (mut word, mut filled) = (0, 0);
        for weights in self.weights(text) {
            let weights = weights?;
            word |= (u64::from(weights.primary) << 32) >> (8 * filled);
            filled += weights.primary_bytes;
            if filled >= 8 {
                return Some(word);
            }
        }
        None
    }

    /// Appends the sort key. If it returns `None`, it may have appended a part.
    pub fn put_key(&self, text: &str, key: &mut Vec<u8>) -> Option<()> {
        let mut count = 0;
        for weights in self.weights(text) {
            let weights = weights?;
            key.extend(weights.primary.to_be_bytes().into_iter().take(usize::from(weights.primary_bytes)));
            count += 1;
        }
        key.push(LEVEL_SEPARATOR);
        put_common_run(key, count, SECONDARY_RUN_MAX, false);
        key.push(LEVEL_SEPARATOR);
        let mut run = 0;
        for weights in self.weights(text) {
            match weights?.tertiary {
                COMMON => run += 1,
                capital => {
                    put_common_run(key, std::mem::take(&mut run), TERTIARY_RUN_MAX, true);
                    key.push(capital);
                }
            }
        }
        put_common_run(key, run, TERTIARY_RUN_MAX, false);
        Some(())
    }
}

/// Appends a run of common weights. The byte for its length counts up from [`COMMON`] at the end of a level. Before a greater
/// weight it counts down to the same middle value, because a longer run then sorts first.
fn put_common_run(key: &mut Vec<u8>, length: usize, run_max: u8, precedes_greater: bool) {
    let Some(repeats) = length.checked_sub(1) else { return };
    let (middle, rest) = (COMMON + run_max - 1, (repeats % usize::from(run_max)) as u8);
    key.extend(std::iter::repeat_n(middle, repeats / usize::from(run_max)));
    key.push(if precedes_greater { middle + (run_max - 1 - rest) } else { COMMON + rest });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CollationRules, OrderVersion};

    #[test]
    fn the_table_agrees_with_icu() {
        check_table(CollationRules::icu("en-US", true).unwrap());
        check_table(CollationRules::libc("en_US", OrderVersion::V2).unwrap().unwrap());
    }

    fn check_table(rules: CollationRules) {
        let icu = rules.collator();
        let table = AsciiOrder::new(&icu);
        assert!((b' '..=b'~').all(|code| table.of(code).is_some()));
        let characters = || (1..128_u8).map(char::from).chain(['é', '\u{308}', '\u{338}', '·', 'я']);
        let mut texts: Vec<String> = vec![String::new()];
        texts.extend(characters().flat_map(|a| characters().map(move |b| format!("{a}{b}{b}{a}x1{a}{b}"))));
        texts.extend(characters().flat_map(|last| ["l", "L", "<", "abcdefgh"].map(|start| format!("{start}{last}"))));
        texts.extend((1..300).flat_map(|run| ["", "A", "Ab"].map(|end| "a".repeat(run) + end)));
        for text in &texts {
            let (mut key, mut own) = (Vec::new(), Vec::new());
            let Ok(()) = icu.write_sort_key_to(text, &mut key);
            assert!(table.put_key(text, &mut own).is_none_or(|()| own == key), "{text:?}: {own:x?} {key:x?}");
            assert!(table.abbreviation(text).is_none_or(|word| key.starts_with(&word.to_be_bytes())), "{text:?}");
        }
        // Neighbours in the order differ the least.
        texts.sort_by(|a, b| icu.compare(a, b));
        for pair in texts.windows(2) {
            for (a, b) in [(&pair[0], &pair[1]), (&pair[1], &pair[0])] {
                assert!(table.compare(a, b).is_none_or(|order| order == icu.compare(a, b)), "{a:?} {b:?}");
            }
        }
    }
}
