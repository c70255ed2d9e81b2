//! The output plugins by name.

use catalog::Catalog;
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::pgoutput::PgOutput;
use super::plugin::{Plugin, PluginOptions};
use super::test_decoding::TestDecoding;
use crate::stream::TextStyle;

pub(super) fn check_exists(name: &str) -> SqlResult<()> {
    if matches!(name, "pgoutput" | "test_decoding") {
        return Ok(());
    }
    Err(SqlError::not_supported(format!("output plugin \"{name}\"")).with_hint("Use pgoutput or test_decoding."))
}

/// `catalog` is the current one.
pub(super) fn open(
    name: &str,
    catalog: &Catalog,
    database: Oid,
    options: &PluginOptions,
    style: TextStyle,
) -> SqlResult<Box<dyn Plugin>> {
    check_exists(name)?;
    Ok(match name {
        "pgoutput" => Box::new(PgOutput::new(catalog, database, options, style)?),
        _ => Box::new(TestDecoding::new(database, options, style)?),
    })
}
