//! Files in memory, for simulations and tests. A folder can be made unavailable, as a bucket may be.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use object_store::memory::InMemory;
use object_store::path::Path;

#[derive(Debug, Default)]
pub struct MemoryFiles {
    pub(crate) objects: Arc<InMemory>,
    unavailable: Mutex<BTreeSet<Path>>,
}

impl MemoryFiles {
    /// Begins or ends an outage of the store `file:folder`.
    pub fn set_outage(&self, folder: &str, is_down: bool) {
        let (mut unavailable, folder) = (self.unavailable(), Path::from(folder));
        if is_down {
            unavailable.insert(folder);
        } else {
            unavailable.remove(&folder);
        }
    }

    pub(crate) fn is_down(&self, folder: &Path) -> bool {
        self.unavailable().contains(folder)
    }

    fn unavailable(&self) -> MutexGuard<'_, BTreeSet<Path>> {
        self.unavailable.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
