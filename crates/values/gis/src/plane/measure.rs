//! Areas, and the orientation of rings.

use types::modules::postgis::{Coord, Shape};

/// Positive for a counterclockwise ring.
pub fn signed_area(ring: &[Coord]) -> f64 {
    // Measuring from the first vertex keeps the precision of a small ring far from the origin.
    ring.windows(3).map(|three| (three[1].x - ring[0].x) * (three[2].y - three[0].y)).sum::<f64>() / 2.0
}

/// The area of the shells less that of the holes.
pub fn area(shape: &Shape, of_ring: impl Fn(&[Coord]) -> f64) -> f64 {
    rings(shape)
        .fold(0.0, |sum, (ring, is_shell)| if is_shell { sum + of_ring(ring).abs() } else { sum - of_ring(ring).abs() })
}

/// Each ring, and whether it is a shell.
pub fn rings(shape: &Shape) -> impl Iterator<Item = (&[Coord], bool)> {
    let polygons = shape.leaves().filter(|leaf| matches!(leaf, Shape::Polygon(_)));
    polygons.flat_map(|polygon| polygon.paths().enumerate().map(|(at, ring)| (ring, at == 0)))
}

/// Gives the shells one direction, and the holes the other.
pub fn orient(shape: &mut Shape, is_clockwise: bool) {
    shape.change_leaves(&mut |leaf| {
        let Shape::Polygon(rings) = leaf else { return };
        for (at, ring) in rings.iter_mut().enumerate() {
            if (signed_area(ring) < 0.0) != (is_clockwise == (at == 0)) {
                ring.reverse();
            }
        }
    });
}

pub fn is_oriented(shape: &Shape, is_clockwise: bool) -> bool {
    rings(shape).all(|(ring, is_shell)| (signed_area(ring) < 0.0) == (is_clockwise == is_shell))
}
