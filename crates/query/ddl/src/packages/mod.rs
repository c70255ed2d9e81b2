//! The extensions that a node can install: the built-in ones, and those in the folder of `--extension-dir`.
//!
//! Only the gateway of CREATE EXTENSION reads the folder. A script creates ordinary objects, which other nodes find in the
//! catalog. A name from a statement is only compared with the names of files, and never becomes part of a path.

mod control;
mod package;

use std::path::Path;

use env::Env;
use sqlstate::{SqlError, SqlResult};
use types::extensions::{self, Extension};

pub use self::control::Control;
pub use self::package::{Package, Script, Step};

const PLPGSQL: Extension =
    Extension { name: crate::extension::PLPGSQL, version: "1.0", comment: "PL/pgSQL procedural language" };

/// Finds the packages of extensions.
#[derive(Clone, Copy)]
pub struct Packages<'a> {
    pub env: &'a Env,
    /// The folder of `--extension-dir`.
    pub folder: Option<&'a Path>,
}

impl Packages<'_> {
    pub async fn find(self, name: &str) -> SqlResult<Package> {
        if let Some(extension) = built_in().find(|extension| extension.name == name) {
            return Ok(Package::built_in(extension));
        }
        check_name("extension", name)?;
        self.in_folder(Some(name.to_owned())).await?.pop().ok_or_else(|| {
            SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("extension \"{name}\" is not available"))
                .with_detail("It is neither built in, nor in the --extension-dir of this node.")
                .with_hint(
                    "The view pg_available_extensions lists the extensions. Those written in C cannot be loaded.",
                )
        })
    }

    pub async fn all(self) -> SqlResult<Vec<Package>> {
        let others = self.in_folder(None).await?;
        Ok(built_in().map(Package::built_in).chain(others).collect())
    }

    /// A built-in extension hides a control file of the same name.
    async fn in_folder(self, only: Option<String>) -> SqlResult<Vec<Package>> {
        let Some(folder) = self.folder.map(Path::to_owned) else { return Ok(Vec::new()) };
        let read = move || -> SqlResult<Vec<Package>> {
            let files = package::file_names(&folder)?;
            let names = files.iter().filter_map(|file| file.strip_suffix(".control"));
            let names = names.filter(|name| !name.contains("--") && built_in().all(|it| it.name != *name));
            names
                .filter(|name| only.as_deref().is_none_or(|only| only == *name))
                .map(|name| Package::read(&folder, name))
                .collect()
        };
        self.env.blocking(read).await
    }

    pub async fn script_text(self, script: &Script) -> SqlResult<String> {
        match script {
            Script::BuiltIn(text) => Ok((*text).to_owned()),
            Script::File(path) => {
                let path = path.clone();
                self.env.blocking(move || package::read_text(&path)).await
            }
        }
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
