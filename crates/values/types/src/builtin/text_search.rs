//! The built-in text search configurations and their dictionaries (data/text_search.tsv).

use std::sync::LazyLock;

use crate::Oid;
use crate::table::{Fields, Rows};

/// The dictionary of the extension unaccent.
pub const UNACCENT_DICTIONARY: Oid = Oid(9806);

/// A row of `pg_ts_config`, with the row of `pg_ts_dict` that it uses for words.
#[derive(Clone, Debug)]
pub struct Configuration {
    pub name: &'static str,
    pub oid: Oid,
    pub dictionary: &'static str,
    pub dictionary_oid: Oid,
}

impl Configuration {
    /// True for the languages of other scripts whose ASCII words go to the English dictionary.
    pub fn ascii_is_english(&self) -> bool {
        matches!(self.name, "hindi" | "russian")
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
