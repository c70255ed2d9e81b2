//! The values of the geometric types, and their constructors.

use sqlstate::SqlResult;

use super::real::{self, div, mul, sub};
use crate::convert::FromDatum;
use crate::{Datum, compare_floats};

#[derive(Clone, Copy, Debug, Default)]
pub struct Point {
    pub x: f64,
    pub y: f64,
}

/// `lseg`.
#[derive(Clone, Copy, Debug)]
pub struct Segment(pub Point, pub Point);

/// The points with `ax + by + c = 0`.
#[derive(Clone, Copy, Debug)]
pub struct Line {
    pub a: f64,
    pub b: f64,
    pub c: f64,
}

/// `box`. An assignment to a corner can put `low` above `high`.
#[derive(Clone, Copy, Debug)]
pub struct Rectangle {
    pub high: Point,
    pub low: Point,
}

/// It has at least one point.
#[derive(Clone, Debug)]
pub struct Path {
    pub points: Vec<Point>,
    pub is_closed: bool,
}

/// It has at least one point.
#[derive(Clone, Debug)]
pub struct Polygon(pub Vec<Point>);

#[derive(Clone, Copy, Debug)]
pub struct Circle {
    pub center: Point,
    pub radius: f64,
}

macro_rules! passed_by_value {
    ($($shape:ty),*) => {
        $(impl<'a> FromDatum<'a> for $shape {
            fn from_datum(datum: &'a Datum) -> SqlResult<$shape> {
                <&$shape as FromDatum>::from_datum(datum).copied()
            }
        })*
    };
}

passed_by_value!(Point, Segment, Line, Rectangle, Circle);

impl Point {
    /// `~=`. Beside a NaN, the comparison is exact.
    pub fn is_same(self, other: Point) -> bool {
        if [self.x, self.y, other.x, other.y].into_iter().any(f64::is_nan) {
            return compare_floats(self.x, other.x).is_eq() && compare_floats(self.y, other.y).is_eq();
        }
        real::eq(self.x, other.x) && real::eq(self.y, other.y)
    }

    pub fn distance(self, other: Point) -> SqlResult<f64> {
        interrupt::checkpoint();
        real::hypot(sub(self.x, other.x)?, sub(self.y, other.y)?)
    }
}

impl Segment {
    pub fn length(self) -> SqlResult<f64> {
        self.0.distance(self.1)
    }

    pub fn center(self) -> SqlResult<Point> {
        Ok(Point { x: div(real::add(self.0.x, self.1.x)?, 2.0)?, y: div(real::add(self.0.y, self.1.y)?, 2.0)? })
    }

    pub fn slope(self) -> SqlResult<f64> {
        match self {
            Segment(a, b) if real::eq(a.x, b.x) => Ok(f64::INFINITY),
            Segment(a, b) if real::eq(a.y, b.y) => Ok(0.0),
            Segment(a, b) => div(sub(a.y, b.y)?, sub(a.x, b.x)?),
        }
    }

    /// The slope of a perpendicular.
    pub fn normal_slope(self) -> SqlResult<f64> {
        match self {
            Segment(a, b) if real::eq(a.x, b.x) => Ok(0.0),
            Segment(a, b) if real::eq(a.y, b.y) => Ok(f64::INFINITY),
            Segment(a, b) => div(sub(a.x, b.x)?, sub(b.y, a.y)?),
        }
    }

    pub fn line(self) -> SqlResult<Line> {
        Line::through(self.0, self.slope()?)
    }
}

impl Line {
    pub fn through(point: Point, slope: f64) -> SqlResult<Line> {
        Ok(if slope.is_infinite() {
            Line { a: -1.0, b: 0.0, c: point.x }
        } else if slope == 0.0 {
            Line { a: 0.0, b: -1.0, c: point.y }
        } else {
            Line { a: slope, b: -1.0, c: real::unsigned_zero(sub(point.y, mul(slope, point.x)?)?) }
        })
    }
}

impl Rectangle {
    /// From any two opposite corners.
    pub fn new(a: Point, b: Point) -> Rectangle {
        let ordered = |a: f64, b: f64| if real::precedes(b, a) { (a, b) } else { (b, a) };
        let (x, y) = (ordered(a.x, b.x), ordered(a.y, b.y));
        Rectangle { high: Point { x: x.0, y: y.0 }, low: Point { x: x.1, y: y.1 } }
    }

    /// The bounding box of at least one point.
    pub fn around(points: &[Point]) -> Rectangle {
        let boxes = points.iter().map(|point| Rectangle { high: *point, low: *point });
        boxes.reduce(|all, next| next.union(all)).expect("a shape has a point")
    }

    pub fn union(self, other: Rectangle) -> Rectangle {
        Rectangle {
            high: Point { x: real::max(self.high.x, other.high.x), y: real::max(self.high.y, other.high.y) },
            low: Point { x: real::min(self.low.x, other.low.x), y: real::min(self.low.y, other.low.y) },
        }
    }

    pub fn center(self) -> SqlResult<Point> {
        Segment(self.high, self.low).center()
    }

    /// Clockwise from the lower left.
    pub fn corners(self) -> [Point; 4] {
        let Rectangle { high, low } = self;
        [low, Point { x: low.x, y: high.y }, high, Point { x: high.x, y: low.y }]
    }
}

impl Path {
    pub fn edges(&self) -> impl Iterator<Item = Segment> {
        ring(&self.points).skip(usize::from(!self.is_closed))
    }
}

impl Polygon {
    pub fn edges(&self) -> impl Iterator<Item = Segment> {
        ring(&self.0)
    }
}

/// The edge that closes the ring comes first.
fn ring(points: &[Point]) -> impl Iterator<Item = Segment> {
    points.last().into_iter().chain(points).zip(points).map(|(from, to)| Segment(*from, *to))
}
