//! From cluster version 2, which stored defaults, checks and views as SQL text, to the bound forms of version 7.
//!
//! The text names each relation with its schema. An expression that does not bind keeps its text, so that only the statements that
//! need it fail.

use std::sync::Arc;

use catalog::{Catalog, Choices, Provenance, RelationKind, SearchPath, StoredExpr, StoredQuery, TableDescriptor};
use functions::Expr;
use sqlstate::SqlResult;
use types::SqlType;
use types::casts::CastContext;

use crate::bind::{Binder, Definition, Environment, bind_definition, bind_view};

pub(super) fn convert(catalog: &Catalog, table: &mut TableDescriptor) {
    // That release found the functions of an extension under any search path.
    let mut path = SearchPath::empty(table.database);
    path.schemas.push(table.schema);
    path.schemas.extend(catalog.extensions(table.database).into_iter().map(|extension| extension.schema));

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

fn bind_expression(environment: Environment<'_>, table: &TableDescriptor, ty: SqlType) -> SqlResult<Expr> {
    let written = syntax::parse_expression(environment.source)?;
    let expr = bind_definition(&written, Definition::Transform(table), environment)?;
    Binder { is_definition: true, ..Binder::new(environment) }.coerce(expr, ty, CastContext::Assignment, 0)
}
