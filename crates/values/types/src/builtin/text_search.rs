//! What defines a text search configuration or dictionary, and the built-in ones (data/text_search.tsv).

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use crate::table::{Fields, Rows};
use crate::{Oid, OrderVersion};

/// The dictionary of the extension unaccent.
pub const UNACCENT_DICTIONARY: Oid = Oid(9806);
/// The only parser.
pub const DEFAULT_PARSER: Oid = Oid(3722);

/// The token types that a built-in configuration stems, and those that it passes to the dictionary `simple`.
const ASCII_WORD_TOKENS: [i32; 3] = [1, 11, 16];
const WORD_TOKENS: [i32; 3] = [2, 10, 17];
const OTHER_TOKENS: [i32; 13] = [3, 4, 5, 6, 7, 8, 9, 15, 18, 19, 20, 21, 22];

/// The languages for which PostgreSQL has a list of stop words.
const WITH_STOP_WORDS: &str = "danish dutch english finnish french german hungarian italian nepali norwegian portuguese russian spanish swedish turkish";

/// How a database splits text into lexemes. That never changes, because lexemes are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// It chooses the parser and the stemmers.
    pub version: OrderVersion,
    /// Under the `LC_CTYPE` "C", each character outside ASCII is a letter without case.
    pub has_ascii_ctype: bool,
}

impl Rules {
    pub const NEWEST: Rules = Rules { version: OrderVersion::V2, has_ascii_ctype: false };
    pub const FIRST: Rules = Rules { version: OrderVersion::V1, ..Rules::NEWEST };
    pub const OTHERS: [Rules; 2] = [Rules::FIRST, Rules { has_ascii_ctype: true, ..Rules::NEWEST }];

    /// As in the C library, a space that forbids a line break is none.
    pub fn is_space(self, c: char) -> bool {
        let is_joining = || self.has_ascii_ctype || matches!(c, '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}');
        c.is_whitespace() && (c.is_ascii() || self.version == OrderVersion::V1 || !is_joining())
    }

    pub fn trim_start(self, text: &str) -> &str {
        text.trim_start_matches(|c| self.is_space(c))
    }
}

/// The dictionaries of each token type, in the order in which they are consulted. Sorted by token type.
pub type Mappings = Vec<(i32, Vec<Oid>)>;

#[derive(Clone, Debug, PartialEq)]
pub enum Definition {
    Configuration(Mappings),
    Dictionary { template: Template, options: Vec<(String, String)> },
}

/// The algorithm of a dictionary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Template {
    Simple,
    Snowball,
    Unaccent,
}

impl Definition {
    /// Empty for a dictionary.
    pub fn mappings(&self) -> &[(i32, Vec<Oid>)] {
        match self {
            Definition::Configuration(mappings) => mappings,
            Definition::Dictionary { .. } => &[],
        }
    }
}

impl Template {
    pub const ALL: [Template; 3] = [Template::Simple, Template::Snowball, Template::Unaccent];

    pub fn name(self) -> &'static str {
        match self {
            Template::Simple => "simple",
            Template::Snowball => "snowball",
            Template::Unaccent => "unaccent",
        }
    }

    pub fn oid(self) -> Oid {
        match self {
            Template::Simple => Oid(3727),
            Template::Snowball => Oid(13_150),
            Template::Unaccent => Oid(9807),
        }
    }

    /// The extension that provides it.
    pub fn extension(self) -> Option<&'static str> {
        (self == Template::Unaccent).then_some("unaccent")
    }
}

/// A row of `pg_ts_config`, with the row of `pg_ts_dict` that it uses for words.
#[derive(Clone, Debug)]
pub struct Configuration {
    pub name: &'static str,
    pub oid: Oid,
    pub dictionary: &'static str,
    pub dictionary_oid: Oid,
}

impl Configuration {
    fn mappings(&self) -> Mappings {
        let dictionary = |name| configuration_named(name).expect("it is built in").dictionary_oid;
        // In these languages of other scripts, an ASCII word is English.
        let of_ascii = if matches!(self.name, "hindi" | "russian") { "english" } else { self.name };
        let mut mappings = Mappings::new();
        mappings.extend(ASCII_WORD_TOKENS.map(|token| (token, vec![dictionary(of_ascii)])));
        mappings.extend(WORD_TOKENS.map(|token| (token, vec![self.dictionary_oid])));
        mappings.extend(OTHER_TOKENS.map(|token| (token, vec![dictionary("simple")])));
        mappings.sort();
        mappings
    }

    fn word_dictionary(&self) -> Definition {
        if self.name == "simple" {
            return Definition::Dictionary { template: Template::Simple, options: Vec::new() };
        }
        let stop_words = WITH_STOP_WORDS.split(' ').any(|language| language == self.name).then_some("stopwords");
        let options = ["language"].into_iter().chain(stop_words).map(|name| (name.to_owned(), self.name.to_owned()));
        Definition::Dictionary { template: Template::Snowball, options: options.collect() }
    }
}

static CONFIGURATIONS: LazyLock<Vec<Configuration>> = LazyLock::new(|| {
    let read = |mut row: Fields| Configuration {
        name: row.text(),
        oid: row.oid(),
        dictionary: row.text(),
        dictionary_oid: row.oid(),
    };
    Rows::of(include_str!("../../data/text_search.tsv")).map(read).collect()
});

pub fn configurations() -> &'static [Configuration] {
    &CONFIGURATIONS
}

/// The name can be qualified with `pg_catalog`.
pub fn configuration_named(name: &str) -> Option<&'static Configuration> {
    let name = name.strip_prefix("pg_catalog.").unwrap_or(name);
    CONFIGURATIONS.iter().find(|entry| entry.name.eq_ignore_ascii_case(name))
}

/// The name and the OID of each dictionary.
pub fn dictionaries() -> impl Iterator<Item = (&'static str, Oid)> {
    CONFIGURATIONS
        .iter()
        .map(|entry| (entry.dictionary, entry.dictionary_oid))
        .chain([("unaccent", UNACCENT_DICTIONARY)])
}

/// The name and the definition of each built-in configuration and dictionary.
pub fn built_in() -> &'static BTreeMap<Oid, (&'static str, Arc<Definition>)> {
    static ALL: LazyLock<BTreeMap<Oid, (&str, Arc<Definition>)>> = LazyLock::new(|| {
        let options = vec![("rules".to_owned(), "unaccent".to_owned())];
        let unaccent = Definition::Dictionary { template: Template::Unaccent, options };
        let mut all = BTreeMap::from([(UNACCENT_DICTIONARY, ("unaccent", Arc::new(unaccent)))]);
        for entry in configurations() {
            all.insert(entry.oid, (entry.name, Arc::new(Definition::Configuration(entry.mappings()))));
            all.insert(entry.dictionary_oid, (entry.dictionary, Arc::new(entry.word_dictionary())));
        }
        all
    });
    &ALL
}
