//! From cluster version 2, which stored defaults, checks and views as SQL text, to the bound forms of version 7.
//!
//! The text names each relation with its schema. An expression that does not bind keeps its text, so that only the statements that
//! need it fail.

use std::sync::Arc;

use catalog::{
    Catalog, Choices, ExtensionDescriptor, Provenance, RelationKind, SearchPath, StoredExpr, StoredQuery,
    TableDescriptor,
};
use functions::Expr;
use sqlstate::SqlResult;
use types::casts::CastContext;
use types::{Oid, SqlType};

use crate::bind::{Binder, Definition, Environment, bind_definition, bind_view};

/// The extensions whose functions needed no CREATE EXTENSION, each with an OID under which it is installed during the binding.
const IMPLICIT_EXTENSIONS: [(&str, u32); 2] = [("pgcrypto", u32::MAX), ("uuid-ossp", u32::MAX - 1)];

pub(super) fn convert(catalog: &Catalog, table: &mut TableDescriptor) {
    let is_text = |stored: &StoredExpr| stored.text().is_some();
    if !table.columns.iter().flat_map(|it| &it.default).chain(table.checks.iter().map(|it| &it.condition)).any(is_text)
        && table.query().is_none_or(|query| query.provenance != Provenance::Version2)
    {
        return;
    }
    // That release found the functions of an extension under any search path.
    let catalog = &with_implicit_extensions(catalog, table);
    let mut path = SearchPath::empty(table.database);
    let of_extensions = catalog.extensions(table.database).into_iter().map(|extension| extension.schema);
    for schema in [table.schema].into_iter().chain(of_extensions) {
        // The functions of a schema that is listed twice would be ambiguous.
        if !path.schemas.contains(&schema) {
            path.schemas.push(schema);
        }
    }

    let original = table.clone();
    let defaults = table.columns.iter_mut().filter_map(|column| Some((column.default.as_mut()?, column.ty)));
    for (stored, ty) in defaults.chain(table.checks.iter_mut().map(|check| (&mut check.condition, SqlType::BOOL))) {
        if let Some(text) = stored.text()
            && let Ok(bound) = bind_expression(Environment::new(catalog, &path, text), &original, ty)
        {
            *stored = StoredExpr::of_row(&original, bound);
        }
    }
    if let RelationKind::View { query } = &mut table.kind
        && query.provenance == Provenance::Version2
    {
        let environment = Environment::new(catalog, &path, &query.text);
        // As a stored query, the text may have syntax that is refused in a new one.
        let bound = bind_view(environment).or_else(|_| bind_view(environment.with_bindings(query)));
        let bound = bound.map_or_else(|_| StoredQuery::clone(query), |(_, bound)| bound);
        *query = Arc::new(StoredQuery { choices: Choices::default(), provenance: Provenance::Version7, ..bound });
    }
}

fn with_implicit_extensions(catalog: &Catalog, table: &TableDescriptor) -> Catalog {
    let (mut extended, database, schema) = (catalog.clone(), table.database, table.schema);
    for (name, oid) in IMPLICIT_EXTENSIONS.into_iter().filter(|(name, _)| catalog.extension(database, name).is_none()) {
        let extension =
            ExtensionDescriptor { oid: Oid(oid), database, schema, name: name.to_owned(), ..Default::default() };
        extended.put(Default::default(), extension.into());
    }
    extended
}

fn bind_expression(environment: Environment<'_>, table: &TableDescriptor, ty: SqlType) -> SqlResult<Expr> {
    let written = syntax::parse_expression(environment.source)?;
    let expr = bind_definition(&written, Definition::Transform(table), environment)?;
    Binder { is_definition: true, ..Binder::new(environment) }.coerce(expr, ty, CastContext::Assignment, 0)
}
