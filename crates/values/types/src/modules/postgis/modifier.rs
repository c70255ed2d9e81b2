//! The modifier in `geometry(PointZ, 4326)`, packed as PostGIS packs it, because clients unpack it.

use sqlstate::{SqlError, SqlResult};

use super::{Axes, Geometry, Kind, Shape, WGS_84, geography, normal_srid};
use crate::convert::FromDatum;
use crate::{Datum, EvalContext, SqlType};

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
        let written = Datum::parse(words.get(1).unwrap_or(&"0"), SqlType::INT4, &EvalContext::detached())?;
        let mut srid = normal_srid(i32::from_datum(&written)?);
        if ty == SqlType::GEOGRAPHY {
            srid = if srid == 0 { WGS_84 } else { srid };
            geography::check_srid(srid)?;
        }
        Ok((srid << 8) | (kind << 2) | (i32::from(axes.z) << 1) | i32::from(axes.m))
    }

    /// Such as `PointZ`.
    pub fn type_name(self) -> String {
        [self.kind.map_or("Geometry", Kind::name), self.axes.suffix()].concat()
    }
}

/// As it follows the name of the type.
pub(crate) fn text(typmod: i32) -> String {
    match Modifier::of(typmod).filter(|_| typmod != 0) {
        None => String::new(),
        Some(modifier @ Modifier { srid: 0, .. }) => format!("({})", modifier.type_name()),
        Some(modifier) => format!("({},{})", modifier.type_name(), modifier.srid),
    }
}

/// Checks a value against a modifier. A missing SRID is filled in, and a simple shape becomes a multi-shape if the modifier
/// needs one. Returns `None` if the value is unchanged.
pub(super) fn apply(value: &Geometry, typmod: i32) -> SqlResult<Option<Geometry>> {
    let Some(column) = Modifier::of(typmod) else { return Ok(None) };
    let mismatch = |message: String| Err(SqlError::invalid_parameter(message));
    if column.srid != 0 && value.srid != 0 && value.srid != column.srid {
        return mismatch(format!("Geometry SRID ({}) does not match column SRID ({})", value.srid, column.srid));
    }
    let own = value.shape().kind();
    let shape = match column.kind.filter(|kind| *kind != own) {
        None => None,
        Some(kind) if kind.member() == Some(own) => {
            Some(Shape::Multi(kind, Vec::from_iter((!value.is_empty()).then(|| value.shape().clone()))))
        }
        Some(Kind::Point) if own == Kind::MultiPoint && value.is_empty() => Some(Shape::Point(None)),
        Some(kind) => {
            return mismatch(format!("Geometry type ({}) does not match column type ({})", own.name(), kind.name()));
        }
    };
    for (axis, wanted, found) in [("Z", column.axes.z, value.axes().z), ("M", column.axes.m, value.axes().m)] {
        if wanted != found {
            let (has, lacks) = if wanted { ("Column", "geometry") } else { ("Geometry", "column") };
            return mismatch(format!("{has} has {axis} dimension but {lacks} does not"));
        }
    }
    let srid = value.srid.max(column.srid);
    match shape {
        Some(shape) => Geometry::new(shape, srid, value.axes()).map(Some),
        None => Ok((srid != value.srid).then(|| value.with_srid(srid))),
    }
}
