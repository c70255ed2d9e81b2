//! The types `box2d`, `box3d` and `spheroid`. As in PostGIS, they have no binary form and no order.

use sqlstate::{SqlError, SqlResult};

use super::{Bounds, DEFAULT_DIGITS, write_number};
use crate::binary::Input;
use crate::modules::CustomType;
use crate::{CustomValue, Datum, EvalContext, SqlType};

pub(in crate::modules) const TYPES: CustomType = CustomType {
    is: |ty| matches!(ty, SqlType::BOX2D | SqlType::BOX3D | SqlType::SPHEROID),
    parse: |text, ty, _| parse(text, ty),
    receive: |_, ty, _| Err(no_binary_form("input", ty)),
    load: Some(|body, ty| load(&mut Input(body), ty).ok()),
    ordered: false,
};

#[derive(Clone, Copy, Debug)]
pub struct Box2d(pub Bounds<2>);

#[derive(Clone, Copy, Debug)]
pub struct Box3d {
    pub bounds: Bounds<3>,
    /// That of the geometry from which it was made. The text form omits it.
    pub srid: i32,
}

#[derive(Clone, Debug)]
pub struct Spheroid {
    pub name: String,
    /// In metres.
    pub equatorial_radius: f64,
    pub inverse_flattening: f64,
}

fn no_binary_form(direction: &str, ty: SqlType) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("no binary {direction} function available for type {ty}"))
}

fn parse(text: &str, ty: SqlType) -> SqlResult<Datum> {
    let (value, message) = match ty.base() {
        SqlType::BOX2D => (
            corners(text, "BOX").map(|bounds| Datum::custom(Box2d(bounds))),
            "box2d parser - couldn't parse.  It should look like: BOX(xmin ymin,xmax ymax)",
        ),
        SqlType::BOX3D => (
            corners(text, "BOX3D").map(|bounds| Datum::custom(Box3d { bounds, srid: 0 })),
            "BOX3D parser - couldn't parse.  It should look like: BOX3D(xmin ymin zmin,xmax ymax zmax)",
        ),
        _ => (
            spheroid(text).map(Datum::custom),
            "SPHEROID parser - couldn't parse the spheroid.  It should look like: SPHEROID[\"name\",radius,inverse flattening]",
        ),
    };
    value.ok_or_else(|| SqlError::of_extension(message))
}

/// The text between the brackets that follow a keyword.
fn enclosed<'t>(text: &'t str, keyword: &str) -> Option<&'t str> {
    let (head, rest) = text.trim().split_once(['(', '['])?;
    rest.strip_suffix([')', ']']).filter(|_| head.trim_end().eq_ignore_ascii_case(keyword))
}

/// A missing third ordinate is zero.
fn corners<const N: usize>(text: &str, keyword: &str) -> Option<Bounds<N>> {
    let corner = |text: &str| {
        let numbers = text.split_ascii_whitespace().map(|number| number.parse().ok()).collect::<Option<Vec<f64>>>()?;
        (2..=N).contains(&numbers.len()).then(|| std::array::from_fn(|axis| numbers.get(axis).copied().unwrap_or(0.0)))
    };
    let (first, second) = enclosed(text, keyword)?.split_once(',')?;
    Some(Bounds::around([corner(first)?, corner(second)?]))
}

fn spheroid(text: &str) -> Option<Spheroid> {
    let (name, numbers) = enclosed(text, "SPHEROID")?.trim_start().strip_prefix('"')?.split_once('"')?;
    let (radius, flattening) = numbers.trim_start().strip_prefix(',')?.split_once(',')?;
    let (equatorial_radius, inverse_flattening) = (radius.trim().parse().ok()?, flattening.trim().parse().ok()?);
    Some(Spheroid { name: name.to_owned(), equatorial_radius, inverse_flattening })
}

fn load(input: &mut Input<'_>, ty: SqlType) -> SqlResult<Datum> {
    Ok(match ty.base() {
        SqlType::BOX2D => Datum::custom(Box2d(load_bounds(input)?)),
        SqlType::BOX3D => Datum::custom(Box3d { bounds: load_bounds(input)?, srid: input.i32()? }),
        _ => parse(&String::from_utf8_lossy(input.rest()), ty)?,
    })
}

fn load_bounds<const N: usize>(input: &mut Input<'_>) -> SqlResult<Bounds<N>> {
    let mut bounds = Bounds::EMPTY;
    for ordinate in bounds.min.iter_mut().chain(&mut bounds.max) {
        *ordinate = input.f64()?;
    }
    Ok(bounds)
}

fn store_bounds<const N: usize>(out: &mut Vec<u8>, bounds: &Bounds<N>) {
    out.extend(bounds.min.iter().chain(&bounds.max).flat_map(|ordinate| ordinate.to_be_bytes()));
}

fn write_bounds<const N: usize>(out: &mut String, keyword: &str, bounds: &Bounds<N>) {
    out.push_str(keyword);
    for (opening, corner) in [('(', bounds.min), (',', bounds.max)] {
        for (axis, ordinate) in corner.into_iter().enumerate() {
            out.push(if axis == 0 { opening } else { ' ' });
            write_number(out, ordinate, DEFAULT_DIGITS);
        }
    }
    out.push(')');
}

impl Spheroid {
    fn text(&self) -> String {
        format!("SPHEROID(\"{}\",{},{})", self.name, self.equatorial_radius, self.inverse_flattening)
    }
}

macro_rules! without_binary_form {
    ($rust:ty, $sql:ident, |$value:ident, $out:ident| text: $text:expr, store: $store:expr) => {
        impl CustomValue for $rust {
            fn ty(&self) -> SqlType {
                SqlType::$sql
            }

            fn write_text(&self, _: &EvalContext<'_>, $out: &mut String) -> SqlResult<()> {
                let $value = self;
                $text;
                Ok(())
            }

            fn write_binary(&self, _: &EvalContext<'_>, _: &mut Vec<u8>) -> SqlResult<()> {
                Err(no_binary_form("output", self.ty()))
            }

            fn write_key(&self, out: &mut Vec<u8>) {
                self.store(out);
            }

            fn heap_bytes(&self) -> usize {
                (self as &dyn CustomValue).key().len()
            }

            fn store(&self, $out: &mut Vec<u8>) {
                let $value = self;
                $store;
            }
        }
    };
}

without_binary_form!(Box2d, BOX2D, |it, out| text: write_bounds(out, "BOX", &it.0), store: store_bounds(out, &it.0));
without_binary_form!(Box3d, BOX3D, |it, out| text: write_bounds(out, "BOX3D", &it.bounds), store: {
    store_bounds(out, &it.bounds);
    out.extend(it.srid.to_be_bytes());
});
without_binary_form!(Spheroid, SPHEROID, |it, out| text: out.push_str(&it.text()), store: out.extend(it.text().bytes()));
