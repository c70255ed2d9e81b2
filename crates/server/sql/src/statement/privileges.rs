//! Decides under which role a statement runs, and which values its errors may show.
//!
//! A plan holds the verdict on its own requirements, and is replaced when a role or an ACL that it consulted changes. The
//! privileges in a statement's catalog are current even if its snapshot is old ([`catalog_store::TransactionCatalog`]).

use std::sync::Arc;

use catalog::{Catalog, ColumnId, Principal, TableDescriptor};
use sqlstate::{ErrorKind, SqlError, SqlResult};

use super::{SessionContext, StatementContext};

impl SessionContext {
    /// The current role.
    pub fn principal<'c>(&self, catalog: &'c Catalog) -> Principal<'c> {
        catalog.principal(self.state.database.oid, self.state.role().oid)
    }

    /// Removes the values from the DETAIL of a constraint violation if the current role could not have read them. It does
    /// the same for a data exception that names its table.
    pub fn hide_values(&self, error: SqlError) -> SqlError {
        if !error.kind().may_quote_row() {
            return error;
        }
        hide_values(&self.principal(&self.catalog.current()), error)
    }
}

impl StatementContext {
    /// The current role.
    pub fn principal<'c>(&self, catalog: &'c Catalog) -> Principal<'c> {
        self.session.principal(catalog)
    }

    /// Fails with 42501 unless the current role is a superuser now. `what` completes "must be superuser to run".
    pub async fn require_superuser(&self, what: &str) -> SqlResult<()> {
        match self.latest_catalog().await?.is_superuser(self.state().role().oid) {
            true => Ok(()),
            false => Err(SqlError::permission_denied(format!("must be superuser to run {what}"))),
        }
    }

    /// The catalog as it is now, with the transaction's own changes. It begins no transaction, and seldom needs a request.
    pub async fn latest_catalog(&self) -> SqlResult<Arc<Catalog>> {
        let announcements = self.server().catalog_changes.announcements(self.fast_paths());
        self.guard(self.server().catalogs.current(Some(&self.catalog()), announcements)).await
    }
}

fn hide_values(principal: &Principal<'_>, mut error: SqlError) -> SqlError {
    let is_data_exception = error.kind() == ErrorKind::Data;
    let failure = &mut *error.0;
    let detail = failure.detail.as_deref().unwrap_or_default();
    let (Some(schema), Some(table)) = (&failure.schema, &failure.table) else {
        return error;
    };
    let Principal { catalog, database, .. } = *principal;
    let table =
        catalog.schema(database, schema).and_then(|schema| catalog.table(catalog.name_in(schema.oid, table)?.oid()));
    let Some(mut table) = table else { return error };
    let constraint = failure.constraint.as_deref().unwrap_or_default();
    let key = table.foreign_keys.iter().find(|key| key.name == constraint);
    let columns = match key {
        // The error names the referencing table, but shows the key of the referenced one.
        Some(key) if detail.contains(") is still referenced from ") => {
            table = catalog.table(key.target).unwrap_or(table);
            key.target_columns.clone()
        }
        Some(key) => key.columns.clone(),
        None => shown_columns(table, constraint),
    };
    if !may_see(principal, table, &columns) {
        failure.detail = key.and_then(|_| Some(format!("Key is {}", detail.rsplit_once(") is ")?.1)));
        if is_data_exception {
            failure.message = format!("a row does not fit the new definition of table \"{}\"", table.name);
            (failure.hint, failure.context) = (None, None);
        }
    }
    error
}

/// The key of a unique or exclusion constraint on plain columns. Other violations may show any column.
fn shown_columns(table: &TableDescriptor, constraint: &str) -> Vec<ColumnId> {
    match table.named_indexes().find(|index| index.name == constraint && index.expressions.is_empty()) {
        Some(index) => index.columns.iter().map(|part| part.column).collect(),
        None => table.visible_columns().map(|column| column.id).collect(),
    }
}

/// Like [`Principal::may_see_values`], for a table that may have been reached through one of its ancestors.
pub(super) fn may_see(principal: &Principal<'_>, table: &TableDescriptor, columns: &[ColumnId]) -> bool {
    let ancestors = || principal.catalog.ancestors(table).into_iter();
    let has_columns = |it: &TableDescriptor| columns.iter().all(|id| it.column_named(table.column_name(*id)).is_some());
    let all_columns = |table: &TableDescriptor| table.visible_columns().map(|column| column.id).collect::<Vec<_>>();
    !ancestors().any(|ancestor| principal.is_subject_to_policies(ancestor))
        && (principal.may_see_values(table, columns)
            || ancestors()
                .any(|ancestor| has_columns(ancestor) && principal.may_see_values(ancestor, &all_columns(ancestor))))
}
