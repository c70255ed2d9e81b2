//! The stored jumps of the oracle: the times in which the cluster was off, or over which its clocks have stepped (protocol.md,
//! rule 66). History and protections age only outside them.
//!
//! A cluster that runs raises the oracle's bound every few seconds. So a restart, a suspended machine, a lost quorum and a step
//! of the clocks all look the same: the next bound is far above the last.

use bytes::Bytes;
use rpc::codec::{self, DecodeError};
use rpc::retention::{Jump, Jumps};
use rpc::{KvError, KvResult};

use crate::SystemRange;

/// The metadata key of the jumps. The previous release keeps it without reading it.
pub const JUMPS: &str = "jumps";

/// Older jumps are forgotten, and then count as time in which the cluster ran.
const JUMPS_MAX: usize = 100;

pub fn load(range: &dyn SystemRange) -> KvResult<Jumps> {
    decode(range.metadata(JUMPS)?).map_err(|error| KvError::Corrupt { what: format!("the oracle's jumps: {error}") })
}

pub fn decode(record: Option<Bytes>) -> Result<Jumps, DecodeError> {
    Ok(record.map(codec::decode_record).transpose()?.unwrap_or_default())
}

/// The record of `jumps`, and of the part of the new jump that they do not have yet.
pub fn encode_with(mut jumps: Jumps, from_ms: u64, to_ms: u64) -> Bytes {
    let from_ms = from_ms.max(jumps.end_ms());
    jumps.list.extend((from_ms < to_ms).then_some(Jump { from_ms, to_ms }));
    jumps.list.drain(..jumps.list.len().saturating_sub(JUMPS_MAX));
    codec::encode_record(&jumps, 0)
}
