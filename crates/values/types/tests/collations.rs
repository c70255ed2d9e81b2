//! The sort keys of linguistic collations.

use types::{Collation, CollationRules, Datum, OrderVersion, SqlType, compare, hash, keys};

const SAMPLES: [&str; 24] = [
    "", " ", "a", "A", "a b", "a-b", "ab", "aa", "ä", "a\u{308}", "å", "ch", "côte", "coté", "i", "ı", "ß", "ss", "z",
    "item 9", "item 10", "я", "中", "😀",
];

fn sort_key(text: &str, collation: Collation) -> Vec<u8> {
    let mut key = Vec::new();
    keys::put_ordered(&mut key, &Datum::text(text), SqlType::TEXT.with_collation(collation));
    key
}

fn user_defined(locale: &str, deterministic: bool) -> Collation {
    let rules = CollationRules::icu(locale, deterministic).expect("the locale is valid");
    Collation::from_oid(rules.oids().next().expect("all rules have OIDs"))
}

fn of_c_library(locale: &str) -> Collation {
    let rules = CollationRules::libc(locale, OrderVersion::V2).expect("the locale is valid");
    Collation::of_database(rules.expect("the locale is linguistic"), OrderVersion::V2)
}

#[test]
fn the_c_library_compares_punctuation_last() {
    let english = of_c_library("en_US.utf8");
    let long = |end: &str| format!("{}{end}", "z".repeat(253));
    let texts = [
        "", "-", "- ", "$", "+a", "-a", "a", "a-", "ä", "a$", "a 1", "a1", "_ab", "a b", "a--b", "a-b", "a_b", "ab",
        "ab-", "a B", "aB", "A_B", "AB", "á b",
    ];
    let texts: Vec<String> = texts.map(str::to_owned).into_iter().chain(["-z", "z", "z-"].map(long)).collect();
    for pair in texts.windows(2) {
        assert!(english.compare(&pair[0], &pair[1]).is_lt(), "{pair:?}");
        assert!(sort_key(&pair[0], english) < sort_key(&pair[1], english), "{pair:?}");
        assert!(english.abbreviation(&pair[0]) <= english.abbreviation(&pair[1]), "{pair:?}");
    }
}

#[test]
fn sort_keys_agree_with_comparisons() {
    let options = ["und-u-ks-level1", "de-u-co-phonebk-ks-level2", "en-u-kn-kf-upper", "und-u-ka-shifted-ks-level4"];
    let custom = options.into_iter().flat_map(|locale| [true, false].map(|flag| user_defined(locale, flag)));
    let named = ["sv", "fr-CA", "da", "th", "zh"].map(|name| Collation::by_name(&format!("{name}-x-icu")).unwrap());
    for collation in custom.chain(named).chain(["en_US", "es_ES", "da_DK"].map(of_c_library)) {
        for (a, b) in SAMPLES.into_iter().flat_map(|a| SAMPLES.map(|b| (a, b))) {
            let order = compare(&Datum::text(a), &Datum::text(b), SqlType::TEXT.with_collation(collation));
            assert_eq!(sort_key(a, collation).cmp(&sort_key(b, collation)), order, "{a:?} {b:?} {collation:?}");
        }
    }
}

#[test]
fn abbreviations_agree_with_comparisons() {
    let starts = ["abcdefg", "abcdefgh", "ABCDEFGHI", "äbcdefghi", "a-b c-d e-f g-h", "000000000", "1234567890"];
    let texts: Vec<String> = starts.into_iter().flat_map(|start| SAMPLES.map(|end| [start, end].concat())).collect();
    for locale in ["und", "und-u-ks-level1", "und-u-ka-shifted", "und-u-kn", "cs", "da"] {
        let collation = user_defined(locale, true);
        let mut sorted = texts.clone();
        sorted.sort_by(|a, b| collation.compare(a, b));
        assert!(sorted.iter().map(|text| collation.abbreviation(text)).is_sorted(), "{locale}");
    }
}

/// Indexes store sort keys. If an update of the ICU crates changes them, the version must change too.
#[test]
fn the_version_identifies_the_sort_keys() {
    let languages = Collation::all().filter(|it| it.is_icu() && !it.is_addition()).filter_map(Collation::locale);
    // Under a nondeterministic collation, the hash of a string is that of its sort key.
    let digest = |language| {
        let ty = SqlType::TEXT.with_collation(user_defined(language, false));
        i128::from(hash::value(&Datum::text(SAMPLES.concat()), ty, 0).unwrap())
    };
    let sum: i128 = languages.filter(|locale| !locale.contains('-')).map(digest).sum();
    assert_eq!((user_defined("und", true).version(), sum), (Some("49.0.2.4"), -390_888_065_130_149_930_572));
}
