//! The output formats other than WKB and WKT.

pub mod compact;
pub mod geohash;
pub mod geojson;
pub mod tile_geometry;
pub mod tile_layer;
