//! Loading snapshots from the catalog's rows.

mod cache;
mod change_log;
mod convert;
mod reader;

pub use self::cache::CatalogCache;
pub use self::change_log::record_changes;
pub use self::convert::Converter;
