//! The types of the extension postgis: `geometry`, `geography`, `box2d`, `box3d` and `spheroid`.
//!
//! This module has what storage and indexes need, so every build can read a table with these types. The functions are in the
//! crate `gis`. The stored form of a shape is its EWKB.

mod bounds;
mod boxes;
mod geography;
pub mod geojson;
mod geometry;
mod modifier;
mod number;
mod shape;
pub mod sphere;
#[cfg(test)]
mod tests;
pub mod wkb;
pub mod wkt;

pub use bounds::Bounds;
pub use boxes::{Box2d, Box3d, Spheroid};
pub use geography::Geography;
pub use geometry::{Geometry, POINTS_MAX, check_points};
pub use number::{DEFAULT_DIGITS, write_number};
pub use shape::{Coord, Shape};

pub use crate::sql_type::spatial::{Axes, Kind, Modifier, WGS_84, normal_srid};

use super::CustomType;
use crate::{Datum, SqlType};

pub(super) const GEOMETRY: CustomType = CustomType {
    is: |ty| ty == SqlType::GEOMETRY,
    parse: |text, _, _| Geometry::parse(text).map(Datum::custom),
    receive: |input, _, _| wkb::read_checked(input.rest()).map(Datum::custom),
    load: Some(|body, _| wkb::read(body).ok().map(Datum::custom)),
    ordered: true,
};

pub(super) const GEOGRAPHY: CustomType = CustomType {
    is: |ty| ty == SqlType::GEOGRAPHY,
    parse: |text, _, ctx| Geography::of(Geometry::parse(text)?, ctx).map(Datum::custom),
    receive: |input, _, ctx| Geography::of(wkb::read_checked(input.rest())?, ctx).map(Datum::custom),
    load: Some(|body, _| Some(Datum::custom(Geography::unchecked(wkb::read(body).ok()?)))),
    ordered: true,
};

pub(super) use boxes::TYPES as BOXES;
