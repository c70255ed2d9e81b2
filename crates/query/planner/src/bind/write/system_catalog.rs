//! Writes to system catalogs. Their rows are computed from descriptors, so only the flags that tools are known to set can change.
//!
//! Such an UPDATE is bound as a query of the rows to change. The caller then makes a schema change for each new value.

use catalog::{RelationKind, TableDescriptor};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ExprKind};

use super::target::Target;
use crate::bind::Binder;
use crate::plan::Plan;
use crate::plan::write::Assignment;

/// A column of a system catalog that UPDATE can set. The first column of each catalog is the OID of its object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatalogColumn {
    ConstraintValidated,
    DatabaseIsTemplate,
    DatabaseAllowsConnections,
    DatabaseConnectionLimit,
    IndexIsValid,
    IndexIsReady,
}

impl CatalogColumn {
    const ALL: [CatalogColumn; 6] = [
        CatalogColumn::ConstraintValidated,
        CatalogColumn::DatabaseIsTemplate,
        CatalogColumn::DatabaseAllowsConnections,
        CatalogColumn::DatabaseConnectionLimit,
        CatalogColumn::IndexIsValid,
        CatalogColumn::IndexIsReady,
    ];

    /// The names of the catalog and of the column.
    pub fn names(self) -> (&'static str, &'static str) {
        match self {
            CatalogColumn::ConstraintValidated => ("pg_constraint", "convalidated"),
            CatalogColumn::DatabaseIsTemplate => ("pg_database", "datistemplate"),
            CatalogColumn::DatabaseAllowsConnections => ("pg_database", "datallowconn"),
            CatalogColumn::DatabaseConnectionLimit => ("pg_database", "datconnlimit"),
            CatalogColumn::IndexIsValid => ("pg_index", "indisvalid"),
            CatalogColumn::IndexIsReady => ("pg_index", "indisready"),
        }
    }
}

impl Binder<'_> {
    /// Whether the UPDATE is a whole statement of a superuser on a system catalog, in a form that can become a query.
    pub(super) fn is_catalog_update(&self, update: &ast::Update, target: &Target) -> bool {
        target.table.kind == RelationKind::Virtual
            && self.is_for_superuser()
            && self.scopes.nesting == 1
            && update.returning.targets.is_empty()
            && !matches!(update.filter, Some(ast::Expr { kind: ExprKind::CurrentOf(_), .. }))
    }

    /// The query that [`Bound::catalog_columns`](crate::bind::Bound::catalog_columns) describes.
    pub(super) fn catalog_changes(
        &mut self,
        target: &Target,
        mut rows: Plan,
        assignments: Vec<Assignment>,
    ) -> SqlResult<Plan> {
        let columns: Vec<_> = target.table.visible_columns().collect();
        let old = |position: usize| Expr::Column { index: target.old_row[position], ty: columns[position].ty };
        let mut exprs = vec![old(0)];
        for Assignment { column: position, value } in assignments {
            let names = (target.table.name.as_str(), columns[position].name.as_str());
            let Some(column) = CatalogColumn::ALL.into_iter().find(|column| column.names() == names) else {
                return Err(self.refused_catalog_write(&target.table));
            };
            self.findings.catalog_columns.push(column);
            exprs.extend([old(position), value]);
        }
        // The statement needs all that a call of a function with DDL needs.
        self.findings.calls_volatile_routine = true;
        self.late.supply(&mut rows);
        Ok(self.ids.project(rows, exprs))
    }

    pub(super) fn refused_catalog_write(&self, table: &TableDescriptor) -> SqlError {
        let name = &table.name;
        if !self.is_for_superuser() {
            return SqlError::permission_denied(format!("permission denied: \"{name}\" is a system catalog"));
        }
        let columns = CatalogColumn::ALL.map(CatalogColumn::names).map(|(table, column)| format!("{table}.{column}"));
        SqlError::not_supported(format!("this write to the system catalog \"{name}\""))
            .with_detail(format!("Only a plain UPDATE without RETURNING can set {}.", columns.join(", ")))
            .with_hint("Use the ALTER statement of the object.")
    }

    fn is_for_superuser(&self) -> bool {
        self.environment.path.role.is_some_and(|role| self.catalog().is_superuser(role))
    }
}
