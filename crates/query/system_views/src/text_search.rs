//! The catalogs of text search. All their objects are built in.

use catalog::builtin::{PG_CATALOG, ROOT};
use types::text_search::{self, Configuration};
use types::{Oid, Row};

use crate::pg_type::function;
use crate::row::{Equal, row};

const DEFAULT_PARSER: Oid = Oid(3722);
const SIMPLE_TEMPLATE: Oid = Oid(3727);
const SNOWBALL_TEMPLATE: Oid = Oid(13_150);
const SIMPLE_DICTIONARY: Oid = Oid(3765);

/// The token types that a configuration stems, and those that it passes to the dictionary `simple`.
const ASCII_WORD_TOKENS: [i32; 3] = [1, 11, 16];
const WORD_TOKENS: [i32; 3] = [2, 10, 17];
const OTHER_TOKENS: [i32; 13] = [3, 4, 5, 6, 7, 8, 9, 15, 18, 19, 20, 21, 22];

pub(super) fn configurations(equal: &Equal<'_>) -> Vec<Row> {
    let make = |entry: &Configuration| {
        row! { equal.relation; oid: entry.oid, cfgname: entry.name, cfgnamespace: PG_CATALOG, cfgowner: ROOT, cfgparser: DEFAULT_PARSER }
    };
    text_search::configurations().iter().map(make).collect()
}

pub(super) fn mappings(equal: &Equal<'_>) -> Vec<Row> {
    let make = |configuration: Oid, token: i32, dictionary: Oid| {
        row! { equal.relation; mapcfg: configuration, maptokentype: token, mapseqno: 1, mapdict: dictionary }
    };
    let of = |entry: &Configuration| {
        let of_ascii = text_search::configuration_named("english").filter(|_| entry.ascii_is_english());
        let ascii = ASCII_WORD_TOKENS.map(|token| make(entry.oid, token, of_ascii.unwrap_or(entry).dictionary_oid));
        let words = WORD_TOKENS.map(|token| make(entry.oid, token, entry.dictionary_oid));
        ascii.into_iter().chain(words).chain(OTHER_TOKENS.map(|token| make(entry.oid, token, SIMPLE_DICTIONARY)))
    };
    text_search::configurations().iter().flat_map(of).collect()
}

pub(super) fn dictionaries(equal: &Equal<'_>) -> Vec<Row> {
    let make = |entry: &Configuration| {
        let is_simple = entry.dictionary_oid == SIMPLE_DICTIONARY;
        row! { equal.relation;
            oid: entry.dictionary_oid,
            dictname: entry.dictionary,
            dictnamespace: PG_CATALOG,
            dictowner: ROOT,
            dicttemplate: if is_simple { SIMPLE_TEMPLATE } else { SNOWBALL_TEMPLATE },
            dictinitoption: (!is_simple).then(|| format!("language = '{}'", entry.name)),
        }
    };
    text_search::configurations().iter().map(make).collect()
}

pub(super) fn parsers(equal: &Equal<'_>) -> Vec<Row> {
    vec![row! { equal.relation;
        oid: DEFAULT_PARSER,
        prsname: "default",
        prsnamespace: PG_CATALOG,
        prsstart: function("prsd_start"),
        prstoken: function("prsd_nexttoken"),
        prsend: function("prsd_end"),
        prsheadline: function("prsd_headline"),
        prslextype: function("prsd_lextype"),
    }]
}

pub(super) fn templates(equal: &Equal<'_>) -> Vec<Row> {
    let make = |(oid, name): (Oid, &str)| {
        row! { equal.relation;
            oid: oid,
            tmplname: name,
            tmplnamespace: PG_CATALOG,
            tmplinit: function(&format!("d{name}_init")),
            tmpllexize: function(&format!("d{name}_lexize")),
        }
    };
    [(SIMPLE_TEMPLATE, "simple"), (SNOWBALL_TEMPLATE, "snowball")].map(make).into()
}
