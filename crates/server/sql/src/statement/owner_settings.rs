//! The settings under which Cairn runs the functions of a relation on behalf of its owner.

use catalog::{Catalog, TableDescriptor};
use sqlstate::SqlResult;

use super::StatementContext;
use super::settings_guard::SettingsGuard;

/// The table's functions may rely on the default search path, but the owner of the database controls that. It must not make
/// a job run its functions with the privileges of another role.
pub fn has_trusted_search_path(catalog: &Catalog, table: &TableDescriptor) -> bool {
    let database = catalog.database_by_oid(table.database);
    database.is_some_and(|database| catalog.principal(table.database, database.owner).has_privileges_of(table.owner))
}

/// Every session computes the rows of an incremental view under these settings. Even immutable expressions depend on them,
/// such as a cast from `bytea` to `text`, and a row can be removed only if it is computed as when it was added.
pub fn view_settings(catalog: &Catalog, view: &TableDescriptor) -> [(&'static str, &'static str); 8] {
    [
        ("search_path", if has_trusted_search_path(catalog, view) { "public, pg_temp" } else { "pg_catalog, pg_temp" }),
        ("timezone", "UTC"),
        ("datestyle", "ISO, MDY"),
        ("intervalstyle", "postgres"),
        ("extra_float_digits", "1"),
        ("bytea_output", "hex"),
        ("quote_all_identifiers", "off"),
        ("default_text_search_config", "pg_catalog.english"),
    ]
}

impl StatementContext {
    /// Applies [`view_settings`] to the executor contexts that are made before the guard is dropped.
    pub fn enter_view(&self, view: &TableDescriptor) -> SqlResult<SettingsGuard> {
        let settings = view_settings(&self.catalog(), view).map(|(name, value)| (name.to_owned(), value.to_owned()));
        self.override_settings(&settings)
    }
}
