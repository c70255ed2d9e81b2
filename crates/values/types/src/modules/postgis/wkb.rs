//! Well-known binary, in the form of ISO 19125 and in the extended form of PostGIS, which has an SRID.

use sqlstate::{SqlError, SqlResult};

use super::geometry::{check_depth, check_points};
use super::{Axes, Coord, Geometry, Kind, Shape};

const HAS_Z: u32 = 1 << 31;
const HAS_M: u32 = 1 << 30;
const HAS_SRID: u32 = 1 << 29;

/// An empty point is written as one whose ordinates are NaN.
const EMPTY_POINT: Coord = Coord { x: f64::NAN, y: f64::NAN, z: f64::NAN, m: f64::NAN };

/// Reads either form. As in PostGIS, bytes after the shape are ignored.
pub fn read(bytes: &[u8]) -> SqlResult<Geometry> {
    if bytes.is_empty() {
        return Err(SqlError::of_extension("Unable to parse WKB"));
    }
    let mut reader = Reader { rest: bytes, is_big_endian: false, size: 0 };
    let (kind, axes, srid) = reader.header()?;
    Geometry::new(reader.body(kind, axes, 0)?, srid, axes)
}

/// Like [`read`], but refuses short lines and open rings.
pub fn read_checked(bytes: &[u8]) -> SqlResult<Geometry> {
    let geometry = read(bytes)?;
    let is_open = |ring: &Vec<Coord>| ring.first().map(|it| it.xy()) != ring.last().map(|it| it.xy());
    let fault = geometry.shape().leaves().find_map(|leaf| match leaf {
        Shape::Line(line) if line.len() == 1 => Some("LineString must have at least two points"),
        Shape::Polygon(rings) if rings.iter().any(|ring| ring.len() < 4) => {
            Some("Polygon must have at least four points in each ring")
        }
        Shape::Polygon(rings) if rings.iter().any(is_open) => Some("Polygon must have closed rings"),
        _ => None,
    });
    fault.map_or(Ok(geometry), |message| Err(SqlError::of_extension(message)))
}

struct Reader<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    /// The sum of the counts so far.
    size: usize,
}

fn truncated() -> SqlError {
    SqlError::of_extension("WKB structure does not match expected size!")
}

impl Reader<'_> {
    /// The bytes of a number, least significant first.
    fn take<const N: usize>(&mut self) -> SqlResult<[u8; N]> {
        let (head, rest) = self.rest.split_first_chunk::<N>().ok_or_else(truncated)?;
        let mut bytes = *head;
        self.rest = rest;
        if self.is_big_endian {
            bytes.reverse();
        }
        Ok(bytes)
    }

    fn header(&mut self) -> SqlResult<(Kind, Axes, i32)> {
        self.is_big_endian = match self.take()? {
            [order @ (0 | 1)] => order == 0,
            _ => return Err(SqlError::of_extension("Invalid endian flag value encountered.")),
        };
        let word = u32::from_le_bytes(self.take()?);
        let (iso_axes, code) = ((word & 0x0fff_ffff) / 1000, (word & 0x0fff_ffff) % 1000);
        let Some(kind) = Kind::of_code(code)?.filter(|_| iso_axes < 4) else {
            let message = format!("Unknown WKB type ({code})! Full WKB type number was ({}).", word.cast_signed());
            return Err(SqlError::of_extension(message));
        };
        let axes = Axes { z: word & HAS_Z != 0 || iso_axes & 1 != 0, m: word & HAS_M != 0 || iso_axes & 2 != 0 };
        Ok((kind, axes, if word & HAS_SRID != 0 { i32::from_le_bytes(self.take()?) } else { 0 }))
    }

    fn body(&mut self, kind: Kind, axes: Axes, depth: usize) -> SqlResult<Shape> {
        check_depth(depth)?;
        Ok(match kind {
            Kind::Point => Shape::Point(Some(self.coord(axes)?).filter(|it| !(it.x.is_nan() && it.y.is_nan()))),
            Kind::LineString => Shape::Line(self.list(|reader| reader.coord(axes))?),
            Kind::Polygon => Shape::Polygon(self.list(|reader| reader.list(|reader| reader.coord(axes)))?),
            multi => Shape::Multi(multi, self.list(|reader| reader.member(multi, axes, depth + 1))?),
        })
    }

    fn member(&mut self, multi: Kind, axes: Axes, depth: usize) -> SqlResult<Shape> {
        let (kind, own_axes, _) = self.header()?;
        if multi.member().is_some_and(|allowed| allowed != kind) {
            return Err(SqlError::of_extension(format!("{} cannot contain {} element", multi.name(), kind.name())));
        }
        if own_axes != axes {
            return Err(SqlError::of_extension("Dimensions mismatch in lwcollection"));
        }
        self.body(kind, axes, depth)
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> SqlResult<T>) -> SqlResult<Vec<T>> {
        let count = u32::from_le_bytes(self.take()?) as usize;
        // No item is shorter than a count, so a false count allocates little.
        if count > self.rest.len() / size_of::<u32>() {
            return Err(truncated());
        }
        self.size += count;
        check_points(self.size)?;
        let mut items = Vec::with_capacity(count);
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn coord(&mut self, axes: Axes) -> SqlResult<Coord> {
        let mut ordinates = [0.0; 4];
        for ordinate in &mut ordinates[..axes.count()] {
            *ordinate = f64::from_le_bytes(self.take()?);
        }
        Ok(axes.coord(ordinates))
    }
}

#[derive(Clone, Copy)]
pub struct Format {
    pub is_extended: bool,
    pub is_big_endian: bool,
}

impl Format {
    /// The binary form and the stored form.
    pub const EXTENDED: Format = Format { is_extended: true, is_big_endian: false };

    pub fn bytes(self, geometry: &Geometry) -> Vec<u8> {
        let mut out = Vec::with_capacity(32);
        self.write(&mut out, geometry);
        out
    }

    pub fn write(self, out: &mut Vec<u8>, geometry: &Geometry) {
        let srid = if self.is_extended { geometry.srid } else { 0 };
        Writer { out, format: self, axes: geometry.axes() }.shape(geometry.shape(), srid);
    }
}

struct Writer<'a> {
    out: &'a mut Vec<u8>,
    format: Format,
    axes: Axes,
}

impl Writer<'_> {
    fn put<const N: usize>(&mut self, mut little_endian: [u8; N]) {
        if self.format.is_big_endian {
            little_endian.reverse();
        }
        self.out.extend_from_slice(&little_endian);
    }

    fn shape(&mut self, shape: &Shape, srid: i32) {
        let (z, m) = (u32::from(self.axes.z), u32::from(self.axes.m));
        let flags = match self.format.is_extended {
            true => z * HAS_Z + m * HAS_M + u32::from(srid != 0) * HAS_SRID,
            false => z * 1000 + m * 2000,
        };
        self.put([u8::from(!self.format.is_big_endian)]);
        self.put((shape.kind() as u32 + flags).to_le_bytes());
        if srid != 0 {
            self.put(srid.to_le_bytes());
        }
        match shape {
            Shape::Point(point) => self.coord(&point.unwrap_or(EMPTY_POINT)),
            Shape::Line(line) => self.list(line, Writer::coord),
            Shape::Polygon(rings) => self.list(rings, |writer, ring| writer.list(ring, Writer::coord)),
            Shape::Multi(_, members) => self.list(members, |writer, member| writer.shape(member, 0)),
        }
    }

    fn list<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) {
        self.put((items.len() as u32).to_le_bytes());
        items.iter().for_each(|item| write(self, item));
    }

    fn coord(&mut self, coord: &Coord) {
        self.axes.ordinates(*coord).for_each(|ordinate| self.put(ordinate.to_le_bytes()));
    }
}

pub(super) fn from_hex(text: &str) -> SqlResult<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks::<2>() else {
        let message = format!("Invalid hex string, length ({}) has to be a multiple of two!", text.len());
        return Err(SqlError::of_extension(message));
    };
    if let Some(other) = text.chars().find(|digit| !digit.is_ascii_hexdigit()) {
        return Err(SqlError::of_extension(format!("Invalid hex character ({other}) encountered")));
    }
    let value = |digit: u8| (digit & 0xf) + 9 * (digit >> 6);
    Ok(pairs.iter().map(|[high, low]| (value(*high) << 4) | value(*low)).collect())
}

pub fn write_hex(out: &mut String, bytes: &[u8]) -> SqlResult<()> {
    interrupt::reserve_encoded(2 * bytes.len())?;
    out.reserve(2 * bytes.len());
    let digit = |value: u8| char::from(b"0123456789ABCDEF"[usize::from(value)]);
    out.extend(bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 0xf)]));
    Ok(())
}
