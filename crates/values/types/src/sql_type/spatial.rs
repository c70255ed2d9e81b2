//! The modifier in `geometry(PointZ, 4326)` and its three parts: the kind of shape, the axes and the reference system.

use sqlstate::{SqlError, SqlResult};

use super::SqlType;

pub const WGS_84: i32 = 4326;

/// The ranges of the SRIDs whose coordinates are longitudes and latitudes, one in each line.
const GEOGRAPHIC_SRIDS: &str = include_str!("../../data/geographic_srids.tsv");

const SRID_MAX: i32 = 999_999;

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

/// Brings any number into the range of SRIDs, as PostGIS does.
pub fn normal_srid(srid: i32) -> i32 {
    if srid > SRID_MAX { 999_000 + srid % 999 } else { srid.max(0) }
}

pub(crate) fn check_geographic_srid(srid: i32) -> SqlResult<()> {
    let has_srid = |line: &str| {
        let mut ends = line.split('\t').filter_map(|number| number.parse::<i32>().ok());
        ends.next().zip(ends.next()).is_some_and(|(first, last)| (first..=last).contains(&srid))
    };
    if srid == WGS_84 || GEOGRAPHIC_SRIDS.lines().any(has_srid) {
        return Ok(());
    }
    Err(SqlError::invalid_parameter("Only lon/lat coordinate systems are supported in geography."))
}

/// It is packed as PostGIS packs it, because clients unpack it.
#[derive(Clone, Copy, Debug)]
pub struct Modifier {
    /// `None` allows any.
    pub kind: Option<Kind>,
    pub axes: Axes,
    /// 0 allows any.
    pub srid: i32,
}

impl Modifier {
    /// `None` if the type has no modifier.
    pub fn of(typmod: i32) -> Option<Modifier> {
        let kind = Kind::ALL.into_iter().find(|kind| *kind as i32 == (typmod >> 2) & 0x3f);
        (typmod >= 0).then_some(Modifier {
            kind,
            axes: Axes { z: typmod & 2 != 0, m: typmod & 1 != 0 },
            srid: typmod >> 8,
        })
    }

    /// The modifier of `geometry(words)` or `geography(words)`.
    pub fn pack(ty: SqlType, words: &[&str]) -> SqlResult<i32> {
        let name = words.first().map_or("", |name| name.trim());
        let any = name.split_at_checked("geometry".len()).filter(|(head, _)| head.eq_ignore_ascii_case("geometry"));
        let (kind, axes) = match (Kind::of_name(name)?, any.and_then(|(_, suffix)| Axes::of_suffix(suffix))) {
            (Some((kind, axes)), _) => (kind as i32, axes),
            (None, Some(axes)) => (0, axes),
            (None, None) => return Err(SqlError::invalid_parameter(format!("Invalid geometry type modifier: {name}"))),
        };
        let written = words.get(1).unwrap_or(&"0");
        let mut srid = normal_srid(written.trim().parse().map_err(|_| crate::invalid_syntax("integer", written))?);
        if ty == SqlType::GEOGRAPHY {
            srid = if srid == 0 { WGS_84 } else { srid };
            check_geographic_srid(srid)?;
        }
        Ok((srid << 8) | (kind << 2) | (i32::from(axes.z) << 1) | i32::from(axes.m))
    }

    /// Such as `PointZ`.
    pub fn type_name(self) -> String {
        [self.kind.map_or("Geometry", Kind::name), self.axes.suffix()].concat()
    }
}

/// As it follows the name of the type.
pub(super) fn text(typmod: i32) -> String {
    match Modifier::of(typmod).filter(|_| typmod != 0) {
        None => String::new(),
        Some(modifier @ Modifier { srid: 0, .. }) => format!("({})", modifier.type_name()),
        Some(modifier) => format!("({},{})", modifier.type_name(), modifier.srid),
    }
}
