//! The type `geometry`: a shape in a plane, with the id of its reference system.

use std::any::Any;
use std::sync::OnceLock;

use sqlstate::{SqlError, SqlResult};

use super::{Axes, Bounds, Coord, Shape, geojson, modifier, normal_srid, wkb, wkt};
use crate::{CustomValue, Datum, EvalContext, SqlType};

/// The most positions of one value. Each ring and each member counts as one more.
pub const POINTS_MAX: usize = 4_000_000;
const DEPTH_MAX: usize = 200;

#[derive(Debug)]
pub struct Geometry {
    /// 0 if the reference system is unknown.
    pub srid: i32,
    axes: Axes,
    shape: Shape,
    size: usize,
    bounds: Option<Bounds<2>>,
    derived: OnceLock<Box<dyn Any + Send + Sync>>,
}

/// Fails with 54000 if a value would have too many points. It is a checkpoint.
pub fn check_points(count: usize) -> SqlResult<()> {
    interrupt::checkpoint();
    if count > POINTS_MAX {
        let message = format!("a geometry cannot have more than {POINTS_MAX} points");
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

pub(super) fn check_depth(depth: usize) -> SqlResult<()> {
    if depth > DEPTH_MAX {
        let message = format!("geometry collections cannot be nested more than {DEPTH_MAX} deep");
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

fn size_of_shape(shape: &Shape, depth: usize) -> SqlResult<usize> {
    check_depth(depth)?;
    Ok(match shape {
        Shape::Point(_) => 1,
        Shape::Line(line) => line.len(),
        Shape::Polygon(rings) => rings.iter().map(|ring| ring.len() + 1).sum(),
        Shape::Multi(_, members) => {
            members.iter().map(|member| Ok(size_of_shape(member, depth + 1)? + 1)).sum::<SqlResult<usize>>()?
        }
    })
}

impl Geometry {
    /// Fails with 54000 beyond the limits of size and nesting.
    pub fn new(mut shape: Shape, srid: i32, axes: Axes) -> SqlResult<Geometry> {
        let size = size_of_shape(&shape, 0)?;
        check_points(size)?;
        let mut bounds = None;
        shape.change_coords(|coord| {
            (coord.z, coord.m) = (if axes.z { coord.z } else { 0.0 }, if axes.m { coord.m } else { 0.0 });
            bounds = Some(bounds.unwrap_or(Bounds::EMPTY).union(Bounds { min: coord.xy(), max: coord.xy() }));
        });
        Ok(Geometry { srid: normal_srid(srid), axes, shape, size, bounds, derived: OnceLock::new() })
    }

    /// The input function. It reads WKT, hexadecimal WKB, their extended forms, and GeoJSON.
    pub fn parse(text: &str) -> SqlResult<Geometry> {
        let (srid, rest) = wkt::split_srid(text);
        let mut geometry = match rest.as_bytes().first() {
            Some(b'0') => wkb::read(&wkb::from_hex(rest)?)?,
            Some(b'{') => geojson::read(rest, 0)?,
            _ => return wkt::read(text),
        };
        geometry.srid = srid.unwrap_or(geometry.srid);
        Ok(geometry)
    }

    /// Another shape with the same reference system and axes.
    pub fn with(&self, shape: Shape) -> SqlResult<Geometry> {
        Geometry::new(shape, self.srid, self.axes)
    }

    pub fn with_srid(&self, srid: i32) -> Geometry {
        Geometry { srid: normal_srid(srid), ..self.clone() }
    }

    pub fn shape(&self) -> &Shape {
        &self.shape
    }

    pub fn axes(&self) -> Axes {
        self.axes
    }

    /// `None` if the shape is empty.
    pub fn bounds(&self) -> Option<Bounds<2>> {
        self.bounds
    }

    pub fn is_empty(&self) -> bool {
        self.bounds.is_none()
    }

    /// The position, if the shape is a point that has one.
    pub fn as_point(&self) -> Option<Coord> {
        if let Shape::Point(point) = self.shape { point } else { None }
    }

    /// A structure that speeds up searches in the shape. It lives as long as the value, so a constant or the outer row of a join
    /// builds it once. A value has one such structure: all callers must ask for the same type.
    pub fn derived<T: Any + Send + Sync>(&self, derive: impl FnOnce(&Shape) -> T) -> &T {
        let derived = self.derived.get_or_init(|| Box::new(derive(&self.shape)));
        derived.downcast_ref().expect("a value has one derived structure")
    }

    /// The position of its center on a Hilbert curve, which is the first criterion of PostGIS's order.
    pub fn curve_position(&self) -> u64 {
        let Some(bounds) = self.bounds else { return 0 };
        let [x, y] = if self.as_point().is_some() { bounds.min } else { bounds.rounded().center() };
        // Between 1 and 2, the bits of a float are evenly spaced.
        let position = match self.srid {
            3857 | 3395 => [1.5 + x / 67_108_864.0, 1.5 + y / 67_108_864.0],
            4326 => [1.5 + x / 512.0, 1.5 + y / 256.0],
            _ => [x, y],
        };
        let ([mut minor, mut major], mut distance) = (position.map(|it| (it as f32).to_bits()), 0);
        for bit in (0..u32::BITS).rev() {
            let (is_right, is_up) = ((major >> bit) & 1, (minor >> bit) & 1);
            distance = (distance << 2) | u64::from((3 * is_right) ^ is_up);
            if is_up == 0 {
                (major, minor) = if is_right == 1 { (!minor, !major) } else { (minor, major) };
            }
        }
        distance
    }
}

impl Clone for Geometry {
    fn clone(&self) -> Geometry {
        interrupt::advance(self.size);
        Geometry { shape: self.shape.clone(), derived: OnceLock::new(), ..*self }
    }
}

impl CustomValue for Geometry {
    fn ty(&self) -> SqlType {
        SqlType::GEOMETRY
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        wkb::write_hex(out, &wkb::Format::EXTENDED.bytes(self))
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        wkb::Format::EXTENDED.write(out, self);
        Ok(())
    }

    /// Only identical values are equal. Empty ones come first.
    fn write_key(&self, out: &mut Vec<u8>) {
        out.push(u8::from(!self.is_empty()));
        out.extend(self.curve_position().to_be_bytes());
        wkb::Format::EXTENDED.write(out, self);
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Geometry>() + self.size * size_of::<Coord>()
    }

    fn coerce(&self, to: SqlType, _: bool) -> SqlResult<Option<Datum>> {
        Ok(modifier::apply(self, to.typmod)?.map(Datum::custom))
    }
}
