//! Evaluates the functions that never wait, and gives other expressions what they need of the session.

use std::sync::LazyLock;

use catalog::StoredExpr;
use sqlstate::{Notice, SqlError, SqlResult};
use statement_cache::Need;
use types::{Datum, Definitions, Environment, EvalContext, FunctionId, Row, SqlType};

use crate::catalog_info::{self, addresses, administration, definitions, partitions, privileges};
use crate::table::{Immediate, Set, Table};
use crate::{Functions, ddl_scope, eval_error, input, sequence, session_info};

/// A proxy session computes these as the client's own session would.
static PORTABLE: LazyLock<Table<Immediate>> = LazyLock::new(|| Table::new(&[session_info::PORTABLE]));

/// A speculative transaction may call these. They read only the session and the catalog, whose version the validation checks,
/// and a retry undoes their effects.
static REPEATABLE: LazyLock<Table<Immediate>> =
    LazyLock::new(|| Table::new(&[privileges::FUNCTIONS, sequence::FUNCTIONS, session_info::REPEATABLE]));

/// These need the general path.
static FUNCTIONS: LazyLock<Table<Immediate>> = LazyLock::new(|| {
    Table::new(&[
        addresses::FUNCTIONS,
        administration::FUNCTIONS,
        catalog_info::FUNCTIONS,
        ddl_scope::FUNCTIONS,
        definitions::FUNCTIONS,
        input::FUNCTIONS,
        partitions::FUNCTIONS,
        session_info::FUNCTIONS,
    ])
});

static SETS: LazyLock<Table<Set>> =
    LazyLock::new(|| Table::new(&[administration::SETS, ddl_scope::SETS, partitions::SETS]));

/// What a call of the function needs, beyond its arguments, the role and the settings.
pub fn need_of_builtin(function: FunctionId) -> Option<Need> {
    let is_native = functions::native(function).is_some() || functions::set_returning::is_native(function);
    // `nextval` arranges for its values on each path.
    if is_native || StoredExpr::is_nextval(function) || PORTABLE.get(function).is_some() {
        return None;
    }
    Some(if REPEATABLE.get(function).is_some() { Need::Session } else { Need::GeneralPath })
}

impl Functions {
    /// The rows of a set-returning function that needs the session.
    pub fn call_set(&self, function: FunctionId, args: &[&Datum]) -> SqlResult<Vec<Row>> {
        let entry = builtin(function)?;
        if entry.strict && args.iter().any(|arg| arg.is_null()) {
            return Ok(Vec::new());
        }
        self.state.require_general_path()?;
        let run = SETS.get(function).ok_or_else(|| SqlError::not_supported(format!("function {}", entry.name)))?;
        run(self, args)
    }
}

impl Environment for Functions {
    fn call(&self, function: FunctionId, args: &[&Datum], ctx: &EvalContext<'_>) -> SqlResult<Datum> {
        let entry = builtin(function)?;
        if entry.strict && args.iter().any(|arg| arg.is_null()) {
            return Ok(Datum::Null);
        }
        let run = if let Some(run) = PORTABLE.get(function) {
            Some(run)
        } else if let Some(run) = REPEATABLE.get(function) {
            self.state.require_client().map(|()| Some(run))?
        } else {
            self.state.require_general_path().map(|()| FUNCTIONS.get(function))?
        };
        let run = run.ok_or_else(|| {
            SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("function {} is not supported", entry.name))
        })?;
        let _as_owner = self.act_as_owner();
        run(self, ctx, args)
    }

    fn notice(&self, message: &str) {
        self.state
            .notice(Notice { severity: "NOTICE", error: SqlError::new(sqlstate::SUCCESSFUL_COMPLETION, message) });
    }

    fn oid_of_name(&self, kind: SqlType, name: &str) -> SqlResult<Option<u32>> {
        self.resolve_name_of(kind, name)
    }

    fn name_of_oid(&self, kind: SqlType, oid: u32) -> Option<String> {
        self.name_of(kind, oid)
    }

    fn definitions(&self) -> &dyn Definitions {
        self
    }

    fn at_statement_start(&self) -> Option<(&types::Settings, &dyn Environment)> {
        if !self.settings.have_changed() {
            return None;
        }
        let at_start: &Functions = self.at_start.get_or_init(|| {
            let (database, role) = (self.state.database.oid, self.state.role().oid);
            let version = self.settings.at_start().server_version;
            let path = |schemas: &[String]| self.catalog.search_path_of(database, role, schemas).with_version(version);
            let settings = self.settings.unchanged(path);
            Box::new(Functions { settings, ..self.with_catalog(self.catalog.clone()) })
        });
        Some((at_start.settings.eval(), at_start as &dyn Environment))
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.state.settings(|settings| settings.show(name)).ok()
    }

    fn check_cancelled(&self) -> SqlResult<()> {
        self.state.cancel.check().map_err(eval_error)
    }

    fn client_encoding(&self) -> types::encoding::Converter {
        self.state.settings(|settings| settings.active().client_encoding)
    }

    fn array_nulls(&self) -> bool {
        self.state.active().array_nulls
    }

    fn quotes_all_identifiers(&self) -> bool {
        self.state.active().quote_all_identifiers
    }

    fn random_u64(&self) -> SqlResult<u64> {
        let carried = self.state.is_proxy().then(|| self.state.carried(|carried| carried.pop_random())).flatten();
        Ok(carried.unwrap_or_else(|| self.server.config.env.random_u64()))
    }

    fn seedable_random_u64(&self) -> SqlResult<u64> {
        self.state.require_client()?;
        self.state.random(|random| random.next_u64()).map_or_else(|| self.random_u64(), Ok)
    }

    fn ascending_time(&self, _ctx: &EvalContext<'_>) -> SqlResult<i64> {
        self.state.require_client()?;
        let mut last = self.state.uuid_time.lock();
        *last = self.server.now_micros().max(*last + 1);
        Ok(*last)
    }

    fn clock_time(&self, _ctx: &EvalContext<'_>) -> i64 {
        // A proxy's clock may be behind the `now()` of its client. The statement is then declined before it commits.
        let _is_remembered = self.state.require_client();
        self.server.now_micros()
    }
}

fn builtin(function: FunctionId) -> SqlResult<&'static functions::FunctionEntry> {
    let missing =
        || SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("function with OID {} does not exist", function.0));
    functions::by_id(function).ok_or_else(missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_entry_is_in_the_table_of_its_kind() {
        for function in functions::all() {
            let found = [
                PORTABLE.get(function.id).is_some(),
                FUNCTIONS.get(function.id).or(REPEATABLE.get(function.id)).is_some(),
                SETS.get(function.id).is_some(),
            ];
            let expected = match found {
                [false, false, false] => continue,
                [is_portable, ..] => [is_portable, !is_portable && !function.returns_set, function.returns_set],
            };
            assert_eq!(found, expected, "{}", function.source);
            assert!(functions::native(function.id).is_none(), "{} would never be called", function.source);
        }
    }
}
