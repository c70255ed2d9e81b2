//! A reference system, and the projection between its coordinates and the positions on its own datum.

use std::f64::consts::{FRAC_PI_2, PI, TAU};
use std::sync::LazyLock;

use geographiclib_rs::{DirectGeodesic, Geodesic, InverseGeodesic};
use proj4rs::Proj;
use proj4rs::errors::Result;
use proj4rs::transform::transform;
use sqlstate::{SqlError, SqlResult};
use types::modules::postgis::{Bounds, Coord};

use super::area::{Area, WORLD};
use super::registry::{self, SystemRow};
use super::shift::{Position, Shift};

/// Positions as proj4rs gives them. It has no datum, so proj4rs shifts nothing.
static GEOGRAPHIC: LazyLock<Proj> =
    LazyLock::new(|| Proj::from_proj_string("+proj=longlat +ellps=WGS84").expect("the string is valid"));

/// The parts into which PROJ divides each side of an area when it projects it.
const STEPS_PER_SIDE: u8 = 20;

pub struct System {
    projection: Proj,
    /// The radians in a unit of a geographic system.
    angle_unit: f64,
    /// The ellipsoid of an equidistant cylindrical map, which proj4rs draws only of a sphere.
    meridians: Option<Geodesic>,
    pub height: Height,
    pub datum: Datum,
    pub area: Area,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Height {
    Absent,
    /// Above a vertical datum. Without a grid of the geoid, only the unit can be converted.
    Vertical,
    Ellipsoidal,
    /// Z is the third Cartesian axis.
    Geocentric,
}

pub enum Datum {
    /// That of a PROJ string which has only an ellipsoid. Its positions are never shifted.
    Unknown,
    /// That of a PROJ string with `+towgs84`.
    Bound(Shift),
    Registered {
        code: i32,
        /// The numbers of the system's shifts to WGS 84.
        shifts: &'static str,
        /// EPSG publishes no shift to WGS 84 itself.
        is_indirect: bool,
    },
}

impl Datum {
    pub fn of_row(row: &SystemRow) -> Datum {
        Datum::Registered { code: row.datum, shifts: row.shifts, is_indirect: row.flags.contains('i') }
    }
}

impl System {
    pub fn of_srid(srid: i32) -> SqlResult<System> {
        let refusal = || SqlError::not_supported(format!("the reference system with SRID {srid}"));
        let Some(row) = registry::system(srid) else {
            return Err(refusal()
                .with_detail("Transformations use the built-in systems, and do not read spatial_ref_sys.")
                .with_hint("Pass the PROJ string to ST_Transform, as get_proj4_from_srid returns it."));
        };
        let mut system = System::new(row.definition, Datum::of_row(&row))
            .map_err(|error| refusal().with_detail(error.to_string()))?;
        if row.flags.contains('3') {
            system.height = Height::Ellipsoidal;
        }
        if row.flags.contains('g') {
            system.angle_unit = PI / 200.0;
        }
        Ok(System { area: row.area, ..system })
    }

    /// A shift in `definition` has no effect.
    pub fn new(definition: &str, datum: Datum) -> Result<System> {
        let (projection, meridians) = match Proj::from_proj_string(definition)? {
            spherical if spherical.projname() == "eqc" => equidistant_cylindrical(definition, spherical)?,
            projection => (projection, None),
        };
        let height = match definition.contains("+vunits") || definition.contains("+vto_meter") {
            _ if projection.is_geocent() => Height::Geocentric,
            true => Height::Vertical,
            false => Height::Absent,
        };
        Ok(System { projection, angle_unit: PI / 180.0, meridians, height, datum, area: Area::world() })
    }

    pub fn radii(&self) -> (f64, f64) {
        self.projection.ellipse_parameters()
    }

    /// The metres in a unit of Z.
    pub fn height_unit(&self) -> f64 {
        self.projection.vto_meter()
    }

    /// Whether X and Y are a longitude from Greenwich and a latitude, in degrees.
    pub fn is_in_plain_degrees(&self) -> bool {
        let it = &self.projection;
        it.is_latlong() && it.from_greenwich() == 0.0 && it.is_normalized_axis() && self.angle_unit == PI / 180.0
    }

    pub fn unproject(&self, Coord { x, y, z, .. }: Coord) -> Result<Position> {
        let unit = if self.projection.is_latlong() { self.angle_unit } else { 1.0 };
        let mut position = (x * unit, y * unit, z);
        transform(&self.projection, &GEOGRAPHIC, &mut position)?;
        if let Some(ellipsoid) = &self.meridians {
            let (latitude, _): (f64, f64) = ellipsoid.direct(0.0, 0.0, 0.0, position.1 * ellipsoid.equatorial_radius());
            position.1 = latitude.to_radians();
        }
        if self.projection.from_greenwich() != 0.0 {
            position.0 = wrapped(position.0);
        }
        Ok(position)
    }

    pub fn project(&self, mut position: Position) -> Result<(f64, f64, f64)> {
        // PROJ gives the poles a finite place on Mercator's map, and boxes around the whole world rely on that.
        let is_pole = position.1.abs() == FRAC_PI_2 && matches!(self.projection.projname(), "merc" | "webmerc");
        let pole = is_pole.then(|| std::mem::take(&mut position.1).tan().asinh() * self.radii().0);
        if let Some(ellipsoid) = self.meridians.as_ref().filter(|_| position.1.abs() <= FRAC_PI_2) {
            position.1 = rectified(ellipsoid, position.1);
        }
        transform(&GEOGRAPHIC, &self.projection, &mut position)?;
        let (x, y, z) = position;
        Ok(match self.projection.is_latlong() {
            true if self.projection.from_greenwich() != 0.0 => (wrapped(x) / self.angle_unit, y / self.angle_unit, z),
            true => (x / self.angle_unit, y / self.angle_unit, z),
            false => (x, pole.unwrap_or(y), z),
        })
    }

    /// The box around a part of an area, in the coordinates of [`System::selector`]. `None` if no part of it can be projected.
    pub fn envelope(&self, part: &Bounds<2>) -> Option<Bounds<2>> {
        if *part == WORLD {
            return Some(Bounds { min: [f64::MIN; 2], max: [f64::MAX; 2] });
        }
        if self.is_in_plain_degrees() || self.height == Height::Geocentric {
            return Some(*part);
        }
        let Bounds { min, max } = *part;
        let outline = (0..=STEPS_PER_SIDE).flat_map(|step| {
            let [x, y] =
                [0, 1].map(|axis| min[axis] + f64::from(step) * (max[axis] - min[axis]) / f64::from(STEPS_PER_SIDE));
            [[x, min[1]], [x, max[1]], [min[0], y], [max[0], y]]
        });
        let projected = outline.filter_map(|[x, y]| self.project((x.to_radians(), y.to_radians(), 0.0)).ok());
        let envelope =
            Bounds::around(projected.map(|(x, y, _)| [x, y]).filter(|xy| xy.iter().all(|it| it.is_finite())));
        (envelope.min[0] <= envelope.max[0]).then_some(envelope)
    }

    /// The coordinates by which a shift is chosen for `coord`, which is at `position`.
    pub fn selector(&self, coord: Coord, position: Position) -> [f64; 2] {
        match self.height == Height::Geocentric || self.is_in_plain_degrees() && coord.x.abs() > 180.0 {
            true => [wrapped(position.0).to_degrees(), position.1.to_degrees()],
            false => coord.xy(),
        }
    }
}

/// The map of a sphere that equals the ellipsoid's if it is given [`rectified`] latitudes, and the ellipsoid.
fn equidistant_cylindrical(definition: &str, spherical: Proj) -> Result<(Proj, Option<Geodesic>)> {
    // Of two parameters with one name, the first applies.
    let (equatorial, polar) = Proj::from_proj_string(&format!("+proj=longlat {definition}"))?.ellipse_parameters();
    if polar == equatorial {
        return Ok((spherical, None));
    }
    let ellipsoid = Geodesic::new(equatorial, 1.0 - polar / equatorial);
    let parallel = definition.split_ascii_whitespace().find_map(|word| word.strip_prefix("+lat_ts="));
    let parallel = Proj::from_proj_string(&format!("+proj=longlat +lat_0={}", parallel.unwrap_or("0")))?;
    // The parallel of true scale is as long as the sphere's at its reduced latitude.
    let reduced = (parallel.latitude_of_origin().tan() * polar / equatorial).atan().to_degrees();
    let origin = rectified(&ellipsoid, spherical.latitude_of_origin()).to_degrees();
    Ok((Proj::from_proj_string(&format!("+lat_0={origin} +lat_ts={reduced} {definition}"))?, Some(ellipsoid)))
}

fn wrapped(longitude: f64) -> f64 {
    if longitude.abs() <= PI + 1e-12 { longitude } else { (longitude + PI).rem_euclid(TAU) - PI }
}

/// The latitude that is as far from the equator on a sphere with the ellipsoid's equatorial radius.
fn rectified(ellipsoid: &Geodesic, latitude: f64) -> f64 {
    let metres: f64 = ellipsoid.inverse(0.0, 0.0, latitude.to_degrees(), 0.0);
    (metres / ellipsoid.equatorial_radius()).copysign(latitude)
}
