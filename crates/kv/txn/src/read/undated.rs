//! Transactions without a timestamp, which read the newest version of one key (protocol.md, rules 45 and 63).

use bytes::Bytes;
use env::FastPath;
use keyspace::{Key, TxnId};
use rpc::range::{GetMode, GetRequest, LockSpec};

use crate::state::Core;
use crate::{CatalogTimestamp, Reads, Transaction, TxnClient, TxnError, TxnOptions, TxnResult};

impl TxnClient {
    /// Begins a read-only transaction without a request to the oracle. It can read one key once, without a lock. Any other read
    /// fails with [`TxnError::NeedsTimestamp`], unless [`Reads::disregard_undated_read`] has allowed it.
    ///
    /// `known` was issued at any earlier time, and only selects the catalog. The caller may use the row only if that catalog is
    /// still the latest one after the read. The transaction's id is not unique.
    pub fn begin_undated(&self, known: CatalogTimestamp, options: TxnOptions) -> Transaction {
        assert!(options.as_of.is_none(), "a historical read has its timestamp");
        let options = TxnOptions { read_only: true, ..options };
        let mut core = Core::new(&self.shared, TxnId(known.at.0 + 1), known, options);
        core.is_undated = true;
        Transaction::new(core.into(), None)
    }
}

impl Transaction {
    /// True if the transaction comes from [`TxnClient::begin_undated`].
    pub fn is_undated(&self) -> bool {
        self.core().is_undated
    }
}

impl Reads<'_> {
    /// Lets an undated transaction read another key. The first read must have served only to choose that key, and the caller's
    /// result must be right whatever key it has chosen.
    #[inline]
    pub fn disregard_undated_read(self) {
        if self.core().is_undated {
            self.core().state.lock().has_read_undated = false;
        }
    }
}

impl Core {
    pub fn require_timestamp(&self) -> TxnResult<()> {
        if self.is_undated || self.is_speculative() { Err(TxnError::NeedsTimestamp) } else { Ok(()) }
    }

    pub async fn get_undated(&self, keys: &[Key], lock: Option<LockSpec>) -> TxnResult<Vec<Option<Bytes>>> {
        let key = match (keys, lock) {
            ([], _) => return Ok(Vec::new()),
            ([key], None) => key,
            _ => return Err(TxnError::NeedsTimestamp),
        };
        if self.may_read_locally(None)
            && let Some(value) = self.get_undated_now(key, None)?
        {
            return Ok(vec![value]);
        }
        if std::mem::replace(&mut self.state.lock().has_read_undated, true) {
            return Err(TxnError::NeedsTimestamp);
        }
        Ok(vec![TxnClient::of(self.client.clone()).read_latest(key).await?])
    }

    /// The outer `None` means that the read needs a request.
    pub fn get_undated_now(&self, key: &Key, lock: Option<LockSpec>) -> TxnResult<Option<Option<Bytes>>> {
        let mut state = self.state.lock();
        if state.has_read_undated || lock.is_some() {
            return Err(TxnError::NeedsTimestamp);
        }
        let leader = self.client.router.local_leader(key).filter(|_| self.fast_paths.is_enabled(FastPath::LocalCall));
        let value = leader.and_then(|it| it.get(&GetRequest::new(key.clone(), GetMode::Latest))).map(|it| it.value);
        if value.is_some() {
            state.has_read_undated = true;
            self.fast_paths.count(FastPath::LocalCall);
        }
        Ok(value)
    }
}
