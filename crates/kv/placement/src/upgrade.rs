//! Converts the system range's metadata of a cluster below the floor.
//!
//! A node with such data talks only to builds of the same floor (`node::upgrade`), so a leader that gets here has a quorum
//! of them. It therefore does not wait for the other members, or for an operator's hold.

use keyspace::cluster_version::FLOOR;
use rpc::cluster::Protection;
use rpc::retention::Hold;
use rpc::{KvError, KvResult, codec};

use crate::SystemRange;
use crate::protections::HOLDS;
use crate::registry::NODES;
use crate::version::VERSION;

/// The metadata key of the protections without scopes. It is obsolete once [`HOLDS`] exists.
const PROTECTIONS: &str = "protections";

/// Runs before a leader reads anything else. Each step is one entry, and a later leader continues after an interruption.
pub async fn to_floor(range: &dyn SystemRange, term: u64) -> KvResult<()> {
    let (version, is_new) = (range.number(VERSION)?, range.metadata(NODES)?.is_none());
    if version < u64::from(FLOOR) && !(version == 0 && is_new) {
        range.raise(term, VERSION, u64::from(FLOOR)).await?;
        tracing::info!(from = version, to = FLOOR, "converted the cluster to a newer version");
    }
    // Release 0.1.0 has left these behind at version 8 too, until a protection changed.
    if range.metadata(HOLDS)?.is_none()
        && let Some(record) = range.metadata(PROTECTIONS)?
    {
        let protections: Vec<Protection> = codec::decode_record(record)
            .map_err(|error| KvError::Corrupt { what: format!("the protected timestamps: {error}") })?;
        let holds: Vec<Hold> = protections.into_iter().map(Hold::from).collect();
        range.put(term, HOLDS.into(), codec::encode_record(&holds, FLOOR)).await?;
    }
    Ok(())
}
