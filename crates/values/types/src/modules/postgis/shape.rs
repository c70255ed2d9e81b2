//! The seven simple shapes.

use sqlstate::{SqlError, SqlResult};

/// A position. The ordinates that its geometry lacks are zero.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Coord {
    pub x: f64,
    pub y: f64,
    pub z: f64,
    pub m: f64,
}

/// The axes that a geometry has besides X and Y.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Axes {
    pub z: bool,
    pub m: bool,
}

/// The discriminants are the type codes of WKB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Point = 1,
    LineString,
    Polygon,
    MultiPoint,
    MultiLineString,
    MultiPolygon,
    GeometryCollection,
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

/// The shapes of PostGIS with the type codes from 8.
const UNSUPPORTED: [&str; 8] = [
    "CircularString",
    "CompoundCurve",
    "CurvePolygon",
    "MultiCurve",
    "MultiSurface",
    "PolyhedralSurface",
    "Tin",
    "Triangle",
];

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
    pub const XY: Axes = Axes { z: false, m: false };

    pub fn count(self) -> usize {
        2 + usize::from(self.z) + usize::from(self.m)
    }

    /// The axes of either.
    pub fn or(self, other: Axes) -> Axes {
        Axes { z: self.z || other.z, m: self.m || other.m }
    }

    pub fn suffix(self) -> &'static str {
        ["", "Z", "M", "ZM"][usize::from(self.z) + 2 * usize::from(self.m)]
    }

    pub fn of_suffix(suffix: &str) -> Option<Axes> {
        let all = [(false, false), (true, false), (false, true), (true, true)].map(|(z, m)| Axes { z, m });
        all.into_iter().find(|axes| axes.suffix().eq_ignore_ascii_case(suffix))
    }

    pub fn ordinates(self, coord: Coord) -> impl Iterator<Item = f64> {
        [Some(coord.x), Some(coord.y), self.z.then_some(coord.z), self.m.then_some(coord.m)].into_iter().flatten()
    }

    /// The inverse of [`Axes::ordinates`], for a list that is padded with zeros.
    pub fn coord(self, [x, y, third, fourth]: [f64; 4]) -> Coord {
        let (z, m) = if self.z { (third, fourth) } else { (0.0, third) };
        Coord { x, y, z, m: if self.m { m } else { 0.0 } }
    }
}

impl Kind {
    pub const ALL: [Kind; 7] = [
        Kind::Point,
        Kind::LineString,
        Kind::Polygon,
        Kind::MultiPoint,
        Kind::MultiLineString,
        Kind::MultiPolygon,
        Kind::GeometryCollection,
    ];

    pub fn name(self) -> &'static str {
        ["Point", "LineString", "Polygon", "MultiPoint", "MultiLineString", "MultiPolygon", "GeometryCollection"]
            [self as usize - 1]
    }

    /// Fails with 0A000 for a curve or a surface, and returns `None` for an unknown code.
    pub fn of_code(code: u32) -> SqlResult<Option<Kind>> {
        match code {
            1..=7 => Ok(Some(Kind::ALL[code as usize - 1])),
            8..=12 => Err(unsupported(UNSUPPORTED[code as usize - 8])),
            15..=17 => Err(unsupported(UNSUPPORTED[code as usize - 10])),
            _ => Ok(None),
        }
    }

    /// Reads a name with an optional suffix, such as `PointZ`, in any case.
    pub fn of_name(word: &str) -> SqlResult<Option<(Kind, Axes)>> {
        let axes_after = |name: &str| {
            let (head, suffix) = word.split_at_checked(name.len())?;
            Axes::of_suffix(suffix).filter(|_| head.eq_ignore_ascii_case(name))
        };
        match UNSUPPORTED.into_iter().find(|name| axes_after(name).is_some()) {
            Some(name) => Err(unsupported(name)),
            None => Ok(Kind::ALL.into_iter().find_map(|kind| Some((kind, axes_after(kind.name())?)))),
        }
    }

    /// The kind of the members of a multi-shape.
    pub fn member(self) -> Option<Kind> {
        matches!(self as usize, 4..=6).then(|| Kind::ALL[self as usize - 4])
    }

    /// The kind that holds several shapes of this one.
    pub fn multi(self) -> Kind {
        if self as usize <= 3 { Kind::ALL[self as usize + 2] } else { Kind::GeometryCollection }
    }
}

fn unsupported(name: &str) -> SqlError {
    SqlError::not_supported(format!("geometry type {name}"))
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
