//! Range-local metadata keys: unversioned values that are changed through the range's log. They hold the oracle's
//! bound, the node registry and the id counters.
//!
//! A change names the term in which it was decided, so a deposed leader changes nothing. A leader can use them before
//! it serves the range, because the oracle must be able to start without a timestamp.

use bytes::Bytes;
use keyspace::{Key, RangeId, SYSTEM_RANGE, Timestamp, TxnId};
use rpc::{KvError, KvResult};
use tokio::sync::{oneshot, watch};

use super::Store;
use crate::evaluate::engine_error;
use crate::format::command::{Body, MetadataChange};
use crate::format::state;
use crate::input::Input;
use crate::proposal::{Completion, Held, Proposal};
use crate::shared::stopping;

/// The current state of a key at its leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyView {
    /// The newest version, deletions included.
    pub newest: Timestamp,
    pub writer: TxnId,
    /// The transaction that has an in-flight write or an intent on the key.
    pub pending: Option<TxnId>,
}

impl Store {
    /// The term in which this node leads the system range and has applied an entry of its own.
    pub fn system_term(&self) -> watch::Receiver<Option<u64>> {
        self.shared.system_term.subscribe()
    }

    /// The applied value of a metadata key. At a leader it includes every acknowledged change.
    pub fn metadata(&self, range: RangeId, name: &[u8]) -> KvResult<Option<Bytes>> {
        state::metadata(&*self.shared.engine, range, name).map_err(engine_error)
    }

    /// The metadata entries of a range whose names begin with `prefix`, in order.
    pub fn metadata_entries(&self, range: RangeId, prefix: &[u8]) -> KvResult<Vec<(Bytes, Bytes)>> {
        let snapshot = self.shared.engine.snapshot();
        let all = state::metadata_entries(&*snapshot, range).map_err(engine_error)?;
        Ok(all.into_iter().filter(|(name, _)| name.starts_with(prefix)).collect())
    }

    /// The integer that [`Store::raise_metadata`] has stored, or 0.
    pub fn metadata_integer(&self, range: RangeId, name: &[u8]) -> KvResult<u64> {
        let value = self.metadata(range, name)?;
        Ok(value.and_then(|value| value[..].try_into().ok()).map_or(0, u64::from_be_bytes))
    }

    /// Returns when the change is committed and applied.
    pub async fn put_metadata(&self, range: RangeId, term: u64, name: Bytes, value: Bytes) -> KvResult<()> {
        self.change_metadata(range, term, name, MetadataChange::Put(value)).await
    }

    /// Raises an integer to at least `value`, so that a late entry is harmless.
    pub async fn raise_metadata(&self, range: RangeId, term: u64, name: Bytes, value: u64) -> KvResult<()> {
        self.change_metadata(range, term, name, MetadataChange::Maximum(value)).await
    }

    async fn change_metadata(&self, range: RangeId, term: u64, name: Bytes, change: MetadataChange) -> KvResult<()> {
        let replica = self.shared.replica(range).ok_or(KvError::RangeNotFound { range })?;
        if replica.leadership.view().leading_term() != Some(term) {
            return Err(replica.not_leader());
        }
        let epoch = replica.descriptor().epoch;
        let encoded = Body::Metadata { name, change }.encode(term, epoch);
        let (reply, applied) = oneshot::channel();
        let completion = Completion { held: Held::default(), reply };
        self.shared.send(Input::propose(Proposal { range, term, epoch, encoded, completion }))?;
        applied.await.unwrap_or_else(|_| Err(stopping()))
    }

    /// Inspects a key of the system range, which this node must lead. With `read_to` it first pins a read in the
    /// timestamp cache (rule 12), so that only a write that shows as pending can still commit at or below that timestamp.
    pub fn system_key(&self, key: &Key, read_to: Option<Timestamp>) -> KvResult<KeyView> {
        let replica = self.shared.replica(SYSTEM_RANGE).ok_or(KvError::RangeNotFound { range: SYSTEM_RANGE })?;
        if !replica.leadership.view().leads {
            return Err(replica.not_leader());
        }
        if let Some(at) = read_to {
            replica.cache.pin(key, at);
        }
        let env = &self.shared.env;
        let in_flight_write =
            replica.in_flight.below(key, Timestamp::MAX, None, || env.now()).map(|waiting| waiting.writer);
        let pending = in_flight_write.or_else(|| replica.intents.get(key).map(|intent| intent.txn));
        let head = mvcc::newest(&self.shared.reader.latest(), key).map_err(engine_error)?;
        Ok(KeyView {
            newest: head.map_or(Timestamp::ZERO, |head| head.at),
            writer: head.map_or(TxnId::default(), |head| head.writer),
            pending,
        })
    }
}
