//! The protocol's fast-path function call. It runs as the query `SELECT f($1, …)`, with the same privileges and retries.

use catalog::quote::quote_ident;
use catalog::{Catalog, RoutineKind};
use env::BoxFuture;
use functions::{ArgMode, FunctionKind};
use sqlstate::{SqlError, SqlResult};
use types::{FunctionId, Oid};

use super::{Output, Session};
use crate::statement::named::NamedStatement;
use crate::statement::{BoundParameters, Placement, Request, ResultWriter};

struct Callee {
    /// Quoted, with its dot. The search path finds the function of an extension.
    schema: String,
    name: String,
    types: Vec<Oid>,
    is_variadic: bool,
    /// It is neither an aggregate nor a procedure, and returns no set.
    is_plain: bool,
}

impl Session {
    /// FunctionCall: sends one row with one value. The caller then proceeds as for Sync.
    pub fn call_function<'a>(
        &'a mut self,
        function: Oid,
        args: &'a [Option<&'a [u8]>],
        formats: &'a [i16],
        out: &'a mut dyn Output,
    ) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            self.context.state.begin_message();
            self.context.state.cancel.start_statement();
            let result = self.run_function(function, args, formats, out).await;
            result.map_err(|error| self.failed(error, "fastpath function call"))
        })
    }

    async fn run_function(
        &mut self,
        function: Oid,
        args: &[Option<&[u8]>],
        formats: &[i16],
        out: &mut dyn Output,
    ) -> SqlResult<()> {
        let callee = self.callee(function).await?;
        let text = callee.query(args.len())?;
        let prepared = self.context.server.statements.prepare(&text, &callee.types, &self.context.state.fast_paths)?;
        self.check_block(&prepared)?;
        let cx = self.statement_context(Placement::default());
        let statement = NamedStatement::new(&cx, prepared, false).await?;
        drop(cx);
        let params =
            BoundParameters::read(&self.context, "", statement.param_types(), args, formats, &mut self.spare_values)?;
        let placement = Placement { is_alone: !self.context.has_block(), commits: true, in_message: false };
        self.run(Request::bound(&statement.prepared, &params, None), &mut ResultWriter::new(out, false), placement)
            .await
            .map(drop)
    }

    async fn callee(&mut self, function: Oid) -> SqlResult<Callee> {
        let database = self.context.state.database.oid;
        // Only the session's catalog has the functions that its transaction has created.
        let known = self.context.has_block().then(|| self.context.catalog.current());
        let mut found = Callee::built_in(function).or_else(|| Callee::of_user(known.as_deref()?, database, function));
        if found.is_none() {
            let cx = self.statement_context(Placement::default());
            found = Callee::of_user(&*cx.latest_catalog().await?, database, function);
        }
        found.ok_or_else(|| {
            SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("function with OID {} does not exist", function.0))
        })
    }
}

impl Callee {
    fn built_in(function: Oid) -> Option<Callee> {
        let entry = functions::by_id(FunctionId(function.0))?;
        Some(Callee {
            schema: if entry.extension.is_some() { String::new() } else { "pg_catalog.".to_owned() },
            name: entry.name.to_owned(),
            types: entry.args.to_vec(),
            is_variadic: entry.variadic.is_some(),
            is_plain: entry.kind == FunctionKind::Function && !entry.returns_set,
        })
    }

    fn of_user(catalog: &Catalog, database: Oid, function: Oid) -> Option<Callee> {
        let routine = catalog.routine(function).filter(|routine| routine.database == database)?;
        Some(Callee {
            schema: format!("{}.", quote_ident(catalog.schema_name(routine.schema))),
            name: routine.name.clone(),
            types: routine.signature(),
            is_variadic: routine.inputs().any(|parameter| parameter.mode == ArgMode::Variadic),
            is_plain: matches!(routine.kind, RoutineKind::Function) && !routine.returns_set,
        })
    }

    fn query(&self, given: usize) -> SqlResult<String> {
        let (name, required) = (&self.name, self.types.len());
        if !self.is_plain {
            let message = format!("cannot call function \"{name}\" via fastpath interface");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        if given != required {
            let message = format!("function call message contains {given} arguments but function requires {required}");
            return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message));
        }
        let keyword = |number: usize| if self.is_variadic && number == required { "VARIADIC " } else { "" };
        let params: Vec<String> = (1..=required).map(|number| format!("{}${number}", keyword(number))).collect();
        Ok(format!("SELECT {}{}({})", self.schema, quote_ident(name), params.join(", ")))
    }
}
