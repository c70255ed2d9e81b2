//! Parameter values as Bind brings them.

use bytes::Bytes;
use expr::{Datum, EvalContext, SqlType};

use catalog::SqlError;
use catalog::SqlResult;

/// Format 0 is text, 1 is binary.
pub(crate) fn read_parameter(
    at: usize,
    bytes: &Bytes,
    format: i16,
    ty: SqlType,
    eval: &EvalContext<'_>,
) -> SqlResult<Datum> {
    let value = match format {
        0 => Datum::parse(expr::encoding::utf8_text(bytes)?, ty.base(), eval)?,
        1 => Datum::from_binary(bytes, ty.base(), eval).map_err(|error| with_parameter(error.into(), at))?,
        other => {
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("unsupported format code: {other}")));
        }
    };
    Ok(value)
}

fn with_parameter(mut error: SqlError, at: usize) -> SqlError {
    if error.state() == sqlstate::INVALID_BINARY_REPRESENTATION && error.0.message == "incorrect binary data format" {
        error.0.message = format!("incorrect binary data format in bind parameter {}", at + 1);
    }
    error
}
