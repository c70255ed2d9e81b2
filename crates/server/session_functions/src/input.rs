//! Functions that take a type by its name: `pg_input_is_valid`, `pg_input_error_info` and `to_regtypemod`.

use planner::bind;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, EvalContext, SqlType};

use crate::table::{Entry, Immediate, immediate};
use crate::{Functions, eval_error};

pub(crate) const FUNCTIONS: &[Entry<Immediate>] = &[
    immediate!("pg_input_is_valid", |session, ctx; text: &str, ty: &str| session.input_error(text, ty, ctx)?.is_none()),
    immediate!("pg_input_error_info", |session, ctx; text: &str, ty: &str| error_info(session.input_error(text, ty, ctx)?)),
    immediate!("to_regtypemod", |session; ty: &str| session.type_modifier(ty)),
];

impl Functions {
    pub(crate) fn written_type(&self, name: &str) -> SqlResult<SqlType> {
        bind::bind_existing_type(&syntax::parse_type(name)?, bind::Environment::new(&self.catalog, self.path(), name))
    }

    /// The reason why `text` is not a value of the type.
    fn input_error(&self, text: &str, type_name: &str, ctx: &EvalContext<'_>) -> SqlResult<Option<SqlError>> {
        let declared = self.written_type(type_name).map_err(eval_error)?;
        let read =
            || ctx.check_domain(Datum::parse(text, ctx.erase_domain(declared).unwrap_or(declared), ctx)?, declared);
        match interrupt::process(text.len(), &|| ctx.environment.check_cancelled(), read) {
            Err(error) if !error.kind().is_invalid_input() => Err(error),
            outcome => Ok(outcome.err()),
        }
    }

    fn type_modifier(&self, name: &str) -> SqlResult<Datum> {
        match self.written_type(name) {
            Err(error) if matches!(error.state(), sqlstate::UNDEFINED_OBJECT | sqlstate::INVALID_SCHEMA_NAME) => {
                Ok(Datum::Null)
            }
            found => Ok(Datum::Int4(found.map_err(eval_error)?.typmod)),
        }
    }
}

fn error_info(error: Option<SqlError>) -> Datum {
    let fields = error.as_ref().map(|error| {
        [Some(error.0.message.as_str()), error.0.detail.as_deref(), error.0.hint.as_deref(), Some(error.state())]
    });
    Datum::tuple(fields.unwrap_or_default().map(|field| field.map_or(Datum::Null, Datum::text)))
}
