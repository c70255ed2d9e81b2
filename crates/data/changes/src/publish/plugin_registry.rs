//! The output plugins by name.

use catalog::Catalog;
use catalog::quote::quote_ident;
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::pgoutput::PgOutput;
use super::plugin::{Plugin, PluginOptions};
use super::test_decoding::TestDecoding;
use super::wal2json::Wal2Json;
use crate::stream::TextStyle;

pub(super) fn check_exists(name: &str) -> SqlResult<()> {
    if matches!(name, "pgoutput" | "test_decoding" | "wal2json") {
        return Ok(());
    }
    Err(SqlError::not_supported(format!("output plugin \"{name}\""))
        .with_hint("Use pgoutput, wal2json or test_decoding."))
}

pub(super) fn open(name: &str, database: Oid, options: &PluginOptions, style: TextStyle) -> SqlResult<Box<dyn Plugin>> {
    check_exists(name)?;
    Ok(match name {
        "pgoutput" => Box::new(PgOutput::new(database, options, style)?),
        "wal2json" => Box::new(Wal2Json::new(database, options, style)?),
        _ => Box::new(TestDecoding::new(database, options, style)?),
    })
}

/// Plugins that together have output for every transaction that the named one may send, whatever its options.
///
/// Each publication has its own, because the filter of a partitioned table overrides the publications of its partitions.
pub(super) fn open_widest(name: &str, catalog: &Catalog, database: Oid) -> SqlResult<Vec<Box<dyn Plugin>>> {
    let publications: Vec<_> = catalog.publications(database).into_iter().map(|it| quote_ident(&it.name)).collect();
    if name != "pgoutput" || publications.is_empty() {
        return Ok(vec![open("test_decoding", database, &PluginOptions::new(), TextStyle::default())?]);
    }
    let mut plugins = Vec::new();
    for publication in publications {
        let options = [("proto_version", "1"), ("publication_names", publication.as_str()), ("messages", "on")];
        let options = options.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).to_vec();
        plugins.push(open(name, database, &options, TextStyle::default())?);
    }
    Ok(plugins)
}
