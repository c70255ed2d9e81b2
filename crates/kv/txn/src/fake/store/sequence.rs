//! Sequences in the fake: every allocation is stored, so nothing is reserved ahead.

use keyspace::{Timestamp, TxnId};
use rpc::range::{LockMode, RangeReply, SequenceRequest, SequenceState};

use super::{Outcome, Stop, Store, Version};

impl Store {
    pub fn allocate(&mut self, request: &SequenceRequest) -> Outcome<RangeReply> {
        let SequenceRequest { key, options, count } = request;
        self.settle(key)?;
        if *count > 0 && self.locks.in_the_way(key, TxnId::default(), LockMode::NoKeyUpdate).is_some() {
            return Err(Stop::Wait(self.txn_expiry));
        }
        let stored = self.visible(key, Timestamp::MAX);
        let state = SequenceState::load(stored.as_ref().map(|row| &row.value[..]), options)?;
        let allocation = state.allocate(options, *count);
        if allocation.count > 0 {
            let at = self.oracle.next();
            let value = Some(allocation.state.encode());
            let version = Version { at, start: TxnId::from(at), value, changes_key: false };
            self.versions.entry(key.clone()).or_default().insert(0, version);
        }
        Ok(RangeReply::Allocated(allocation))
    }
}
