//! Shapes in the plane.
//!
//! A [`figure`] is a shape as a searchable list of edges. [`noding`] cuts the edges of one figure where they meet another, and
//! tells where each piece lies. Both the DE-9IM matrix and the lines and points of an overlay are read off those pieces. The
//! polygons of an overlay come from [`polygons`].

pub mod buffer;
pub mod distance;
mod figure;
pub mod measure;
pub mod merge;
mod noding;
pub mod overlay;
pub mod polygons;
pub mod relate;
pub mod repair;
mod segment;
pub mod simplify;
pub mod summary;
pub mod validity;

pub use segment::{Plane, key, side};
