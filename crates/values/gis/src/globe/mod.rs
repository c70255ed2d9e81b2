//! Shapes on the globe. As in PostGIS, their edges and their nearest positions are those on a sphere, while distances and areas
//! are measured on a spheroid.

mod earth;
mod figure;

pub use earth::Earth;
pub use figure::{check_rings, closest, covers, intersects};
