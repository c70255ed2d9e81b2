//! How two geometries lie to each other, and their order.

use std::cmp::Ordering;

use functions::Call;
use sqlstate::SqlResult;
use types::modules::postgis::Geometry;
use types::{Datum, SqlType};

use super::signature::{Entry, Geom, Table, check_srids, refuse, scalar};
use crate::plane::distance;
use crate::plane::relate::{self, Containment, Matrix};

/// An operator or the support function of the B-tree classes.
macro_rules! comparison {
    ($($name:literal)|+, $result:expr) => {
        Entry {
            names: &[$($name),+],
            accepts: |_| true,
            code: |_: &Call<'_>, args: &[&Datum]| Ok($result(types::compare(args[0], args[1], SqlType::GEOMETRY))),
        }
    };
}

pub const FUNCTIONS: Table = &[
    comparison!("geometry_eq" | "geography_eq", |order: Ordering| Datum::Bool(order.is_eq())),
    comparison!("geometry_neq", |order: Ordering| Datum::Bool(order.is_ne())),
    comparison!("geometry_lt" | "geography_lt", |order: Ordering| Datum::Bool(order.is_lt())),
    comparison!("geometry_le" | "geography_le", |order: Ordering| Datum::Bool(order.is_le())),
    comparison!("geometry_gt" | "geography_gt", |order: Ordering| Datum::Bool(order.is_gt())),
    comparison!("geometry_ge" | "geography_ge", |order: Ordering| Datum::Bool(order.is_ge())),
    comparison!("geometry_cmp" | "geography_cmp", |order: Ordering| Datum::Int4(order as i32)),
    scalar!("st_orderingequals" | "_st_orderingequals", |a: Geom, b: Geom| {
        (a.srid, a.axes(), a.shape()) == (b.srid, b.axes(), b.shape())
    }),
    scalar!("st_intersects" | "_st_intersects", |a: Geom, b: Geom| check_srids("ST_Intersects", &a, &b)
        .map(|()| relate::intersects(&a, &b))),
    scalar!("st_disjoint", |a: Geom, b: Geom| check_srids("disjoint", &a, &b).map(|()| !relate::intersects(&a, &b))),
    scalar!("st_contains" | "_st_contains", |a: Geom, b: Geom| contains("contains", Containment::Contains, &a, &b)),
    scalar!("st_within" | "_st_within", |a: Geom, b: Geom| contains("within", Containment::Contains, &b, &a)),
    scalar!("st_covers" | "_st_covers", |a: Geom, b: Geom| contains("covers", Containment::Covers, &a, &b)),
    scalar!("st_coveredby" | "_st_coveredby", |a: Geom, b: Geom| contains("coveredby", Containment::Covers, &b, &a)),
    scalar!("st_containsproperly" | "_st_containsproperly", |a: Geom, b: Geom| {
        contains("containsproperly", Containment::ContainsProperly, &a, &b)
    }),
    scalar!("st_equals" | "_st_equals" | "equals", |a: Geom, b: Geom| check_srids("ST_Equals", &a, &b)
        .and_then(|()| relate::equals(&a, &b))),
    scalar!("st_touches" | "_st_touches", |a: Geom, b: Geom| meets("touches", &a, &b, Matrix::is_touch)),
    scalar!("st_crosses" | "_st_crosses", |a: Geom, b: Geom| meets("crosses", &a, &b, Matrix::is_crossing)),
    scalar!("st_overlaps" | "_st_overlaps", |a: Geom, b: Geom| meets("overlaps", &a, &b, Matrix::is_overlap)),
    scalar!("st_relate", |a: Geom, b: Geom| matrix(&a, &b)),
    scalar!("st_relate", |a: Geom, b: Geom, pattern: &str| relate::matches(&matrix(&a, &b)?, pattern)),
    scalar!("st_relatematch", |matrix: &str, pattern: &str| relate::matches(matrix, pattern)),
    scalar!("st_dwithin" | "_st_dwithin", |a: Geom, b: Geom, limit: f64| match limit < 0.0 {
        true => refuse("Tolerance cannot be less than zero\n"),
        false => check_srids("LWGEOM_dwithin", &a, &b).map(|()| distance::is_within(&a, &b, limit)),
    }),
];

fn contains(function: &str, how: Containment, outer: &Geometry, inner: &Geometry) -> SqlResult<bool> {
    check_srids(function, outer, inner)?;
    how.holds(outer, inner)
}

fn meets(function: &str, a: &Geometry, b: &Geometry, test: fn(&Matrix) -> bool) -> SqlResult<bool> {
    check_srids(function, a, b)?;
    Ok(relate::intersects(a, b) && test(&Matrix::of(a, b)?))
}

fn matrix(a: &Geometry, b: &Geometry) -> SqlResult<String> {
    check_srids("relate_full", a, b)?;
    Ok(Matrix::of(a, b)?.text())
}
