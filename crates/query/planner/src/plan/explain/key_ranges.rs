//! The key ranges of a scan, written as a condition.

use catalog::{Deparser, IndexColumn, StoredExpr, Table};

use super::column_name;
use crate::plan::deparse::{expression, list, symbol};
use crate::plan::{InvertedSearch, KeyBound, KeyMatch, KeyRange, KeyRanges, Partitioning, Scan, ViewKey, ViewTest};

/// Longer lists of ranges or values are cut off.
const SHOWN_MAX: usize = 10;

/// `outer`: the names of the columns that the ranges may refer to.
pub(super) fn condition(catalog: Deparser<'_>, scan: &Scan, outer: &[String]) -> String {
    match (&scan.ranges, scan.table.index(scan.index)) {
        (KeyRanges::Some(ranges), Some(index)) => {
            let names = part_names(catalog, &scan.table, &index.columns, &index.expressions);
            let mut shown: Vec<String> =
                ranges.iter().take(SHOWN_MAX).map(|one| range(catalog, &names, one, outer)).collect();
            if ranges.len() > SHOWN_MAX {
                shown.push(format!("… ({} ranges)", ranges.len()));
            }
            shown.join(" OR ")
        }
        (KeyRanges::Union(scans) | KeyRanges::Intersection(scans), _) => {
            let branch = |scan: &Scan| {
                let name = scan.table.index(scan.index).map_or("?", |index| &index.name);
                match scan.ranges {
                    KeyRanges::All => format!("all of {name}"),
                    KeyRanges::Inverted(_) => condition(catalog, scan, outer),
                    _ => format!("{} using {name}", condition(catalog, scan, outer)),
                }
            };
            let word = if matches!(scan.ranges, KeyRanges::Union(_)) { " OR " } else { " AND " };
            scans.iter().map(branch).collect::<Vec<_>>().join(word)
        }
        (KeyRanges::Inverted(search), _) => inverted(catalog, &scan.table, search),
        (KeyRanges::Nearest(term), _) => inverted(catalog, &scan.table, &InvertedSearch::Term((**term).clone())),
        _ => String::new(),
    }
}

pub(super) fn partition_condition(catalog: Deparser<'_>, partitioning: &Partitioning) -> Option<String> {
    let (KeyRanges::Some(ranges), Some(scheme)) = (&partitioning.ranges, partitioning.table.partition_scheme()) else {
        return None;
    };
    let names = part_names(catalog, &partitioning.table, &scheme.columns, &scheme.expressions);
    Some(ranges.iter().map(|one| range(catalog, &names, one, &[])).collect::<Vec<_>>().join(" OR "))
}

pub(super) fn view_condition(catalog: Deparser<'_>, view: &Table, keys: &[ViewKey]) -> String {
    let term = |key: &ViewKey| {
        let (column, operands) = (column_name(view, key.column), list(catalog, &key.operands, &[]));
        match key.test {
            ViewTest::Equal => format!("({column} = {operands})"),
            ViewTest::OneOf => format!("({column} IN ({operands}))"),
            ViewTest::AnyOf => format!("({column} = ANY ({operands}))"),
            ViewTest::Like => format!("({column} ~~ {operands})"),
            ViewTest::Regex => format!("({column} ~ {operands})"),
            ViewTest::StartsWith => format!("({column} ^@ {operands})"),
            ViewTest::NotNull => format!("({column} IS NOT NULL)"),
            ViewTest::OnSearchPath => format!("({column} on the search path)"),
        }
    };
    keys.iter().map(term).collect::<Vec<_>>().join(" AND ")
}

fn inverted(catalog: Deparser<'_>, table: &Table, search: &InvertedSearch) -> String {
    let joined = |parts: &[InvertedSearch], word| {
        format!("({})", parts.iter().map(|part| inverted(catalog, table, part)).collect::<Vec<_>>().join(word))
    };
    match search {
        InvertedSearch::Intersection(parts) => joined(parts, " AND "),
        InvertedSearch::Union(parts) => joined(parts, " OR "),
        InvertedSearch::Term(term) => table.index(term.index).map_or(String::new(), |index| {
            let names = part_names(catalog, table, &index.columns, &index.expressions);
            let operand = expression(catalog, &term.operand, &[]);
            let operand = if term.is_any { format!("ANY ({operand})") } else { operand };
            let group =
                term.group.as_ref().map(|value| format!("{} = {} AND ", names[0], expression(catalog, value, &[])));
            let (group, part) = (group.unwrap_or_default(), &names[term.part]);
            format!("({group}{part} {} {operand}) using {}", symbol(term.function), index.name)
        }),
    }
}

fn part_names(catalog: Deparser<'_>, table: &Table, key: &[IndexColumn], expressions: &[StoredExpr]) -> Vec<String> {
    let name = |part: &IndexColumn| {
        let stored = part.column.expression_position().and_then(|position| expressions.get(position));
        match stored.and_then(|stored| stored.over_row(table).ok()) {
            Some(expr) => {
                expression(catalog, &expr, &table.row_columns().map(|column| column.name.clone()).collect::<Vec<_>>())
            }
            None => column_name(table, part.column).to_owned(),
        }
    };
    key.iter().map(name).collect()
}

fn range(catalog: Deparser<'_>, names: &[String], range: &KeyRange, outer: &[String]) -> String {
    let name = |position: usize| names.get(position).map_or("?", String::as_str);
    let equal = range.equal.iter().enumerate().map(|(position, values)| {
        let test = match values {
            KeyMatch::Value(value) => format!("= {}", expression(catalog, value, outer)),
            KeyMatch::OneOf(values) if values.len() > SHOWN_MAX => {
                format!("IN ({}, … ({} values))", list(catalog, &values[..SHOWN_MAX], outer), values.len())
            }
            KeyMatch::OneOf(values) => format!("IN ({})", list(catalog, values, outer)),
            KeyMatch::AnyOf(array) => format!("= ANY ({})", expression(catalog, array, outer)),
            KeyMatch::Null => "IS NULL".to_owned(),
            KeyMatch::Any => "skipped".to_owned(),
        };
        format!("({} {test})", name(position))
    });
    let or_equal = |inclusive: bool| if inclusive { "=" } else { "" };
    let bounds = range.bounds.iter().map(|bound| {
        let test = match bound {
            KeyBound::Lower { value, inclusive } => {
                format!(">{} {}", or_equal(*inclusive), expression(catalog, value, outer))
            }
            KeyBound::Upper { value, inclusive } => {
                format!("<{} {}", or_equal(*inclusive), expression(catalog, value, outer))
            }
            KeyBound::Like(pattern) => format!("~~ {}", expression(catalog, pattern, outer)),
            KeyBound::Regex(pattern) => format!("~ {}", expression(catalog, pattern, outer)),
            KeyBound::StartsWith(prefix) => format!("^@ {}", expression(catalog, prefix, outer)),
            KeyBound::Supernets { value, with_subnets } => {
                format!("{} {}", if *with_subnets { "&&" } else { ">>=" }, expression(catalog, value, outer))
            }
            KeyBound::Range { relation, value } => {
                format!("{} {}", relation.symbol(), expression(catalog, value, outer))
            }
            KeyBound::NotNull => "IS NOT NULL".to_owned(),
        };
        format!("({} {test})", name(range.equal.len()))
    });
    equal.chain(bounds).collect::<Vec<_>>().join(" AND ")
}
