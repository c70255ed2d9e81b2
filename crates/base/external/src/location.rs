//! Chooses the store that a URL names.

use sqlstate::{SqlError, SqlResult};

#[cfg(feature = "cloud")]
use crate::cloud::{asks_for_node_credentials, open as open_bucket};
use crate::directory::{ExternalDir, resolve_below};
use crate::store::{Store, invalid_url};

/// False for a plain path.
pub fn is_url(location: &str) -> bool {
    location.starts_with("file:") || location.contains("://")
}

/// True if a node would open the URL with its own cloud credentials, which only a superuser may ask for.
pub fn uses_node_credentials(url: &str) -> bool {
    asks_for_node_credentials(url)
}

impl Store {
    /// The destination as a node sees it. `create` makes the folder of a `file:` URL.
    pub fn of_url(url: &str, external_dir: Option<&ExternalDir>, create: bool) -> SqlResult<Store> {
        if let Some(path) = url.strip_prefix("file:") {
            return Store::of_file_url(path.strip_prefix("//").unwrap_or(path), external_dir, create);
        }
        match url.split_once("://") {
            Some(("s3" | "gs" | "az", _)) => open_bucket(url, external_dir),
            _ => Err(invalid_url("it must begin with s3://, gs://, az:// or file:")
                .with_hint("For a folder on the client's machine, use cairn backup or cairn restore.")),
        }
    }

    fn of_file_url(path: &str, external_dir: Option<&ExternalDir>, create: bool) -> SqlResult<Store> {
        let name = format!("file:{path}");
        match external_dir {
            _ if path.contains('?') => Err(invalid_url("a file: URL takes no parameters")),
            Some(ExternalDir::Folder(root)) => Store::of_named_folder(&resolve_below(root, path)?, name, create),
            Some(ExternalDir::Memory(files)) => Ok(Store::in_memory(files, path, name)),
            None => Err(SqlError::permission_denied("this node does not accept file: URLs")
                .with_hint("Start every node with --external-dir, on storage that they share.")),
        }
    }
}

#[cfg(not(feature = "cloud"))]
fn open_bucket(_url: &str, _external_dir: Option<&ExternalDir>) -> SqlResult<Store> {
    Err(SqlError::missing_feature("cloud"))
}

#[cfg(not(feature = "cloud"))]
fn asks_for_node_credentials(_url: &str) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_locations_are_refused_without_being_quoted() {
        for url in ["ftp://SECRET", "file:SECRET", "/SECRET"] {
            let error = Store::of_url(url, None, false).err().unwrap_or_else(|| panic!("{url} was accepted"));
            assert!(!format!("{error:?}").contains("SECRET"), "{error:?}");
        }
    }

    #[test]
    fn a_bucket_needs_the_feature_and_credentials() {
        let error = Store::of_url("s3://bucket/path", None, false).err().unwrap();
        assert_eq!(error.state(), if cfg!(feature = "cloud") { "22023" } else { "0A000" });
    }
}
