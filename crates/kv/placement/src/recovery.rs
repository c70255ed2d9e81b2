//! Repairs the system range's metadata when offline recovery continues from a replica that may have missed entries.
//!
//! The metadata holds the members, and the upper bounds of issued timestamps and ids. A lagging replica has lower
//! bounds and fewer members. The surviving nodes know from their data what is in use, and the bounds are raised above
//! that, so that nothing is issued twice (`recovery`).

use std::time::Duration;

use bytes::Bytes;
use env::Mono;
use keyspace::{NodeId, Timestamp};
use rpc::cluster::{IdKind, NodeInfo};
use rpc::codec::{self, DecodeError};
use rpc::range::RangeDescriptor;

use crate::directory::RANGES;
use crate::jumps::{self, JUMPS};
use crate::local_oracle::BOUND;
use crate::registry::NODES;
use crate::version::VERSION;
use crate::{Ids, Registry};

/// The combined knowledge of the surviving nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survived {
    /// No timestamp up to this one may be issued again.
    pub timestamps: Timestamp,
    /// The cluster version, which never decreases.
    pub version: u32,
    /// The highest id of each kind that is known to be in use, or 0.
    pub ids: Vec<(IdKind, u64)>,
    /// The members, each with its join token.
    pub members: Vec<(u64, NodeInfo)>,
}

/// The ids to skip, because lost nodes may have used ids that no survivor knows.
fn spare_ids(kind: IdKind) -> u64 {
    match kind {
        // Every node knows all node ids.
        IdKind::Node => 0,
        IdKind::Range | IdKind::Replica => 1_000,
        // These ids also occur in data that no report covers: as the ids of indexes, in enum values, and in large
        // objects.
        IdKind::Storage | IdKind::Oid => 1_000_000,
    }
}

/// The metadata entries to write. `metadata` reads the current value of a key.
pub fn catch_up(
    survived: &Survived,
    metadata: impl Fn(&str) -> Option<Bytes>,
) -> Result<Vec<(String, Bytes)>, DecodeError> {
    let stored = |name: &str| metadata(name).map_or(0, |value| number(&value));
    let raised = |name: &str, to: u64| (name.to_owned(), Bytes::copy_from_slice(&stored(name).max(to).to_be_bytes()));
    let mut metadata_entries = vec![raised(BOUND, survived.timestamps.0), raised(VERSION, u64::from(survived.version))];
    let (from_ms, to_ms) = (Timestamp(stored(BOUND)).unix_ms() + 1, survived.timestamps.unix_ms());
    metadata_entries.push((JUMPS.to_owned(), jumps::encode_with(jumps::decode(metadata(JUMPS))?, from_ms, to_ms)));
    for (kind, highest) in &survived.ids {
        let name = Ids::metadata(*kind);
        metadata_entries.push(raised(name, stored(name).max(highest + 1) + spare_ids(*kind)));
    }
    let mut registry = Registry::load(metadata(NODES), Duration::ZERO, Mono::default())?;
    for (token, info) in &survived.members {
        registry.admit(*token, info.clone());
    }
    metadata_entries.push((NODES.to_owned(), registry.encode(survived.version)));
    Ok(metadata_entries)
}

/// The oracle's bound and the range descriptors, from the metadata of a replica of the system range.
pub fn known(metadata_entries: &[(Bytes, Bytes)]) -> Result<(Timestamp, Vec<RangeDescriptor>), DecodeError> {
    let bound = metadata_entries.iter().find(|(name, _)| name == BOUND).map_or(0, |(_, value)| number(value));
    let is_range = |name: &Bytes, value: &Bytes| name.starts_with(RANGES.as_bytes()) && !value.is_empty();
    let ranges = metadata_entries.iter().filter(|(name, value)| is_range(name, value));
    let ranges =
        ranges.map(|(_, value)| codec::decode_record(value.clone())).collect::<Result<Vec<RangeDescriptor>, _>>()?;
    Ok((Timestamp(bound), ranges))
}

fn number(value: &Bytes) -> u64 {
    value[..].try_into().map_or(0, u64::from_be_bytes)
}

/// The error message for an excluded node that returns.
pub fn refusal(node: NodeId) -> String {
    format!(
        "{node} was given up for lost and the cluster recovered without it; \
         with an empty directory it joins as a new node"
    )
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn info(node: u64) -> NodeInfo {
        NodeInfo {
            node: NodeId(node),
            rpc_address: format!("host{node}:1"),
            sql_address: String::new(),
            http_address: String::new(),
            silent_ms: 0,
            live: false,
        }
    }

    #[test]
    fn bounds_only_rise_and_members_are_only_added() {
        let big_endian = |value: u64| Bytes::copy_from_slice(&value.to_be_bytes());
        let mut registry = Registry::load(None, Duration::ZERO, Mono::default()).unwrap();
        registry.admit(11, info(1));
        let before: BTreeMap<&str, Bytes> = BTreeMap::from([
            (BOUND, big_endian(500)),
            (Ids::metadata(IdKind::Range), big_endian(9_000)),
            (Ids::metadata(IdKind::Oid), big_endian(20_000)),
            (NODES, registry.encode(0)),
        ]);
        let survived = Survived {
            timestamps: Timestamp(900),
            version: 2,
            ids: vec![(IdKind::Range, 70), (IdKind::Storage, 1_200), (IdKind::Node, 3), (IdKind::Oid, 0)],
            members: vec![(99, info(1)), (22, info(2))],
        };
        let after: BTreeMap<String, Bytes> =
            catch_up(&survived, |name| before.get(name).cloned()).unwrap().into_iter().collect();
        let now = |name: &str| number(&after[name]);
        assert_eq!((now(BOUND), now(VERSION)), (900, 2));
        assert_eq!(now(Ids::metadata(IdKind::Range)), 10_000, "the lost entries may have raised the stored bound");
        assert_eq!(now(Ids::metadata(IdKind::Oid)), 1_020_000);
        assert_eq!((now(Ids::metadata(IdKind::Storage)), now(Ids::metadata(IdKind::Node))), (1_001_201, 4));
        let registry = Registry::load(Some(after[NODES].clone()), Duration::ZERO, Mono::default()).unwrap();
        assert_eq!((registry.with_token(11), registry.with_token(22)), (Some(NodeId(1)), Some(NodeId(2))));
    }
}
