//! # A cluster in one process, for tests
//!
//! Ranges, locks, intents, records and the oracle are plain maps under one mutex. There is no Raft and no disk, but
//! requests get the same responses as in a real cluster. Tests of this crate and of those above it run whole
//! transactions against it:
//!
//! ```
//! # use txn::{TxnOptions, fake};
//! # use keyspace::Key;
//! # tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap().block_on(async {
//! let client = fake::cluster(fake::env(), [Key::from("m")]);        // two ranges
//! let txn = client.begin(TxnOptions::default()).await?;
//! txn.put(Key::from("a"), Some("1".into()), false)?;
//! txn.put(Key::from("z"), Some("2".into()), false)?;
//! txn.commit().await?;                                                // over both
//! # Ok::<_, txn::TxnError>(()) }).unwrap();
//! ```
//!
//! It omits the optimizations: it serves one request at a time, and keeps all versions in memory. It implements the
//! rules that transactions rely on: conflict checks, the timestamp cache, fences, wait-die and FIFO lock queues.
//! [`Fake`] also injects faults: lost or duplicated messages, leader changes, splits and node failures.

mod cache;
mod locks;
mod oracle;
mod service;
mod store;
mod time;

use std::sync::Arc;

use bytes::Bytes;
use env::Env;
use env::sync::Mutex;
use keyspace::{Key, NodeId};
use rpc::range::KeyValue;

use crate::TxnClient;
use crate::scratch::MemoryScratch;

pub use oracle::FakeOracle;
pub use service::{Fake, Fault, Step};
pub use time::{env, env_with};

/// One node whose ranges begin at `split_keys`.
pub fn cluster(env: Env, split_keys: impl IntoIterator<Item = Key>) -> TxnClient {
    Fake::new(env, 1, split_keys).client(NodeId(1))
}

/// Runs push-down programs, as `columnar` does for the real ranges.
pub trait Evaluator: Send + Sync + 'static {
    /// Runs the program over the rows of one range, which are in scan order. `Err` is an encoded evaluation error.
    fn evaluate(&self, program: &Bytes, rows: Vec<KeyValue>) -> Result<Vec<KeyValue>, Bytes>;

    /// Merges the writes that the program of `scan` carries into its stored `rows`.
    fn merge_own_writes(&self, _scan: &rpc::range::ScanOp, _rows: &mut Vec<KeyValue>) {}
}

impl Fake {
    /// The client for the sessions on `node`.
    pub fn client(self: &Arc<Self>, node: NodeId) -> TxnClient {
        let client = TxnClient::new(self.env(), node, self.network(node), self.oracle(), self.directory());
        client.with_scratch(Arc::new(MemoryScratch::default()))
    }
}

type Shared<T> = Arc<Mutex<T>>;
