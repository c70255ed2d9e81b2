//! Parameter values as Bind brings them.
//!
//! Bind has no transaction. It reads the values under the catalog of the session's last statement, and cannot call a routine.
//! The statement reads them again if its catalog is another one, or if the check of a domain needs a routine.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use catalog::Catalog;
use functions::PostponedChecks;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, EvalContext, SqlType};

use super::SessionContext;

const TEXT: i16 = 0;
const BINARY: i16 = 1;

const SPARE_VALUES_MAX: usize = 64;

#[derive(Default)]
pub struct BoundParameters {
    pub values: Vec<Datum>,
    /// Set if the catalog decides what one of the values means.
    pub input: Option<Box<ParameterInput>>,
}

/// The parameters as the client has sent them.
pub struct ParameterInput {
    types: Vec<SqlType>,
    params: Vec<Option<Bytes>>,
    formats: Vec<i16>,
    /// The catalog under which Bind has read and checked them completely, if it has.
    checked_under: Weak<Catalog>,
}

impl BoundParameters {
    /// Converts the parameters of a Bind message for the named statement. It may take `spare`, an empty vector, for them.
    pub fn read(
        session: &SessionContext,
        statement: &str,
        types: &[SqlType],
        params: &[Option<&[u8]>],
        formats: &[i16],
        spare: &mut Vec<Datum>,
    ) -> SqlResult<BoundParameters> {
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
            return Ok(BoundParameters::default());
        }
        // The input of an array or a row runs the checks of the domains in it.
        if let Some(timeout) = session.state.active().statement_timeout {
            let env = &session.server.config.env;
            session.state.cancel.set_deadline(env.now() + timeout, env);
        }
        let catalog = session.catalog.current();
        let (values, checks) = read_all(session, &catalog, types, params, formats, std::mem::take(spare))?;
        let needs_catalog = |ty: &SqlType| ty.user_id().is_some() || ty.element().unwrap_or(*ty).is_reg();
        let input = types.iter().any(needs_catalog).then(|| {
            let checked_under = if checks.is_empty() { Arc::downgrade(&catalog) } else { Weak::new() };
            Box::new(ParameterInput {
                types: types.to_vec(),
                params: params.iter().map(|param| param.map(Bytes::copy_from_slice)).collect(),
                formats: formats.to_vec(),
                checked_under,
            })
        });
        Ok(BoundParameters { values, input })
    }

    /// Leaves the emptied vector of the values in `spare`, if it is larger than that but not huge.
    pub fn recycle(mut self, spare: &mut Vec<Datum>) {
        if (spare.capacity() + 1..=SPARE_VALUES_MAX).contains(&self.values.capacity()) {
            self.values.clear();
            *spare = self.values;
        }
    }

    pub fn bytes(&self) -> usize {
        let sent = self.input.iter().flat_map(|input| input.params.iter().flatten());
        executor::row_bytes(&self.values) + sent.map(Bytes::len).sum::<usize>()
    }
}

impl ParameterInput {
    /// True if the values of Bind serve a statement that runs under `catalog`.
    pub fn is_current(&self, catalog: &Arc<Catalog>) -> bool {
        std::ptr::eq(self.checked_under.as_ptr(), Arc::as_ptr(catalog))
    }

    /// The values under `catalog`, with the checks that they have yet to pass.
    pub fn read(&self, session: &SessionContext, catalog: &Arc<Catalog>) -> SqlResult<(Vec<Datum>, PostponedChecks)> {
        let params: Vec<Option<&[u8]>> = self.params.iter().map(Option::as_deref).collect();
        read_all(session, catalog, &self.types, &params, &self.formats, Vec::new())
    }
}

fn format_of(formats: &[i16], at: usize) -> i16 {
    formats.get(at).or(formats.first()).copied().unwrap_or(TEXT)
}

fn read_all(
    session: &SessionContext,
    catalog: &Arc<Catalog>,
    types: &[SqlType],
    params: &[Option<&[u8]>],
    formats: &[i16],
    mut values: Vec<Datum>,
) -> SqlResult<(Vec<Datum>, PostponedChecks)> {
    let scope = session.eval_scope_under(catalog.clone(), session.server.now_micros());
    let read = |at: usize| match params[at] {
        Some(bytes) => read_parameter(at, bytes, format_of(formats, at), types[at], &scope.eval()),
        None => scope.eval().check_domain(Datum::Null, types[at]),
    };
    let mut checks = PostponedChecks::default();
    values.reserve_exact(params.len());
    checks.collect(|| (0..params.len()).try_for_each(|at| read(at).map(|value| values.push(value))))?;
    Ok((values, checks))
}

fn read_parameter(at: usize, bytes: &[u8], format: i16, ty: SqlType, eval: &EvalContext<'_>) -> SqlResult<Datum> {
    let value = match format {
        TEXT => Datum::parse(&eval.environment.client_encoding().text(bytes)?, ty.base(), eval)?,
        BINARY => Datum::from_binary(bytes, ty.base(), eval).map_err(|error| with_parameter(error, at))?,
        other => {
            return Err(SqlError::invalid_parameter(format!("unsupported format code: {other}")));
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
