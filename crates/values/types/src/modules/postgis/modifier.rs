//! Makes a value fit a type such as `geometry(PointZ, 4326)`.

use sqlstate::{SqlError, SqlResult};

use super::{Geometry, Kind, Modifier, Shape};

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
