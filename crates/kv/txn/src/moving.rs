//! Advancing a transaction's timestamp.
//!
//! A statement restart, a new READ COMMITTED statement and a pushed commit all fetch a fresh timestamp. Two things must
//! still be valid there:
//!
//! * The schema. The [`SchemaGuard`](crate::SchemaGuard) checks it if the catalog version has changed.
//! * Under SERIALIZABLE, the read set. Each range raises its timestamp cache to the new timestamp and reports any
//!   commit in between (rule 14).

use env::{BoxFuture, probe};
use keyspace::{Span, Timestamp};
use rpc::KvError;
use rpc::range::{RangeBody, RefreshRequest};

use crate::state::{Core, State};
use crate::{CatalogTimestamp, GuardedTxn, Isolation, TxnError, TxnResult};

fn have_same_catalog(a: CatalogTimestamp, b: CatalogTimestamp) -> bool {
    a.catalog == b.catalog && !a.unsettled && !b.unsettled
}

impl State {
    /// Returns true if every read is of a row that the transaction has kept locked since. The commit validates those locks, so
    /// the reads need no refresh unless a rollback releases them.
    fn rely_on_locks(&mut self) -> bool {
        let (spans, from) = (self.reads.spans(), self.timestamps.read().at);
        let is_locked = |key| self.locks.table_of(key).is_some_and(|(_, seen)| seen <= from);
        let may = self.dependencies.may_skip_refresh(spans.len())
            && spans.iter().all(|span| span.as_point().is_some_and(is_locked));
        if may && !spans.is_empty() {
            probe!("refresh_replaced_by_locks");
            self.dependencies.skip_refresh(spans, from);
        }
        may
    }
}

impl Core {
    /// Fetches a fresh timestamp and checks that the schema in use is unchanged there.
    pub async fn fresh_timestamp(&self) -> TxnResult<CatalogTimestamp> {
        self.require_timestamp()?;
        self.check_schema(self.client.fresh().await?).await
    }

    pub async fn check_schema(&self, timestamp: CatalogTimestamp) -> TxnResult<CatalogTimestamp> {
        let (old, guard, changes_catalog) = {
            let state = self.state.lock();
            (state.timestamps.read(), state.schema.guard.clone(), state.schema.is_changed())
        };
        assert!(timestamp.at > old.at, "the oracle's timestamps increase");
        if let (false, Some(guard)) = (have_same_catalog(old, timestamp), guard)
            && let Some(what) = guard.changed_at(timestamp, GuardedTxn { id: self.id, changes_catalog }).await?
        {
            return Err(TxnError::SchemaChanged { what });
        }
        Ok(timestamp)
    }

    /// Moves to a fresh timestamp without a refresh, as READ COMMITTED does. The schema may change as long as nothing
    /// is written, because each statement is bound again.
    pub async fn move_statement(&self) -> TxnResult<()> {
        self.require_timestamp()?;
        let has_writes = !self.state.lock().buffer.is_empty();
        let timestamp = if has_writes { self.fresh_timestamp().await? } else { self.client.fresh().await? };
        self.state.lock().timestamps.move_to(timestamp);
        Ok(())
    }

    /// Moves a restarted statement to a fresh timestamp. SERIALIZABLE also refreshes the reads of earlier statements.
    pub async fn move_for_restart(&self) -> TxnResult<()> {
        let (issued, has_writes) = {
            let state = self.state.lock();
            let issued = state.locker.reread.as_ref().map(|reread| reread.timestamp);
            (issued.filter(|issued| issued.at > state.timestamps.earliest_commit()), !state.buffer.is_empty())
        };
        let timestamp = match issued {
            Some(issued) => issued,
            None => self.client.fresh().await?,
        };
        let is_serializable = self.modes.isolation() == Isolation::Serializable;
        if is_serializable || has_writes {
            self.check_schema(timestamp).await?;
        }
        if is_serializable && !self.state.lock().rely_on_locks() {
            self.refresh(timestamp.at).await?;
        }
        self.state.lock().timestamps.move_to(timestamp);
        Ok(())
    }

    /// Moves to a fresh timestamp under running statements. They are not planned again, so their schema must be unchanged.
    pub async fn move_within_statement(&self) -> TxnResult<()> {
        let timestamp = self.fresh_timestamp().await?;
        if self.modes.isolation() == Isolation::Serializable {
            self.refresh(timestamp.at).await?;
        }
        let mut state = self.state.lock();
        if state.schema.is_being_edited() && !have_same_catalog(state.timestamps.read(), timestamp) {
            return Err(TxnError::SchemaChanged {
                what: "The catalog was changed by a concurrent transaction.".to_owned(),
            });
        }
        match self.modes.isolation() {
            Isolation::ReadCommitted => state.timestamps.move_keeping_catalogs(timestamp),
            Isolation::RepeatableRead | Isolation::Serializable => state.timestamps.move_to(timestamp),
        }
        Ok(())
    }

    /// Runs the refreshes that were skipped for locked rows. Call it before any of those locks may be released.
    pub async fn refresh_locked_reads(&self) -> TxnResult<()> {
        let (reads, to) = {
            let state = self.state.lock();
            (state.dependencies.unrefreshed().to_vec(), state.timestamps.read().at)
        };
        for (span, from) in reads {
            self.refresh_spans(vec![span], from, to).await?;
        }
        self.state.lock().dependencies.note_refreshed();
        Ok(())
    }

    /// Fails if another transaction has committed into the read set or a pinned span, up to `to`.
    pub async fn refresh(&self, to: Timestamp) -> TxnResult<()> {
        let (reads, pins) = {
            let state = self.state.lock();
            let from = state.timestamps.read().at;
            match self.modes.isolation() {
                Isolation::Serializable if state.reads.is_empty() => (None, Vec::new()),
                // The read set includes the pinned spans.
                Isolation::Serializable => (Some((state.reads.spans(), from)), Vec::new()),
                Isolation::ReadCommitted | Isolation::RepeatableRead => (None, state.dependencies.pins().to_vec()),
            }
        };
        if let Some((spans, from)) = reads {
            self.refresh_spans(spans, from, to).await?;
        }
        for (_, from, span) in pins {
            self.refresh_spans(vec![span], from, to).await?;
        }
        Ok(())
    }

    pub fn refresh_spans(&self, spans: Vec<Span>, from: Timestamp, to: Timestamp) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            self.client.metrics.refreshes.inc();
            let request =
                |spans: &[Span]| RangeBody::Refresh(RefreshRequest { txn: self.id, spans: spans.to_vec(), from, to });
            let responses = self.client.router.scatter(spans, request).await;
            let failures = responses.into_iter().filter_map(|(_, response)| response.err());
            // Prefer a conflict, which is final, to an unavailable range.
            match failures.min_by_key(|error| !matches!(error, KvError::ReadChanged { .. })) {
                None => Ok(()),
                Some(error) => {
                    self.client.metrics.refreshes_failed.inc();
                    if let Some(slot) = &mut self.state.lock().slot {
                        slot.aborted = true;
                    }
                    Err(error.into())
                }
            }
        })
    }
}
