//! Well-known text, in the form of ISO 19125 and in the extended form of PostGIS, which has an SRID.

use sqlstate::{SqlError, SqlResult};

use super::geometry::{check_depth, check_points};
use super::{Axes, Coord, Geometry, Kind, Shape, normal_srid, write_number};
use crate::modules::scanner::Scanner;

const SYNTAX: &str = "parse error - invalid geometry";
const TOO_FEW_POINTS: &str = "geometry requires more points";

/// The characters before an error that its hint quotes.
const QUOTED_MAX: usize = 40;

/// Splits off a prefix such as `SRID=4326;`.
pub fn split_srid(text: &str) -> (Option<i32>, &str) {
    let split = || {
        let (keyword, rest) = text.trim_start().split_at_checked("SRID=".len())?;
        let (number, rest) = Some(rest).filter(|_| keyword.eq_ignore_ascii_case("SRID="))?.split_once(';')?;
        Some((Some(normal_srid(number.trim_end().parse().ok()?)), rest))
    };
    split().unwrap_or((None, text))
}

/// Reads either form.
pub fn read(text: &str) -> SqlResult<Geometry> {
    let (srid, rest) = split_srid(text);
    let mut reader = Reader { input: Scanner { text, rest }, axes: None, size: 0 };
    let shape = reader.tagged(0)?;
    if !reader.input.after_blanks().rest.is_empty() {
        return Err(reader.unexpected());
    }
    Geometry::new(shape, srid.unwrap_or(0), reader.axes.unwrap_or_default())
}

struct Reader<'t> {
    input: Scanner<'t>,
    /// Known after the first tag with a suffix, or the first position.
    axes: Option<Axes>,
    size: usize,
}

impl<'t> Reader<'t> {
    fn error(&self, message: &str) -> SqlError {
        let position = self.input.position();
        let skipped = position.saturating_sub(1 + QUOTED_MAX);
        let quoted: String = self.input.text.chars().take(position - 1).skip(skipped).collect();
        let dots = if skipped > 0 { "..." } else { "" };
        SqlError::of_extension(message)
            .with_hint(format!("\"{dots}{quoted}\" <-- parse error at position {position} within geometry"))
    }

    fn unexpected(&mut self) -> SqlError {
        let mut rest = self.input.rest.chars();
        rest.next();
        self.input.rest = rest.as_str();
        self.error(SYNTAX)
    }

    fn expect(&mut self, wanted: char) -> SqlResult<()> {
        if self.input.after_blanks().accept(wanted) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn word(&mut self) -> &'t str {
        self.input.after_blanks().take_while(|letter| letter.is_ascii_alphabetic())
    }

    /// Consumes the next word if `read` accepts it.
    fn word_if<T>(&mut self, read: impl Fn(&str) -> Option<T>) -> Option<T> {
        let before = self.input.rest;
        let found = read(self.word());
        if found.is_none() {
            self.input.rest = before;
        }
        found
    }

    fn require_axes(&mut self, axes: Axes) -> SqlResult<()> {
        match *self.axes.get_or_insert(axes) == axes {
            true => Ok(()),
            false => Err(self.error("can not mix dimensionality in a geometry")),
        }
    }

    fn tagged(&mut self, depth: usize) -> SqlResult<Shape> {
        check_depth(depth)?;
        let (kind, attached) = Kind::of_name(self.word())?.ok_or_else(|| self.error(SYNTAX))?;
        let axes = if attached == Axes::XY { self.word_if(Axes::of_suffix).unwrap_or_default() } else { attached };
        if axes != Axes::XY {
            self.require_axes(axes)?;
        }
        self.body(kind, depth)
    }

    fn body(&mut self, kind: Kind, depth: usize) -> SqlResult<Shape> {
        if self.word_if(|word| word.eq_ignore_ascii_case("EMPTY").then_some(())).is_some() {
            return Ok(Shape::empty(kind));
        }
        Ok(match kind {
            Kind::Point => {
                self.expect('(')?;
                let coord = self.coord()?;
                self.expect(')')?;
                Shape::point(coord)
            }
            Kind::LineString => Shape::Line(self.path(2)?),
            Kind::Polygon => Shape::Polygon(self.list(Reader::ring)?),
            multi => Shape::Multi(multi, self.list(|reader| reader.member(multi, depth + 1))?),
        })
    }

    fn member(&mut self, multi: Kind, depth: usize) -> SqlResult<Shape> {
        match multi.member() {
            // The points of a multipoint need no parentheses.
            Some(Kind::Point) if !self.input.after_blanks().rest.starts_with(['(', 'E', 'e']) => {
                self.coord().map(Shape::point)
            }
            Some(kind) => self.body(kind, depth),
            None => self.tagged(depth),
        }
    }

    fn ring(&mut self) -> SqlResult<Vec<Coord>> {
        let ring = self.path(4)?;
        match ring[0].xy().map(f64::to_bits) == ring[ring.len() - 1].xy().map(f64::to_bits) {
            false if ring[0].xy() != ring[ring.len() - 1].xy() => Err(self.error("geometry contains non-closed rings")),
            _ => Ok(ring),
        }
    }

    fn path(&mut self, least: usize) -> SqlResult<Vec<Coord>> {
        let path = self.list(Reader::coord)?;
        if path.len() < least { Err(self.error(TOO_FEW_POINTS)) } else { Ok(path) }
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> SqlResult<T>) -> SqlResult<Vec<T>> {
        self.expect('(')?;
        let mut items = Vec::new();
        while items.is_empty() || self.input.after_blanks().accept(',') {
            self.size += 1;
            check_points(self.size)?;
            items.push(item(self)?);
        }
        self.expect(')').map(|()| items)
    }

    fn coord(&mut self) -> SqlResult<Coord> {
        let (mut ordinates, mut count) = ([0.0; 4], 0);
        while count < ordinates.len()
            && let Some(number) = self.input.after_blanks().float()
        {
            // Two numbers need a blank between them.
            let is_separate = !self.input.rest.starts_with(['-', '+', '.']);
            ordinates[count] = number.parse().ok().filter(|_| is_separate).ok_or_else(|| self.unexpected())?;
            count += 1;
        }
        if count < 2 {
            return Err(self.unexpected());
        }
        let axes = self.axes.filter(|axes| axes.count() == count).unwrap_or(Axes { z: count > 2, m: count > 3 });
        self.require_axes(axes).map(|()| axes.coord(ordinates))
    }
}

#[derive(Clone, Copy)]
pub struct Format {
    pub is_extended: bool,
    /// The most digits after the decimal point.
    pub digits: i32,
}

impl Format {
    pub fn text(self, geometry: &Geometry) -> String {
        let out =
            if self.is_extended && geometry.srid != 0 { format!("SRID={};", geometry.srid) } else { String::new() };
        let mut writer = Writer { out, format: self, axes: geometry.axes() };
        writer.tagged(geometry.shape());
        writer.out
    }
}

struct Writer {
    out: String,
    format: Format,
    axes: Axes,
}

impl Writer {
    fn tagged(&mut self, shape: &Shape) {
        self.out.extend(shape.kind().name().chars().map(|letter| letter.to_ascii_uppercase()));
        match (self.format.is_extended, self.axes.suffix()) {
            (true, "M") => self.out.push('M'),
            (true, _) | (false, "") => {}
            (false, suffix) => self.out.extend([" ", suffix, " "]),
        }
        self.body(shape);
    }

    fn body(&mut self, shape: &Shape) {
        match shape {
            Shape::Point(point) => self.list(point.as_slice(), Writer::coord),
            Shape::Line(line) => self.list(line, Writer::coord),
            Shape::Polygon(rings) => self.list(rings, |writer, ring| writer.list(ring, Writer::coord)),
            Shape::Multi(Kind::GeometryCollection, members) => self.list(members, Writer::tagged),
            Shape::Multi(_, members) => self.list(members, |writer, member| match member {
                Shape::Point(Some(point)) if writer.format.is_extended => writer.coord(point),
                other => writer.body(other),
            }),
        }
    }

    fn list<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) {
        if items.is_empty() {
            return self.out.push_str(if self.out.ends_with([' ', ',', '(']) { "EMPTY" } else { " EMPTY" });
        }
        for (at, item) in items.iter().enumerate() {
            interrupt::checkpoint();
            self.out.push(if at == 0 { '(' } else { ',' });
            write(self, item);
        }
        self.out.push(')');
    }

    fn coord(&mut self, coord: &Coord) {
        for (at, ordinate) in self.axes.ordinates(*coord).enumerate() {
            self.out.push_str(if at == 0 { "" } else { " " });
            write_number(&mut self.out, ordinate, self.format.digits);
        }
    }
}
