//! Reads the text forms of the geometric types, in which most brackets are optional.

use sqlstate::{SqlError, SqlResult};

use super::real::is_zero;
use super::shapes::{Circle, Line, Path, Point, Polygon, Rectangle, Segment};
use crate::error::invalid_syntax;
use crate::modules::scanner::{Scanner, parse_f64};
use crate::{Datum, SqlType};

pub(super) fn parse(text: &str, ty: SqlType) -> SqlResult<Datum> {
    let mut parser = Parser { input: Scanner::new(text), ty };
    let value = match ty {
        SqlType::POINT => Datum::custom(parser.point()?),
        SqlType::LSEG => Datum::custom(parser.segment()?),
        SqlType::BOX => Datum::custom(parser.segment().map(|Segment(high, low)| Rectangle::new(low, high))?),
        SqlType::LINE => Datum::custom(parser.line()?),
        SqlType::CIRCLE => Datum::custom(parser.circle()?),
        SqlType::PATH => Datum::custom(parser.all_points()?),
        _ => Datum::custom(Polygon(parser.all_points()?.points)),
    };
    parser.require(parser.input.rest.is_empty())?;
    Ok(value)
}

struct Parser<'t> {
    input: Scanner<'t>,
    ty: SqlType,
}

impl Parser<'_> {
    fn point(&mut self) -> SqlResult<Point> {
        let is_enclosed = self.accept('(');
        let point = Point { x: self.number_before(',')?, y: self.number()? };
        if is_enclosed {
            self.expect(&[')'])?;
        }
        Ok(point)
    }

    fn segment(&mut self) -> SqlResult<Segment> {
        self.points(2).map(|path| Segment(path.points[0], path.points[1]))
    }

    fn all_points(&mut self) -> SqlResult<Path> {
        let numbers = self.input.rest.matches(',').count() + 1;
        self.require(numbers.is_multiple_of(2))?;
        self.points(numbers / 2)
    }

    fn points(&mut self, count: usize) -> SqlResult<Path> {
        let is_open = !matches!(self.ty, SqlType::BOX | SqlType::POLYGON) && self.accept('[');
        let is_flat = self.input.rest.matches('(').count() == 1;
        let is_enclosed = !is_open && (is_flat || self.has_two_parentheses()) && self.accept('(');
        let mut points = Vec::new();
        for _ in 0..count {
            points.push(self.point()?);
            self.input.accept(',');
        }
        if is_open {
            self.expect(&[']', ')'])?;
        } else if is_enclosed {
            self.expect(&[')'])?;
        }
        Ok(Path { points, is_closed: !is_open })
    }

    fn line(&mut self) -> SqlResult<Line> {
        let invalid = |reason: &str| {
            SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid line specification: {reason}"))
        };
        if !self.accept('{') {
            let segment = self.segment()?;
            return if segment.0.is_same(segment.1) {
                Err(invalid("must be two distinct points"))
            } else {
                segment.line()
            };
        }
        let line = Line { a: self.number_before(',')?, b: self.number_before(',')?, c: self.number_before('}')? };
        if is_zero(line.a) && is_zero(line.b) { Err(invalid("A and B cannot both be zero")) } else { Ok(line) }
    }

    fn circle(&mut self) -> SqlResult<Circle> {
        let is_enclosed = self.accept('<') || self.has_two_parentheses() && self.accept('(');
        let center = self.point()?;
        self.accept(',');
        let radius = self.number()?;
        self.require(radius >= 0.0 || radius.is_nan())?;
        if is_enclosed {
            self.expect(&['>', ')'])?;
        }
        Ok(Circle { center, radius })
    }

    fn has_two_parentheses(&self) -> bool {
        let mut ahead = Scanner::new(self.input.rest);
        (0..2).all(|_| ahead.after_blanks().accept('('))
    }

    fn number(&mut self) -> SqlResult<f64> {
        let written = self.input.after_blanks().float();
        self.input.after_blanks();
        parse_f64(written.ok_or_else(|| self.invalid())?)
    }

    fn number_before(&mut self, delimiter: char) -> SqlResult<f64> {
        let number = self.number()?;
        self.expect(&[delimiter])?;
        Ok(number)
    }

    fn accept(&mut self, wanted: char) -> bool {
        self.input.after_blanks().accept(wanted)
    }

    fn expect(&mut self, choices: &[char]) -> SqlResult<()> {
        let is_found = choices.iter().any(|wanted| self.input.accept(*wanted));
        self.input.after_blanks();
        self.require(is_found)
    }

    fn require(&self, condition: bool) -> SqlResult<()> {
        if condition { Ok(()) } else { Err(self.invalid()) }
    }

    fn invalid(&self) -> SqlError {
        invalid_syntax(&self.ty.to_string(), self.input.text)
    }
}
