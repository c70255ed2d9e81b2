//! The settings under which Cairn runs the functions of a relation on behalf of its owner.

use catalog::{Catalog, SearchPath, TableDescriptor};
use sqlstate::SqlResult;

use super::StatementContext;
use super::settings_guard::SettingsGuard;
use super::table_reads::TableReadBan;

/// The built-in settings, besides `search_path`, on which the value of an expression can depend, each with its default. Even
/// immutable expressions depend on them, such as a cast from `bytea` to `text`.
pub const VALUE_SETTINGS: [(&str, &str); 8] = [
    ("timezone", "UTC"),
    ("datestyle", "ISO, MDY"),
    ("intervalstyle", "postgres"),
    ("extra_float_digits", "1"),
    ("bytea_output", "hex"),
    ("array_nulls", "on"),
    ("quote_all_identifiers", "off"),
    ("default_text_search_config", "pg_catalog.english"),
];

/// Every session computes the rows of an incremental view under these settings, because a row can be removed only if it is
/// computed as when it was added.
pub fn view_settings(catalog: &Catalog, view: &TableDescriptor) -> Vec<(&'static str, &'static str)> {
    let path = if catalog.has_trusted_search_path(view) { "public, pg_temp" } else { SearchPath::BUILT_IN_ONLY };
    [("search_path", path)].into_iter().chain(VALUE_SETTINGS).collect()
}

impl StatementContext {
    /// Applies [`view_settings`] to the executor contexts that are made before the guards are dropped, and keeps functions from
    /// reading tables.
    pub fn enter_view(&self, view: &TableDescriptor) -> SqlResult<(SettingsGuard, TableReadBan)> {
        let settings = view_settings(&self.catalog(), view).into_iter();
        let settings: Vec<_> = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Ok((self.override_settings(&settings)?, self.ban_table_reads()))
    }
}
