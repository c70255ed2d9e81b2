//! `gist_ltree_ops` and `gist__ltree_ops`: an entry for each path, and one for each label in lower case.
//!
//! The entries of a path's descendants begin with its own. Labels serve the patterns that do not begin at the root.

use sqlstate::SqlResult;
use types::convert::FromDatum;
use types::letter_case::lower;
use types::modules::ltree::{LabelPattern, Lquery, Ltree, LtxtQuery};
use types::{Datum, EvalContext};

use super::query::{ENTRY_BYTES_MAX, Methods, Query};
use crate::modules::ltree::members;

pub(super) const METHODS: Methods = Methods {
    entries: |value, _| entries(value),
    strategies: &[
        ("ltree_eq", |path, _| Ok(Query::entry(path_entry(&<&Ltree>::from_datum(path)?.labels())))),
        ("ltree_isparent", ancestors),
        ("_ltree_isparent", ancestors),
        ("ltree_risparent", descendants),
        ("_ltree_risparent", descendants),
        ("ltq_regex", matching),
        ("_ltq_regex", matching),
        ("lt_q_regex", matching),
        ("_lt_q_regex", matching),
        ("ltxtq_exec", with_words),
        ("_ltxtq_exec", with_words),
    ],
};

fn entries(value: &Datum) -> Vec<Vec<u8>> {
    if let Datum::Array(array) = value {
        return array.elements.iter().flat_map(entries).collect();
    }
    let Some(labels) = value.downcast::<Ltree>().map(Ltree::labels) else { return Vec::new() };
    labels.iter().map(|label| lower(label).into_bytes()).chain([path_entry(&labels)]).collect()
}

/// `.a.b.`. No label begins with a dot.
fn path_entry(labels: &[&str]) -> Vec<u8> {
    [b'.'].into_iter().chain(labels.iter().flat_map(|label| label.bytes().chain([b'.']))).collect()
}

fn ancestors(path: &Datum, _: &EvalContext<'_>) -> SqlResult<Query> {
    let entry = path_entry(&<&Ltree>::from_datum(path)?.labels());
    let ends = (1..=entry.len().min(ENTRY_BYTES_MAX)).filter(|end| entry[end - 1] == b'.' || *end == ENTRY_BYTES_MAX);
    Ok(Query::or(ends.map(|end| Query::entry(entry[..end].to_vec()))))
}

fn descendants(path: &Datum, _: &EvalContext<'_>) -> SqlResult<Query> {
    Ok(Query::prefix(path_entry(&<&Ltree>::from_datum(path)?.labels())))
}

fn matching(patterns: &Datum, _: &EvalContext<'_>) -> SqlResult<Query> {
    Ok(Query::or(members(patterns)?.into_iter().filter_map(|it| it.downcast::<Lquery>()).map(of_pattern)))
}

/// The fixed labels at the start of the pattern, and the labels that its other levels require.
fn of_pattern(Lquery(levels): &Lquery) -> Query {
    let fixed = levels.iter().map_while(|level| match &level.alternatives[..] {
        [LabelPattern { text, by_words: false, ignores_case: false, is_prefix: false }] => {
            (!level.is_negated && level.counts() == (1, 1)).then_some(text.as_str())
        }
        _ => None,
    });
    let fixed: Vec<&str> = fixed.collect();
    let rest = &levels[fixed.len()..];
    let start = match (fixed.len(), rest.len()) {
        (0, _) => Query::All,
        (_, 0) => Query::entry(path_entry(&fixed)),
        _ => Query::prefix(path_entry(&fixed)),
    };
    let required = rest.iter().filter(|it| !it.is_negated && it.counts().0 > 0 && !it.alternatives.is_empty());
    Query::and([start].into_iter().chain(required.map(|level| Query::or(level.alternatives.iter().map(has_label)))))
}

fn with_words(query: &Datum, _: &EvalContext<'_>) -> SqlResult<Query> {
    Ok(Query::of_boolean(<&LtxtQuery>::from_datum(query)?, has_label))
}

fn has_label(pattern: &LabelPattern) -> Query {
    match lower(&pattern.text).into_bytes() {
        _ if pattern.by_words => Query::All,
        start if pattern.is_prefix => Query::prefix(start),
        label => Query::entry(label),
    }
}
