//! Collations. A collation is part of a [`SqlType`], so it reaches every comparison, sort key and index key.
//!
//! The default collation of a database with a linguistic order has an id of its own, which encodes the rules. The binder
//! [resolves](SqlType::resolved) [`Collation::DEFAULT`] to it (docs/internals/decisions/0146).

use std::borrow::Cow;
use std::cell::RefCell;
use std::cmp::Ordering;
use std::ops::{Range, RangeInclusive};
use std::sync::LazyLock;

use icu_collator::CollatorBorrowed;

use super::SqlType;
use super::collation_ascii::{AsciiOrder, LEVEL_SEPARATOR};
use super::collation_libc::{fourth_level, with_significant_spaces};
use super::collation_rules::{
    CollationRules, FIRST_DATABASE_ID, FIRST_OID, FIRST_V1_DATABASE_ID, OrderVersion, Provider,
};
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

/// The OIDs of the user-defined collations with the locale `C`. They are above those that the catalog allocates.
const ASCII_OIDS: Range<u32> = 399_000_000..399_500_000;
const _: () = assert!(ASCII_OIDS.end <= FIRST_DATABASE_ID);

struct Predefined {
    name: String,
    locale: &'static str,
    is_icu: bool,
    version: OrderVersion,
}

/// ICU's locales as PostgreSQL lists them, then the operating system's locale that its container image has,
/// then the collation of the SQL standard, then that locale again in its second version. Their positions give their OIDs.
static PREDEFINED: LazyLock<Vec<Predefined>> = LazyLock::new(|| {
    let icu = |locale| Predefined { name: format!("{locale}-x-icu"), locale, is_icu: true, version: OrderVersion::V1 };
    let libc = |version| {
        ["en_US.utf8", "en_US"].map(|name| Predefined {
            name: name.to_owned(),
            locale: "en_US.utf8",
            is_icu: false,
            version,
        })
    };
    let unicode = Predefined { name: "unicode".to_owned(), ..icu("und") };
    let others = libc(OrderVersion::V1).into_iter().chain([unicode]).chain(libc(OrderVersion::V2));
    include_str!("../../data/collations.tsv").lines().map(icu).chain(others).collect()
});

/// The rules of a linguistic collation, ready for use.
struct Collator {
    rules: CollationRules,
    icu: CollatorBorrowed<'static>,
    is_turkic: bool,
    has_significant_spaces: bool,
    /// Only for plain rules.
    ascii: Option<AsciiOrder>,
}

impl Collator {
    fn new(rules: CollationRules) -> Collator {
        let icu = rules.collator();
        let ascii = rules.are_plain().then(|| AsciiOrder::new(&icu));
        let has_significant_spaces = rules.follow_c_library() && matches!(rules.tailoring(), "es" | "pl");
        Collator { rules, icu, is_turkic: matches!(rules.tailoring(), "tr" | "az"), has_significant_spaces, ascii }
    }

    fn compare(&self, a: &str, b: &str) -> Ordering {
        let by_icu = || self.icu.compare(&self.for_icu(a), &self.for_icu(b));
        let order = self.ascii.as_ref().and_then(|ascii| ascii.compare(a, b)).unwrap_or_else(by_icu);
        if order.is_eq() && self.rules.follow_c_library() { fourth_level(a).cmp(&fourth_level(b)) } else { order }
    }

    fn for_icu<'t>(&self, text: &'t str) -> Cow<'t, str> {
        if self.has_significant_spaces { with_significant_spaces(text) } else { text.into() }
    }

    /// [`Collator::key`] with all levels.
    fn whole_key(&self, text: &str) -> Vec<u8> {
        let mut key = self.key(text);
        if self.rules.follow_c_library() {
            key.push(LEVEL_SEPARATOR);
            key.extend(fourth_level(text));
        }
        key
    }

    /// ICU's sort key.
    fn key(&self, text: &str) -> Vec<u8> {
        let mut key = Vec::with_capacity(3 * text.len() + 8);
        if self.ascii.as_ref().and_then(|ascii| ascii.put_key(text, &mut key)).is_none() {
            key.clear();
            let Ok(()) = self.icu.write_sort_key_to(&self.for_icu(text), &mut key);
        }
        key
    }
}

thread_local! {
    static COLLATORS: RefCell<StaticMap<Collation, Collator>> = RefCell::default();
}

impl Collation {
    /// Identifies the sort keys of this build: the versions of the collation data (CLDR) and of the code that reads them.
    pub const VERSION: &str = "49.0.2.4";
    /// The same for the collations that [`OrderVersion::V2`] has changed.
    const VERSION_2: &str = "49.0.2.4.2";

    /// The collation of a database that orders by bytes, and that of any database until it is resolved. Types that are not
    /// collatable carry this value too.
    pub const DEFAULT: Collation = Collation(0);
    pub const C: Collation = Collation(950);
    pub const POSIX: Collation = Collation(951);
    pub const C_UTF8: Collation = Collation(811);
    pub const UNICODE_FAST: Collation = Collation(6411);
    /// The collation of a value that combines two others. Such a value cannot be compared.
    pub const CONFLICT: Collation = Collation(1);
    /// The default collation, for an operand whose case and character classes follow the `LC_CTYPE` "C".
    pub const ASCII_DEFAULT: Collation = Collation(2);
    const UCS_BASIC: Collation = Collation(12_340);

    /// The default collation of a database whose locale has these rules. They must be deterministic.
    pub fn of_database(rules: CollationRules, version: OrderVersion) -> Collation {
        let first = match version {
            OrderVersion::V1 => FIRST_V1_DATABASE_ID,
            OrderVersion::V2 => FIRST_DATABASE_ID,
        };
        Collation(first + rules.code())
    }

    /// Whether it is the collation of a database, and applies to the strings in `jsonb` too.
    #[inline]
    pub fn orders_jsonb(self) -> bool {
        matches!(self.0, FIRST_DATABASE_ID..FIRST_V1_DATABASE_ID)
    }

    /// The collation that has the name of this one in a database of that version.
    pub fn in_version(self, version: OrderVersion) -> Collation {
        let Some(own) = self.predefined().filter(|own| !own.is_icu) else { return self };
        let position = PREDEFINED.iter().position(|other| other.name == own.name && other.version == version);
        position.map_or(self, |position| Collation(FIRST_PREDEFINED + position as u32))
    }

    /// Takes an OID or an [id](Collation::id). OID 0, which the catalogs use for "not collatable", gives the default collation.
    #[inline]
    pub fn from_oid(oid: Oid) -> Collation {
        if oid == DEFAULT_OID { Collation::DEFAULT } else { Collation(oid.0) }
    }

    /// Its entry in `pg_collation`.
    #[inline]
    pub fn oid(self) -> Oid {
        if self.is_default() { DEFAULT_OID } else { Oid(self.0) }
    }

    /// The number to store. It is the OID, except that it keeps the rules of a database's collation.
    #[inline]
    pub fn id(self) -> Oid {
        if self == Collation::DEFAULT { DEFAULT_OID } else { Oid(self.0) }
    }

    /// Whether it is the collation named `default`, whose operands defer to those with any other.
    #[inline]
    pub fn is_default(self) -> bool {
        matches!(self, Collation::DEFAULT | Collation::ASCII_DEFAULT) || self.is_linguistic_default()
    }

    /// Whether it is a result of [`Collation::of_database`].
    #[inline]
    pub fn is_linguistic_default(self) -> bool {
        matches!(self.0, FIRST_DATABASE_ID..FIRST_OID)
    }

    /// Whether it is linguistic, and not the default of a database.
    #[inline]
    pub fn is_named_linguistic(self) -> bool {
        self.is_linguistic() && !self.is_linguistic_default()
    }

    /// The collation of an operation on a value with this collation and one with `other`.
    #[inline]
    pub fn or(self, other: Collation) -> Collation {
        if self.is_default() && other != Collation::DEFAULT { other } else { self }
    }

    /// The collation that results from two implicit ones.
    pub fn combined(self, other: Collation) -> Collation {
        match self.is_default() || other.is_default() || self == other {
            true => self.or(other),
            false => Collation::CONFLICT,
        }
    }

    /// The built-in collations, one for each name. See [`Collation::in_version`].
    pub fn all() -> impl Iterator<Item = Collation> {
        let first_versions = PREDEFINED.iter().take_while(|it| it.version == OrderVersion::V1);
        let linguistic = (FIRST_PREDEFINED..).zip(first_versions).map(|(oid, _)| Collation(oid));
        BYTEWISE.iter().map(|(.., collation)| *collation).chain(linguistic)
    }

    pub fn by_name(name: &str) -> Option<Collation> {
        Collation::all().find(|collation| collation.name() == Some(name))
    }

    /// `None` for a user-defined collation.
    pub fn name(self) -> Option<&'static str> {
        let bytewise = BYTEWISE.iter().find(|(.., known)| known.oid() == self.oid()).map(|(name, ..)| *name);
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
        matches!(self, Collation::C | Collation::POSIX | Collation::UCS_BASIC | Collation::ASCII_DEFAULT)
            || ASCII_OIDS.contains(&self.0)
    }

    /// The OIDs that a user-defined collation can have if it [knows only ASCII letters](Collation::is_ascii). The catalog takes the
    /// first one that is free.
    pub fn ascii_oids() -> impl Iterator<Item = Oid> {
        ASCII_OIDS.map(Oid)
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
        matches!(self.0, FIRST_PREDEFINED..FIRST_USER_OID | FIRST_DATABASE_ID..)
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
        let is_second = self.orders_jsonb() || self.rules().is_some_and(CollationRules::follow_c_library);
        self.is_linguistic().then_some(if is_second { Collation::VERSION_2 } else { Collation::VERSION })
    }

    /// `None` unless it is linguistic.
    fn rules(self) -> Option<CollationRules> {
        let Some(predefined) = self.predefined() else { return CollationRules::of_oid(self.0) };
        match predefined.is_icu {
            true => CollationRules::icu(predefined.locale, true).ok(),
            false => CollationRules::libc(predefined.locale, predefined.version).ok().flatten(),
        }
    }

    /// Whether the letter i has a dotted capital, as in Turkish.
    pub fn is_turkic(self) -> bool {
        self.is_linguistic() && self.with_collator(|collator| collator.is_turkic)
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
        if a == b {
            return Ordering::Equal;
        }
        let order = self.with_collator(|collator| collator.compare(a, b));
        if order.is_eq() && self.is_deterministic() { a.cmp(b) } else { order }
    }

    /// Bytes that compare as the string does under a linguistic collation.
    pub(crate) fn sort_key(self, text: &str) -> Vec<u8> {
        let mut key = self.with_collator(|collator| collator.whole_key(text));
        if self.is_deterministic() {
            // These keys have no zero bytes, so the text only breaks ties.
            key.push(0);
            key.extend_from_slice(text.as_bytes());
        }
        key
    }

    /// The text of a [`Collation::sort_key`] under a deterministic collation.
    pub(crate) fn text_in(mut sort_key: Vec<u8>) -> Option<Vec<u8>> {
        let separator = sort_key.iter().position(|byte| *byte == 0)?;
        sort_key.drain(..=separator);
        Some(sort_key)
    }

    /// Bytes that begin the sort key of every text that begins with `prefix`. They are empty if the rules may weigh the end of the
    /// prefix together with what follows it, as those for Czech do with `ch`.
    pub fn sort_key_prefix(self, prefix: &str) -> Vec<u8> {
        /// In the root order, the primary weights of these characters do not depend on those that follow, except that `и` and a
        /// breve are `й`. They are Latin, Greek, Cyrillic, more Latin, and Han.
        const INDEPENDENT: [RangeInclusive<u32>; 5] =
            [0..=0x24f, 0x386..=0x3ce, 0x400..=0x45f, 0x1e00..=0x1ef9, 0x4e00..=0x9fff];
        let is_other = |character: char| !INDEPENDENT.iter().any(|range| range.contains(&u32::from(character)));
        let end = prefix.find(is_other).unwrap_or(prefix.len());
        let prefix = prefix[..end].trim_end_matches(['и', 'И']);
        let key = self.with_collator(|collator| collator.rules.weighs_ascii_singly().then(|| collator.key(prefix)));
        key.into_iter().flatten().take_while(|byte| *byte != LEVEL_SEPARATOR).collect()
    }

    /// The first bytes of the sort key under a linguistic collation. Where two of these differ, they give the order.
    pub fn abbreviation(self, text: &str) -> u64 {
        const PREFIX_CHARS: usize = 48;
        const PRIMARY_BYTES_MIN: usize = 32;
        if let Some(abbreviation) = self.with_collator(|collator| collator.ascii.as_ref()?.abbreviation(text)) {
            return abbreviation;
        }
        let key_of = |text: &str| {
            interrupt::advance(16 * text.len());
            self.with_collator(|collator| collator.key(text))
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
            let root = || CollationRules::icu("und", true).expect("the root locale is valid");
            Collator::new(self.rules().unwrap_or_else(root))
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

    /// Whether the order of its values depends on `default`, the collation of a database.
    pub fn follows(self, default: Collation) -> bool {
        self.is_collatable() || default.orders_jsonb() && matches!(self.base(), SqlType::JSONB | SqlType::JSONB_ARRAY)
    }

    /// The type with `default`, the collation of a database, wherever it or a column of it has [`Collation::DEFAULT`].
    pub fn resolved(self, default: Collation) -> SqlType {
        if default == Collation::DEFAULT {
            return self;
        }
        self.map_collations(&|ty| {
            if ty.collation == Collation::DEFAULT && ty.follows(default) { default } else { ty.collation }
        })
    }

    /// The inverse of [`SqlType::resolved`].
    pub fn unresolved(self) -> SqlType {
        self.map_collations(&|ty| if ty.collation.is_default() { Collation::DEFAULT } else { ty.collation })
    }

    fn map_collations(self, map: &dyn Fn(SqlType) -> Collation) -> SqlType {
        let Some(columns) = self.element().unwrap_or(self).record_columns() else {
            return self.with_collation(map(self));
        };
        interrupt::checkpoint();
        let columns = columns.iter().map(|(name, ty)| (name.clone(), ty.map_collations(map)));
        self.with_typmod(SqlType::record_of(columns).typmod)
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

    fn of_database(locale: &str) -> Collation {
        Collation::of_database(CollationRules::icu(locale, true).unwrap(), OrderVersion::V1)
    }

    #[test]
    fn the_collation_of_a_database_shows_as_the_default_and_keeps_its_rules() {
        let swedish = of_database("sv");
        assert_eq!((swedish.oid(), swedish.name()), (DEFAULT_OID, Some("default")));
        assert_eq!(Collation::from_oid(swedish.id()), swedish);
        assert!(swedish.compare("ä", "z").is_gt() && of_database("en").compare("ä", "z").is_lt());
        assert_eq!([Collation::C, Collation::DEFAULT].map(|other| swedish.or(other)), [Collation::C, swedish]);
        let row = SqlType::record_of([("a".into(), SqlType::INT4), ("b".into(), SqlType::TEXT_ARRAY)]);
        let columns = row.resolved(swedish).record_columns().unwrap();
        assert_eq!((columns[0].1, columns[1].1.collation), (SqlType::INT4, swedish));
        assert_eq!(row.resolved(swedish).unresolved(), row);
    }

    #[test]
    fn the_key_of_a_prefix_begins_those_of_its_texts() {
        let english = of_database("en-US");
        let scripts = ('\u{1}'..='\u{4ff}').chain('\u{1e00}'..='\u{1eff}').chain(['中', 'เ', 'ো']);
        let ends = ["", "a", "H", "·", "\u{306}", "\u{323}\u{306}", "\u{308}", "\u{338}", "\u{345}", "я", "中", "ก"];
        for prefix in scripts.map(|last| format!("a{last}")) {
            let start = english.sort_key_prefix(&prefix);
            assert!(!start.is_empty());
            for text in ends.map(|end| format!("{prefix}{end}")) {
                assert!(english.sort_key(&text).starts_with(&start), "{text:?}");
            }
        }
        assert!(of_database("cs").sort_key_prefix("abc").is_empty());
        assert!(of_database("en-u-kn").sort_key_prefix("a1").is_empty());
    }
}
