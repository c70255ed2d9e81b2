//! Finds objects in the catalog of a backup, and names them in errors.

use catalog::{Catalog, DatabaseDescriptor, Descriptor};
use sqlstate::{SqlError, SqlResult};

pub(super) const EARLIER_TIME: &str = "If it was dropped, restore as of a time before that.";

pub(super) fn source_database<'c>(source: &'c Catalog, name: &str) -> SqlResult<&'c DatabaseDescriptor> {
    source.database(name).map(|database| &**database).ok_or_else(|| {
        SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist in the backup"))
            .with_hint(EARLIER_TIME)
    })
}

/// For example `relation "orders"`.
pub(super) fn describe(descriptor: &Descriptor) -> String {
    let name = descriptor.names().into_iter().next().map(|entry| entry.name).unwrap_or_default();
    format!("{} \"{name}\"", format!("{:?}", descriptor.kind()).to_lowercase())
}
