//! Advancing a transaction's timestamp.
//!
//! A statement restart, a new READ COMMITTED statement and a pushed commit all fetch a fresh timestamp. Two things must
//! still be valid there:
//!
//! * The schema. The [`SchemaGuard`](crate::SchemaGuard) checks it if the catalog version has changed.
//! * Under SERIALIZABLE, the read set. Each range raises its timestamp cache to the new timestamp and reports any
//!   commit in between (rule 14).

use keyspace::{Span, Timestamp};
use rpc::KvError;
use rpc::range::{RangeBody, RefreshRequest};

use crate::transaction::Core;
use crate::{Isolation, Stamp, TxnError, TxnResult};

impl Core {
    /// Fetches a fresh timestamp and checks that the schema in use is unchanged there.
    pub async fn fresh_stamp(&self) -> TxnResult<Stamp> {
        let stamp = self.client.fresh().await?;
        let (old, guard) = {
            let state = self.state.lock();
            (state.stamp, state.guard.clone())
        };
        assert!(stamp.at > old.at, "the oracle's timestamps increase");
        let same_catalog = stamp.catalog == old.catalog && !stamp.unsettled && !old.unsettled;
        if let (false, Some(guard)) = (same_catalog, guard)
            && let Some(what) = guard.changed_at(stamp, self.id).await?
        {
            return Err(TxnError::SchemaChanged { what });
        }
        Ok(stamp)
    }

    /// Moves to a fresh timestamp without a refresh, as READ COMMITTED does. The schema may change as long as nothing
    /// is written, because each statement is bound again.
    pub async fn move_statement(&self) -> TxnResult<()> {
        let has_writes = !self.state.lock().buffer.is_empty();
        let stamp = if has_writes { self.fresh_stamp().await? } else { self.client.fresh().await? };
        self.state.lock().move_to(stamp);
        Ok(())
    }

    /// Moves to a fresh timestamp and refreshes the read set, as SERIALIZABLE does.
    pub async fn move_all(&self) -> TxnResult<()> {
        let stamp = self.fresh_stamp().await?;
        self.refresh(stamp.at).await?;
        self.state.lock().move_to(stamp);
        Ok(())
    }

    /// Fails if another transaction has committed into the read set or a pinned span, up to `to`.
    pub async fn refresh(&self, to: Timestamp) -> TxnResult<()> {
        let (reads, pins) = {
            let state = self.state.lock();
            let from = state.stamp.at;
            match self.isolation {
                Isolation::Serializable if state.reads.is_empty() => (None, Vec::new()),
                // The read set includes the pinned spans.
                Isolation::Serializable => (Some((state.reads.spans(), from)), Vec::new()),
                Isolation::ReadCommitted | Isolation::RepeatableRead => (None, state.pins.clone()),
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

    async fn refresh_spans(&self, spans: Vec<Span>, from: Timestamp, to: Timestamp) -> TxnResult<()> {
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
    }
}
