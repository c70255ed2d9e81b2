//! The peers and the cluster version in a node's own store, which it reads before it can reach the cluster.

use std::sync::Arc;

use env::Env;
use keyspace::cluster_version::FLOOR;
use placement::Peers;
use rpc::cluster::NodeInfo;
use rpc::codec;
use storage::{Batch, Durability, Engine, Family};

/// The key of the other nodes' addresses, by which a restarted node finds them.
pub const PEERS_KEY: &[u8] = b"n/neighbours";

/// The key of the cluster version. A build that does not support that version must not touch the store.
const VERSION: &[u8] = b"n/version";

/// The stored addresses of the other nodes.
pub fn load_peers(engine: &dyn Engine) -> storage::Result<Vec<NodeInfo>> {
    match engine.get(Family::Local, PEERS_KEY)? {
        Some(record) => {
            codec::decode_record(record).map_err(|error| storage::Error::Corrupt(format!("the list of nodes: {error}")))
        }
        None => Ok(Vec::new()),
    }
}

/// The stored cluster version, or 0.
pub fn load_version(engine: &dyn Engine) -> storage::Result<u32> {
    match engine.get(Family::Local, VERSION)? {
        Some(stored) => match stored[..].try_into() {
            Ok(bytes) => Ok(u32::from_be_bytes(bytes)),
            Err(_) => Err(storage::Error::Corrupt("the version of the cluster".to_owned())),
        },
        None => Ok(0),
    }
}

/// The cluster version at which a store that has recorded `stored` works once it is converted.
pub fn converted_version(stored: u32) -> u32 {
    stored.max(FLOOR)
}

/// Stores the cluster version durably.
pub async fn keep_version(env: &Env, engine: Arc<dyn Engine>, version: u32) -> storage::Result<()> {
    let mut batch = Batch::new();
    batch.put(Family::Local, VERSION, version.to_be_bytes().to_vec());
    write_durably(env, engine, batch).await
}

/// Stores the addresses of the peers durably.
pub async fn keep_peers(env: &Env, engine: Arc<dyn Engine>, peers: &Peers) -> storage::Result<()> {
    let mut batch = Batch::new();
    batch.put(Family::Local, PEERS_KEY, codec::encode_record(&peers.list(), load_version(&*engine)?));
    write_durably(env, engine, batch).await
}

pub async fn write_durably(env: &Env, engine: Arc<dyn Engine>, batch: Batch) -> storage::Result<()> {
    env.blocking(move || engine.write(&batch, Durability::Logged).and_then(|()| engine.sync())).await
}
