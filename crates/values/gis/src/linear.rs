//! Lengths of lines and positions along them, on any surface.

use sqlstate::SqlResult;
use types::modules::postgis::{Coord, Shape, check_points};

use crate::plane::simplify::rewrite_paths;

pub trait Surface {
    fn distance(&self, from: Coord, to: Coord) -> f64;
    /// The position at a fraction of the way.
    fn between(&self, from: Coord, to: Coord, fraction: f64) -> Coord;
    /// The position on an edge that is nearest to `point`.
    fn nearest(&self, from: Coord, to: Coord, point: Coord) -> Coord;

    /// The length of an edge. On the globe it includes the difference of heights, which a distance does not.
    fn edge_length(&self, from: Coord, to: Coord) -> f64 {
        self.distance(from, to)
    }

    fn length(&self, path: &[Coord]) -> f64 {
        path.windows(2).fold(0.0, |sum, two| {
            interrupt::checkpoint();
            sum + self.edge_length(two[0], two[1])
        })
    }

    /// The length of the lines, or with `dimension` 2 that of the rings.
    fn total_length(&self, shape: &Shape, dimension: u8) -> f64 {
        let leaves = shape.leaves().filter(|leaf| leaf.dimension() == dimension);
        leaves.flat_map(Shape::paths).fold(0.0, |sum, path| sum + self.length(path))
    }

    /// The position at a fraction of the length of a line that is not empty, and the number of vertices before it. As in PostGIS,
    /// that share of the [length](Surface::length) is measured out horizontally.
    fn interpolate(&self, line: &[Coord], fraction: f64) -> (Coord, usize) {
        let mut left = self.length(line) * fraction;
        for (at, two) in line.windows(2).enumerate().filter(|_| fraction < 1.0) {
            let length = self.distance(two[0], two[1]);
            if left < length {
                return (if left > 0.0 { self.between(two[0], two[1], left / length) } else { two[0] }, at + 1);
            }
            left -= length;
        }
        (line[line.len() - 1], line.len())
    }

    /// The fraction of its length at which a line is nearest to `point`.
    fn locate(&self, line: &[Coord], point: Coord) -> f64 {
        let (mut least, mut found, mut passed) = (f64::INFINITY, 0.0, 0.0);
        for (at, two) in line.windows(2).enumerate() {
            interrupt::checkpoint();
            let (nearest, length) = (self.nearest(two[0], two[1], point), self.edge_length(two[0], two[1]));
            if self.distance(point, nearest) < least {
                // PostGIS takes the climb so far to be the share that the horizontal way has of the sloping edge.
                let way = self.distance(two[0], nearest);
                let z = if length > 0.0 { two[0].toward(two[1], way / length).z } else { two[0].z };
                let is_end = at + 2 == line.len() && nearest.xy() == two[1].xy();
                let part = if is_end { length } else { self.edge_length(two[0], Coord { z, ..nearest }) };
                (least, found) = (self.distance(point, nearest), passed + part);
            }
            passed += length;
        }
        if passed > 0.0 { found / passed } else { 0.0 }
    }

    fn substring(&self, line: &[Coord], from: f64, to: f64) -> Shape {
        let ((start, first), (end, last)) = (self.interpolate(line, from), self.interpolate(line, to));
        let mut part = [&[start], &line[first..last.max(first)], &[end]].concat();
        part.dedup();
        if part.len() == 1 { Shape::point(start) } else { Shape::Line(part) }
    }

    /// Divides each edge into as many equal parts as `parts` says for its length.
    fn densify(&self, shape: &Shape, parts: impl Fn(f64) -> f64) -> SqlResult<Shape> {
        let count = |two: &[Coord]| parts(self.distance(two[0], two[1])).max(1.0) as usize;
        check_points(shape.paths().flat_map(|path| path.windows(2)).map(count).fold(0, usize::saturating_add))?;
        let divided = rewrite_paths(shape, &mut |path, _, _| {
            let mut dense = Vec::from_iter(path.first().copied());
            for two in path.windows(2) {
                let parts = count(two);
                interrupt::advance(64 * parts);
                dense.extend(
                    (1..parts).map(|at| self.between(two[0], two[1], at as f64 / parts as f64)).chain([two[1]]),
                );
            }
            dense
        });
        Ok(divided.unwrap_or_else(|| shape.clone()))
    }
}
