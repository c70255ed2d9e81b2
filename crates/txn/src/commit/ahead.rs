//! Writing large, newly created spans ahead of the commit.
//!
//! A large commit writes each row three times: to the log, as an intent and as a version. A span that the transaction
//! [owns](crate::Transaction::own) needs no intents, because it becomes reachable only through the catalog row that the
//! transaction commits afterwards. Its rows are therefore written first, as separate one-range transactions.
//!
//! ```text
//!   commit the notes     they list the spans that are about to be written
//!   commit the rows      at timestamps below that of the main commit
//!   the main commit      writes the catalog, and claims the spans
//! ```
//!
//! After a failure, a note without a claim identifies the unreachable rows for cleanup.

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use keyspace::{Key, Span};

use super::{Commit, REQUEST_BYTES_MAX};
use crate::buffer::{Batch, Write};
use crate::owned::AheadRows;
use crate::{Isolation, TxnClient, TxnError, TxnOptions, TxnResult};

/// The most concurrent requests. A range evaluates the next request while the previous one is synced.
const PARALLEL_MAX: usize = 4;

type Row = (Key, Write);

fn put(value: Option<Bytes>) -> Write {
    Write { value, changes_key: false, must_be_absent: false }
}

impl Commit<'_> {
    /// Writes the owned spans that exceed one request.
    pub(super) async fn write_ahead(&mut self) -> TxnResult<()> {
        let spans = self.choose()?;
        if spans.is_empty() {
            return Ok(());
        }
        self.core.client.metrics.commits_ahead.inc();
        let note = |rows: &AheadRows| (rows.note.0.clone(), put(Some(rows.note.1.clone())));
        self.commit_separately(spans.iter().map(|(_, rows)| note(rows)).collect()).await?;
        {
            let state = &mut *self.core.state.lock();
            for (_, rows) in &spans {
                let claim = Write { must_be_absent: true, ..put(Some(Bytes::new())) };
                state.put(rows.claim.clone(), claim, None)?;
            }
        }
        for (span, _) in &spans {
            self.write_span(span).await?;
        }
        self.skipped_spans.extend(spans.into_iter().map(|(span, _)| span));
        self.skipped_spans.sort_unstable_by(|a, b| a.start.cmp(&b.start));
        Ok(())
    }

    /// The spans to write ahead. Spans that the transaction has dropped again are not written at all.
    fn choose(&mut self) -> TxnResult<Vec<(Span, AheadRows)>> {
        let core = self.core;
        let state = core.state.lock();
        if state.buffer.bytes() < REQUEST_BYTES_MAX && state.buffer.runs() == 0 {
            return Ok(Vec::new());
        }
        let mut chosen = Vec::new();
        for (span, rows) in state.owned.ahead() {
            if state.buffer.writes(&rows.given_up)? {
                self.skipped_spans.push(span);
            } else if state.buffer.fill_batch(&span, &mut Batch::new(REQUEST_BYTES_MAX), |_, _| ())?.is_some() {
                chosen.push((span, rows.clone()));
            }
        }
        Ok(chosen)
    }

    async fn write_span(&self, span: &Span) -> TxnResult<()> {
        let mut open = FuturesUnordered::new();
        let mut from = Some(span.start.clone());
        loop {
            while open.len() < PARALLEL_MAX {
                let Some(start) = from.take() else { break };
                let mut batch = Batch::new(REQUEST_BYTES_MAX);
                let left = Span::new(start, span.end.clone());
                from = self.core.state.lock().buffer.fill_batch(&left, &mut batch, |key, write| (key, write))?;
                open.push(self.commit_separately(batch.writes));
            }
            let Some(written) = open.next().await else { return Ok(()) };
            written?;
        }
    }

    /// Commits rows in a separate transaction.
    async fn commit_separately(&self, rows: Vec<Row>) -> TxnResult<()> {
        let client = TxnClient::of(self.core.client.clone());
        let txn = client.begin(TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() }).await?;
        // A delete can only concern a row that this transaction wrote, so it is skipped.
        let rows = rows.into_iter().filter(|(_, write)| write.value.is_some());
        txn.put_all(rows.map(|(key, write)| (key, put(write.value))).collect())?;
        match Box::pin(txn.commit()).await {
            Ok(_) => Ok(()),
            // The rows are unreachable whether or not they were written.
            Err(TxnError::OutcomeUnknown { why }) => Err(TxnError::Unavailable { why, range: None }),
            Err(error) => Err(error),
        }
    }
}
