//! What the views of `information_schema` have in common.

use catalog::Table;

use crate::VirtualContext;
use crate::class::relkind;
use crate::selection::Selection;

pub(super) fn yes_or_no(is: bool) -> &'static str {
    if is { "YES" } else { "NO" }
}

/// The tables and views that match the conditions on the columns `schema` and `name`.
pub(super) fn relations<'a>(
    cx: &VirtualContext<'a>,
    selection: &Selection<'_>,
    schema: &str,
    name: &str,
) -> Vec<&'a Table> {
    let found = cx.relations_named(selection, schema, name).into_iter();
    found.filter(|table| matches!(relkind(table), 'r' | 'p' | 'v')).collect()
}
