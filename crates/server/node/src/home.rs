//! A node's files besides its store: its identity, and scratch space for spilling.

mod scratch;

use std::sync::Arc;

use env::sync::Mutex;
use storage::{Engine, Error, Family, Identity, Result, RocksEngine, StoreKeys};
use txn::{MemoryScratch, Scratch};

use scratch::FolderScratch;

pub trait Home: Send + Sync + 'static {
    /// The node that the directory belongs to.
    fn identity(&self) -> Option<Identity>;

    /// Durable when the call returns, and set once.
    fn set_identity(&self, identity: Identity) -> Result<()>;

    /// The scratch space for write buffers that exceed their memory. Nothing in it survives the process.
    fn scratch(&self) -> Arc<dyn Scratch>;

    fn is_encrypted(&self) -> bool {
        false
    }

    /// Switches an encrypted store to the current key of `keys`. It blocks on the disk.
    fn rotate_key(&self, _keys: &StoreKeys) -> Result<()> {
        Err(Error::Unusable("the store is not encrypted".to_owned()))
    }
}

/// The data directory of a [`RocksEngine`].
pub struct RocksHome(pub RocksEngine);

impl Home for RocksHome {
    fn identity(&self) -> Option<Identity> {
        self.0.with_directory(|directory| directory.identity())
    }

    fn set_identity(&self, identity: Identity) -> Result<()> {
        self.0.with_directory(|directory| directory.set_identity(identity))
    }

    fn scratch(&self) -> Arc<dyn Scratch> {
        let (folder, engine) = (self.0.with_directory(|directory| directory.path().join("scratch")), self.0.clone());
        Arc::new(FolderScratch::new(folder, move || spare_bytes(&engine)))
    }

    fn is_encrypted(&self) -> bool {
        self.0.with_directory(|directory| directory.is_encrypted())
    }

    fn rotate_key(&self, keys: &StoreKeys) -> Result<()> {
        self.0.with_directory(|directory| directory.rotate_key(keys))
    }
}

/// The free space beyond what the next flush needs, and a margin for the log and for compactions.
fn spare_bytes(engine: &dyn Engine) -> u64 {
    const MARGIN_BYTES_MAX: u64 = 256 << 20;
    let Some(space) = engine.free_space() else { return u64::MAX };
    let memtables =
        Family::ALL.into_iter().filter_map(|family| engine.property(family, "rocksdb.cur-size-all-mem-tables"));
    space.free_bytes.saturating_sub(memtables.sum::<u64>() + MARGIN_BYTES_MAX.min(space.total_bytes / 16))
}

/// The home of a node whose disk is in memory. Clones share it, and it survives the node's crashes.
#[derive(Clone, Debug, Default)]
pub struct MemoryHome(Arc<Mutex<Option<Identity>>>);

impl Home for MemoryHome {
    fn identity(&self) -> Option<Identity> {
        *self.0.lock()
    }

    fn set_identity(&self, identity: Identity) -> Result<()> {
        *self.0.lock() = Some(identity);
        Ok(())
    }

    fn scratch(&self) -> Arc<dyn Scratch> {
        Arc::new(MemoryScratch::default())
    }
}
