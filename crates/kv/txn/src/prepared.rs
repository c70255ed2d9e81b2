//! Finding and deciding prepared transactions (docs/internals/decisions/0083-prepared-transactions.md).
//!
//! | state | row under its name | record | row under its id |
//! | --- | --- | --- | --- |
//! | being prepared | yes | missing or Pending | |
//! | failed to prepare | yes | Aborted | |
//! | prepared | yes | Prepared | |
//! | decided | | Prepared, and then Committed or Aborted | yes, until all intents and locks are gone |
//!
//! The decision is an ordinary transaction, which moves the row from the name to the id. So it happens once, and its timestamp,
//! which becomes the commit timestamp, is above every read that has found no decision.

use std::time::Duration;

use bytes::Bytes;
use env::{BoxFuture, hesitate};
use futures::future::join_all;
use keyspace::{Key, Span, Timestamp, TxnId, catalog_version_key};
use rpc::prepared::{KeySpan, PreparedTxn, decision_key, decisions_span, name_key, names_span};
use rpc::range::{LockMode, LockSpec, LockWait, RangeBody, RecordOp, ResolveKeys, ResolveRequest, TxnState};
use tokio::sync::oneshot;

use crate::commit::resolve::record;
use crate::state::lock_set::hull;
use crate::{Isolation, Transaction, TxnClient, TxnError, TxnOptions, TxnResult};

/// The most attempts to change a row. An attempt fails only if another transaction writes the same name, or a leader is
/// lost.
const ATTEMPTS_MAX: u32 = 100;

/// The arguments of [`Transaction::prepare`].
pub struct Preparation {
    /// The name, and the fields of the SQL layer.
    pub row: PreparedTxn,
    /// Locks to keep besides those of the transaction.
    pub locks: Vec<(Span, LockMode)>,
    /// The limit for the cluster. Transactions that are prepared at the same instant do not count each other.
    pub count_max: usize,
}

#[derive(Debug)]
pub enum NotPrepared {
    NameInUse,
    TooMany,
    Failed(TxnError),
}

impl From<TxnError> for NotPrepared {
    fn from(error: TxnError) -> NotPrepared {
        NotPrepared::Failed(error)
    }
}

impl TxnClient {
    /// The transactions that are prepared and undecided, oldest first.
    pub fn list_prepared(&self) -> BoxFuture<'_, TxnResult<Vec<PreparedTxn>>> {
        Box::pin(async move {
            let rows = self.prepared_rows(names_span(), None).await?;
            let states = join_all(rows.iter().map(|(row, _)| self.state_of(row.id())).collect::<Vec<_>>()).await;
            let mut prepared = Vec::new();
            for ((row, _), state) in rows.into_iter().zip(states) {
                prepared.extend((state? == TxnState::Prepared).then_some(row));
            }
            prepared.sort_unstable_by_key(|row| (row.prepared_at, row.txn));
            Ok(prepared)
        })
    }

    pub fn find_prepared<'a>(&'a self, name: &'a str) -> BoxFuture<'a, TxnResult<Option<PreparedTxn>>> {
        Box::pin(async move {
            let Some(row) = self.read_one(self.timestamp().await?.at, &name_key(name)).await? else { return Ok(None) };
            let row = PreparedTxn::from_row(&row)?;
            Ok((self.state_of(row.id()).await? == TxnState::Prepared).then_some(row))
        })
    }

    /// The transactions that were prepared or being prepared at `at`.
    pub fn prepared_at(&self, at: Timestamp) -> BoxFuture<'_, TxnResult<Vec<TxnId>>> {
        Box::pin(async move {
            Ok(self.prepared_rows(names_span(), Some(at)).await?.iter().map(|(row, _)| row.id()).collect())
        })
    }

    /// Commits or aborts a transaction that was found to be prepared. Returns the timestamp of the decision, or `None` if it had
    /// been decided already.
    pub fn decide_prepared<'a>(
        &'a self,
        row: &'a PreparedTxn,
        commits: bool,
    ) -> BoxFuture<'a, TxnResult<Option<Timestamp>>> {
        Box::pin(async move {
            let decided = PreparedTxn { is_committed: commits, ..row.clone() };
            let decide = |txn: &Transaction, found: Option<Bytes>| -> TxnResult<bool> {
                let found = found.as_deref().map(PreparedTxn::from_row).transpose()?;
                if found.is_none_or(|found| found.txn != row.txn) && !env::sabotage("decide_prepared_again") {
                    return Ok(false);
                }
                txn.writes().put(name_key(&row.name), None, true)?;
                txn.writes().put(decision_key(row.id()), Some(decided.to_row()), false)?;
                if commits {
                    txn.reserve_positions(row.positions as usize);
                }
                if commits && row.changes_catalog {
                    txn.mark_catalog_change(catalog_version_key());
                }
                Ok(true)
            };
            let Some(at) = self.change_row(name_key(&row.name), &decide).await? else { return Ok(None) };
            let (client, env, (resolved, is_resolved)) = (self.clone(), &self.shared.env, oneshot::channel());
            env.spawn("finish a prepared transaction", async move {
                hesitate!(&client.shared.env, "hesitated_before_the_record", 0.1);
                if let Err(error) = client.finish_prepared(&decided, at, Some(resolved)).await {
                    tracing::debug!(txn = %decided.id(), %error, "a prepared transaction will be finished later");
                }
            });
            // A NOWAIT request that follows should find the rows unlocked.
            let _resolved_or_slow = env.timeout(env.knobs().rpc_timeout, is_resolved).await;
            Ok(Some(at))
        })
    }

    /// Finishes the work of gateways that died while they prepared or decided a transaction. Call it periodically on one node.
    pub fn sweep_prepared(&self) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            let mut result = Ok(());
            for (row, at) in self.prepared_rows(decisions_span(), None).await? {
                result = self.finish_prepared(&row, at, None).await.and(result);
            }
            for (row, _) in self.prepared_rows(names_span(), None).await? {
                self.discard_if_failed(&row).await?;
            }
            result
        })
    }

    pub(crate) async fn register_prepared(
        &self,
        row: &PreparedTxn,
        count_max: usize,
    ) -> Result<Timestamp, NotPrepared> {
        let others = self.prepared_rows(names_span(), None).await?;
        let mut count = others.len();
        for (other, _) in &others {
            let has_name = other.name == row.name;
            if (has_name || count >= count_max) && self.discard_if_failed(other).await.map_err(not_in_doubt)? {
                count -= 1;
            } else if has_name {
                return Err(NotPrepared::NameInUse);
            }
        }
        if count >= count_max {
            return Err(NotPrepared::TooMany);
        }
        let insert = |txn: &Transaction, found: Option<Bytes>| match found {
            Some(_) => Ok(false),
            None => txn.writes().put(name_key(&row.name), Some(row.to_row()), false).map(|()| true),
        };
        self.change_row(name_key(&row.name), &insert).await.map_err(not_in_doubt)?.ok_or(NotPrepared::NameInUse)
    }

    /// Returns true if the transaction was aborted, and its name is free now.
    async fn discard_if_failed(&self, row: &PreparedTxn) -> TxnResult<bool> {
        let has_failed = self.state_of(row.id()).await? == TxnState::Aborted;
        if has_failed {
            self.decide_prepared(row, false).await?;
        }
        Ok(has_failed)
    }

    /// Resolves the intents and locks of a transaction that was decided at `at`, drops `resolved`, and deletes the decision.
    async fn finish_prepared(
        &self,
        row: &PreparedTxn,
        at: Timestamp,
        resolved: Option<oneshot::Sender<()>>,
    ) -> TxnResult<()> {
        let (client, txn, anchor, commit_at) =
            (&self.shared, row.id(), decision_key(row.id()), row.is_committed.then_some(at));
        let resolve = |spans: &[Span]| {
            RangeBody::Resolve(ResolveRequest { txn, commit_at, keys: ResolveKeys::Within(hull(spans)) })
        };
        let extents: Vec<Span> = row.extents.iter().map(KeySpan::to_span).collect();
        if !extents.is_empty() {
            for (_, response) in client.router.scatter(extents, resolve).await {
                response?;
            }
        }
        drop(resolved);
        record(client, txn, &anchor, RecordOp::Conclude { commit_at }).await?;
        let delete = |txn: &Transaction, found: Option<Bytes>| {
            txn.writes().put(anchor.clone(), None, true).map(|()| found.is_some())
        };
        self.change_row(anchor.clone(), &delete).await.map(drop)
    }

    /// The query also lets the record expire if its gateway has died before it was prepared.
    async fn state_of(&self, txn: TxnId) -> TxnResult<TxnState> {
        Ok(record(&self.shared, txn, &decision_key(txn), RecordOp::Query { wait: Duration::ZERO }).await?)
    }

    /// The rows of a span, each with its timestamp.
    async fn prepared_rows(&self, span: Span, as_of: Option<Timestamp>) -> TxnResult<Vec<(PreparedTxn, Timestamp)>> {
        let txn = self.begin(TxnOptions { read_only: true, as_of, ..TxnOptions::default() }).await?;
        txn.reads().scan_span(span).await?.iter().map(|row| Ok((PreparedTxn::from_row(&row.value)?, row.at))).collect()
    }

    /// Locks a row in a transaction of its own, and commits that if `change` returns true.
    async fn change_row(
        &self,
        key: Key,
        change: &(dyn Fn(&Transaction, Option<Bytes>) -> TxnResult<bool> + Sync),
    ) -> TxnResult<Option<Timestamp>> {
        let lock = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
        let mut attempts = 0;
        loop {
            let attempt = async {
                let txn =
                    self.begin(TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() }).await?;
                txn.begin_statement().await?;
                let found = txn
                    .reads()
                    .get_latest(txn.snapshot(), std::slice::from_ref(&key), Some(lock))
                    .await?
                    .pop()
                    .flatten();
                if change(&txn, found)? { txn.commit().await.map(Some) } else { Ok(None) }
            };
            match attempt.await {
                Err(TxnError::Serialization { .. } | TxnError::StatementRestart { .. }) if attempts < ATTEMPTS_MAX => {
                    attempts += 1
                }
                result => return result,
            }
        }
    }
}

/// Turns an unknown outcome into `Unavailable`. Whether or not the row was written, the transaction will not be
/// prepared.
fn not_in_doubt(error: TxnError) -> TxnError {
    match error {
        TxnError::OutcomeUnknown { why } => TxnError::Unavailable { why, range: None },
        error => error,
    }
}
