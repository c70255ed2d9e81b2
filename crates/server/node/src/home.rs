//! A node's files besides its store: its identity, and scratch space for spilling.

mod scratch;

use std::sync::Arc;

use parking_lot::Mutex;
use storage::{Identity, Result, RocksEngine};
use txn::{MemoryScratch, Scratch};

use scratch::FolderScratch;

pub trait Home: Send + Sync + 'static {
    /// The node that the directory belongs to.
    fn identity(&self) -> Option<Identity>;

    /// Durable when the call returns, and set once.
    fn set_identity(&self, identity: Identity) -> Result<()>;

    /// The place for write buffers that outgrow memory. Nothing in it survives the process.
    fn scratch(&self) -> Arc<dyn Scratch>;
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
        Arc::new(FolderScratch::new(self.0.with_directory(|directory| directory.path().join("scratch"))))
    }
}

/// For nodes whose disk is memory. Clones are the same home; it outlives its node's crashes.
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
