//! The rules of the extension unaccent.

use std::sync::LazyLock;

use types::table::StaticMap;

/// The replacement of each character that has one. That of a combining mark is empty.
static RULES: LazyLock<StaticMap<char, &str>> = LazyLock::new(|| {
    let rule = |line: &'static str| Some((line.chars().next()?, line.split_once('\t').map_or("", |(_, to)| to.trim())));
    include_str!("../data/unaccent.tsv").lines().filter_map(rule).collect()
});

pub(crate) fn unaccent(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match RULES.get(&c) {
            Some(replacement) => out.push_str(replacement),
            None => out.push(c),
        }
    }
    out
}
