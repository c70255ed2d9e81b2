//! Reference systems, and the transformation of coordinates between them.
//!
//! ```text
//!   source ── inverse projection ──► longitude, latitude ── datum shift ──► longitude, latitude ── projection ──► target
//! ```
//!
//! Two datums often have several published shifts, each for an area. [`route`] chooses one for each position by the rules of PROJ, so
//! the results are those of a PostGIS without grid files. The definitions come from the generated tables of [`registry`].

mod area;
mod cache;
mod proj_string;
mod registry;
mod route;
mod shift;
mod system;

use std::rc::Rc;

use proj4rs::errors::Error;
use sqlstate::{SqlError, SqlResult};
use types::modules::postgis::{Coord, Geometry};

use self::cache::Cache;
pub use self::registry::{catalog_rows, is_built_in};
use self::route::Route;
use self::system::{Height, System};

/// How a statement refers to a reference system.
#[derive(Clone, PartialEq)]
pub enum Name {
    Srid(i32),
    /// A PROJ string, or a name such as `EPSG:4326`.
    Text(String),
}

impl Name {
    fn system(&self) -> SqlResult<Rc<System>> {
        thread_local!(static SYSTEMS: Cache<Name, System> = const { Cache::new() });
        SYSTEMS.with(|cache| {
            cache.get_or_build(self, || match self {
                Name::Srid(srid) => System::of_srid(*srid),
                Name::Text(text) => proj_string::parse(text),
            })
        })
    }
}

/// The equatorial and the polar radius of a system's spheroid.
pub fn radii(srid: i32) -> SqlResult<(f64, f64)> {
    Ok(Name::Srid(srid).system()?.radii())
}

/// The result has the target's SRID, or none if the target is a text.
pub fn transform(geometry: &Geometry, source: Name, target: Name) -> SqlResult<Geometry> {
    thread_local!(static TRANSFORMATIONS: Cache<[Name; 2], Transformation> = const { Cache::new() });
    let srid = if let Name::Srid(srid) = target { srid } else { 0 };
    let names = [source, target];
    let transformation = TRANSFORMATIONS.with(|cache| cache.get_or_build(&names, || Transformation::new(&names)))?;
    let (mut shape, mut outcome) = (geometry.shape().clone(), Ok(()));
    shape.change_coords(|coord| {
        interrupt::checkpoint();
        if outcome.is_ok() {
            outcome = transformation.apply(*coord).map(|moved| *coord = moved);
        }
    });
    outcome.and_then(|()| Geometry::new(shape, srid, geometry.axes()))
}

struct Transformation {
    source: Rc<System>,
    target: Rc<System>,
    route: Route,
}

impl Transformation {
    fn new([source, target]: &[Name; 2]) -> SqlResult<Transformation> {
        let (source, target) = (source.system()?, target.system()?);
        Ok(Transformation { route: Route::between(&source, &target), source, target })
    }

    fn apply(&self, coord: Coord) -> SqlResult<Coord> {
        let (source, target) = (&*self.source, &*self.target);
        let before = source.unproject(coord).map_err(failure)?;
        let shift = self.route.choose(source.selector(coord, before));
        let mut after = shift.apply(before).map_err(failure)?;
        self.route.check(shift, before, after)?;
        let heights = [source.height, target.height];
        let shifts_height = heights.iter().all(|it| matches!(it, Height::Ellipsoidal | Height::Geocentric))
            || !shift.keeps_height && (heights.contains(&Height::Geocentric) || !heights.contains(&Height::Vertical));
        if !shifts_height {
            after.2 = before.2;
        }
        let (x, y, z) = match after == before && source.is_in_plain_degrees() && target.is_in_plain_degrees() {
            // The way through radians would change the last digit.
            true => (coord.x, coord.y, after.2 / target.height_unit()),
            false => target.project(after).map_err(failure)?,
        };
        let converts_height = !heights.contains(&Height::Absent) || heights.contains(&Height::Geocentric);
        let z = match converts_height {
            true => z,
            false if after.2 == before.2 => coord.z,
            false => coord.z + (after.2 - before.2),
        };
        Ok(Coord { x, y, z, ..coord })
    }
}

fn failure(error: Error) -> SqlError {
    match error {
        Error::NoInverseProjectionDefined | Error::NoForwardProjectionDefined => {
            SqlError::not_supported("this direction of the projection")
        }
        _ => SqlError::of_extension("transform: Invalid coordinate (2049)"),
    }
    .with_detail(error.to_string())
}
