//! The type `geography`: a shape on the globe, in degrees of longitude and latitude. Its edges are arcs of great circles.

use sqlstate::SqlResult;

use super::{Bounds, Geometry, WGS_84, modifier, sphere};
use crate::sql_type::spatial::check_geographic_srid;
use crate::{CustomValue, Datum, EvalContext, SqlType};

/// The metres in one unit of [`Geography::bounds`]. It is below the radius of curvature of every model of the Earth at every
/// latitude, so the straight distance between two boxes never exceeds the distance between their shapes.
const RADIUS_MIN: f64 = 6_300_000.0;

/// The radius of the sphere on which `<->` measures in WGS 84, rounded down.
const MEAN_RADIUS: f64 = 6_371_008.0;

/// A coordinate that is so little out of range is taken for a rounding error.
const DEGREES_TOLERANCE: f64 = 1e-10;

#[derive(Clone, Debug)]
pub struct Geography {
    geometry: Geometry,
    /// The metres by which its box is widened, in the operand of an index search. It is not stored.
    margin: f64,
}

impl Geography {
    /// Gives a geometry without a reference system WGS 84, and wraps coordinates that are out of range, with a notice.
    pub fn of(mut geometry: Geometry, ctx: &EvalContext<'_>) -> SqlResult<Geography> {
        geometry.srid = if geometry.srid == 0 { WGS_84 } else { geometry.srid };
        check_geographic_srid(geometry.srid)?;
        let world = Bounds { min: [-180.0, -90.0], max: [180.0, 90.0] };
        let Some(bounds) = geometry.bounds().filter(|bounds| !world.contains(bounds)) else {
            return Ok(Geography::unchecked(geometry));
        };
        if !world.expanded([DEGREES_TOLERANCE; 2]).contains(&bounds) {
            ctx.environment.notice("Coordinate values were coerced into range [-180 -90, 180 90] for GEOGRAPHY");
        }
        let mut shape = geometry.shape().clone();
        shape.change_coords(|coord| (coord.x, coord.y) = (wrap_longitude(coord.x), reflect_latitude(coord.y)));
        geometry.with(shape).map(Geography::unchecked)
    }

    pub fn unchecked(geometry: Geometry) -> Geography {
        Geography { geometry, margin: 0.0 }
    }

    pub fn widened(&self, metres: f64) -> Geography {
        Geography { margin: self.margin + metres, ..self.clone() }
    }

    /// The box around the shape on the unit sphere, which has no seam at the date line or the poles. `None` if it is empty.
    pub fn bounds(&self) -> Option<Bounds<3>> {
        (!self.is_empty()).then(|| sphere::bounds(self.shape()).expanded([self.margin / RADIUS_MIN; 3]))
    }

    /// A lower bound on the result of `<->`, given the straight distance between two boxes in metres.
    pub(crate) fn arc_min(srid: i32, chord: f64) -> f64 {
        2.0 * (chord / RADIUS_MIN / 2.0).min(1.0).asin() * if srid == WGS_84 { MEAN_RADIUS } else { RADIUS_MIN }
    }

    /// The same box in metres.
    pub(crate) fn bounds_in_metres(&self) -> Option<Bounds<3>> {
        let scaled = |corner: [f64; 3]| corner.map(|unit| unit * RADIUS_MIN);
        self.bounds().map(|bounds| Bounds { min: scaled(bounds.min), max: scaled(bounds.max) })
    }
}

fn wrap_longitude(degrees: f64) -> f64 {
    match degrees {
        _ if degrees.abs() <= 180.0 + DEGREES_TOLERANCE => degrees.clamp(-180.0, 180.0),
        _ => 180.0 - (180.0 - degrees).rem_euclid(360.0),
    }
}

fn reflect_latitude(degrees: f64) -> f64 {
    match wrap_longitude(degrees) {
        _ if degrees.abs() <= 90.0 + DEGREES_TOLERANCE => degrees.clamp(-90.0, 90.0),
        beyond if beyond.abs() > 90.0 => 180.0_f64.copysign(beyond) - beyond,
        within => within,
    }
}

impl std::ops::Deref for Geography {
    type Target = Geometry;

    fn deref(&self) -> &Geometry {
        &self.geometry
    }
}

impl CustomValue for Geography {
    fn ty(&self) -> SqlType {
        SqlType::GEOGRAPHY
    }

    fn write_text(&self, ctx: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        self.geometry.write_text(ctx, out)
    }

    fn write_binary(&self, ctx: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        self.geometry.write_binary(ctx, out)
    }

    fn write_key(&self, out: &mut Vec<u8>) {
        self.geometry.write_key(out);
    }

    fn heap_bytes(&self) -> usize {
        self.geometry.heap_bytes()
    }

    fn coerce(&self, to: SqlType, _: bool) -> SqlResult<Option<Datum>> {
        Ok(modifier::apply(self, to.typmod)?.map(|geometry| Datum::custom(Geography::unchecked(geometry))))
    }
}
