//! The extensions that a node can install: the built-in ones, and those in the folder of `--extension-dir`.
//!
//! Only the gateway of CREATE EXTENSION reads the folder. A script creates ordinary objects, which other nodes find in the
//! catalog. A name from a statement is only compared with the names of files, and never becomes part of a path.

mod control;
mod package;

use sqlstate::{SqlError, SqlResult};
use system_views::row::ToDatum;
use types::extensions::{self, Extension};
use types::{Datum, Row, SqlType};

pub use self::control::Control;
pub use self::package::{Package, Script, Step};
use crate::Server;

const PLPGSQL: Extension = Extension { name: ddl::PLPGSQL, version: "1.0", comment: "PL/pgSQL procedural language" };

impl Server {
    pub async fn extension(&self, name: &str) -> SqlResult<Package> {
        if let Some(extension) = built_in().find(|extension| extension.name == name) {
            return Ok(Package::built_in(extension));
        }
        check_name("extension", name)?;
        self.extensions_in_folder(Some(name.to_owned())).await?.pop().ok_or_else(|| {
            SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("extension \"{name}\" is not available"))
                .with_detail("It is neither built in, nor in the --extension-dir of this node.")
                .with_hint(
                    "The view pg_available_extensions lists the extensions. Those written in C cannot be loaded.",
                )
        })
    }

    async fn extensions(&self) -> SqlResult<Vec<Package>> {
        let others = self.extensions_in_folder(None).await?;
        Ok(built_in().map(Package::built_in).chain(others).collect())
    }

    /// A built-in extension hides a control file of the same name.
    async fn extensions_in_folder(&self, only: Option<String>) -> SqlResult<Vec<Package>> {
        let Some(folder) = self.directories().extensions.clone() else { return Ok(Vec::new()) };
        let read = move || -> SqlResult<Vec<Package>> {
            let files = package::file_names(&folder)?;
            let names = files.iter().filter_map(|file| file.strip_suffix(".control"));
            let names = names.filter(|name| !name.contains("--") && built_in().all(|it| it.name != *name));
            names
                .filter(|name| only.as_deref().is_none_or(|only| only == *name))
                .map(|name| Package::read(&folder, name))
                .collect()
        };
        self.config.env.blocking(read).await
    }

    pub async fn script_text(&self, script: &Script) -> SqlResult<String> {
        match script {
            Script::BuiltIn(text) => Ok((*text).to_owned()),
            Script::File(path) => {
                let path = path.clone();
                self.config.env.blocking(move || package::read_text(&path)).await
            }
        }
    }

    /// `pg_available_extensions()`.
    pub async fn available_extensions(&self) -> SqlResult<Vec<Row>> {
        let row = |it: Package| {
            vec![it.name.to_datum(), it.control.default_version.to_datum(), it.control.comment.to_datum()]
        };
        Ok(self.extensions().await?.into_iter().map(row).collect())
    }

    /// `pg_available_extension_versions()`.
    pub async fn available_extension_versions(&self) -> SqlResult<Vec<Row>> {
        let mut rows = Vec::new();
        for package in self.extensions().await? {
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
    pub async fn extension_update_paths(&self, name: &str) -> SqlResult<Vec<Row>> {
        let (package, mut rows) = (self.extension(name).await?, Vec::new());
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
}

fn built_in() -> impl Iterator<Item = &'static Extension> {
    [&PLPGSQL].into_iter().chain(extensions::ALL)
}

/// Fails for the name of an extension or a version that could not be part of a file's name.
pub fn check_name(kind: &str, name: &str) -> SqlResult<()> {
    if name.is_empty() || name.contains("--") || name.starts_with('-') || name.ends_with('-') || name.contains('/') {
        return Err(SqlError::invalid_parameter(format!("invalid {kind} name: \"{name}\"")));
    }
    Ok(())
}
