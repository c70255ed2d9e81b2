//! Converts between bound expressions and views, and the SQL text in which earlier releases store them.
//!
//! Text is bound in memory when a descriptor is loaded. The bound form is stored when the descriptor is next written. The same
//! goes for the bindings that a view of an earlier release lacks to be printed.

use std::sync::Arc;

use functions::Expr;
use sqlstate::SqlResult;
use types::SqlType;

use crate::deparse::Deparser;
use crate::descriptor::{Descriptor, RelationKind, StoredExpr, StoredQuery, Table, TableDescriptor};
use crate::snapshot::{Catalog, RowTracer, SearchPath};

/// The binder, which is in a crate above this one.
pub trait Converter: RowTracer {
    /// Binds an expression over [`TableDescriptor::row_columns`], and coerces it to `ty` as an assignment would.
    fn expression(
        &self,
        catalog: &Catalog,
        path: &SearchPath,
        table: &Table,
        text: &str,
        ty: SqlType,
    ) -> SqlResult<Expr>;

    fn query(&self, catalog: &Catalog, path: &SearchPath, text: &str) -> SqlResult<StoredQuery>;

    /// Binds a stored query by its own bindings, and returns what this release records for it.
    fn record_again(&self, catalog: &Catalog, path: &SearchPath, query: &Arc<StoredQuery>) -> SqlResult<StoredQuery>;
}

fn needs_binding(table: &TableDescriptor) -> bool {
    let defaults = table.columns.iter().filter_map(|column| column.default.as_ref());
    defaults.chain(table.checks.iter().map(|check| &check.condition)).any(|expr| expr.tree().is_none())
        || table.query().is_some_and(|query| !query.is_bound || query.may_lack_namesakes())
}

impl Catalog {
    /// The relation with its text bound, or `None` if there is nothing to bind. Text that does not bind is kept, so that only the
    /// statements that need it fail.
    pub fn bind_stored_text(&self, converter: &dyn Converter, table: &Table) -> Option<TableDescriptor> {
        if !needs_binding(table) {
            return None;
        }
        // Earlier releases found the functions of an extension under any search path.
        let mut path = SearchPath::empty(table.database);
        path.schemas.push(table.schema);
        path.schemas.extend(self.extensions(table.database).into_iter().map(|extension| extension.schema));
        let report = |error: &_| tracing::warn!(relation = table.name, %error, "a stored definition cannot be bound");
        let bind = |expr: &mut StoredExpr, ty: SqlType| {
            let Some(text) = expr.text().filter(|_| expr.tree().is_none()) else { return };
            if let Ok(bound) = converter.expression(self, &path, table, text, ty).inspect_err(report) {
                *expr = StoredExpr::of_row(table, bound);
            }
        };
        let mut converted = TableDescriptor::clone(table);
        for column in &mut converted.columns {
            column.default.iter_mut().for_each(|default| bind(default, column.ty));
        }
        converted.checks.iter_mut().for_each(|check| bind(&mut check.condition, SqlType::BOOL));
        if let RelationKind::View { query } = &mut converted.kind
            && !query.is_bound
            && let Ok(bound) = converter.query(self, &path, &query.text).inspect_err(report)
        {
            *query = Arc::new(bound);
        }
        if let RelationKind::View { query } | RelationKind::MaterializedView { query, .. } = &mut converted.kind
            && query.may_lack_namesakes()
            && let Ok(recorded) = converter.record_again(self, &path, query).inspect_err(report)
        {
            *query = Arc::new(query.with_namesakes_of(recorded));
        }
        Some(converted)
    }

    /// The value of a descriptor's row, including the text that nodes of earlier releases read. The text of a view names
    /// other relations, so the view must be written again when one of them or its columns change.
    pub fn encode(&self, descriptor: &Descriptor) -> Vec<u8> {
        let Descriptor::Relation(table) = descriptor else { return descriptor.encode() };
        let path = SearchPath::empty(table.database);
        let deparser = Deparser::new(self, &path).for_storage();
        let mut copy = TableDescriptor::clone(table);
        let defaults = copy.columns.iter_mut().filter_map(|column| column.default.as_mut());
        for expr in defaults.chain(copy.checks.iter_mut().map(|check| &mut check.condition)) {
            expr.set_text(&deparser.expression(expr, table));
        }
        // A view that cannot be printed keeps its last text.
        if let RelationKind::View { query } = &mut copy.kind
            && let Ok(text) = deparser.query(query, &[])
        {
            Arc::make_mut(query).legacy_text = Some(text);
        }
        Descriptor::from(copy).encode()
    }
}
