//! `gin_hstore_ops`: an entry for each key, and one for each pair.

use types::Datum;
use types::convert::FromDatum;
use types::modules::hstore::Hstore;

use super::query::{Methods, Query, texts};

pub(super) const METHODS: Methods = Methods {
    entries: |map, _| pairs(map).flat_map(|(key, value)| [key.into(), pair_entry(key, value)]).collect(),
    strategies: &[
        ("hstore_contains", |map, _| {
            Ok(Query::and(pairs(map).map(|(key, value)| Query::entry(pair_entry(key, value)))))
        }),
        ("hstore_exists", |key, _| Ok(has_key(FromDatum::from_datum(key)?))),
        ("hstore_exists_any", |keys, _| Ok(Query::or(texts(keys).map(has_key)))),
        ("hstore_exists_all", |keys, _| Ok(Query::and(texts(keys).map(has_key)))),
    ],
};

fn pairs(map: &Datum) -> impl Iterator<Item = (&str, Option<&str>)> {
    map.downcast().into_iter().flat_map(Hstore::pairs)
}

fn has_key(key: &str) -> Query {
    Query::entry(key.into())
}

/// Text contains no zero byte, so this is not the entry of a key.
fn pair_entry(key: &str, value: Option<&str>) -> Vec<u8> {
    [key, "\0", value.unwrap_or("")].concat().into()
}
