//! The settings under which Cairn runs the functions of a relation on behalf of its owner.

use catalog::{Catalog, SearchPath, TableDescriptor};
use sqlstate::SqlResult;

use super::StatementContext;
use super::settings_guard::SettingsGuard;

/// Every session computes the rows of an incremental view under these settings. Even immutable expressions depend on them,
/// such as a cast from `bytea` to `text`, and a row can be removed only if it is computed as when it was added.
pub fn view_settings(catalog: &Catalog, view: &TableDescriptor) -> [(&'static str, &'static str); 8] {
    [
        (
            "search_path",
            if catalog.has_trusted_search_path(view) { "public, pg_temp" } else { SearchPath::BUILT_IN_ONLY },
        ),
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
