//! Binds the stored query of a view, a policy or a routine by itself, on behalf of the catalog.

use std::sync::Arc;

use catalog::{Catalog, RoutineDescriptor, RowConversions, RowTracer, SearchPath, StoredQuery};
use functions::Expr;
use sqlstate::SqlResult;
use types::{Datum, Definitions, Oid, SqlType};

use super::inline::Arguments;
use super::phase::{Applied, apply_filter_subqueries};
use super::row_trace::row_conversions;
use super::view::parse_one;
use super::{Binder, Environment};
use crate::plan::Plan;

/// Binds the SQL text in descriptors.
#[derive(Debug)]
pub struct TextConverter;

impl RowTracer for TextConverter {
    fn row_conversions(
        &self,
        catalog: &Catalog,
        database: Oid,
        query: &Arc<StoredQuery>,
        routine: Option<&RoutineDescriptor>,
    ) -> SqlResult<RowConversions> {
        in_environment(catalog, database, query, routine, |environment| {
            row_conversions(environment, |binder| bind_stored(binder, query).map(drop))
        })
    }
}

/// Runs `bind` under the bindings of `query`, with the parameters of `routine` in scope.
pub(super) fn in_environment<T>(
    catalog: &Catalog,
    database: Oid,
    query: &Arc<StoredQuery>,
    routine: Option<&RoutineDescriptor>,
    bind: impl FnOnce(Environment<'_>) -> T,
) -> T {
    let path = SearchPath::empty(database);
    let definitions = catalog.definitions(&path);
    let null = |ty: SqlType| Expr::Const { value: Datum::Null, ty: definitions.erase_domain(ty) };
    let inputs = routine.into_iter().flat_map(|routine| routine.inputs());
    let values: Vec<Expr> = inputs.map(|parameter| null(parameter.ty.into())).collect();
    let arguments = routine.map(|routine| Arguments { routine, values: &values, first_slot: 0 });
    let environment = Environment::new(catalog, &path, &query.text).with_bindings(query);
    bind(arguments.as_ref().map_or(environment, |arguments| environment.with_variables(arguments)))
}

/// The plan of a statement, or that of the rows which pass the condition of a policy.
pub(super) fn bind_stored(binder: &mut Binder<'_>, query: &StoredQuery) -> SqlResult<Plan> {
    let Some(table) = query.policy_table().and_then(|oid| binder.catalog().table(oid)) else {
        return binder.statement(&parse_one(&query.text)?);
    };
    let (rows, written, mut subqueries) =
        (binder.rows_of(table, 0)?, syntax::parse_expression(&query.text)?, Vec::new());
    let mut condition = binder.policy_condition(table, &rows, &written, &mut subqueries)?;
    Ok(apply_filter_subqueries(rows, &mut condition, &subqueries, &mut Applied::new(&binder.ids)).filtered([condition]))
}
