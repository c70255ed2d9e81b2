//! Parameter values as Bind brings them.

use bytes::Bytes;
use functions::PostponedChecks;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, EvalContext, SqlType};

use crate::statement::SessionContext;

/// Converts the parameters of a Bind message for the named statement.
pub fn read_parameters(
    session: &SessionContext,
    statement: &str,
    types: &[SqlType],
    params: &[Option<Bytes>],
    formats: &[i16],
) -> SqlResult<Vec<Datum>> {
    let violation = |message| Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message));
    let (given, required) = (params.len(), types.len());
    if given != required {
        return violation(format!(
            "bind message supplies {given} parameters, but prepared statement \"{statement}\" requires {required}"
        ));
    }
    if formats.len() > 1 && formats.len() != given {
        return violation(format!("bind message has {} parameter formats but {given} parameters", formats.len()));
    }
    if params.is_empty() {
        return Ok(Vec::new());
    }
    // The input of an array or a row runs the checks of the domains in it.
    if let Some(timeout) = session.state.active().statement_timeout {
        let env = &session.server.config.env;
        session.state.cancel.set_deadline(env.now() + timeout, env);
    }
    let scope = session.eval_scope();
    let read = |(at, (param, ty)): (usize, (&Option<Bytes>, &SqlType))| {
        let format = formats.get(at).or(formats.first()).copied().unwrap_or(0);
        let Some(bytes) = param else { return Ok(Datum::Null) };
        without_own_routines(*ty, || read_parameter(at, bytes, format, *ty, &scope.eval()))
    };
    params.iter().zip(types).enumerate().map(read).collect()
}

/// Skips the checks of a parameter's own domain if they call a routine, which Bind cannot do. The statement runs them
/// wherever it uses the parameter.
fn without_own_routines(ty: SqlType, read: impl Fn() -> SqlResult<Datum>) -> SqlResult<Datum> {
    let own = ty.element().unwrap_or(ty);
    if !own.is_domain() {
        return read();
    }
    let mut skipped = PostponedChecks::default();
    let value = skipped.collect(&read)?;
    // The statement does not check the domains of fields.
    if skipped.0.iter().all(|(domain, _)| domain.oid == own.oid) { Ok(value) } else { read() }
}

/// Format 0 is text, 1 is binary.
fn read_parameter(at: usize, bytes: &Bytes, format: i16, ty: SqlType, eval: &EvalContext<'_>) -> SqlResult<Datum> {
    let value = match format {
        0 => Datum::parse(&eval.environment.client_encoding().text(bytes)?, ty.base(), eval)?,
        1 => Datum::from_binary(bytes, ty.base(), eval).map_err(|error| with_parameter(error, at))?,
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
