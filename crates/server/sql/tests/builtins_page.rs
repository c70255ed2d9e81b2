//! The reference's list of built-in types and functions is generated from the code. `CAIRN_UPDATE_DOCS=1` rewrites it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use functions::coverage;

const PAGE: &str = "../../../docs/reference/builtins.md";

const INTRODUCTION: &str = "# Built-in types and functions

This page is generated from the code. It omits the functions behind operators, window functions, and the functions that
report on the session or the catalog, such as `nextval` and `pg_get_indexdef`. A function of PostgreSQL that Cairn lacks
fails with `0A000`.

| provided by | kind | names |
| --- | --- | --- |
";

#[test]
fn the_page_lists_what_is_implemented() {
    gis::link();
    let mut groups: BTreeMap<(Option<&str>, &str), BTreeSet<&str>> = BTreeMap::new();
    for entry in coverage::types() {
        groups.entry((entry.extension, "types")).or_default().insert(entry.name);
    }
    for entry in coverage::functions().filter(|entry| {
        types::operators::by_function(entry.id).is_none()
            && !entry.name.starts_with("_st_")
            && !entry.name.starts_with("_postgis")
    }) {
        groups.entry((entry.extension, "functions")).or_default().insert(entry.name);
    }
    let mut page = INTRODUCTION.to_owned();
    for ((extension, kind), names) in groups {
        let names = names.into_iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(" ");
        writeln!(page, "| {} | {kind} | {names} |", extension.unwrap_or("core")).expect("writing to a string works");
    }
    if std::env::var_os("CAIRN_UPDATE_DOCS").is_some() {
        std::fs::write(PAGE, &page).expect("the page is writable");
    }
    assert!(std::fs::read_to_string(PAGE).is_ok_and(|old| old == page), "{PAGE} is outdated: set CAIRN_UPDATE_DOCS=1");
}
