//! The rules of a linguistic collation, and their encoding in its OID.
//!
//! The rules are a tailoring of the Unicode Collation Algorithm, six options and a provider. The OID of a user-defined
//! collation is computed from them, so comparing strings never needs the catalog.

use icu_collator::CollatorBorrowed;
use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, MaxVariable, Strength};
use icu_locale_core::Locale;

use crate::Oid;
use sqlstate::{SqlError, SqlResult};

/// Above the OIDs that the catalog allocates.
pub(super) const FIRST_OID: u32 = 400_000_000;

/// The ids from here to [`FIRST_OID`] are those of the default collations of databases, one for each set of rules and each
/// [`OrderVersion`].
pub(super) const FIRST_DATABASE_ID: u32 = FIRST_V1_DATABASE_ID - CODES;
pub(super) const FIRST_V1_DATABASE_ID: u32 = FIRST_OID - CODES;

/// How a database interprets its locales and splits text into lexemes. It never changes, because keys and lexemes are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OrderVersion {
    /// A locale of the operating system has ICU's order, and the strings in `jsonb` have that of their code points. Case
    /// follows Unicode even if `LC_CTYPE` is "C". Some tokens and stems of text search are not PostgreSQL's.
    #[default]
    V1,
    /// All these are as in PostgreSQL.
    V2,
}

/// The locales whose order differs from the root's, some with a collation type after the slash. Positions are part of
/// stored OIDs, so the list only grows at its end.
const TAILORINGS: &str = "und und/emoji und/eor af am ar ar/compat as az be bg blo bn bn/trad br bs bs-Cyrl ceb chr cs cy \
    da de/phonebk dsb ee el en-US-posix eo es es/trad et fa ff-Adlm fi fi/trad fil fo fr-CA fy gl gu ha he hi hr hsb hu hy \
    ig is ja ja/unihan ka kk kk-Arab km kn kn/trad ko ko/unihan kok ku ky lo lt lv mk ml mn mr mt my ne no nso om or pa pl \
    ps ro ru si si/dict sk sl sq sr sr-Latn sv sv/trad ta te th tk tn to tr ug uk ur uz vi vi/trad wo yo zh zh-Hant \
    zh/pinyin zh/stroke zh/unihan zh/zhuyin";
const TAILORINGS_MAX: u32 = 160;

/// An option of the Unicode locale extension.
struct Keyword {
    key: &'static str,
    /// The key in ICU's older syntax, `de@colStrength=primary`.
    legacy_key: &'static str,
    /// The spellings of each value, the standard one first.
    values: &'static [&'static [&'static str]],
}

const FLAG: &[&[&str]] = &[&["false", "no"], &["true", "yes", ""]];
const KEYWORDS: [Keyword; 6] = [
    Keyword {
        key: "ks",
        legacy_key: "colstrength",
        values: &[
            &["level1", "primary"],
            &["level2", "secondary"],
            &["level3", "tertiary"],
            &["level4", "quaternary"],
            &["identic", "identical"],
        ],
    },
    Keyword { key: "ka", legacy_key: "colalternate", values: &[&["noignore", "non-ignorable"], &["shifted"]] },
    Keyword { key: "kv", legacy_key: "maxvariable", values: &[&["space"], &["punct"], &["symbol"], &["currency"]] },
    Keyword { key: "kc", legacy_key: "colcaselevel", values: FLAG },
    Keyword { key: "kf", legacy_key: "colcasefirst", values: &[&["false", "no"], &["lower"], &["upper"]] },
    Keyword { key: "kn", legacy_key: "colnumeric", values: FLAG },
];

const DEFAULT_OPTIONS: [usize; 6] = [2, 0, 1, 0, 0, 0];
/// With `ka-shifted-kv-symbol`.
const C_LIBRARY_OPTIONS: [usize; 6] = [2, 1, 2, 0, 0, 0];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Provider {
    Icu,
    /// Strings that sort alike are equal even if their bytes differ.
    NondeterministicIcu,
    /// A locale of the operating system. ICU's rules stand in for it, with the additions of `collation_libc`.
    Libc,
}

const PROVIDERS: [Provider; 3] = [Provider::Icu, Provider::NondeterministicIcu, Provider::Libc];

/// The number of distinct rules.
const CODES: u32 = {
    let (mut codes, mut position) = (PROVIDERS.len() as u32 * TAILORINGS_MAX, 0);
    while position < KEYWORDS.len() {
        codes *= KEYWORDS[position].values.len() as u32;
        position += 1;
    }
    codes
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CollationRules {
    pub(super) provider: Provider,
    /// A position in [`TAILORINGS`].
    tailoring: usize,
    /// For each of [`KEYWORDS`], the position of its value.
    options: [usize; 6],
}

impl CollationRules {
    /// Reads a locale such as `de-u-co-phonebk-ks-level2` or `de@collation=phonebook`. As in ICU, a language without
    /// rules of its own has the root order.
    pub fn icu(locale: &str, deterministic: bool) -> SqlResult<CollationRules> {
        let provider = if deterministic { Provider::Icu } else { Provider::NondeterministicIcu };
        let (tag, legacy) = locale.split_once('@').unwrap_or((locale, ""));
        let parsed = parse_tag(tag).ok_or_else(|| invalid_locale(locale))?;
        let legacy = legacy.split(';').filter_map(|pair| pair.split_once('='));
        let settings: Vec<(String, String)> = (parsed.extensions.unicode.keywords.iter())
            .map(|(key, value)| (key.to_string(), value.to_string()))
            .chain(legacy.map(|(key, value)| (key.to_ascii_lowercase(), value.to_ascii_lowercase())))
            .collect();
        let kind = settings.iter().find(|(key, _)| key == "co" || key == "collation").map_or("", |(_, kind)| kind);
        let mut rules = CollationRules::of_language(provider, &parsed, kind);
        for (key, value) in &settings {
            rules.set(key, value, locale)?;
        }
        Ok(rules)
    }

    /// Reads a locale such as `de_DE.utf8`. `None` for a locale that orders strings by their bytes.
    pub fn libc(locale: &str, version: OrderVersion) -> SqlResult<Option<CollationRules>> {
        let name = locale.split(['.', '@']).next().unwrap_or_default();
        if matches!(name, "C" | "POSIX") {
            return Ok(None);
        }
        let unknown = || {
            let message = format!("could not create locale \"{locale}\": No such file or directory");
            SqlError::invalid_parameter(message)
        };
        let parsed = parse_tag(name).filter(|parsed| parsed.id.region.is_some()).ok_or_else(unknown)?;
        let mut rules = CollationRules::of_language(Provider::Libc, &parsed, "");
        // The C library has tables of their own for these languages, which do not ignore punctuation.
        if version == OrderVersion::V2 && !matches!(rules.tailoring(), "ja" | "km" | "ko") {
            rules.options[1..3].copy_from_slice(&C_LIBRARY_OPTIONS[1..3]);
        }
        Ok(Some(rules))
    }

    fn of_language(provider: Provider, locale: &Locale, kind: &str) -> CollationRules {
        let candidates = tailoring_candidates(locale, kind);
        let position = |wanted: &String| TAILORINGS.split(' ').position(|known| known == wanted);
        let tailoring = candidates.iter().find_map(position).unwrap_or(0);
        let mut rules = CollationRules { provider, tailoring, options: DEFAULT_OPTIONS };
        // The languages whose defaults differ: Thai ignores punctuation, and Danish and Maltese put capitals first.
        match rules.tailoring() {
            "th" => rules.options[1] = 1,
            "da" | "mt" => rules.options[4] = 2,
            _ => {}
        }
        rules
    }

    fn set(&mut self, key: &str, value: &str, locale: &str) -> SqlResult<()> {
        if let Some(position) = KEYWORDS.iter().position(|keyword| keyword.key == key || keyword.legacy_key == key) {
            let choice = KEYWORDS[position].values.iter().position(|spellings| spellings.contains(&value));
            self.options[position] = choice.ok_or_else(|| invalid_locale(locale))?;
        }
        match (key, value) {
            ("kr" | "colreorder", _)
            | ("kb" | "colbackwards", "" | "true" | "yes")
            | ("co" | "collation", "search") => {
                let message = format!("the option \"{key}\" of locale \"{locale}\" is not supported");
                Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message))
            }
            _ => Ok(()),
        }
    }

    /// The OIDs that a collation with these rules can have. The catalog takes the first one that is free.
    pub fn oids(self) -> impl Iterator<Item = Oid> {
        (FIRST_OID + self.code()..=u32::MAX).step_by(CODES as usize).map(Oid)
    }

    /// A number below [`CODES`] that identifies the rules.
    pub(super) fn code(self) -> u32 {
        let options = KEYWORDS.iter().zip(self.options);
        let code = options.fold(self.tailoring, |code, (keyword, choice)| code * keyword.values.len() + choice);
        (code * PROVIDERS.len() + self.provider as usize) as u32
    }

    /// The inverse of [`CollationRules::oids`]. It also accepts the id of a database's collation.
    pub fn of_oid(oid: u32) -> Option<CollationRules> {
        let mut code = (oid.checked_sub(FIRST_DATABASE_ID)? % CODES) as usize;
        let mut digit = |radix: usize| {
            let digit = code % radix;
            code /= radix;
            digit
        };
        let (provider, mut options) = (PROVIDERS[digit(PROVIDERS.len())], [0; 6]);
        for (choice, keyword) in options.iter_mut().zip(&KEYWORDS).rev() {
            *choice = digit(keyword.values.len());
        }
        Some(CollationRules { provider, tailoring: code, options })
    }

    pub(super) fn tailoring(self) -> &'static str {
        TAILORINGS.split(' ').nth(self.tailoring).unwrap_or("und")
    }

    /// Whether each ASCII letter and digit has a primary weight that does not depend on the ASCII characters after it.
    pub(super) fn weighs_ascii_singly(self) -> bool {
        let [.., numeric] = self.options;
        self.tailoring == 0 && numeric == 0
    }

    /// Whether they are the root order of ICU or of the C library, as for English, German and French.
    pub(super) fn are_plain(self) -> bool {
        self.tailoring == 0 && matches!(self.options, DEFAULT_OPTIONS | C_LIBRARY_OPTIONS)
    }

    /// Whether they have the additions of `collation_libc`.
    pub(super) fn follow_c_library(self) -> bool {
        self.provider == Provider::Libc && self.options[1..3] == C_LIBRARY_OPTIONS[1..3]
    }

    pub(super) fn collator(self) -> CollatorBorrowed<'static> {
        use {AlternateHandling::*, MaxVariable::*, Strength::*};
        let [strength, alternate, max_variable, case_level, case_first, numeric] = self.options;
        let mut options = CollatorOptions::default();
        options.strength = Some([Primary, Secondary, Tertiary, Quaternary, Identical][strength]);
        options.alternate_handling = Some([NonIgnorable, Shifted][alternate]);
        options.max_variable = Some([Space, Punctuation, Symbol, Currency][max_variable]);
        options.case_level = Some([CaseLevel::Off, CaseLevel::On][case_level]);
        let (language, kind) = self.tailoring().split_once('/').unwrap_or((self.tailoring(), ""));
        let kind = if kind.is_empty() { String::new() } else { format!("-co-{kind}") };
        let (case_first, numeric) = (KEYWORDS[4].values[case_first][0], FLAG[numeric][0]);
        let locale = parse_tag(&format!("{language}-u{kind}-kf-{case_first}-kn-{numeric}"));
        let preferences = (&locale.expect("the tailorings are valid locales")).into();
        CollatorBorrowed::try_new(preferences, options).expect("the collation data are compiled in")
    }
}

/// Reads a BCP 47 tag. It may have underscores for hyphens, and an encoding after a dot.
fn parse_tag(tag: &str) -> Option<Locale> {
    let tag = tag.split('.').next()?.replace('_', "-").to_ascii_lowercase();
    Locale::try_from_str(if matches!(&*tag, "" | "root") { "und" } else { &tag }).ok()
}

/// The names under which [`TAILORINGS`] may list a locale, the most specific first.
fn tailoring_candidates(locale: &Locale, kind: &str) -> Vec<String> {
    let kind = match kind {
        "phonebook" => "phonebk",
        "traditional" => "trad",
        "dictionary" => "dict",
        other => other,
    };
    let script = locale.id.script.as_ref().map(|script| script.as_str());
    let region = locale.id.region.as_ref().map_or("", |region| region.as_str());
    let (language, script) = match (locale.id.language.as_str(), script, region) {
        ("zh", None, "TW" | "HK" | "MO") | ("yue", None, _) => ("zh", "Hant"),
        ("yue", Some(script), _) => ("zh", script),
        ("nb" | "nn", ..) => ("no", ""),
        (language, script, _) => (language, script.unwrap_or_default()),
    };
    let is_posix = locale.to_string().ends_with("posix");
    vec![
        format!("{language}/{kind}"),
        format!("und/{kind}"),
        format!("{language}-{script}"),
        format!("{language}-{region}{}", if is_posix { "-posix" } else { "" }),
        language.to_owned(),
    ]
}

fn invalid_locale(locale: &str) -> SqlError {
    let message = format!("could not open collator for locale \"{locale}\": U_ILLEGAL_ARGUMENT_ERROR");
    SqlError::invalid_parameter(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rules_follow_from_the_oid() {
        assert!(TAILORINGS.split(' ').count() <= TAILORINGS_MAX as usize);
        for tailoring in TAILORINGS.split(' ') {
            let locale = tailoring.replace('/', "@collation=");
            let rules = CollationRules::icu(&locale, false).unwrap();
            assert_eq!(rules.tailoring(), tailoring);
            rules.collator();
            assert!(rules.oids().step_by(1000).all(|oid| CollationRules::of_oid(oid.0) == Some(rules)));
        }
    }

    #[test]
    fn oids_are_stable() {
        let first = |locale| CollationRules::icu(locale, false).unwrap().oids().next();
        assert_eq!(first("und-u-ks-level2"), Some(Oid(400_000_325)));
        assert_eq!(first("en_GB@colStrength=Secondary"), first("und-u-ks-level2"));
    }
}
