//! Whether a point is in a ring, by the number of times that the ring winds around it.

use sqlstate::SqlResult;
use types::modules::geometry::real::{is_zero, le, lt, mul, sub};
use types::modules::geometry::{Point, Segment};

use super::points::difference;

/// The boundary counts as inside.
pub(super) fn encloses(edges: impl Iterator<Item = Segment>, point: Point) -> SqlResult<bool> {
    let mut total = 0;
    for Segment(from, to) in edges {
        interrupt::checkpoint();
        let Some(halves) = half_crossings(difference(from, point)?, difference(to, point)?)? else { return Ok(true) };
        total += halves;
    }
    Ok(total != 0)
}

/// An edge that crosses the positive x-axis upward counts 2, and one that begins or ends on it 1. Downward edges count
/// negatively. `None` if the edge passes through the origin.
fn half_crossings(from: Point, to: Point) -> SqlResult<Option<i64>> {
    let sign = |value: f64| if lt(0.0, value) { 1_i64 } else { -1 };
    let has_sign = |value: f64, sign: i64| lt(0.0, value * sign as f64);
    let direction = sign(to.y);
    Ok(match (is_zero(from.y), is_zero(to.y)) {
        (_, true) if is_zero(to.x) => None,
        (true, true) => has_sign(from.x, sign(to.x)).then_some(0),
        (false, true) => Some(if lt(0.0, to.x) { sign(-from.y) } else { 0 }),
        (true, false) => Some(if lt(from.x, 0.0) { 0 } else { direction }),
        _ if has_sign(from.y, direction) || lt(to.x, 0.0) && le(from.x, 0.0) => Some(0),
        _ if le(0.0, to.x) && lt(0.0, from.x) => Some(2 * direction),
        _ => {
            let side = sub(mul(sub(to.x, from.x)?, to.y)?, mul(sub(to.y, from.y)?, to.x)?)?;
            (!is_zero(side)).then_some(if has_sign(side, direction) { 0 } else { 2 * direction })
        }
    })
}
