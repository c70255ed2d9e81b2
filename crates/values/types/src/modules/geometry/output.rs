//! Writes the text and binary forms of the geometric types.

use std::borrow::Cow;

use sqlstate::SqlResult;

use super::shapes::{Circle, Line, Path, Point, Polygon, Rectangle, Segment};
use crate::float_text::write_f64;
use crate::{CustomValue, EvalContext, SqlType};

/// Both forms of every shape are a list of points, and then of numbers.
struct Parts<'v> {
    brackets: [&'static str; 2],
    points: Cow<'v, [Point]>,
    numbers: Vec<f64>,
}

fn parts<'v>(brackets: [&'static str; 2], points: impl Into<Cow<'v, [Point]>>, numbers: &[f64]) -> Parts<'v> {
    Parts { brackets, points: points.into(), numbers: numbers.to_vec() }
}

impl Parts<'_> {
    fn write_text(&self, digits: i32, out: &mut String) {
        out.push_str(self.brackets[0]);
        for point in self.points.iter() {
            interrupt::checkpoint();
            out.push('(');
            write_f64(out, point.x, digits);
            out.push(',');
            write_f64(out, point.y, digits);
            out.push_str("),");
        }
        for number in &self.numbers {
            write_f64(out, *number, digits);
            out.push(',');
        }
        out.pop();
        out.push_str(self.brackets[1]);
    }

    fn write_binary(&self, ty: SqlType, out: &mut Vec<u8>) {
        if ty == SqlType::PATH {
            out.push(u8::from(self.brackets == ROUND));
        }
        if matches!(ty, SqlType::PATH | SqlType::POLYGON) {
            out.extend((self.points.len() as u32).to_be_bytes());
        }
        let numbers = self.points.iter().flat_map(|point| [point.x, point.y]).chain(self.numbers.iter().copied());
        out.extend(numbers.flat_map(f64::to_be_bytes));
    }
}

const NONE: [&str; 2] = ["", ""];
const ROUND: [&str; 2] = ["(", ")"];
const SQUARE: [&str; 2] = ["[", "]"];

macro_rules! shape {
    ($shape:ty, $ty:ident, |$it:ident| $parts:expr $(, $allocated:tt)?) => {
        impl CustomValue for $shape {
            fn ty(&self) -> SqlType {
                SqlType::$ty
            }

            fn write_text(&self, ctx: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
                let $it = self;
                $parts.write_text(ctx.settings.extra_float_digits, out);
                Ok(())
            }

            fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
                self.write_key(out);
                Ok(())
            }

            /// The type has no order, so the key only tells identical values from others.
            fn write_key(&self, out: &mut Vec<u8>) {
                let $it = self;
                $parts.write_binary(SqlType::$ty, out);
            }

            fn heap_bytes(&self) -> usize {
                size_of::<Self>() $(+ size_of_val(&self.$allocated[..]))?
            }
        }
    };
}

shape!(Point, POINT, |it| parts(NONE, std::slice::from_ref(it), &[]));
shape!(Segment, LSEG, |it| parts(SQUARE, vec![it.0, it.1], &[]));
shape!(Rectangle, BOX, |it| parts(NONE, vec![it.high, it.low], &[]));
shape!(Line, LINE, |it| parts(["{", "}"], Vec::<Point>::new(), &[it.a, it.b, it.c]));
shape!(Circle, CIRCLE, |it| parts(["<", ">"], vec![it.center], &[it.radius]));
shape!(Path, PATH, |it| parts(if it.is_closed { ROUND } else { SQUARE }, &it.points[..], &[]), points);
shape!(Polygon, POLYGON, |it| parts(ROUND, &it.0[..], &[]), 0);
