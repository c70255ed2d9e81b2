//! Opens the store of a process, and encrypts it if the node has a key.

use std::sync::Arc;

use env::Env;
use keyspace::cluster_version::V8;
use storage::{Engine, Identity, MemoryDisk, MemoryEngine, RocksEngine, RocksOptions, StoreDirectory, StoreKeys};

use crate::heartbeat::load_version;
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
                check_upgrade_is_finished(directory)?;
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

/// The previous release cannot open an encrypted store. Opening it first also keeps a damaged one from being converted.
fn check_upgrade_is_finished(directory: StoreDirectory) -> storage::Result<()> {
    let path = directory.path().display().to_string();
    match load_version(&RocksEngine::open(directory, &RocksOptions::default())?)? {
        version @ 1..V8 => Err(storage::Error::Unusable(format!(
            "{path} cannot be encrypted at cluster version {version}: start without a key, and finish the upgrade first"
        ))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use storage::{Batch, Durability, Family, Member};

    use super::*;

    #[tokio::test]
    async fn a_store_is_encrypted_only_after_the_upgrade() {
        let (folder, env) = (tempfile::tempdir().unwrap(), Env::os());
        let open = |keys: Option<StoreKeys>| open_store(Disk::Folder(folder.path().to_owned()), keys, 0, &env);
        for version in [V8 - 1, V8] {
            let ((engine, home), mut batch) = (open(None).await.unwrap(), Batch::new());
            let member = Some(Member { cluster: 1, node: 1 });
            home.set_identity(Identity { member, ..home.identity().unwrap() }).unwrap();
            batch.put(Family::Local, b"n/version".as_slice(), version.to_be_bytes().to_vec());
            engine.write(&batch, Durability::Logged).unwrap();
            drop((engine, home));
            assert_eq!(open("a".repeat(64).parse().ok()).await.is_ok(), version == V8);
        }
        assert!(open(None).await.is_err());
    }
}
