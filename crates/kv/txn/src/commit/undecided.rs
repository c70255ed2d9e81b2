//! Finishes a commit over several ranges in the background, whether or not its outcome is known.

use std::sync::Arc;

use env::probe;
use keyspace::{Key, Timestamp};
use rpc::KvError;
use rpc::range::{RecordOp, TxnState};

use crate::resolve;
use crate::resolve::{Written, record};
use crate::state::Core;

/// The state that is needed to finish or clean up a commit that was left undecided.
#[derive(Clone, Debug)]
pub(super) struct Undecided {
    pub anchor: Key,
    /// The keys of every batch that was sent or is about to be. Batches are the same in each attempt.
    pub written: Vec<Written>,
    /// True if the record was staged or asked to commit, so that the transaction may be committed.
    pub may_be_committed: bool,
}

impl Undecided {
    /// Aborts the transaction unless it is committed, and resolves its intents.
    pub fn decide_in_background(self, core: &Arc<Core>) {
        probe!("outcome_decided_in_the_background");
        let (client, txn) = (core.client.clone(), core.id);
        core.client.env.spawn("decide a transaction", async move {
            let outcome = match record(&client, txn, &self.anchor, RecordOp::Abort).await {
                Ok(TxnState::Committed { at }) | Err(KvError::TxnCommitted { at }) => Some(at),
                Ok(TxnState::Aborted) | Err(KvError::TxnAborted) => None,
                // Readers that meet the intents will query the record again.
                Ok(_) | Err(_) => return,
            };
            resolve::finish(&client, txn, &self.anchor, self.written, outcome).await;
        });
    }

    pub fn resolve_in_background(self, core: &Arc<Core>, commit_at: Option<Timestamp>) {
        let (client, txn) = (core.client.clone(), core.id);
        core.client.env.spawn("resolve intents", async move {
            resolve::finish(&client, txn, &self.anchor, self.written, commit_at).await;
        });
    }
}
