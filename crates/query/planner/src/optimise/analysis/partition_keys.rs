//! The values of a partition key that conditions allow.

use catalog::{ColumnId, KeyLimits, Table};
use functions::Expr;

use super::fit::Fit;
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
    let fit = Fit::of(&scheme.columns, keys.sargs(conditions, 0).iter());
    if fit.is_whole() || !keys.is_searchable(&scheme.columns) { KeyRanges::All } else { KeyRanges::Some(fit.ranges) }
}
