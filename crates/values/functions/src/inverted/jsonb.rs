//! `jsonb_ops` and `jsonb_path_ops`.
//!
//! Both have an entry for each scalar, with the object keys on the path to it. Array positions are not part of a path,
//! because containment ignores them. `jsonb_ops` also has an entry for each string that `?` finds.

mod path;

use keyspace::encoding;
use types::{Datum, Jsonb, keys};

use super::query::{ENTRY_BYTES_MAX, Methods, Query, texts};

const TOP_LEVEL_KEY: u8 = 1;
const PATH_STEP: u8 = 2;
const SCALAR: u8 = 3;

pub(super) const METHODS: Methods = Methods {
    entries: |document, _| [path_entries(document), key_entries(document)].concat(),
    strategies: &[
        ("jsonb_contains", |document, _| Ok(contains(document))),
        ("jsonb_path_exists_opr", |operand, _| Ok(path::exists(operand))),
        ("jsonb_path_match_opr", |operand, _| Ok(path::matches(operand))),
        ("jsonb_exists", |key, _| Ok(if let Datum::Text(key) = key { has_key(key) } else { Query::All })),
        ("jsonb_exists_any", |keys, _| Ok(Query::or(texts(keys).map(has_key)))),
        ("jsonb_exists_all", |keys, _| Ok(Query::and(texts(keys).map(has_key)))),
    ],
};

pub(super) const PATH_METHODS: Methods = Methods {
    entries: |document, _| path_entries(document),
    strategies: &[
        ("jsonb_contains", |document, _| Ok(contains(document))),
        ("jsonb_path_exists_opr", |operand, _| Ok(path::exists(operand))),
        ("jsonb_path_match_opr", |operand, _| Ok(path::matches(operand))),
    ],
};

fn contains(document: &Datum) -> Query {
    Query::and(path_entries(document).into_iter().map(Query::entry))
}

fn has_key(key: &str) -> Query {
    Query::entry(key_entry(key))
}

fn key_entry(key: &str) -> Vec<u8> {
    [&[TOP_LEVEL_KEY], key.as_bytes()].concat()
}

fn key_entries(document: &Datum) -> Vec<Vec<u8>> {
    let Datum::Jsonb(document) = document else { return Vec::new() };
    let string = |value: &Jsonb| if let Jsonb::String(text) = value { Some(key_entry(text)) } else { None };
    match &**document {
        Jsonb::Object(pairs) => pairs.iter().map(|(key, _)| key_entry(key)).collect(),
        Jsonb::Array(elements) => elements.iter().filter_map(string).collect(),
        scalar => string(scalar).into_iter().collect(),
    }
}

fn path_entries(document: &Datum) -> Vec<Vec<u8>> {
    let mut entries = Vec::new();
    if let Datum::Jsonb(document) = document {
        collect_paths(document, &mut Vec::new(), &mut entries);
    }
    entries
}

fn collect_paths(value: &Jsonb, path: &mut Vec<u8>, entries: &mut Vec<Vec<u8>>) {
    match value {
        Jsonb::Array(elements) => elements.iter().for_each(|element| collect_paths(element, path, entries)),
        Jsonb::Object(pairs) => {
            let length = path.len();
            for (key, member) in pairs {
                push_key(path, key);
                collect_paths(member, path, entries);
                path.truncate(length);
            }
        }
        scalar => entries.push(scalar_entry(path, scalar)),
    }
}

fn push_key(path: &mut Vec<u8>, key: &str) {
    path.push(PATH_STEP);
    encoding::put_bytes(path, key.as_bytes());
    path.truncate(ENTRY_BYTES_MAX);
}

fn scalar_entry(path: &[u8], scalar: &Jsonb) -> Vec<u8> {
    let mut entry = [path, &[SCALAR][..]].concat();
    keys::put_jsonb(&mut entry, scalar, types::Collation::DEFAULT);
    entry
}
