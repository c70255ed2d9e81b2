//! Opens the store of a process, and encrypts it if the node has a key.

use std::sync::Arc;

use env::Env;
use storage::{Engine, Identity, MemoryDisk, MemoryEngine, RocksEngine, RocksOptions, StoreDirectory, StoreKeys};

use crate::{Disk, Home, MemoryHome, NodeError, RocksHome};

pub(super) async fn open_store(
    disk: Disk,
    keys: Option<StoreKeys>,
    cache_bytes: usize,
    env: &Env,
) -> Result<(Arc<dyn Engine>, Arc<dyn Home>), NodeError> {
    let Disk::Folder(path) = disk else {
        return Ok((Arc::new(MemoryEngine::open(&MemoryDisk::new())), Arc::new(MemoryHome::default())));
    };
    let token = env.random_u64().max(1);
    let has_block_cache = env.knobs().caches.has(env::Caching::BlockCache);
    let opening = env.blocking(move || {
        let mut directory = StoreDirectory::open(&path)?;
        if directory.identity().is_none() {
            // Written before any data, because data without an identity is refused, and a crash may come at any time.
            directory.set_identity(Identity { token, member: None })?;
        }
        if let Some(keys) = &keys {
            if !directory.is_encrypted() && directory.identity().is_some_and(|identity| identity.member.is_some()) {
                // Only a store of the current format is encrypted, and a damaged one must stay as it is.
                RocksEngine::open(directory, &RocksOptions::default())?;
                directory = StoreDirectory::open(&path)?;
            }
            directory.unlock(keys)?;
            tracing::info!(key = %keys.id(), "opening the store with its encryption key");
        }
        // RocksDB needs a block cache even if the data cache is off.
        let [least, options] = [0, cache_bytes].map(|bytes| RocksOptions::with_cache(bytes.max(4 << 20)));
        let cache_bytes = if has_block_cache { options.cache_bytes } else { least.cache_bytes };
        RocksEngine::open(directory, &RocksOptions { cache_bytes, ..options })
    });
    let engine = opening.await?;
    Ok((Arc::new(engine.clone()), Arc::new(RocksHome(engine))))
}
