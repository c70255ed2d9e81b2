//! Positions and arcs of great circles, as vectors on the unit sphere.

use std::ops::{Add, Mul, Neg, Sub};

use super::{Bounds, Coord, Shape};

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Vector(pub [f64; 3]);

/// The shorter way between two positions.
#[derive(Clone, Copy, Debug)]
pub struct Arc {
    pub from: Vector,
    pub to: Vector,
}

impl Vector {
    /// The position with a longitude and a latitude in degrees.
    pub fn of(coord: Coord) -> Vector {
        let ((sin_x, cos_x), (sin_y, cos_y)) = (coord.x.to_radians().sin_cos(), coord.y.to_radians().sin_cos());
        Vector([cos_y * cos_x, cos_y * sin_x, sin_y])
    }

    /// The inverse of [`Vector::of`], for a vector of any length.
    pub fn coord(self) -> Coord {
        let [x, y, z] = self.0;
        Coord::new(y.atan2(x).to_degrees(), z.atan2(x.hypot(y)).to_degrees())
    }

    pub fn dot(self, other: Vector) -> f64 {
        (0..3).map(|axis| self.0[axis] * other.0[axis]).sum()
    }

    pub fn cross(self, other: Vector) -> Vector {
        let ([a, b, c], [x, y, z]) = (self.0, other.0);
        Vector([b * z - c * y, c * x - a * z, a * y - b * x])
    }

    /// The cross product of unit vectors. It keeps its precision when they are close.
    pub fn normal_to(self, other: Vector) -> Vector {
        self.cross(other - self)
    }

    pub fn length(self) -> f64 {
        self.dot(self).sqrt()
    }

    /// `None` if it has no direction.
    pub fn unit(self) -> Option<Vector> {
        Some(self.length()).filter(|length| *length > 0.0).map(|length| self * length.recip())
    }

    /// In radians.
    pub fn angle_to(self, other: Vector) -> f64 {
        self.normal_to(other).length().atan2(self.dot(other))
    }
}

impl Add for Vector {
    type Output = Vector;

    fn add(self, other: Vector) -> Vector {
        Vector(std::array::from_fn(|axis| self.0[axis] + other.0[axis]))
    }
}

impl Sub for Vector {
    type Output = Vector;

    fn sub(self, other: Vector) -> Vector {
        self + -other
    }
}

impl Neg for Vector {
    type Output = Vector;

    fn neg(self) -> Vector {
        self * -1.0
    }
}

impl Mul<f64> for Vector {
    type Output = Vector;

    fn mul(self, factor: f64) -> Vector {
        Vector(self.0.map(|component| component * factor))
    }
}

impl Arc {
    /// Whether its ends are opposite, so that no way between them is the shorter one.
    pub fn is_ambiguous(self) -> bool {
        (self.from + self.to).length() < 1e-14
    }

    /// The axis of its great circle; `None` if its ends are the same.
    pub fn axis(self) -> Option<Vector> {
        self.from.normal_to(self.to).unit()
    }

    /// The position of its great circle that is nearest to `target`, if that lies between its ends.
    pub fn foot(self, target: Vector) -> Option<Vector> {
        let axis = self.axis()?;
        let foot = (target - axis * target.dot(axis)).unit()?;
        (self.from.normal_to(foot).dot(axis) >= 0.0 && foot.normal_to(self.to).dot(axis) >= 0.0).then_some(foot)
    }

    pub fn bounds(self) -> Bounds<3> {
        if self.is_ambiguous() {
            return Bounds { min: [-1.0; 3], max: [1.0; 3] };
        }
        let poles = [[1.0, 0.0, 0.0], [0.0, 1.0, 0.0], [0.0, 0.0, 1.0]].map(Vector);
        let extremes = poles.into_iter().flat_map(|pole| [pole, -pole]).filter_map(|pole| self.foot(pole));
        Bounds::around([self.from, self.to].into_iter().chain(extremes).map(|position| position.0))
    }
}

pub(super) fn bounds(shape: &Shape) -> Bounds<3> {
    shape.leaves().map(bounds_of_leaf).fold(Bounds::EMPTY, Bounds::union)
}

fn bounds_of_leaf(leaf: &Shape) -> Bounds<3> {
    let (is_area, mut bounds) = (matches!(leaf, Shape::Polygon(_)), Bounds::EMPTY);
    for path in leaf.paths() {
        let Some(mut from) = if is_area { path.last() } else { path.first() }.copied().map(Vector::of) else {
            continue;
        };
        bounds = bounds.union(Bounds::around([from.0]));
        for to in path[usize::from(!is_area)..].iter().copied().map(Vector::of) {
            bounds = bounds.union(Arc { from, to }.bounds());
            from = to;
        }
    }
    // An area whose boundary may go around an axis may contain the pole at its end.
    let around = bounds;
    let spans_zero = |axis: usize| around.min[axis % 3] < 0.0 && around.max[axis % 3] > 0.0;
    for axis in (0..3).filter(|axis| is_area && spans_zero(axis + 1) && spans_zero(axis + 2)) {
        bounds.min[axis] = if around.min[axis] > 0.0 { around.min[axis] } else { -1.0 };
        bounds.max[axis] = if around.max[axis] < 0.0 { around.max[axis] } else { 1.0 };
    }
    bounds
}
