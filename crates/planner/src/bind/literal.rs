//! Constants as written, and as the type their surroundings give them.

use std::sync::LazyLock;

use expr::{
    CastMethod, DateOrder, DateStyle, Datum, EvalContext, EvalResult, Expr, NoEnvironment, Numeric, Settings, SqlType,
};

/// `42`, `4200000000`, `4.2`: the smallest of int4, int8 and numeric that holds it, as PostgreSQL has it.
pub(super) fn number(digits: &str) -> Expr {
    if let Ok(value) = digits.parse::<i32>() {
        return integer(value);
    }
    if let Ok(value) = digits.parse::<i64>() {
        return Expr::Const { value: Datum::Int8(value), ty: SqlType::INT8 };
    }
    match digits.parse::<Numeric>() {
        Ok(value) => Expr::Const { value: Datum::Numeric(value), ty: SqlType::NUMERIC },
        // Out of range: said when it is computed.
        Err(_) => from_text(Datum::text(digits), SqlType::NUMERIC, false),
    }
}

pub(super) fn text(text: &str) -> Expr {
    Expr::Const { value: Datum::text(text), ty: SqlType::UNKNOWN }
}

pub(super) fn null() -> Expr {
    Expr::Const { value: Datum::Null, ty: SqlType::UNKNOWN }
}

pub(super) fn integer(value: i32) -> Expr {
    Expr::Const { value: Datum::Int4(value), ty: SqlType::INT4 }
}

pub(super) fn boolean(value: bool) -> Expr {
    Expr::Const { value: Datum::Bool(value), ty: SqlType::BOOL }
}

/// A constant of unknown type as a value of `to`. A text whose meaning depends on settings or on the catalog is read by
/// a cast when the plan runs; any other is read here, so that its error points at it.
pub(super) fn typed(value: Datum, to: SqlType, explicit: bool) -> EvalResult<Expr> {
    if value.is_null() || is_read_verbatim(to) {
        return Ok(Expr::Const { value, ty: to });
    }
    match &value {
        Datum::Text(text) if to.typmod < 0 && means_one_thing(text, to) => {
            Ok(Expr::Const { value: Datum::parse(text, to, &EvalContext::detached())?, ty: to })
        }
        Datum::Text(text) => {
            refuse_nonsense(text, to)?;
            Ok(from_text(value, to, explicit))
        }
        _ => Ok(from_text(value, to, explicit)),
    }
}

/// Whether a literal is already a value of the type, without an input function.
pub(super) fn is_read_verbatim(ty: SqlType) -> bool {
    matches!(ty, SqlType::TEXT | SqlType::VARCHAR | SqlType::UNKNOWN)
}

/// Whether the text form of the type, or of its elements, is the name of a catalog object: `regclass` and the like.
pub(super) fn names_objects(ty: SqlType) -> bool {
    use SqlType as T;
    matches!(
        ty.element().unwrap_or(ty).base(),
        T::REGPROC
            | T::REGPROCEDURE
            | T::REGOPER
            | T::REGOPERATOR
            | T::REGCLASS
            | T::REGTYPE
            | T::REGNAMESPACE
            | T::REGROLE
            | T::REGCONFIG
            | T::REGDICTIONARY
            | T::REGCOLLATION
    )
}

/// The settings that decide whether a text is a date.
static DATE_ORDERS: LazyLock<[Settings; 3]> = LazyLock::new(|| {
    [DateOrder::Mdy, DateOrder::Dmy, DateOrder::Ymd]
        .map(|order| Settings { date_style: DateStyle { order, ..DateStyle::default() }, ..Settings::default() })
});

/// An error for a text that is read by a cast, but is no value of the type whatever the settings.
fn refuse_nonsense(text: &str, to: SqlType) -> EvalResult<()> {
    let is_time = matches!(
        to.base(),
        SqlType::DATE | SqlType::TIME | SqlType::TIMETZ | SqlType::TIMESTAMP | SqlType::TIMESTAMPTZ | SqlType::INTERVAL
    );
    if !is_time && !means_one_thing(text, to) {
        return Ok(());
    }
    // The modifier of an interval says what its numbers are; others are for a value that has been read.
    let ty = if to.base() == SqlType::INTERVAL { to } else { to.base() };
    let read = |settings: &Settings| Datum::parse(text, ty, &EvalContext::new(settings, &NoEnvironment)).map(drop);
    let [usual, others @ ..] = &*DATE_ORDERS;
    read(usual).or_else(|error| if others.iter().any(|settings| read(settings).is_ok()) { Ok(()) } else { Err(error) })
}

/// Is the text read alike under all settings?
fn means_one_thing(text: &str, to: SqlType) -> bool {
    match to.base() {
        SqlType::BOOL
        | SqlType::INT2
        | SqlType::INT4
        | SqlType::INT8
        | SqlType::FLOAT4
        | SqlType::FLOAT8
        | SqlType::NUMERIC
        | SqlType::NAME
        | SqlType::UUID
        | SqlType::OID
        | SqlType::BYTEA
        | SqlType::JSON
        | SqlType::JSONB => true,
        // The year first leaves no doubt about day and month.
        SqlType::DATE | SqlType::TIMESTAMP => {
            let bytes = text.trim_start().as_bytes();
            bytes.len() >= 10 && bytes[..4].iter().all(u8::is_ascii_digit) && bytes[4] == b'-' && bytes[7] == b'-'
        }
        _ => false,
    }
}

fn from_text(value: Datum, to: SqlType, explicit: bool) -> Expr {
    let arg = Box::new(Expr::Const { value, ty: SqlType::UNKNOWN });
    Expr::Cast { arg, method: CastMethod::InOut, ty: to, explicit }
}
