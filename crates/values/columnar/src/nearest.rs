//! Exact search for the nearest vectors: discards the rows of a top-n that are certainly too far, without building their values.

use functions::distance::Distance;
use functions::{Expr, SortKey};
use types::modules::vector;
use types::{Datum, simd};

use crate::chunk::Chunk;
use crate::selection::{RowIndex, positions};

/// The rows that can be among the `limit` first and not beyond `cutoff`. `None` unless the first key is the distance between
/// a column and a constant.
pub(crate) fn contenders(
    keys: &[SortKey],
    limit: usize,
    cutoff: Option<&Datum>,
    chunk: &Chunk,
) -> Option<Vec<RowIndex>> {
    let [SortKey { expr: Expr::Call { function, args, .. }, descending: false, .. }, ..] = keys else { return None };
    let ([Expr::Column { index, .. }, Expr::Const { value, .. }]
    | [Expr::Const { value, .. }, Expr::Column { index, .. }]) = &args[..]
    else {
        return None;
    };
    let target: &vector::Vector = value.downcast()?;
    let (distance, column) = (Distance::of_function(*function)?, chunk.columns[*index].encoded()?);
    let (mut elements, target_squared) = (Vec::new(), simd::dot(&target.0, &target.0));
    let bounds_of = |row: usize| {
        vector::read_stored(column(row), &mut elements)
            .and_then(|()| distance.bounds(&elements, &target.0, target_squared))
            .unwrap_or((f64::NEG_INFINITY, f64::INFINITY))
    };
    let (lower, mut upper): (Vec<f64>, Vec<f64>) = (0..chunk.len).map(bounds_of).unzip();
    let mut farthest = match limit.checked_sub(1).filter(|last| *last < chunk.len) {
        Some(last) => *upper.select_nth_unstable_by(last, f64::total_cmp).1,
        None => f64::INFINITY,
    };
    if let Some(Datum::Float8(cutoff)) = cutoff {
        farthest = farthest.min(*cutoff);
    }
    Some(positions(lower.iter().map(|lower| *lower <= farthest)))
}
