//! The fake's oracle, which issues consecutive timestamps and knows the catalog version at each.

use std::collections::BTreeMap;
use std::time::Duration;

use env::sync::Mutex;
use env::{BoxFuture, Env, Mono};
use keyspace::{Timestamp, TxnId};
use rpc::cluster::IdKind;

use crate::{CatalogTimestamp, IDS_PER_REQUEST_MAX, Oracle, TxnError, TxnResult};

/// How long an announced catalog change may take to stage, before timestamps are settled again.
const ANNOUNCEMENT: Duration = Duration::from_millis(500);

pub struct FakeOracle {
    env: Env,
    state: Mutex<Numbers>,
}

struct Numbers {
    last: u64,
    catalog: Timestamp,
    announced: BTreeMap<TxnId, Mono>,
    ids: BTreeMap<u8, u64>,
    is_down: bool,
}

impl FakeOracle {
    pub(super) fn new(env: Env) -> FakeOracle {
        let numbers = Numbers {
            last: 0,
            catalog: Timestamp::ZERO,
            announced: BTreeMap::new(),
            ids: BTreeMap::new(),
            is_down: false,
        };
        FakeOracle { env, state: Mutex::new(numbers) }
    }

    /// Sets whether requests to the oracle fail.
    pub fn set_down(&self, is_down: bool) {
        self.state.lock().is_down = is_down;
    }

    /// The last timestamp issued.
    pub fn last(&self) -> Timestamp {
        Timestamp(self.state.lock().last)
    }

    /// A timestamp for a write by a range itself.
    pub(super) fn next(&self) -> Timestamp {
        let last = &mut self.state.lock().last;
        *last += 1;
        Timestamp(*last)
    }

    /// Advances the clock, so that the next timestamp is above `at`.
    pub fn advance_to(&self, at: Timestamp) {
        let last = &mut self.state.lock().last;
        *last = at.0.max(*last);
    }

    /// Records a transaction's decision. If it was an announced catalog change, that is settled now.
    pub(super) fn decided(&self, txn: TxnId, commit_at: Option<Timestamp>) {
        let mut state = self.state.lock();
        if state.announced.remove(&txn).is_some() {
            state.catalog = state.catalog.max(commit_at.unwrap_or_default());
        }
    }

    /// Records that an announced change has written intents. Timestamps stay unsettled until it is decided.
    pub(super) fn staged(&self, txn: TxnId) {
        if let Some(until) = self.state.lock().announced.get_mut(&txn) {
            *until = Mono(u64::MAX);
        }
    }
}

impl Oracle for FakeOracle {
    fn fresh(&self) -> BoxFuture<'_, TxnResult<CatalogTimestamp>> {
        Box::pin(async {
            let now = self.env.now();
            let mut state = self.state.lock();
            if state.is_down {
                let why = "no answer from the timestamp oracle".to_owned();
                return Err(TxnError::Unavailable { why, range: None });
            }
            state.last += 1;
            state.announced.retain(|_, until| *until > now);
            Ok(CatalogTimestamp {
                at: Timestamp(state.last),
                catalog: state.catalog,
                unsettled: !state.announced.is_empty(),
            })
        })
    }

    fn announce_catalog_change(&self, txn: TxnId) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            let until = self.env.now() + ANNOUNCEMENT;
            self.state.lock().announced.insert(txn, until);
            Ok(())
        })
    }

    fn allocate_ids(&self, kind: IdKind, count: u32) -> BoxFuture<'_, TxnResult<u64>> {
        Box::pin(async move {
            if count > IDS_PER_REQUEST_MAX {
                return Err(TxnError::NotSupported { what: "so many ids at once".into() });
            }
            let mut state = self.state.lock();
            let first = match kind {
                IdKind::Storage => keyspace::FIRST_USER_TABLE.0,
                IdKind::Oid => 16_384,
                // Lower ids are reserved for the initial ranges and replicas.
                IdKind::Node | IdKind::Range | IdKind::Replica => 1000,
            };
            let next = state.ids.entry(kind as u8).or_insert(first);
            let allocated = *next;
            *next += u64::from(count);
            Ok(allocated)
        })
    }
}
