//! Collations. A collation is part of a [`SqlType`], so it reaches every comparison, sort key and index key.

use std::cell::{OnceCell, RefCell};
use std::cmp::Ordering;
use std::sync::LazyLock;

use icu_collator::CollatorBorrowed;

use super::SqlType;
use super::collation_rules::{CollationRules, FIRST_OID, Provider};
use crate::Oid;
use crate::table::StaticMap;

/// A collation orders strings either by their bytes or, if it is *linguistic*, by [`CollationRules`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Collation(u32);

const DEFAULT_OID: Oid = Oid(100);

/// The built-in collations that order by bytes, with their locales.
const BYTEWISE: [(&str, Option<&str>, Collation); 7] = [
    ("default", None, Collation::DEFAULT),
    ("C", Some("C"), Collation::C),
    ("POSIX", Some("POSIX"), Collation::POSIX),
    ("ucs_basic", Some("C"), Collation::UCS_BASIC),
    ("C.utf8", Some("C.utf8"), Collation(12_341)),
    ("pg_c_utf8", Some("C.UTF-8"), Collation::C_UTF8),
    ("pg_unicode_fast", Some("PG_UNICODE_FAST"), Collation::UNICODE_FAST),
];

/// The built-in linguistic collations have consecutive OIDs from this one on, below those of user-defined objects.
const FIRST_PREDEFINED: u32 = 12_342;
const FIRST_USER_OID: u32 = 16_384;

struct Predefined {
    name: String,
    locale: &'static str,
    is_icu: bool,
}

/// ICU's locales as PostgreSQL lists them, then the operating system's locale that its container image has,
/// then the collation of the SQL standard. Their positions give their OIDs.
static PREDEFINED: LazyLock<Vec<Predefined>> = LazyLock::new(|| {
    let icu = |locale| Predefined { name: format!("{locale}-x-icu"), locale, is_icu: true };
    let libc = |name: &str| Predefined { name: name.to_owned(), locale: "en_US.utf8", is_icu: false };
    let others = [libc("en_US.utf8"), libc("en_US"), Predefined { name: "unicode".to_owned(), ..icu("und") }];
    include_str!("../../data/collations.tsv").lines().map(icu).chain(others).collect()
});

/// The rules of a linguistic collation, ready for use.
struct Collator {
    rules: CollationRules,
    icu: CollatorBorrowed<'static>,
    /// The primary weight of each ASCII character, if that is one byte in every context.
    ascii_weights: OnceCell<[Option<u8>; 128]>,
}

/// It ends the primary weights in a sort key.
const LEVEL_SEPARATOR: u8 = 1;

impl Collator {
    /// The abbreviation of a text that begins with eight characters of [`Collator::ascii_weights`].
    fn ascii_abbreviation(&self, text: &str) -> Option<u64> {
        let (head, rest) = text.as_bytes().split_first_chunk::<8>()?;
        // A combining mark could change the weight of the last character.
        if !self.rules.weighs_ascii_singly() || rest.first().is_some_and(|next| !next.is_ascii()) {
            return None;
        }
        let weights = self.ascii_weights.get_or_init(|| std::array::from_fn(|code| self.only_primary_byte(code as u8)));
        head.iter().try_fold(0, |word: u64, code| Some(word << 8 | u64::from((*weights.get(usize::from(*code))?)?)))
    }

    fn only_primary_byte(&self, code: u8) -> Option<u8> {
        let mut key = Vec::new();
        let Ok(()) = self.icu.write_sort_key_to(char::from(code).encode_utf8(&mut [0; 4]), &mut key);
        let primaries = key.split(|byte| *byte == LEVEL_SEPARATOR).next()?;
        if let [weight] = primaries { Some(*weight) } else { None }
    }
}

thread_local! {
    static COLLATORS: RefCell<StaticMap<Collation, Collator>> = RefCell::default();
}

impl Collation {
    /// Identifies the sort keys of this build: the versions of the collation data (CLDR) and of the code that reads them.
    pub const VERSION: &str = "49.0.2.4";

    /// The database's collation. Types that are not collatable carry this value too.
    pub const DEFAULT: Collation = Collation(0);
    pub const C: Collation = Collation(950);
    pub const POSIX: Collation = Collation(951);
    pub const C_UTF8: Collation = Collation(811);
    pub const UNICODE_FAST: Collation = Collation(6411);
    const UCS_BASIC: Collation = Collation(12_340);

    /// OID 0, which the catalogs use for "not collatable", gives the default collation.
    #[inline]
    pub fn from_oid(oid: Oid) -> Collation {
        if oid == DEFAULT_OID { Collation::DEFAULT } else { Collation(oid.0) }
    }

    #[inline]
    pub fn oid(self) -> Oid {
        if self == Collation::DEFAULT { DEFAULT_OID } else { Oid(self.0) }
    }

    /// The built-in collations.
    pub fn all() -> impl Iterator<Item = Collation> {
        let linguistic = (FIRST_PREDEFINED..).take(PREDEFINED.len()).map(Collation);
        BYTEWISE.iter().map(|(.., collation)| *collation).chain(linguistic)
    }

    pub fn by_name(name: &str) -> Option<Collation> {
        Collation::all().find(|collation| collation.name() == Some(name))
    }

    /// `None` for a user-defined collation.
    pub fn name(self) -> Option<&'static str> {
        let bytewise = BYTEWISE.iter().find(|(.., known)| *known == self).map(|(name, ..)| *name);
        bytewise.or_else(|| self.predefined().map(|predefined| &*predefined.name))
    }

    /// `None` for the default collation and for a user-defined one.
    pub fn locale(self) -> Option<&'static str> {
        let bytewise = BYTEWISE.iter().find(|(.., known)| *known == self).and_then(|(_, locale, _)| *locale);
        bytewise.or_else(|| self.predefined().map(|predefined| predefined.locale))
    }

    fn predefined(self) -> Option<&'static Predefined> {
        let position = self.0.checked_sub(FIRST_PREDEFINED)?;
        PREDEFINED.get(position as usize)
    }

    /// Whether only ASCII letters have an upper and a lower case.
    pub fn is_ascii(self) -> bool {
        matches!(self, Collation::C | Collation::POSIX | Collation::UCS_BASIC)
    }

    /// Whether a change of case can change the number of letters, as from `ß` to `SS`.
    pub fn has_full_case_mapping(self) -> bool {
        self == Collation::UNICODE_FAST || self.is_icu()
    }

    /// Whether PostgreSQL 16 to 18 added it.
    pub fn is_addition(self) -> bool {
        matches!(self.name(), Some("unicode" | "pg_c_utf8" | "pg_unicode_fast"))
    }

    /// Whether the order differs from that of the bytes.
    #[inline]
    pub fn is_linguistic(self) -> bool {
        matches!(self.0, FIRST_PREDEFINED..FIRST_USER_OID | FIRST_OID..)
    }

    /// Whether only identical strings are equal.
    #[inline]
    pub fn is_deterministic(self) -> bool {
        self.0 < FIRST_OID || self.provider() != Some(Provider::NondeterministicIcu)
    }

    pub fn is_icu(self) -> bool {
        self.provider().is_some_and(|provider| provider != Provider::Libc)
    }

    fn provider(self) -> Option<Provider> {
        let predefined = || self.predefined().map(|known| if known.is_icu { Provider::Icu } else { Provider::Libc });
        CollationRules::of_oid(self.0).map(|rules| rules.provider).or_else(predefined)
    }

    /// The version of the sort keys, if they can change between releases.
    pub fn version(self) -> Option<&'static str> {
        self.is_linguistic().then_some(Collation::VERSION)
    }

    /// Whether the letter i has a dotted capital, as in Turkish.
    pub(crate) fn is_turkic(self) -> bool {
        self.is_linguistic() && self.with_collator(|collator| matches!(collator.rules.tailoring(), "tr" | "az"))
    }

    #[inline]
    pub fn compare(self, a: &str, b: &str) -> Ordering {
        if self.is_linguistic() { self.compare_by_rules(a, b) } else { a.cmp(b) }
    }

    #[inline]
    pub fn equal(self, a: &str, b: &str) -> bool {
        a == b || !self.is_deterministic() && self.compare_by_rules(a, b).is_eq()
    }

    fn compare_by_rules(self, a: &str, b: &str) -> Ordering {
        let order = self.with_collator(|collator| collator.icu.compare(a, b));
        if order.is_eq() && self.is_deterministic() { a.cmp(b) } else { order }
    }

    /// Bytes that compare as the string does under a linguistic collation.
    pub(crate) fn sort_key(self, text: &str) -> Vec<u8> {
        let mut key = Vec::with_capacity(3 * text.len() + 8);
        let Ok(()) = self.with_collator(|collator| collator.icu.write_sort_key_to(text, &mut key));
        if self.is_deterministic() {
            // ICU's keys have no zero bytes, so the text only breaks ties.
            key.push(0);
            key.extend_from_slice(text.as_bytes());
        }
        key
    }

    /// The first bytes of the sort key under a linguistic collation. Where two of these differ, they give the order.
    pub fn abbreviation(self, text: &str) -> u64 {
        const PREFIX_CHARS: usize = 48;
        const PRIMARY_BYTES_MIN: usize = 32;
        if let Some(abbreviation) = self.with_collator(|collator| collator.ascii_abbreviation(text)) {
            return abbreviation;
        }
        let key_of = |text: &str| {
            interrupt::advance(16 * text.len());
            let mut key = Vec::with_capacity(3 * text.len() + 8);
            let Ok(()) = self.with_collator(|collator| collator.icu.write_sort_key_to(text, &mut key));
            key
        };
        let text = self.deciding_ascii_prefix(text).unwrap_or(text);
        // Cutting a long text outside a number changes only the last primary weights, so a prefix with many of them suffices.
        let cut = text.char_indices().skip(PREFIX_CHARS).find(|(_, letter)| !letter.is_numeric());
        let suffices =
            |key: &Vec<u8>| key.get(..PRIMARY_BYTES_MIN).is_some_and(|head| !head.contains(&LEVEL_SEPARATOR));
        let key = cut.map(|(end, _)| key_of(&text[..end])).filter(suffices).unwrap_or_else(|| key_of(text));
        u64::from_be_bytes(std::array::from_fn(|index| key.get(index).copied().unwrap_or(0)))
    }

    /// A prefix with more letters and digits than an abbreviation has bytes, if each of them yields at least one byte.
    fn deciding_ascii_prefix(self, text: &str) -> Option<&str> {
        let ascii = text.bytes().take_while(u8::is_ascii).enumerate();
        let (last, _) = ascii.filter(|(_, byte)| byte.is_ascii_alphanumeric()).nth(size_of::<u64>())?;
        self.with_collator(|collator| collator.rules.weighs_ascii_singly()).then_some(&text[..=last])
    }

    fn with_collator<T>(self, run: impl FnOnce(&Collator) -> T) -> T {
        let create = || {
            let locale = self.locale().unwrap_or_default();
            let rules = CollationRules::of_oid(self.0)
                .unwrap_or_else(|| CollationRules::icu(locale, true).expect("the predefined locales are valid"));
            Collator { rules, icu: rules.collator(), ascii_weights: OnceCell::new() }
        };
        COLLATORS.with_borrow_mut(|collators| run(collators.entry(self).or_insert_with(create)))
    }
}

impl SqlType {
    #[inline]
    pub const fn with_collation(self, collation: Collation) -> SqlType {
        SqlType { collation, ..self }
    }

    pub fn is_collatable(self) -> bool {
        self.entry().is_some_and(|entry| entry.collation != Oid(0))
    }

    /// A type under which the same values are equal, and which is as cheap to compare as possible.
    #[inline]
    pub fn for_equality(self) -> SqlType {
        if self.collation.is_deterministic() { self.with_collation(Collation::DEFAULT) } else { self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_ascii_weights_agrees_with_the_sort_keys() {
        let collation = Collation::by_name("en-x-icu").unwrap();
        let by_table = |text: &str| collation.with_collator(|collator| collator.ascii_abbreviation(text));
        assert!(by_table("0a9zAZmm").is_some());
        let ascii = || (1..128_u8).map(char::from);
        for text in ascii().flat_map(|a| ascii().map(move |b| format!("{a}{b}{b}{a}x1{a}{b}"))) {
            let key = collation.sort_key(&text);
            assert!(by_table(&text).is_none_or(|word| key.starts_with(&word.to_be_bytes())), "{text:?}");
        }
    }
}
