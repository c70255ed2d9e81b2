//! A table of locks on its way to the next leader. Those who wait are not in it: they ask again there.

use bytes::Bytes;
use keyspace::{Key, NodeId, TxnId};
use rpc::codec::{DecodeError, decode_record, encode_record};
use rpc::range::{LockMode, LockTableId};

use super::{LockTable, Locks, Outcome};

/// One lock: who holds it, from which node, and how.
pub(super) type Held = (TxnId, (NodeId, LockMode));

type Holders = Vec<(Key, Vec<Held>)>;

/// Of which table, which has how many parts.
type Part = ((LockTableId, u64), Holders);

/// What one lock takes beside its key, at most.
const HELD_BYTES: usize = 24;

impl Locks {
    /// In parts of about `part_bytes`; one at least.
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

    /// Continues the table, under its number: whoever has a lock in it has held it all along.
    ///
    /// `false`, and nothing is done, if a part is missing: a lock of that could be taken by somebody else and then again by its
    /// holder, and would look held.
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
                if !state.is_over(txn, node) {
                    let _granted = table.acquire(txn, node, &key, mode, None);
                }
            }
        }
        // Who came too early to find anything here asks again.
        let waits = state.table.clear();
        (state.id, state.table) = (id, table);
        drop(state);
        for wait in waits {
            self.deadlocks.end(wait, Outcome::Gone);
        }
        Ok(true)
    }
}
