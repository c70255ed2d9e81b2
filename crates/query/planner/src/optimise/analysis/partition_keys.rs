//! The values of a partition key that conditions allow.

use catalog::{ColumnId, KeyLimits, Table};
use functions::Expr;

use super::fit::{Disjunction, Fit};
use super::sargs::Keys;
use crate::plan::KeyRanges;

/// The conditions refer to `columns` of the table by `ids`.
pub fn wanted_keys(
    table: &Table,
    limits: &KeyLimits,
    columns: &[ColumnId],
    ids: &[usize],
    conditions: &[Expr],
) -> KeyRanges {
    let Some(scheme) = table.partition_scheme() else { return KeyRanges::All };
    let keys = Keys::new(table, columns, ids).with_expressions(&scheme.expressions).with_limits(Some(limits));
    let keys = keys.with_collations(&scheme.columns);
    let fit = Fit::of(&scheme.columns, keys.sargs(conditions, 0).iter());
    if fit.is_whole() || !keys.is_searchable(&scheme.columns) { KeyRanges::All } else { KeyRanges::Some(fit.ranges) }
}

/// Like [`wanted_keys`], but falls back to the first OR whose alternatives all restrict the key.
///
/// This is only for values that are known when the statement starts. A routine must not run for an alternative that no row reaches.
pub fn wanted_keys_with_alternatives(
    table: &Table,
    limits: &KeyLimits,
    columns: &[ColumnId],
    ids: &[usize],
    conditions: &[Expr],
) -> KeyRanges {
    let ranges_of = |terms: &[Expr]| match wanted_keys(table, limits, columns, ids, terms) {
        KeyRanges::Some(ranges) => Some(ranges),
        _ => None,
    };
    let of_alternatives = |number: usize| {
        let (or, mut ranges) = (Disjunction::of(conditions, number), Vec::new());
        for alternative in 0..or.len() {
            ranges.extend(ranges_of(&or.terms(alternative).iter().copied().cloned().collect::<Vec<Expr>>())?);
        }
        Some(ranges)
    };
    let mut ors = (0..conditions.len()).filter(|number| matches!(conditions[*number], Expr::Or(_)));
    ranges_of(conditions).or_else(|| ors.find_map(of_alternatives)).map_or(KeyRanges::All, KeyRanges::Some)
}
