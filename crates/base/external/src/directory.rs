//! The only place where a node opens files for its clients.

use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};

use crate::memory::MemoryFiles;

/// What `file:` URLs refer to.
#[derive(Clone, Debug)]
pub enum ExternalDir {
    /// The folder of `--external-dir`.
    Folder(PathBuf),
    /// A store that the nodes of a simulation share.
    Memory(Arc<MemoryFiles>),
}

impl ExternalDir {
    pub fn in_memory() -> ExternalDir {
        ExternalDir::Memory(Arc::default())
    }

    /// A file that the node may read for a client, such as a certificate.
    pub fn file(&self, path: &str) -> SqlResult<PathBuf> {
        match self {
            ExternalDir::Folder(root) => resolve_below(root, path),
            ExternalDir::Memory(_) => Err(SqlError::not_supported("a local file in a simulation")),
        }
    }
}

/// The folder that `path` names, which is relative to `root` unless it is absolute. It need not exist yet.
///
/// # Errors
/// 42501 if it is outside `root`, by its name or through a symbolic link.
pub(crate) fn resolve_below(root: &Path, path: &str) -> SqlResult<PathBuf> {
    let root = root.canonicalize().map_err(|error| {
        SqlError::new(sqlstate::IO_ERROR, format!("could not open the node's external directory: {error}"))
    })?;
    let folder = root.join(path);
    let existing = folder.ancestors().find(|ancestor| ancestor.symlink_metadata().is_ok());
    let is_below = existing.and_then(|existing| existing.canonicalize().ok()).is_some_and(|it| it.starts_with(&root));
    if is_below && !folder.components().any(|part| part == Component::ParentDir) {
        return Ok(folder);
    }
    Err(SqlError::permission_denied(format!("path \"{path}\" is outside the external directory"))
        .with_hint("Write a path relative to the node's --external-dir, such as file:nightly."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_stay_below_the_root() {
        let parent = tempfile::tempdir().unwrap();
        let root = parent.path().join("external");
        std::fs::create_dir(&root).unwrap();
        std::os::unix::fs::symlink(parent.path(), root.join("link")).unwrap();
        let (inside, outside) = (root.join("new"), parent.path().join("new"));
        for path in ["a/b", "", inside.to_str().unwrap()] {
            assert!(resolve_below(&root, path).is_ok(), "{path}");
        }
        for path in ["../new", "a/../../new", "link/new", outside.to_str().unwrap()] {
            assert_eq!(resolve_below(&root, path).unwrap_err().state(), "42501", "{path}");
        }
    }
}
