//! The functions that return rows.

use functions::library::{Rows, SetFn};
use sqlstate::{SqlError, SqlResult};
use types::modules::postgis::{Geometry, Shape};
use types::{Datum, Row, SqlType};

use super::signature::{Entry, Geom, entry, refuse};
use crate::plane::{overlay, validity};
use crate::projection;

macro_rules! set {
    ($name:literal, || $body:expr) => {
        entry!(Rows, Box::new(std::iter::empty()), into_rows, $name, |_call;| $body)
    };
    ($name:literal, |$($arg:ident : $ty:ty),*| $body:expr) => {
        entry!(Rows, Box::new(std::iter::empty()), into_rows, $name, |_call; $($arg: $ty),*| $body)
    };
}

pub const FUNCTIONS: &[Entry<SetFn>] = &[
    set!("st_dump", |it: Geom| dump(&it, |leaf, emit| emit(&[], leaf.clone()))),
    set!("st_dumppoints", |it: Geom| dump(&it, |leaf, emit| {
        for (ring, path) in (1..).zip(leaf.paths()) {
            for (vertex, coord) in (1..).zip(path) {
                emit(&[ring, vertex][usize::from(leaf.dimension() < 2)..], Shape::point(*coord))?;
            }
        }
        Ok(())
    })),
    set!("st_dumpsegments", |it: Geom| dump(&it, |leaf, emit| {
        for (ring, path) in (1..).zip(leaf.paths()) {
            for (edge, ends) in (1..).zip(path.windows(2)) {
                emit(&[ring, edge][usize::from(leaf.dimension() < 2)..], Shape::Line(ends.to_vec()))?;
            }
        }
        Ok(())
    })),
    set!("st_dumprings", |it: Geom| match it.shape() {
        Shape::Polygon(_) => dump(&it, |leaf, emit| (0..)
            .zip(leaf.paths())
            .try_for_each(|(at, ring)| emit(&[at], Shape::Polygon(vec![ring.to_vec()])))),
        _ => refuse("Input is not a polygon"),
    }),
    set!("st_subdivide", |it: Geom, vertices_max: i32, grid: f64| match usize::try_from(vertices_max) {
        _ if grid > 0.0 => Err(SqlError::not_supported("an overlay with a grid size")),
        Ok(count @ 5..) => {
            if it.shape().coords().count() > count {
                validity::check_members(&it)?;
            }
            Ok(overlay::subdivide(&it, count)?.into_iter().map(|part| vec![Datum::custom(part)]).collect())
        }
        _ => refuse("lwgeom_subdivide_prec: cannot subdivide to fewer than 5 vertices per output"),
    }),
    set!("_postgis_reference_systems", || Ok(projection::catalog_rows()
        .map(|(srid, texts)| [Datum::Int4(srid)].into_iter().chain(texts.map(Datum::text)).collect())
        .collect())),
];

fn into_rows(rows: SqlResult<Vec<Row>>) -> SqlResult<Rows> {
    Ok(Box::new(rows?.into_iter().map(Ok)))
}

/// Receives a part of a point, line or polygon, and its path within that.
type Emit<'a> = &'a mut dyn FnMut(&[i32], Shape) -> SqlResult<()>;
type Split = fn(&Shape, Emit<'_>) -> SqlResult<()>;

/// The rows of a path and a geometry for the parts that `split` finds in each point, line and polygon.
fn dump(geometry: &Geometry, split: Split) -> SqlResult<Vec<Row>> {
    fn visit(shape: &Shape, path: &mut Vec<i32>, split: Split, emit: Emit<'_>) -> SqlResult<()> {
        let Shape::Multi(_, members) = shape else {
            return split(shape, &mut |rest, part| emit(&[path, rest].concat(), part));
        };
        for (number, member) in (1..).zip(members) {
            path.push(number);
            visit(member, path, split, emit)?;
            path.pop();
        }
        Ok(())
    }
    let mut rows = Vec::new();
    if !geometry.is_empty() {
        visit(geometry.shape(), &mut Vec::new(), split, &mut |path, part| {
            let path = Datum::array(SqlType::INT4, path.iter().copied().map(Datum::Int4).collect());
            geometry.with(part).map(|part| rows.push(vec![path, Datum::custom(part)]))
        })?;
    }
    Ok(rows)
}
