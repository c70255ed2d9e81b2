//! The seven simple shapes.

use super::{Axes, Kind};

/// A position. The ordinates that its geometry lacks are zero.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Coord {
    pub x: f64,
    pub y: f64,
    pub z: f64,
    pub m: f64,
}

/// A line may have any number of points, and a ring need not be closed: PostGIS accepts such values in some formats.
#[derive(Clone, Debug, PartialEq)]
pub enum Shape {
    Point(Option<Coord>),
    Line(Vec<Coord>),
    /// The shell, and then the holes.
    Polygon(Vec<Vec<Coord>>),
    Multi(Kind, Vec<Shape>),
}

impl Coord {
    pub const fn new(x: f64, y: f64) -> Coord {
        Coord { x, y, z: 0.0, m: 0.0 }
    }

    pub fn xy(self) -> [f64; 2] {
        [self.x, self.y]
    }

    /// The position at a fraction of the way to `other`, on all axes.
    pub fn toward(self, other: Coord, fraction: f64) -> Coord {
        let between = |from: f64, to: f64| from + (to - from) * fraction;
        Coord {
            x: between(self.x, other.x),
            y: between(self.y, other.y),
            z: between(self.z, other.z),
            m: between(self.m, other.m),
        }
    }
}

impl Axes {
    pub fn ordinates(self, coord: Coord) -> impl Iterator<Item = f64> {
        [Some(coord.x), Some(coord.y), self.z.then_some(coord.z), self.m.then_some(coord.m)].into_iter().flatten()
    }

    /// The inverse of [`Axes::ordinates`], for a list that is padded with zeros.
    pub fn coord(self, [x, y, third, fourth]: [f64; 4]) -> Coord {
        let (z, m) = if self.z { (third, fourth) } else { (0.0, third) };
        Coord { x, y, z, m: if self.m { m } else { 0.0 } }
    }
}

impl Shape {
    pub fn point(coord: Coord) -> Shape {
        Shape::Point(Some(coord))
    }

    pub fn empty(kind: Kind) -> Shape {
        match kind {
            Kind::Point => Shape::Point(None),
            Kind::LineString => Shape::Line(Vec::new()),
            Kind::Polygon => Shape::Polygon(Vec::new()),
            multi => Shape::Multi(multi, Vec::new()),
        }
    }

    /// A multi-shape if all members are simple shapes of one kind, and otherwise a collection.
    pub fn collect(members: Vec<Shape>) -> Shape {
        let first = members.first().map_or(Kind::GeometryCollection, Shape::kind);
        let is_uniform = members.iter().all(|member| member.kind() == first);
        Shape::Multi(if is_uniform { first.multi() } else { Kind::GeometryCollection }, members)
    }

    pub fn kind(&self) -> Kind {
        match self {
            Shape::Point(_) => Kind::Point,
            Shape::Line(_) => Kind::LineString,
            Shape::Polygon(_) => Kind::Polygon,
            Shape::Multi(kind, _) => *kind,
        }
    }

    /// Whether it has no position.
    pub fn is_empty(&self) -> bool {
        self.paths().all(<[Coord]>::is_empty)
    }

    /// 0 for points, 1 for lines and 2 for polygons. A collection has the highest of its members.
    pub fn dimension(&self) -> u8 {
        match self {
            Shape::Multi(Kind::GeometryCollection, members) => members.iter().map(Shape::dimension).max().unwrap_or(0),
            other => (other.kind() as u8 - 1) % 3,
        }
    }

    /// The members of a multi-shape or a collection. Any other shape is its own only member.
    pub fn members(&self) -> &[Shape] {
        if let Shape::Multi(_, members) = self { members } else { std::slice::from_ref(self) }
    }

    /// The points, lines and polygons within it, at any depth.
    pub fn leaves(&self) -> impl Iterator<Item = &Shape> {
        let (mut level, mut outer) = (self.members().iter(), Vec::new());
        std::iter::from_fn(move || {
            loop {
                match level.next() {
                    Some(Shape::Multi(_, members)) => outer.push(std::mem::replace(&mut level, members.iter())),
                    Some(leaf) => return Some(leaf),
                    None => level = outer.pop()?,
                }
            }
        })
    }

    /// The positions of each point, line and ring.
    pub fn paths(&self) -> impl Iterator<Item = &[Coord]> {
        self.leaves().flat_map(|leaf| {
            let (own, rings): (_, &[Vec<Coord>]) = match leaf {
                Shape::Point(point) => (Some(point.as_slice()), &[]),
                Shape::Line(line) => (Some(&line[..]), &[]),
                Shape::Polygon(rings) => (None, rings),
                Shape::Multi(..) => (None, &[]),
            };
            own.into_iter().chain(rings.iter().map(Vec::as_slice))
        })
    }

    pub fn coords(&self) -> impl Iterator<Item = Coord> {
        self.paths().flatten().copied()
    }

    /// Calls `change` for each point, line and polygon within it.
    pub fn change_leaves(&mut self, change: &mut dyn FnMut(&mut Shape)) {
        match self {
            Shape::Multi(_, members) => members.iter_mut().for_each(|member| member.change_leaves(change)),
            leaf => change(leaf),
        }
    }

    pub fn change_coords(&mut self, mut change: impl FnMut(&mut Coord)) {
        self.change_leaves(&mut |leaf| match leaf {
            Shape::Point(point) => point.iter_mut().for_each(&mut change),
            Shape::Line(line) => line.iter_mut().for_each(&mut change),
            Shape::Polygon(rings) => rings.iter_mut().flatten().for_each(&mut change),
            Shape::Multi(..) => {}
        });
    }
}
