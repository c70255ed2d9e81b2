//! The Snowball stemmer of each language.
//!
//! Three crates supply them. `rust_stemmers` has most algorithms of PostgreSQL 15, but not for all its languages. Its Finnish, French
//! and Russian are older, and remain for the databases that have stored their stems. The others take those from `pagefind_stem`.
//! `waken_snowball` has every language in a later version, which stems some words of English and others differently.

use std::borrow::Cow;

use pagefind_stem::Algorithm as Revised;
use rust_stemmers::Algorithm;
use types::OrderVersion;
use waken_snowball::Algorithm as Further;

pub(super) enum Stemmer {
    Common(rust_stemmers::Stemmer),
    Revised(pagefind_stem::Stemmer),
    Further(Further),
}

impl Stemmer {
    /// `None` for the configuration `simple`.
    pub fn of(language: &str, version: OrderVersion) -> Option<Stemmer> {
        let common = |algorithm| Stemmer::Common(rust_stemmers::Stemmer::create(algorithm));
        let revised = |first, second| match version {
            OrderVersion::V1 => common(first),
            OrderVersion::V2 => Stemmer::Revised(pagefind_stem::Stemmer::create(second)),
        };
        Some(match language {
            "arabic" => common(Algorithm::Arabic),
            "danish" => common(Algorithm::Danish),
            "dutch" => common(Algorithm::Dutch),
            "english" => common(Algorithm::English),
            "finnish" => revised(Algorithm::Finnish, Revised::Finnish),
            "french" => revised(Algorithm::French, Revised::French),
            "german" => common(Algorithm::German),
            "hungarian" => common(Algorithm::Hungarian),
            "italian" => common(Algorithm::Italian),
            "norwegian" => common(Algorithm::Norwegian),
            "portuguese" => common(Algorithm::Portuguese),
            "romanian" => common(Algorithm::Romanian),
            "russian" => revised(Algorithm::Russian, Revised::Russian),
            "spanish" => common(Algorithm::Spanish),
            "swedish" => common(Algorithm::Swedish),
            "tamil" => common(Algorithm::Tamil),
            "turkish" => common(Algorithm::Turkish),
            "armenian" => Stemmer::Further(Further::Armenian),
            "basque" => Stemmer::Further(Further::Basque),
            "catalan" => Stemmer::Further(Further::Catalan),
            // That of `rust_stemmers` panics on some words.
            "greek" => Stemmer::Further(Further::Greek),
            "hindi" => Stemmer::Further(Further::Hindi),
            "indonesian" => Stemmer::Further(Further::Indonesian),
            "irish" => Stemmer::Further(Further::Irish),
            "lithuanian" => Stemmer::Further(Further::Lithuanian),
            "nepali" => Stemmer::Further(Further::Nepali),
            "serbian" => Stemmer::Further(Further::Serbian),
            "yiddish" => Stemmer::Further(Further::Yiddish),
            _ => return None,
        })
    }

    /// A word that consists of suffixes stays whole, as in PostgreSQL.
    pub fn stem<'a>(&self, word: &'a str) -> Cow<'a, str> {
        let stem = match self {
            Stemmer::Common(stemmer) => stemmer.stem(word),
            Stemmer::Revised(stemmer) => stemmer.stem(word),
            Stemmer::Further(algorithm) => waken_snowball::stem(*algorithm, word),
        };
        if stem.is_empty() { Cow::Borrowed(word) } else { stem }
    }
}
