//! The only place where a node opens files for its clients.

use std::path::PathBuf;
use std::sync::Arc;

use object_store::memory::InMemory;

/// What `file:` URLs refer to.
#[derive(Clone, Debug)]
pub enum ExternalDir {
    /// The folder of `--external-dir`.
    Folder(PathBuf),
    /// A store that the nodes of a simulation share.
    Memory(Arc<InMemory>),
}

impl ExternalDir {
    pub fn in_memory() -> ExternalDir {
        ExternalDir::Memory(Arc::default())
    }
}
