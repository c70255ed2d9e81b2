//! The functions that list the available extensions, and the views of the same names, which add what is installed.

use ddl::packages::Package;
use gateway::Server;
use sqlstate::SqlResult;
use system_views::VirtualContext;
use system_views::row::ToDatum;
use types::{Datum, Row, SqlType};

/// The position of `installed_version` and of `installed`.
const INSTALLED: usize = 2;

/// `None` for any other view.
pub(crate) async fn rows(cx: &VirtualContext<'_>, server: Option<&Server>, view: &str) -> SqlResult<Option<Vec<Row>>> {
    let lists_versions = view == "pg_available_extension_versions";
    let mut rows = match server {
        _ if !lists_versions && view != "pg_available_extensions" => return Ok(None),
        Some(server) if lists_versions => available_extension_versions(server).await?,
        Some(server) => available_extensions(server).await?,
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

/// `pg_available_extensions()`.
pub async fn available_extensions(server: &Server) -> SqlResult<Vec<Row>> {
    let row =
        |it: Package| vec![it.name.to_datum(), it.control.default_version.to_datum(), it.control.comment.to_datum()];
    Ok(server.packages().all().await?.into_iter().map(row).collect())
}

/// `pg_available_extension_versions()`.
pub async fn available_extension_versions(server: &Server) -> SqlResult<Vec<Row>> {
    let mut rows = Vec::new();
    for package in server.packages().all().await? {
        for (label, version) in package.versions.iter().filter(|(label, _)| package.install_path(label).is_some()) {
            let control = version.control.clone();
            let requires: Vec<Datum> = control.requires.into_iter().map(Datum::text).collect();
            let requires = (!requires.is_empty()).then(|| Datum::array(SqlType::NAME, requires));
            let mut row = vec![Datum::text(package.name.as_str()), Datum::text(label.as_str())];
            row.extend([!control.is_unprivileged, control.is_trusted, control.is_relocatable].map(Datum::Bool));
            row.extend([control.schema.to_datum(), requires.to_datum(), control.comment.to_datum()]);
            rows.push(row);
        }
    }
    Ok(rows)
}

/// `pg_extension_update_paths(name)`.
pub async fn extension_update_paths(server: &Server, name: &str) -> SqlResult<Vec<Row>> {
    let (package, mut rows) = (server.packages().find(name).await?, Vec::new());
    for source in package.versions.keys() {
        let paths = package.update_paths(source);
        for target in package.versions.keys().filter(|target| *target != source) {
            let path = paths
                .get(target.as_str())
                .map(|steps| steps.iter().fold(source.clone(), |path, step| path + "--" + step.0));
            rows.push(vec![source.to_datum(), target.to_datum(), path.to_datum()]);
        }
    }
    Ok(rows)
}
