//! What clients ask about the extension and about the modifiers of columns.

use sqlstate::SqlError;
use types::modules::postgis::Modifier;
use types::{Datum, SqlType};

use super::signature::{Table, scalar};
use crate::projection;

/// The versions of the libraries in the PostGIS with which the results are compared. Clients choose functions by them.
const GEOS_VERSION: &str = "3.14.1";
const PROJ_VERSION: &str = "9.8.1";

pub const FUNCTIONS: Table = &[
    scalar!(
        "postgis_lib_version" | "postgis_liblwgeom_version" | "postgis_scripts_installed" | "postgis_scripts_released",
        || version()
    ),
    scalar!("postgis_version", || {
        format!("{} USE_GEOS=1 USE_PROJ=1 USE_STATS=1", version().rsplit_once('.').map_or("", |(minor, _)| minor))
    }),
    scalar!("postgis_full_version", || {
        format!(
            r#"POSTGIS="{}" [EXTENSION] GEOS="{GEOS_VERSION}" PROJ="{PROJ_VERSION}" (compatible functions of Cairn)"#,
            version()
        )
    }),
    // The functions always are those of the binary.
    scalar!("postgis_extensions_upgrade", |target: Option<&str>| match target.filter(|target| *target != version()) {
        Some(other) => Err(SqlError::not_supported(format!("version {other} of postgis"))),
        None => Ok("Upgrade completed, run SELECT postgis_full_version(); for details"),
    }),
    scalar!("postgis_geos_version", || GEOS_VERSION),
    scalar!("postgis_proj_version", || PROJ_VERSION),
    scalar!("postgis_typmod_type", |typmod: i32| Modifier::of(typmod)
        .map_or("Geometry".to_owned(), Modifier::type_name)),
    scalar!("postgis_typmod_dims", |typmod: i32| Modifier::of(typmod).map(|it| it.axes.count() as i32)),
    scalar!("postgis_typmod_srid", |typmod: i32| Modifier::of(typmod).map_or(0, |it| it.srid)),
    scalar!("geometry_typmod_out" | "geography_typmod_out", |typmod: i32| Datum::text(types::typmod_out(
        SqlType::GEOMETRY.oid,
        typmod
    ))),
    scalar!("_postgis_reference_system_is_built_in", |srid: i32| projection::is_built_in(srid)),
];

fn version() -> &'static str {
    types::extensions::by_name("postgis").map_or("", |extension| extension.version)
}
