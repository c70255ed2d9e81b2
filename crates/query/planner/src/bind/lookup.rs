//! Lookup of relations, types, functions, operators and collations by name.
//!
//! An ordinary statement uses the search path. A stored query uses the objects that it was bound to when it was
//! created, so that neither the caller's search path nor a rename can change its meaning.

use std::sync::Arc;

use catalog::{CatalogDefinitions, ObjectId, Referent, StoredQuery, Table, builtin};
use functions::resolve::{CallShape, FunctionMatch, OperatorMatch, Resolver};
use functions::{Domain, ExprDefinitions, Function, Operator};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, OperatorName};
use types::casts::CastEntry;
use types::{BuiltIn, Collation, Definitions, FunctionId, Oid, SqlType, TypeCategory, UserType};

use super::choices::cast_of_stored;
use super::{Binder, Environment};

pub(super) const PG_CATALOG: Option<&str> = Some("pg_catalog");

const VECTOR_DIMENSIONS_MAX: i32 = 16_000;

/// The type that a type name means. It may be a domain.
pub fn bind_type(name: &ast::TypeName, environment: Environment<'_>) -> SqlResult<SqlType> {
    Binder::new(environment).type_name(name)
}

/// Like [`bind_type`], but an unsupported type does not exist. Drivers test for optional types with `to_regtype`.
pub fn bind_existing_type(name: &ast::TypeName, environment: Environment<'_>) -> SqlResult<SqlType> {
    Binder::new(environment).existing_type(name)
}

/// The collation that a possibly qualified name means.
pub fn bind_collation(name: &[ast::Name], environment: Environment<'_>) -> SqlResult<Collation> {
    Binder::new(environment).collation(name, name.first().map_or(0, |first| first.at))
}

/// The name of a function or an operator, as written or as the binder generates it.
#[derive(Clone, Copy)]
pub(super) struct QualifiedName<'n> {
    pub schema: Option<&'n str>,
    pub name: &'n str,
}

impl<'n> From<&'n str> for QualifiedName<'n> {
    fn from(name: &'n str) -> QualifiedName<'n> {
        QualifiedName { schema: None, name }
    }
}

impl<'n> From<&'n OperatorName> for QualifiedName<'n> {
    fn from(operator: &'n OperatorName) -> QualifiedName<'n> {
        QualifiedName { schema: operator.schema.as_ref().map(ast::Name::as_str), name: &operator.symbol }
    }
}

/// Definitions in which every name has the same, already known overloads.
pub(super) struct Candidates<'a> {
    definitions: CatalogDefinitions<'a>,
    /// The stored query whose casts apply.
    stored: Option<Arc<StoredQuery>>,
    functions: &'a [Function],
    operators: &'a [Operator],
}

impl Definitions for Candidates<'_> {
    fn user_type(&self, oid: Oid) -> Option<Arc<UserType>> {
        self.definitions.user_type(oid)
    }

    fn type_name(&self, oid: Oid) -> Option<String> {
        self.definitions.type_name(oid)
    }
}

impl ExprDefinitions for Candidates<'_> {
    fn functions(&self, _: Option<&str>, _: &str) -> Vec<Function> {
        self.functions.to_vec()
    }

    fn function(&self, id: FunctionId) -> Option<Function> {
        self.definitions.function(id)
    }

    fn operators(&self, _: Option<&str>, _: &str) -> Vec<Operator> {
        self.operators.to_vec()
    }

    fn cast(&self, from: Oid, to: Oid) -> Option<CastEntry> {
        match &self.stored {
            Some(query) => cast_of_stored(self.definitions, query, from, to),
            None => self.definitions.cast(from, to),
        }
    }

    fn bound_domain(&self, ty: SqlType) -> Option<Arc<Domain>> {
        self.definitions.bound_domain(ty)
    }
}

impl<'a> Binder<'a> {
    pub(super) fn definitions(&self) -> CatalogDefinitions<'a> {
        self.catalog().definitions(self.environment.path)
    }

    /// The types and casts that apply to the text being bound, without functions and operators.
    pub(super) fn casts(&self) -> Candidates<'a> {
        Candidates {
            definitions: self.definitions(),
            stored: self.expansion.stored.clone(),
            functions: &[],
            operators: &[],
        }
    }

    /// What the token at `at` of the stored query being expanded was bound to.
    pub(super) fn referent(&self, at: ast::At) -> Option<&Referent> {
        self.expansion.stored.as_ref()?.referent(at)
    }

    /// Splits `[[database.]schema.]name`.
    pub(super) fn qualified_name<'n>(&self, names: &'n [ast::Name], at: ast::At) -> SqlResult<QualifiedName<'n>> {
        let (schema, name) = match names {
            [name] => (None, name),
            [schema, name] => (Some(schema), name),
            [database, schema, name] => {
                self.check_database(database, names, at)?;
                (Some(schema), name)
            }
            _ => {
                let message = format!("improper qualified name (too many dotted names): {}", dotted(names));
                return Err(self.error_at(at, sqlstate::SYNTAX_ERROR, message));
            }
        };
        Ok(QualifiedName { schema: schema.map(ast::Name::as_str), name: name.as_str() })
    }

    /// Rejects a name, made of `parts`, that is qualified by a database other than the current one.
    pub(super) fn check_database(&self, database: &ast::Name, parts: &[ast::Name], at: ast::At) -> SqlResult<()> {
        let current = self.catalog().database_by_oid(self.environment.path.database);
        if self.expansion.stored.is_some() || current.is_some_and(|current| current.name == database.text) {
            return Ok(());
        }
        let message = format!("cross-database references are not implemented: {}", dotted(parts));
        Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message))
    }

    /// The error for a failed lookup: `error`, unless the qualifying schema does not exist or may not be used.
    fn not_found(&self, schema: Option<&str>, error: impl Into<SqlError>, at: ast::At) -> SqlError {
        if let Err(denied) = self.check_usage(schema, at) {
            return denied;
        }
        let exists = |schema| {
            self.expansion.stored.is_some()
                || schema == "pg_temp"
                || self.catalog().schema(self.environment.path.database, schema).is_some()
        };
        match schema.filter(|schema| !exists(schema)) {
            Some(schema) => {
                self.error_at(at, sqlstate::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist"))
            }
            None => self.placed(at)(error),
        }
    }

    /// Fails if the role lacks USAGE on the schema. A lookup in such a schema only reports that it found nothing.
    fn check_usage(&self, schema: Option<&str>, at: ast::At) -> SqlResult<()> {
        let schema = schema.filter(|_| self.expansion.stored.is_none());
        self.catalog().check_schema_usage(self.environment.path, schema).map_err(self.placed(at))
    }

    // ---- relations ----

    pub(super) fn resolve_table(&mut self, name: &ast::ObjectName) -> SqlResult<Table> {
        let schema = name.schema.as_ref().map(ast::Name::as_str);
        if let Some(database) = &name.database {
            let parts: Vec<ast::Name> =
                [database].into_iter().chain(&name.schema).chain([&name.name]).cloned().collect();
            self.check_database(database, &parts, name.at())?;
        }
        let path = self.environment.path;
        let found = match self.referent(name.at()) {
            Some(Referent::Relation(relation)) => self.catalog().table(relation.oid),
            _ => {
                let named = self.catalog().resolve_relation(path, schema, name.name.as_str());
                named.map(|table| builtin::layout_in(path.version, table))
            }
        };
        let Some(table) = found else {
            self.check_usage(schema, name.at())?;
            let written = schema.map_or_else(|| name.name.text.clone(), |schema| format!("{schema}.{}", name.name));
            let message = format!("relation \"{written}\" does not exist");
            return Err(self.error_at(name.at(), sqlstate::UNDEFINED_TABLE, message));
        };
        self.record_relation(table, name.at());
        Ok(table.clone())
    }

    // ---- types ----

    /// The type that represents `ty` at run time.
    pub(super) fn erase_domain(&self, ty: SqlType) -> SqlType {
        self.definitions().erase_domain(ty)
    }

    /// The name of a type in messages, without its modifier.
    pub(super) fn type_text(&self, ty: SqlType) -> String {
        self.definitions().describe_type(ty.oid)
    }

    /// Finds the type that the name at `at` means.
    pub(super) fn find_type(&self, name: QualifiedName<'_>, at: ast::At) -> Option<Oid> {
        match self.referent(at) {
            Some(Referent::Type(oid)) => Some(*oid),
            _ if self.expansion.stored.is_some() => {
                self.catalog().resolve_type(self.environment.path, PG_CATALOG, name.name)
            }
            _ => self.catalog().resolve_type(self.environment.path, name.schema, name.name),
        }
    }

    /// Like [`Binder::find_type`], for the name in a function call. A temporary type must not stand in for a function.
    pub(super) fn find_called_type(&self, name: QualifiedName<'_>, at: ast::At) -> Option<Oid> {
        if self.expansion.stored.is_some() || matches!(self.referent(at), Some(Referent::Type(_))) {
            return self.find_type(name, at);
        }
        self.catalog()
            .resolve_called_type(self.environment.path, name.schema, name.name)
            .filter(|ty| !self.catalog().is_shell(*ty))
    }

    pub(super) fn type_name(&mut self, written: &ast::TypeName) -> SqlResult<SqlType> {
        let found = self.existing_type(written);
        if found.as_ref().is_err_and(|error| error.state() == sqlstate::UNDEFINED_OBJECT)
            && written.names.last().is_some_and(|name| name.as_str() == "sparsevec")
            && self.catalog().extension(self.environment.path.database, "vector").is_some()
        {
            return Err(self.error_at(written.at, sqlstate::FEATURE_NOT_SUPPORTED, "type sparsevec is not supported"));
        }
        found
    }

    fn existing_type(&mut self, written: &ast::TypeName) -> SqlResult<SqlType> {
        let at = written.at;
        let mut ty = if written.of_column { self.type_of_column(written)? } else { self.named_type(written)? };
        if self.catalog().is_shell(ty.oid) {
            let message = format!("type \"{}\" is only a shell", dotted(&written.names));
            return Err(self.error_at(at, sqlstate::UNDEFINED_OBJECT, message));
        }
        if !written.modifiers.is_empty() {
            let modifiers = written.modifier_words().ok_or_else(|| {
                self.error_at(at, sqlstate::SYNTAX_ERROR, "type modifiers must be simple constants or identifiers")
            })?;
            if ty.user_id().is_some() {
                let message = format!("type modifier is not allowed for type \"{}\"", dotted(&written.names));
                return Err(self.error_at(at, sqlstate::SYNTAX_ERROR, message));
            }
            ty = ty.with_typmod(types::typmod_of_words(ty.oid, &modifiers).map_err(self.placed(at))?);
            // A stored query was checked when it was defined.
            if ty.oid == SqlType::VECTOR.oid && ty.typmod > VECTOR_DIMENSIONS_MAX && self.expansion.stored.is_none() {
                let message = format!("dimensions for type vector cannot exceed {VECTOR_DIMENSIONS_MAX}");
                return Err(self.error_at(at, sqlstate::INVALID_PARAMETER_VALUE, message));
            }
        }
        if written.dimensions > 0 { self.array_type(ty, at) } else { Ok(ty) }
    }

    fn named_type(&mut self, written: &ast::TypeName) -> SqlResult<SqlType> {
        let name = self.qualified_name(&written.names, written.at)?;
        let Some(oid) = self.find_type(name, written.at) else {
            let brackets = if written.dimensions > 0 { "[]" } else { "" };
            let message = format!("type \"{}{brackets}\" does not exist", dotted(&written.names));
            return Err(self.not_found(name.schema, SqlError::new(sqlstate::UNDEFINED_OBJECT, message), written.at));
        };
        self.record(written.at, ObjectId::of_type(oid), || Referent::Type(oid));
        Ok(oid.into())
    }

    /// `[schema.]table.column%TYPE`
    fn type_of_column(&mut self, written: &ast::TypeName) -> SqlResult<SqlType> {
        let [qualifiers @ .., table, column] = &written.names[..] else {
            let message = format!("improper %TYPE reference (too few dotted names): {}", dotted(&written.names));
            return Err(self.error_at(written.at, sqlstate::SYNTAX_ERROR, message));
        };
        let mut qualifiers = qualifiers.iter().rev().cloned();
        let (schema, database) = (qualifiers.next(), qualifiers.next());
        let table = self.resolve_table(&ast::ObjectName { database, schema, name: table.clone() })?;
        table.column_named(column.as_str()).map(|column| column.declared_type()).ok_or_else(|| {
            let message = format!("column \"{column}\" of relation \"{}\" does not exist", table.name);
            self.error_at(written.at, sqlstate::UNDEFINED_COLUMN, message)
        })
    }

    pub(super) fn array_type(&self, element: SqlType, at: ast::At) -> SqlResult<SqlType> {
        element.array().ok_or_else(|| {
            let message = format!("could not find array type for data type {}", self.type_text(element));
            self.error_at(at, sqlstate::UNDEFINED_OBJECT, message)
        })
    }

    // ---- functions ----

    /// The overloads of the function name that is written at `at`.
    pub(super) fn overloads(&self, name: QualifiedName<'_>, at: ast::At) -> Vec<Function> {
        let definitions = self.definitions();
        match self.referent(at) {
            Some(Referent::Routine(oid)) => definitions.function(FunctionId(oid.0)).into_iter().collect(),
            Some(Referent::Type(_)) => Vec::new(),
            _ if self.expansion.stored.is_some() => definitions.functions(PG_CATALOG, name.name),
            _ => definitions.functions(name.schema, name.name),
        }
    }

    /// Chooses one of `overloads`. `name` is for error messages.
    pub(super) fn choose_overload(
        &self,
        name: QualifiedName<'_>,
        overloads: &[Function],
        shape: CallShape<'_>,
        at: ast::At,
    ) -> SqlResult<FunctionMatch> {
        let candidates = Candidates { functions: overloads, ..self.casts() };
        let found = Resolver::new(&candidates).function(name.schema, name.name, shape);
        found.map_err(|error| self.not_found(name.schema, error, at))
    }

    /// A function that an operator, a cast or an aggregate refers to.
    pub(super) fn function_by_id(&self, id: FunctionId) -> SqlResult<Function> {
        let missing =
            || SqlError::new(sqlstate::UNDEFINED_FUNCTION, format!("function with OID {} does not exist", id.0));
        self.definitions().function(id).ok_or_else(missing)
    }

    // ---- operators ----

    pub(super) fn find_operator(
        &self,
        name: QualifiedName<'_>,
        left: Option<SqlType>,
        right: SqlType,
        at: ast::At,
    ) -> SqlResult<OperatorMatch> {
        let (definitions, left) = (self.definitions(), left.map(|left| left.oid));
        let found = match &self.expansion.stored {
            None => Resolver::new(&definitions).operator(name.schema, name.name, left, right.oid),
            Some(query) => {
                let operators = self.operators_of_stored(query, name.name, at);
                let candidates = Candidates { operators: &operators, ..self.casts() };
                Resolver::new(&candidates).operator(name.schema, name.name, left, right.oid)
            }
        };
        found.map_err(|error| self.not_found(name.schema, error, at))
    }

    /// Like [`Binder::find_operator`], for an operator that becomes part of the result.
    pub(super) fn use_operator(
        &mut self,
        name: QualifiedName<'_>,
        left: Option<SqlType>,
        right: SqlType,
        at: ast::At,
    ) -> SqlResult<OperatorMatch> {
        let found = self.find_operator(name, left, right, at);
        if found.as_ref().is_err_and(|error| error.state() == sqlstate::UNDEFINED_FUNCTION)
            && name.name == "<->"
            && left.is_some_and(|left| has_distance(left, right))
            && self.catalog().extension(self.environment.path.database, "btree_gist").is_some()
        {
            let message = "the distance operator <-> of btree_gist is not supported";
            return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let found = found?;
        self.calls_operator(found.operator.function);
        self.record_operator(&found.operator, at);
        Ok(found)
    }

    /// Whether a type, or the element type of an array, has a built-in comparison operator. As with PostgreSQL's default
    /// operator classes, the search path plays no part.
    pub(super) fn has_comparison(&self, symbol: &str, ty: SqlType) -> bool {
        let compared = ty.element().unwrap_or(ty);
        // These have polymorphic operator classes. An implicit cast to another type would make their operators ambiguous.
        if matches!(compared.category(), TypeCategory::Enum | TypeCategory::Composite | TypeCategory::Range) {
            return true;
        }
        let oid = compared.oid;
        // The operator class of hstore has its own names for the operators that order.
        let symbol = if oid == SqlType::HSTORE.oid && symbol == "<" { "#<#" } else { symbol };
        let operators = BuiltIn.operators(None, symbol);
        let candidates = Candidates { operators: &operators, stored: None, ..self.casts() };
        !ty.is_geometric() && Resolver::new(&candidates).operator(None, symbol, Some(oid), oid).is_ok()
    }

    // ---- collations ----

    pub(super) fn collation(&mut self, names: &[ast::Name], at: ast::At) -> SqlResult<Collation> {
        let name_at = names.first().map_or(at, |first| first.at);
        if let Some(Referent::Collation(oid)) = self.referent(name_at) {
            return Ok(Collation::from_oid(*oid));
        }
        let QualifiedName { schema, name } = self.qualified_name(names, at)?;
        let Some(oid) = self.catalog().collation_oid(self.environment.path, schema, name) else {
            let message = format!("collation \"{}\" for encoding \"UTF8\" does not exist", dotted(names));
            return Err(self.not_found(schema, SqlError::new(sqlstate::UNDEFINED_OBJECT, message), at));
        };
        self.record(name_at, ObjectId::of_collation(oid), || Referent::Collation(oid));
        Ok(Collation::from_oid(oid))
    }
}

/// Whether the operands are numbers or times, of which one may be untyped.
fn has_distance(left: SqlType, right: SqlType) -> bool {
    use TypeCategory::{DateTime, Numeric, Timespan, Unknown};
    let categories = [left.category(), right.category()];
    categories != [Unknown; 2] && categories.iter().all(|it| matches!(it, Numeric | DateTime | Timespan | Unknown))
}

pub(super) fn dotted(names: &[ast::Name]) -> String {
    names.iter().map(ast::Name::as_str).collect::<Vec<_>>().join(".")
}
