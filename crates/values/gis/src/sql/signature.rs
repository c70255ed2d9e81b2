//! Matches a closure with the overloads whose arguments its parameters can take.
//!
//! ```text
//! scalar!("st_astext", |shape: Spatial, digits: Option<i32>| …)
//! ```
//!
//! That serves `(geometry)`, `(geography, integer)`, `(text)` and so on. An overload with a further argument has no code, so an
//! option is never ignored.

use std::borrow::Cow;

use functions::{FunctionEntry, FunctionKind, ScalarFn};
use sqlstate::{SqlError, SqlResult};
use types::convert::FromDatum;
use types::modules::geometry::{Path, Point, Polygon};
use types::modules::postgis::{Box2d, Box3d, Geography, Geometry, Spheroid};
use types::{ArrayValue, Datum, Jsonb, Oid, RecordValue, SqlType};

pub type Table = &'static [Entry<ScalarFn>];

pub struct Entry<Code> {
    pub names: &'static [&'static str],
    pub accepts: fn(&[Oid]) -> bool,
    pub code: Code,
}

impl<Code: Copy> Entry<Code> {
    pub fn code_of(&self, function: &FunctionEntry) -> Option<Code> {
        let is_function = function.kind == FunctionKind::Function && function.extension.is_some();
        (self.names.contains(&function.name) && is_function && (self.accepts)(&function.args)).then_some(self.code)
    }
}

pub trait Parameter<'a>: Sized {
    const TYPES: &'static [SqlType];

    /// `None` stands for an overload with fewer arguments.
    fn accepts(ty: Option<&Oid>) -> bool {
        ty.is_some_and(|oid| Self::TYPES.contains(&(*oid).into()))
    }

    fn read(value: &'a Datum) -> SqlResult<Self>;

    /// What it is for NULL or a missing argument. `None` makes the function's result NULL.
    fn absent() -> Option<Self> {
        None
    }
}

macro_rules! plain_parameters {
    ($($rust:ty: $($sql:ident)|+;)*) => {
        $(impl<'a> Parameter<'a> for $rust {
            const TYPES: &'static [SqlType] = &[$(SqlType::$sql),+];

            fn read(value: &'a Datum) -> SqlResult<Self> {
                FromDatum::from_datum(value)
            }
        })*
    };
}

plain_parameters! {
    bool: BOOL;
    i32: INT4;
    f64: FLOAT8;
    &'a str: TEXT | JSON;
    &'a [u8]: BYTEA;
    &'a Jsonb: JSONB;
    &'a Geography: GEOGRAPHY;
    &'a Box2d: BOX2D;
    &'a Box3d: BOX3D;
    &'a Spheroid: SPHEROID;
    &'a Point: POINT;
    &'a Path: PATH;
    &'a Polygon: POLYGON;
}

impl<'a, T: Parameter<'a>> Parameter<'a> for Option<T> {
    const TYPES: &'static [SqlType] = T::TYPES;

    fn accepts(ty: Option<&Oid>) -> bool {
        ty.is_none() || T::accepts(ty)
    }

    fn read(value: &'a Datum) -> SqlResult<Self> {
        T::read(value).map(Some)
    }

    fn absent() -> Option<Self> {
        Some(None)
    }
}

impl<'a> Parameter<'a> for &'a RecordValue {
    const TYPES: &'static [SqlType] = &[SqlType::RECORD];

    fn read(value: &'a Datum) -> SqlResult<Self> {
        if let Datum::Record(row) = value { Ok(row) } else { Err(types::convert::mismatch("record", value)) }
    }
}

/// The elements of a `geometry[]` that are not NULL.
impl<'a> Parameter<'a> for Vec<&'a Geometry> {
    const TYPES: &'static [SqlType] = &[];

    fn accepts(ty: Option<&Oid>) -> bool {
        ty.is_some_and(|oid| SqlType::from(*oid).element() == Some(SqlType::GEOMETRY))
    }

    fn read(value: &'a Datum) -> SqlResult<Self> {
        Ok(<&ArrayValue>::from_datum(value)?.elements.iter().filter_map(Datum::downcast).collect())
    }
}

pub struct ShapeArgument<'a, const TAKES_GEOGRAPHY: bool>(Cow<'a, Geometry>);

/// A geometry, or its text. The overloads for text exist so that a call with a literal is not ambiguous.
pub type Geom<'a> = ShapeArgument<'a, false>;

/// The same, or the coordinates of a geography.
pub type Spatial<'a> = ShapeArgument<'a, true>;

impl<'a, const TAKES_GEOGRAPHY: bool> Parameter<'a> for ShapeArgument<'a, TAKES_GEOGRAPHY> {
    const TYPES: &'static [SqlType] = match TAKES_GEOGRAPHY {
        true => &[SqlType::GEOMETRY, SqlType::TEXT, SqlType::GEOGRAPHY],
        false => &[SqlType::GEOMETRY, SqlType::TEXT],
    };

    fn read(value: &'a Datum) -> SqlResult<Self> {
        Ok(ShapeArgument(match (value, value.downcast::<Geometry>()) {
            (_, Some(geometry)) => Cow::Borrowed(geometry),
            (Datum::Text(text), _) => Cow::Owned(Geometry::parse(text)?),
            _ => Cow::Borrowed(&**<&Geography>::from_datum(value)?),
        }))
    }
}

impl<const TAKES_GEOGRAPHY: bool> ShapeArgument<'_, TAKES_GEOGRAPHY> {
    pub fn owned(self) -> Geometry {
        self.0.into_owned()
    }
}

impl<const TAKES_GEOGRAPHY: bool> std::ops::Deref for ShapeArgument<'_, TAKES_GEOGRAPHY> {
    type Target = Geometry;

    fn deref(&self) -> &Geometry {
        &self.0
    }
}

/// Builds an [`Entry`] whose code returns `$result`. `$if_null` is its result for a NULL, and `$wrap` converts that of the closure.
macro_rules! entry {
    ($result:ty, $if_null:expr, $wrap:expr, $($name:literal)|+, |$call:ident; $($arg:ident : $ty:ty),*| $body:expr) => {
        $crate::sql::signature::Entry {
            names: &[$($name),+],
            accepts: |types| {
                let rest = &mut types.iter();
                $(<$ty as $crate::sql::signature::Parameter>::accepts(rest.next()) &&)* rest.next().is_none()
            },
            code: {
                fn run($call: &functions::Call<'_>, args: &[&types::Datum]) -> sqlstate::SqlResult<$result> {
                    let _rest = &mut args.iter();
                    $(let $arg: $ty = match _rest.next().filter(|value| !value.is_null()) {
                        Some(value) => $crate::sql::signature::Parameter::read(value)?,
                        None => match $crate::sql::signature::Parameter::absent() {
                            Some(absent) => absent,
                            None => return Ok($if_null),
                        },
                    };)*
                    $wrap($body)
                }
                run
            },
        }
    };
}

/// The form that begins with `call;` also receives the [`Call`](functions::Call).
macro_rules! scalar {
    ($($name:literal)|+, || $body:expr) => {
        scalar!($($name)|+, |_call;| $body)
    };
    ($($name:literal)|+, |$($arg:ident : $ty:ty),*| $body:expr) => {
        scalar!($($name)|+, |_call; $($arg: $ty),*| $body)
    };
    ($($name:literal)|+, |$call:ident; $($arg:ident : $ty:ty),*| $body:expr) => {
        $crate::sql::signature::entry!(
            types::Datum, types::Datum::Null, types::convert::IntoDatum::into_datum, $($name)|+, |$call; $($arg: $ty),*| $body
        )
    };
}

pub(super) use {entry, scalar};

/// The error of a function that refuses its arguments.
pub fn refuse<T>(message: impl Into<String>) -> SqlResult<T> {
    Err(SqlError::of_extension(message))
}

pub fn check_srids(function: &str, a: &Geometry, b: &Geometry) -> SqlResult<()> {
    if a.srid == b.srid {
        return Ok(());
    }
    let [a, b] = [a, b].map(|it| format!("({}, {})", it.shape().kind().name(), it.srid));
    refuse(format!("{function}: Operation on mixed SRID geometries {a} != {b}"))
}
