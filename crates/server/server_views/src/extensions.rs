//! `pg_available_extensions` and `pg_available_extension_versions`: the functions of those names, with what is installed.

use gateway::Server;
use sqlstate::SqlResult;
use system_views::VirtualContext;
use system_views::row::ToDatum;
use types::{Datum, Row};

/// The position of `installed_version` and of `installed`.
const INSTALLED: usize = 2;

/// `None` for any other view.
pub(crate) async fn rows(cx: &VirtualContext<'_>, server: Option<&Server>, view: &str) -> SqlResult<Option<Vec<Row>>> {
    let lists_versions = view == "pg_available_extension_versions";
    let mut rows = match server {
        _ if !lists_versions && view != "pg_available_extensions" => return Ok(None),
        Some(server) if lists_versions => server.available_extension_versions().await?,
        Some(server) => server.available_extensions().await?,
        None => Vec::new(),
    };
    for row in &mut rows {
        let installed = match text(&row[0]) {
            Some(ddl::PLPGSQL) => text(&row[1]),
            name => name.and_then(|name| cx.catalog.extension(cx.database(), name)).map(|it| it.version.as_str()),
        };
        let value = if lists_versions { Datum::Bool(installed == text(&row[1])) } else { installed.to_datum() };
        row.insert(INSTALLED, value);
    }
    Ok(Some(rows))
}

fn text(value: &Datum) -> Option<&str> {
    if let Datum::Text(text) = value { Some(text) } else { None }
}
