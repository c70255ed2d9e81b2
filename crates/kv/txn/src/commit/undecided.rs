//! Finishes a commit over several ranges in the background, whether or not its outcome is known.

use std::sync::Arc;

use env::{hesitate, moment, probe};
use keyspace::{Key, Timestamp, TxnId};
use rpc::range::{RecordOp, TxnState};
use rpc::{KvError, KvResult};

use crate::commit::resolve;
use crate::commit::resolve::{Written, record, record_in_range};
use crate::shared::Client;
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
    /// Commits the record. In a small commit that also resolves the keys of its range, which are then no longer listed (rule 60).
    pub async fn commit_record(
        &mut self,
        client: &Client,
        txn: TxnId,
        (at, attempt): (Timestamp, u32),
        is_acknowledged: bool,
    ) -> KvResult<TxnState> {
        let [Written::Few(written)] = &mut self.written[..] else {
            return record(client, txn, &self.anchor, RecordOp::Commit { at, attempt }).await;
        };
        let (state, range) = record_in_range(client, txn, &self.anchor, |spans| {
            let keys = written.iter().filter(|key| spans.contains(key)).cloned().collect();
            RecordOp::CommitAndResolve { at, attempt, keys, is_acknowledged }
        })
        .await?;
        if matches!(state, TxnState::Committed { .. }) {
            written.retain(|key| !range.contains(key));
        }
        Ok(state)
    }

    /// Finishes a transaction that is implicitly committed, because its record is staged and all listed intents exist.
    pub fn commit_in_background(mut self, core: &Arc<Core>, at: Timestamp, attempt: u32) {
        let (client, txn) = (core.client.clone(), core.id);
        core.client.env.spawn("commit a staged record", async move {
            if env::sabotage("resolve_before_committed") {
                return resolve::finish(&client, txn, &self.anchor, self.written, Some(at)).await;
            }
            hesitate!(&client.env, "hesitated_before_the_record", 0.02);
            match self.commit_record(&client, txn, (at, attempt), true).await {
                Ok(TxnState::Committed { at: written }) if written == at => {
                    moment!(&client.env, "record_committed");
                    resolve::finish(&client, txn, &self.anchor, self.written, Some(at)).await;
                }
                Ok(state) => panic!("{txn} was told committed at {at} and its record is {state:?}"),
                Err(error) => tracing::info!(%txn, %error, "could not commit a staged record; readers will recover it"),
            }
        });
    }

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
