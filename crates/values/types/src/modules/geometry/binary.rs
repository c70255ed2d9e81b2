//! Reads the binary forms of the geometric types.

use sqlstate::SqlResult;

use super::real::is_zero;
use super::shapes::{Circle, Line, Path, Point, Polygon, Rectangle, Segment};
use crate::binary::{Input, invalid};
use crate::{Datum, SqlType};

pub(super) fn read(input: &mut Input<'_>, ty: SqlType) -> SqlResult<Datum> {
    Ok(match ty.base() {
        SqlType::POINT => Datum::custom(point(input)?),
        SqlType::LSEG => Datum::custom(Segment(point(input)?, point(input)?)),
        SqlType::BOX => Datum::custom(Rectangle { high: point(input)?, low: point(input)? }),
        SqlType::LINE => Datum::custom(Line { a: input.f64()?, b: input.f64()?, c: input.f64()? }),
        SqlType::CIRCLE => Datum::custom(Circle { center: point(input)?, radius: input.f64()? }),
        SqlType::PATH => Datum::custom(Path { is_closed: input.u8()? != 0, points: points(input, ty)? }),
        _ => Datum::custom(Polygon(points(input, ty)?)),
    })
}

/// Applies the rules for a value from a client.
pub(super) fn validated(value: Datum) -> SqlResult<Datum> {
    if value.downcast::<Line>().is_some_and(|line| is_zero(line.a) && is_zero(line.b)) {
        return Err(invalid("invalid line specification: A and B cannot both be zero"));
    }
    if value.downcast::<Circle>().is_some_and(|circle| circle.radius < 0.0) {
        return Err(invalid("invalid radius in external \"circle\" value"));
    }
    let ordered = value.downcast::<Rectangle>().map(|it| Rectangle::new(it.low, it.high));
    Ok(ordered.map_or(value, Datum::custom))
}

fn point(input: &mut Input<'_>) -> SqlResult<Point> {
    Ok(Point { x: input.f64()?, y: input.f64()? })
}

fn points(input: &mut Input<'_>, ty: SqlType) -> SqlResult<Vec<Point>> {
    match input.count(size_of::<Point>())? {
        0 => Err(invalid(&format!("invalid number of points in external \"{ty}\" value"))),
        count => (0..count).map(|_| point(input)).collect(),
    }
}
