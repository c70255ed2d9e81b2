//! The encoding of a lock table for the next leader. Waiters are not included, since they retry there.

use bytes::Bytes;
use keyspace::{Key, NodeId, TxnId};
use rpc::codec::{DecodeError, decode_record, encode_record};
use rpc::range::{LockMode, LockTableId};

use super::table_ids::{Inherited, TableIds};
use super::{Locks, State, WriteIntention};

/// One lock: its holder, the holder's node, and the mode.
pub(super) type Held = (TxnId, (NodeId, LockMode));

type Holders = Vec<(Key, Vec<Held>)>;

/// The header of a part: the table's id and its count of parts.
type Part = ((LockTableId, u64), Holders);

/// Follows the first part if a merge has left some.
type InheritedIds = Vec<(TxnId, Inherited)>;

/// An upper bound of the size of a lock besides its key.
const HELD_BYTES: usize = 24;

impl Locks {
    /// Encodes the table in one or more parts of about `part_bytes`.
    pub fn encode(&self, part_bytes: usize, cluster_version: u32) -> Vec<Bytes> {
        let state = self.state.lock();
        let (mut parts, mut part, mut bytes) = (Vec::new(), Holders::new(), 0);
        for (key, held) in state.table.holders() {
            if bytes > part_bytes {
                parts.push(std::mem::take(&mut part));
                bytes = 0;
            }
            bytes += key.len() + held.len() * HELD_BYTES;
            part.push((key, held));
        }
        parts.push(part);
        let head = (state.ids.current, parts.len() as u64);
        let mut inherited: InheritedIds = state.ids.inherited.clone().into_iter().collect();
        let encode = |holders: Holders| match std::mem::take(&mut inherited) {
            none if none.is_empty() => encode_record(&(head, holders), cluster_version),
            inherited => encode_record(&((head, holders), inherited), cluster_version),
        };
        parts.into_iter().map(encode).collect()
    }

    /// Continues the table under its old id, so that its locks count as held continuously.
    ///
    /// Returns false and adopts nothing if a part is missing. A missing lock could pass to another transaction and
    /// back, and would then look continuously held.
    pub fn adopt(&self, parts: Vec<Bytes>) -> Result<bool, DecodeError> {
        let parts: Vec<(Part, InheritedIds)> = parts.into_iter().map(decode_part).collect::<Result<_, _>>()?;
        let Some(&(((id, count), _), _)) = parts.first() else { return Ok(false) };
        if parts.len() as u64 != count {
            return Ok(false);
        }
        let mut state = self.state.lock();
        // Requests that arrived before the adoption retry.
        let waits = state.table.clear();
        state.ids = TableIds::new(id);
        for ((_, holders), inherited) in parts {
            state.grant_all(holders);
            state.ids.inherited.extend(inherited);
        }
        state.charge();
        drop(state);
        self.send_away(waits);
        Ok(true)
    }
}

fn decode_part(bytes: Bytes) -> Result<(Part, InheritedIds), DecodeError> {
    match decode_record(bytes.clone()) {
        Err(DecodeError::TrailingBytes { .. }) => decode_record(bytes),
        part => Ok((part?, Vec::new())),
    }
}

impl State {
    /// Enters the locks of another table, except for those of transactions that have ended here.
    pub(super) fn grant_all(&mut self, holders: Holders) {
        for (key, held) in holders {
            for (txn, (node, mode)) in held {
                if self.is_over(txn, node) {
                    continue;
                }
                if let Some(intention) = WriteIntention::transferred_as(&key, txn, node, mode) {
                    self.table.intentions.add(intention);
                } else {
                    let _granted = self.table.acquire(txn, node, &key, mode, None);
                }
            }
        }
    }
}
