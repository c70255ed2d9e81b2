//! Binds the types, expressions and queries in a DDL statement against the catalog as changed so far.

use std::sync::Arc;

use catalog::{Catalog, SearchPath, StoredExpr, StoredQuery, TableDescriptor};
use env::sync::Mutex;
use functions::resolve::Resolver;
use functions::{Expr, PostponedChecks};
use planner::bind::{self, Bound, Definition, Environment};
use planner::plan::{Node, Plan};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, Name, Query, SourceExpr, Statement, TypeName};
use types::casts::CastContext;
use types::{Collation, Datum, Definitions, Oid, Row, SqlType};

use super::lookup::Lookup;
use crate::DdlContext;

#[derive(Clone, Copy)]
pub struct DefinitionBinder<'e> {
    pub(super) cx: &'e DdlContext<'e>,
    pub(super) catalog: &'e Catalog,
    pub(super) path: &'e SearchPath,
    /// The checks of domains in literals that binding cannot run, because they call a routine.
    pub(super) literal_checks: &'e Mutex<PostponedChecks>,
}

impl<'e> DefinitionBinder<'e> {
    fn lookup(self) -> Lookup<'e> {
        Lookup { catalog: self.catalog, path: self.path }
    }

    pub fn environment(self) -> Environment<'e> {
        Environment::new(self.catalog, self.path, self.cx.source)
    }

    /// Whether an expression may compute a key or a generated column.
    pub fn is_immutable(self, expr: Expr) -> bool {
        bind::is_immutable_when_inlined(expr, self.environment())
    }

    /// Binds a part of a definition. Its literals are read at once, so that they mean the same in every session.
    pub fn bind_stored<T>(self, source: &str, bind: impl FnOnce(Environment<'_>) -> SqlResult<T>) -> SqlResult<T> {
        self.bind_stored_in(self.catalog, source, bind)
    }

    /// Like [`DefinitionBinder::bind_stored`], against another catalog.
    pub fn bind_stored_in<T>(
        self,
        catalog: &Catalog,
        source: &str,
        bind: impl FnOnce(Environment<'_>) -> SqlResult<T>,
    ) -> SqlResult<T> {
        let session = self.cx.executor.with_catalog(Arc::new(catalog.clone()));
        let postpone = |checks: PostponedChecks| self.literal_checks.lock().0.extend(checks.0);
        bind(
            Environment::new(catalog, self.path, source)
                .read_literals_in(session.eval())
                .with_postponed_checks(&postpone),
        )
    }

    // ---- types ----

    /// The type that a name means, which can be a domain.
    pub fn bind_type(self, ty: &TypeName) -> SqlResult<SqlType> {
        bind::bind_type(ty, self.environment())
    }

    /// The OID of the collation in a COLLATE clause for a value of type `ty`; `None` for the default collation.
    pub fn bind_collation(self, ty: SqlType, name: Option<&[Name]>) -> SqlResult<Option<Oid>> {
        let Some(name) = name else { return Ok(None) };
        let collation = bind::bind_collation(name, self.environment())?;
        self.check_collatable(ty)?;
        Ok((collation != Collation::DEFAULT).then(|| collation.oid()))
    }

    /// The collation of a column of this type without COLLATE. Names sort by their bytes in every database.
    pub fn default_collation(self, ty: SqlType) -> Collation {
        let default = self.catalog.default_collation(self.path.database);
        let follows = ty.follows(default) && !matches!(ty.base(), SqlType::NAME | SqlType::NAME_ARRAY);
        if follows { default } else { Collation::DEFAULT }
    }

    pub fn check_collatable(self, ty: SqlType) -> SqlResult<()> {
        if !self.lookup().definitions().erase_domain(ty).is_collatable() {
            let message = format!("collations are not supported by type {}", self.lookup().type_name(ty.oid));
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        }
        Ok(())
    }

    pub fn can_convert(self, from: Oid, to: Oid, context: CastContext) -> bool {
        Resolver::new(&self.lookup().definitions()).can_coerce(from, to, context)
    }

    // ---- expressions ----

    pub fn bind_expr(self, written: &ast::Expr, usage: Definition<'_>) -> SqlResult<Expr> {
        let mut expr = self.bind_definition(self.cx.source, written, usage)?;
        // These are evaluated as they are, and not stored.
        if matches!(usage, Definition::Transform(_) | Definition::PartitionBound) {
            self.catalog.definitions(self.path).try_apply_json_casts(&mut expr)?;
            self.catalog.guard_builtin_calls(self.path.database, &mut expr);
        }
        Ok(expr)
    }

    fn bind_definition(self, source: &str, written: &ast::Expr, usage: Definition<'_>) -> SqlResult<Expr> {
        self.bind_stored(source, |environment| bind::bind_definition(written, usage, environment))
    }

    /// `None` if the context allows no conversion.
    pub fn convert(self, expr: Expr, to: SqlType, context: CastContext) -> SqlResult<Option<Expr>> {
        self.bind_stored(self.cx.source, |environment| bind::coerce_definition(expr, to, context, environment))
    }

    /// The default of a column or domain.
    pub fn bind_default(self, default: &SourceExpr, column: &str, ty: SqlType) -> SqlResult<Expr> {
        self.assign_default(self.bind_expr(&default.expr, Definition::Default)?, column, ty)
    }

    /// Converts a default or generation expression to the type of its column.
    pub fn assign_default(self, default: Expr, column: &str, ty: SqlType) -> SqlResult<Expr> {
        let own = default.ty();
        self.convert(default, ty, CastContext::Assignment)?.ok_or_else(|| {
            let (wanted, own) = (self.lookup().type_name(ty.oid), self.lookup().type_name(own.oid));
            SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                format!("column \"{column}\" is of type {wanted} but default expression is of type {own}"),
            )
            .with_hint("You will need to rewrite or cast the expression.")
        })
    }

    /// Binds a partition bound or split key as a value of the key column `column`.
    pub fn bind_key_value(
        self,
        written: &ast::Expr,
        column: &str,
        ty: SqlType,
        context: CastContext,
    ) -> SqlResult<Expr> {
        let Some(value) = self.convert(self.bind_expr(written, Definition::PartitionBound)?, ty, context)? else {
            let message = format!(
                "specified value cannot be cast to type {} for column \"{column}\"",
                self.lookup().type_name(ty.oid)
            );
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        };
        Ok(value)
    }

    /// Evaluates an expression that has no column references, and may call user functions.
    pub async fn evaluate(self, expr: Expr) -> SqlResult<Datum> {
        if !expr.calls_routine() {
            return expr.eval(&[], &self.cx.executor.eval());
        }
        let plan = Plan::new(Node::Values { rows: vec![Vec::new()] }, Vec::new()).project(vec![expr]);
        let (catalog, mut rows) = (Arc::new(self.catalog.clone()), Vec::new());
        let mut keep = |batch: Vec<Row>| -> SqlResult<()> {
            rows.extend(batch);
            Ok(())
        };
        self.cx.queries.run(&catalog, &plan, &mut keep).await?;
        Ok(rows.first().and_then(|row| row.first()).cloned().unwrap_or_default())
    }

    /// Binds an expression of the table `before` again, as if its text had been written for the table of `usage`.
    pub fn rebind(self, expr: &StoredExpr, before: &TableDescriptor, usage: Definition<'_>) -> SqlResult<Expr> {
        let text = self.lookup().deparser().expression(expr, before);
        let written = syntax::parse_expression(&text)?;
        self.bind_definition(&text, &written, usage).map_err(without_position)
    }

    // ---- queries ----

    /// A query that is not stored. It runs once if `with_data` is true, and otherwise only describes columns.
    pub fn bind_query(self, query: &Query, with_data: bool) -> SqlResult<Bound> {
        let environment = self.cx.queries.query_environment(self.catalog, self.path, self.cx.source);
        let environment = environment.with_row_security(!with_data || self.cx.settings.row_security());
        bind::bind(&Statement::Query(Box::new(query.clone())), environment)
    }

    /// The stored query of a materialized view, which is about to run.
    pub fn bind_refresh(self, query: &Arc<StoredQuery>) -> SqlResult<Bound> {
        bind::bind_stored_query(query, self.environment().with_row_security(self.cx.settings.row_security()))
    }

    /// The query of a view, from its own text.
    pub fn bind_view(self, text: &str) -> SqlResult<(Bound, StoredQuery)> {
        self.bind_stored(text, bind::bind_view).map_err(|mut error| {
            let offset = self.cx.source.find(text).map(|start| self.cx.source[..start].chars().count() as u32);
            error.0.position = error.0.position.zip(offset).map(|(position, offset)| position + offset);
            error
        })
    }
}

/// For an error in text that the client did not send.
fn without_position(mut error: SqlError) -> SqlError {
    error.0.position = None;
    error
}
