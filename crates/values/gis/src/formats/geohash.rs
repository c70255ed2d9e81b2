//! Geohashes: names of the cells that alternate halving of longitudes and latitudes makes.

use sqlstate::{SqlError, SqlResult};
use types::modules::postgis::Bounds;

const DIGITS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
const WORLD: Bounds<2> = Bounds { min: [-180.0, -90.0], max: [180.0, 90.0] };

/// The length for a point. A double has no more precision.
const FULL_LENGTH: usize = 20;

/// The hash of the center. Without a `length`, it is that of the smallest cell which holds the box.
pub fn encode(bounds: Bounds<2>, length: Option<usize>) -> SqlResult<String> {
    if !WORLD.contains(&bounds) {
        let Bounds { min: [left, bottom], max: [right, top] } = bounds;
        return Err(SqlError::of_extension(format!(
            "Geohash requires inputs in decimal degrees, got ({left} {bottom}, {right} {top})."
        )));
    }
    let length = length.unwrap_or_else(|| {
        // A box that touches the line between two cells is in neither.
        let around = bits(bounds.min.map(f64::next_down)).zip(bits(bounds.max)).take(5 * FULL_LENGTH);
        if bounds.min == bounds.max { FULL_LENGTH } else { around.take_while(|(low, high)| low == high).count() / 5 }
    });
    types::size::reserve_length(length)?;
    let mut bits = bits(bounds.center());
    Ok((0..length)
        .map(|_| char::from(DIGITS[bits.by_ref().take(5).fold(0, |digit, bit| 2 * digit + usize::from(bit))]))
        .collect())
}

fn bits(position: [f64; 2]) -> impl Iterator<Item = bool> {
    let mut cell = WORLD;
    [0, 1].into_iter().cycle().map(move |axis| {
        interrupt::advance(4);
        let middle = cell.center()[axis];
        let is_upper = position[axis] >= middle;
        (if is_upper { &mut cell.min } else { &mut cell.max })[axis] = middle;
        is_upper
    })
}
