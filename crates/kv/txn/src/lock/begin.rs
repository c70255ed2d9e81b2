//! Begins a transaction block and locks its first row with one request. The row's leader fetches the timestamp.

use std::time::Duration;

use env::{BoxFuture, FastPath};
use keyspace::{Key, Span};
use rpc::range::{GetMode, GetRequest, LockMode, RangeBody, RangeReply};

use crate::error::unexpected;
use crate::state::Reread;
use crate::{Isolation, Transaction, TxnClient, TxnOptions, TxnResult, UnusedTimestamp};

/// After this time a waiter may have asked this node about the transaction, before it was known here, and released the lock.
const TRUSTED_DELAY_MAX: Duration = Duration::from_millis(200);

impl TxnClient {
    /// Like [`TxnClient::begin_block`], for a block whose first statement is expected to lock `key`. That lock request then
    /// finds its response here. It requires [`TxnClient::may_begin_elsewhere`].
    pub fn begin_with_lock(
        &self,
        key: Key,
        mode: LockMode,
        options: TxnOptions,
    ) -> BoxFuture<'_, TxnResult<Transaction>> {
        Box::pin(async move {
            let shared = &self.shared;
            let slot = match options.isolation {
                _ if options.read_only || options.as_of.is_some() => return self.begin_block(options).await,
                Isolation::RepeatableRead => return self.begin_block(options).await,
                Isolation::Serializable => Some(shared.load_control.admit().await),
                Isolation::ReadCommitted => None,
            };
            let (_protection, sent) = (shared.router.readers.protect_future(), shared.env.now());
            let txn = match self.local_timestamp() {
                Some(timestamp) => self.begin_at(timestamp, options)?,
                None => {
                    let get = GetRequest::new(key.clone(), GetMode::Fresh { lock: Some(mode) });
                    let (timestamp, read) = match self.ask(&key, RangeBody::Get(get)).await? {
                        RangeReply::FreshLock { timestamp, read } => (timestamp.into(), read),
                        other => return Err(unexpected(&other)),
                    };
                    shared.metrics.timestamps.inc();
                    options.fast_paths.count(FastPath::BeginWithLock);
                    let txn = self.begin_at(UnusedTimestamp::issued(timestamp), options)?;
                    let mut state = txn.core().state.lock();
                    state.locks.ask(Span::point(key.clone()));
                    txn.core().may_lock(&mut state);
                    let read = read.filter(|_| shared.env.now().since(sent) < TRUSTED_DELAY_MAX);
                    state.locker.reread = read.map(|reply| Box::new(Reread { timestamp, key, mode, reply: *reply }));
                    drop(state);
                    txn
                }
            };
            txn.core().state.lock().slot = slot;
            Ok(txn)
        })
    }
}
