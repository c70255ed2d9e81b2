//! The settings under which Cairn runs the functions of a relation on behalf of its owner.

use catalog::{Catalog, SearchPath, TableDescriptor};
use sqlstate::SqlResult;

use super::StatementContext;
use super::settings_guard::SettingsGuard;
use super::table_reads::TableReadBan;

/// Every session computes the rows of an incremental view under these settings, because a row can be removed only if it is
/// computed as when it was added.
pub fn view_settings<'v>(catalog: &Catalog, view: &'v TableDescriptor) -> SqlResult<Vec<(&'static str, &'v str)>> {
    let path = if catalog.has_trusted_search_path(view) { "public, pg_temp" } else { SearchPath::BUILT_IN_ONLY };
    Ok([("search_path", path)].into_iter().chain(view.value_settings()?).collect())
}

impl StatementContext {
    /// Applies [`view_settings`] to the executor contexts that are made before the guards are dropped, and keeps functions from
    /// reading tables.
    pub fn enter_view(&self, view: &TableDescriptor) -> SqlResult<(SettingsGuard, TableReadBan)> {
        let settings = view_settings(&self.catalog(), view)?.into_iter();
        let settings: Vec<_> = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Ok((self.override_settings(&settings)?, self.ban_table_reads()))
    }
}
