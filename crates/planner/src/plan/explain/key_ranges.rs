//! The key ranges of a scan, written as a condition.

use super::column_name;
use crate::plan::deparse::{expression, list};
use crate::plan::{KeyBound, KeyMatch, KeyRange, KeyRanges, Scan};
use catalog::IndexDescriptor;

/// Longer lists of ranges or values are cut off.
const SHOWN_MAX: usize = 10;

/// `outer`: the names of the columns that the ranges may refer to.
pub(super) fn condition(scan: &Scan, outer: &[String]) -> String {
    match (&scan.ranges, scan.table.index(scan.index)) {
        (KeyRanges::Some(ranges), Some(index)) => {
            let mut shown: Vec<String> =
                ranges.iter().take(SHOWN_MAX).map(|one| range(scan, index, one, outer)).collect();
            if ranges.len() > SHOWN_MAX {
                shown.push(format!("… ({} ranges)", ranges.len()));
            }
            shown.join(" OR ")
        }
        (KeyRanges::Union(scans), _) => {
            let branch = |scan: &Scan| {
                let name = scan.table.index(scan.index).map_or("?", |index| &index.name);
                format!("{} using {name}", condition(scan, outer))
            };
            scans.iter().map(branch).collect::<Vec<_>>().join(" OR ")
        }
        _ => String::new(),
    }
}

fn range(scan: &Scan, index: &IndexDescriptor, range: &KeyRange, outer: &[String]) -> String {
    let name = |position: usize| index.columns.get(position).map_or("?", |part| column_name(&scan.table, part.column));
    let equal = range.equal.iter().enumerate().map(|(position, values)| {
        let test = match values {
            KeyMatch::Value(value) => format!("= {}", expression(value, outer)),
            KeyMatch::OneOf(values) if values.len() > SHOWN_MAX => {
                format!("IN ({}, … ({} values))", list(&values[..SHOWN_MAX], outer), values.len())
            }
            KeyMatch::OneOf(values) => format!("IN ({})", list(values, outer)),
            KeyMatch::AnyOf(array) => format!("= ANY ({})", expression(array, outer)),
            KeyMatch::Null => "IS NULL".to_owned(),
        };
        format!("({} {test})", name(position))
    });
    let or_equal = |inclusive: bool| if inclusive { "=" } else { "" };
    let bounds = range.bounds.iter().map(|bound| {
        let test = match bound {
            KeyBound::Lower { value, inclusive } => format!(">{} {}", or_equal(*inclusive), expression(value, outer)),
            KeyBound::Upper { value, inclusive } => format!("<{} {}", or_equal(*inclusive), expression(value, outer)),
            KeyBound::Like(pattern) => format!("~~ {}", expression(pattern, outer)),
            KeyBound::NotNull => "IS NOT NULL".to_owned(),
        };
        format!("({} {test})", name(range.equal.len()))
    });
    equal.chain(bounds).collect::<Vec<_>>().join(" AND ")
}
