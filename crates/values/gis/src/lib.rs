//! # The functions of PostGIS
//!
//! | module | content |
//! | --- | --- |
//! | `sql` | each function's name, arguments and treatment of empty values |
//! | `plane` | predicates, distances and overlays of geometries |
//! | `globe` | the same for geographies |
//! | `linear` | what both do along a line |
//! | `projection` | reference systems |
//! | `formats` | GeoJSON, vector tiles and compact encodings |
//!
//! The values and their stored form are in [`types::modules::postgis`].
//!
//! No input may cause a panic or a computation that cannot be cancelled, however invalid it is. So a loop over pairs of edges is
//! written here, where it passes checkpoints, and another crate gets only work that is known to be bounded.

mod formats;
mod globe;
mod index;
mod linear;
mod plane;
mod projection;
mod sql;

/// Makes the functions available to all sessions of the process.
pub fn link() {
    functions::library::link(&sql::LIBRARY);
}
