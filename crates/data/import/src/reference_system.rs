//! The names of spatial reference systems.

pub(crate) const WGS_84: u32 = 4326;

/// The SRID for a name such as `EPSG:3857`, `urn:ogc:def:crs:EPSG::3857` or `http://www.opengis.net/def/crs/EPSG/0/3857`.
pub(crate) fn srid(name: &str) -> Option<u32> {
    let name = name.to_ascii_uppercase();
    match name.rsplit([':', '/', '#']).next()? {
        "CRS84" => Some(WGS_84),
        code => code.parse().ok().filter(|_| name.contains("EPSG")),
    }
}
