//! The encoding of a lock table for the next leader. Waiters are not included, since they retry there.

use bytes::Bytes;
use keyspace::{Key, NodeId, TxnId};
use rpc::codec::{DecodeError, decode_record, encode_record};
use rpc::range::{LockMode, LockTableId};

use super::{InsertIntention, LockTable, Locks, Outcome};

/// One lock: its holder, the holder's node, and the mode.
pub(super) type Held = (TxnId, (NodeId, LockMode));

type Holders = Vec<(Key, Vec<Held>)>;

/// The header of a part: the table's id and its count of parts.
type Part = ((LockTableId, u64), Holders);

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
        let head = (state.id, parts.len() as u64);
        parts.into_iter().map(|holders| encode_record(&(head, holders), cluster_version)).collect()
    }

    /// Continues the table under its old id, so that its locks count as held continuously.
    ///
    /// Returns false and adopts nothing if a part is missing. A missing lock could pass to another transaction and
    /// back, and would then look continuously held.
    pub fn adopt(&self, parts: Vec<Bytes>) -> Result<bool, DecodeError> {
        let parts: Vec<Part> = parts.into_iter().map(decode_record).collect::<Result<_, _>>()?;
        let Some(&((id, count), _)) = parts.first() else { return Ok(false) };
        if parts.len() as u64 != count {
            return Ok(false);
        }
        let mut state = self.state.lock();
        let mut table = LockTable::default();
        for (key, held) in parts.into_iter().flat_map(|(_, holders)| holders) {
            for (txn, (node, mode)) in held {
                if state.is_over(txn, node) {
                    continue;
                }
                if let Some(intention) = InsertIntention::transferred_as(&key, txn, node, mode) {
                    table.intentions.add(intention);
                } else {
                    let _granted = table.acquire(txn, node, &key, mode, None);
                }
            }
        }
        // Requests that arrived before the adoption retry.
        let waits = state.table.clear();
        (state.id, state.table) = (id, table);
        state.charge();
        drop(state);
        for wait in waits {
            self.deadlocks.end(wait, Outcome::Gone);
        }
        Ok(true)
    }
}
