//! The extension cube: boxes and points of up to 100 dimensions.

use sqlstate::{SqlError, SqlResult};

use super::CustomType;
use super::scanner::{Scanner, parse_f64};
use crate::binary::Input;
use crate::float_text::write_f64;
use crate::{CustomValue, Datum, EvalContext, SqlType};

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| ty == SqlType::CUBE,
    parse: |text, _, _| parse(&mut Scanner::new(text)).map(Datum::custom),
    receive: |input, _, _| receive(input).map(Datum::custom),
    load: None,
    ordered: true,
};

pub const DIMENSIONS_MAX: usize = 100;

/// In the binary form, it marks a cube that has only one corner.
const POINT_FLAG: u32 = 1 << 31;

#[derive(Debug)]
pub struct Cube {
    /// For each dimension, the coordinates of two opposite corners in the order in which they were given.
    pub axes: Vec<[f64; 2]>,
    pub is_point: bool,
}

impl Cube {
    pub fn new(axes: Vec<[f64; 2]>) -> Cube {
        debug_assert!(axes.len() <= DIMENSIONS_MAX);
        Cube { is_point: axes.iter().all(|[a, b]| a == b), axes }
    }

    pub fn point(coordinates: &[f64]) -> Cube {
        Cube { axes: coordinates.iter().map(|it| [*it; 2]).collect(), is_point: true }
    }

    pub fn between(first: &[f64], second: &[f64]) -> Cube {
        Cube::new(first.iter().zip(second).map(|(a, b)| [*a, *b]).collect())
    }

    /// The lower and upper bound in a dimension. Both are zero in a dimension that the cube lacks.
    pub fn bounds(&self, dimension: usize) -> [f64; 2] {
        let [a, b] = self.axes.get(dimension).copied().unwrap_or_default();
        [if a < b { a } else { b }, if a > b { a } else { b }]
    }

    fn corners(&self) -> std::ops::Range<usize> {
        0..if self.is_point { 1 } else { 2 }
    }
}

/// Fails with `message` for too many dimensions.
pub fn check_dimensions(count: usize, message: &str) -> SqlResult<()> {
    if count > DIMENSIONS_MAX {
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).with_detail(TOO_MANY));
    }
    Ok(())
}

const TOO_MANY: &str = "A cube cannot have more than 100 dimensions.";

fn parse(input: &mut Scanner<'_>) -> SqlResult<Cube> {
    let is_enclosed = input.after_blanks().accept('[');
    let first = if is_enclosed || input.rest.starts_with('(') { corner(input)? } else { list(input)? };
    let values = |list: &[&str]| list.iter().map(|it| parse_f64(it)).collect::<SqlResult<Vec<f64>>>();
    let cube = if is_enclosed || input.after_blanks().rest.starts_with(',') {
        expect(input, ',')?;
        let second = corner(input)?;
        if first.len() != second.len() {
            return Err(invalid(format!(
                "Different point dimensions in ({}) and ({}).",
                first.join(","),
                second.join(",")
            )));
        }
        Cube::between(&values(&first)?, &values(&second)?)
    } else {
        Cube::point(&values(&first)?)
    };
    if is_enclosed {
        expect(input, ']')?;
    }
    if input.after_blanks().rest.is_empty() { Ok(cube) } else { Err(unexpected(input)) }
}

fn corner<'t>(input: &mut Scanner<'t>) -> SqlResult<Vec<&'t str>> {
    expect(input, '(')?;
    let numbers = if input.after_blanks().rest.starts_with(')') { Vec::new() } else { list(input)? };
    expect(input, ')')?;
    Ok(numbers)
}

fn list<'t>(input: &mut Scanner<'t>) -> SqlResult<Vec<&'t str>> {
    let mut numbers = Vec::new();
    while numbers.is_empty() || input.after_blanks().accept(',') {
        numbers.push(input.after_blanks().float().ok_or_else(|| unexpected(input))?);
        if numbers.len() > DIMENSIONS_MAX {
            return Err(invalid(TOO_MANY.to_owned()));
        }
    }
    Ok(numbers)
}

fn expect(input: &mut Scanner<'_>, wanted: char) -> SqlResult<()> {
    if input.after_blanks().accept(wanted) { Ok(()) } else { Err(unexpected(input)) }
}

fn unexpected(input: &Scanner<'_>) -> SqlError {
    let token = Scanner::new(input.rest).float().map(String::from).or(input.rest.chars().next().map(String::from));
    invalid(match token {
        Some(token) => format!("syntax error at or near \"{token}\""),
        None => "syntax error at end of input".to_owned(),
    })
}

fn invalid(detail: String) -> SqlError {
    SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "invalid input syntax for cube").with_detail(detail)
}

fn receive(input: &mut Input<'_>) -> SqlResult<Cube> {
    let header = input.i32()?.cast_unsigned();
    let count = (header & !POINT_FLAG) as usize;
    check_dimensions(count, "cube dimension is too large")?;
    let mut corner = || (0..count).map(|_| input.f64()).collect::<SqlResult<Vec<f64>>>();
    Ok(if header & POINT_FLAG == 0 { Cube::between(&corner()?, &corner()?) } else { Cube::point(&corner()?) })
}

impl CustomValue for Cube {
    fn ty(&self) -> SqlType {
        SqlType::CUBE
    }

    fn write_text(&self, ctx: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        for corner in self.corners() {
            out.push_str(if corner == 0 { "(" } else { ",(" });
            for (dimension, axis) in self.axes.iter().enumerate() {
                out.push_str(if dimension == 0 { "" } else { ", " });
                write_f64(out, axis[corner], ctx.settings.extra_float_digits);
            }
            out.push(')');
        }
        Ok(())
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        out.extend((self.axes.len() as u32 | if self.is_point { POINT_FLAG } else { 0 }).to_be_bytes());
        for corner in self.corners() {
            out.extend(self.axes.iter().flat_map(|axis| axis[corner].to_be_bytes()));
        }
        Ok(())
    }

    /// By lower bounds, upper bounds and the number of dimensions. Zeros are left out, so that absent dimensions equal them.
    /// PostgreSQL compares the common dimensions first. That is not transitive, so no key can follow it.
    fn write_key(&self, out: &mut Vec<u8>) {
        const ONLY_ZEROS: u8 = 128;
        for side in [0, 1] {
            for dimension in 0..self.axes.len() as u8 {
                let bound = self.bounds(usize::from(dimension))[side];
                if bound != 0.0 {
                    out.push(if bound < 0.0 { dimension } else { u8::MAX - dimension });
                    keyspace::encoding::put_f64(out, bound);
                }
            }
            out.push(ONLY_ZEROS);
        }
        out.push(self.axes.len() as u8);
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Cube>() + size_of_val(&self.axes[..])
    }
}
