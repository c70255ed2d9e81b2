//! A sequence's value: one key under the sequence's storage id, advanced outside transactions.
//!
//! A sequence without a stored value is at its start. The stored value may be ahead of the values handed out
//! (protocol.md, rule 37), so the exact state has to be requested from the leader of the key's range.

use std::convert::Infallible;

use catalog::SequenceDescriptor;
use keyspace::encoding::put_uint;
use keyspace::{IndexId, Key, TableId};
use txn::{SequenceOptions, SequenceRequest, SequenceState, TxnClient, TxnResult};

/// The key of the sequence's value.
pub fn value_key(storage: TableId) -> Key {
    let Ok(key) = Key::build::<Infallible>(|key| {
        put_uint(key, storage.0);
        put_uint(key, IndexId::PRIMARY.0);
        put_uint(key, 0);
        Ok(())
    });
    key
}

/// The part of the descriptor that decides which values the sequence has.
pub fn options(sequence: &SequenceDescriptor) -> SequenceOptions {
    let SequenceDescriptor { start, increment, min, max, cycle, .. } = *sequence;
    SequenceOptions { start, increment, min, max, cycle }
}

/// A request for up to `count` values.
pub fn request(sequence: &SequenceDescriptor, count: u64) -> SequenceRequest {
    SequenceRequest { key: value_key(sequence.storage), options: options(sequence), count }
}

/// The state at this moment. It comes from the range's leader, because the stored state is ahead of it.
pub async fn current_state(sequence: &SequenceDescriptor, client: &TxnClient) -> TxnResult<SequenceState> {
    Ok(client.allocate(request(sequence, 0)).await?.state)
}
