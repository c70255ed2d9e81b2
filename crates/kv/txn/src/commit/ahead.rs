//! Writing large, newly created spans ahead of the commit.
//!
//! A large commit writes each row three times: to the log, as an intent and as a version. A span that the transaction
//! [owns](crate::BufferedWrites::own) needs no intents, because it becomes reachable only through the catalog row that the
//! transaction commits afterwards. Its rows are therefore written first, as sorted runs that replicas ingest (rule 48).
//!
//! ```text
//!   commit the notes     they list the spans that are about to be written
//!   commit the rows      at timestamps below that of the main commit
//!   the main commit      writes the catalog, and claims the spans
//! ```
//!
//! After a failure, a note without a claim identifies the unreachable rows for cleanup.

use bytes::Bytes;
use env::{BoxFuture, FastPath};
use futures::stream::{FuturesUnordered, StreamExt};
use keyspace::{Block, Key, Span, Timestamp};
use rpc::leader::Backoff;
use rpc::range::{IngestRequest, RangeBody, RangeReply};

use super::runs::{Packing, pack};
use super::{Commit, REQUEST_BYTES_MAX};
use crate::buffer::{Batch, Write};
use crate::error::unexpected;
use crate::route::Sent;
use crate::state::owned::AheadRows;
use crate::{Isolation, TxnClient, TxnError, TxnOptions, TxnResult};

/// The most concurrent requests. A range evaluates the next request while the previous one is synced.
const PARALLEL_MAX: usize = 3;

/// The size of a run, as a multiple of [`env::Knobs::entry_bytes_max`]. Each becomes a file on every replica.
const RUN_ENTRIES: usize = 4;

type Row = (Key, Write);

/// The rows of one request.
enum Piece {
    Run(Block),
    /// For a row that is larger than a run.
    Rows(Vec<Row>),
}

fn put(value: Option<Bytes>) -> Write {
    Write { value, changes_key: false, must_be_absent: false }
}

impl TxnClient {
    /// The size limit of a run for [`TxnClient::ingest`].
    pub fn run_bytes_max(&self) -> usize {
        RUN_ENTRIES * self.shared.env.knobs().entry_bytes_max
    }

    /// Writes rows that no reader can reach yet, as versions at `at`. That timestamp must serve no other write to these
    /// rows. The call may be repeated.
    pub fn ingest(&self, at: Timestamp, rows: Block) -> BoxFuture<'_, TxnResult<()>> {
        self.ingest_run(at, rows, false)
    }

    pub(crate) fn ingest_run(&self, at: Timestamp, rows: Block, is_inherited: bool) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            let (router, mut backoff, mut left) = (&self.shared.router, Backoff::new(), vec![rows]);
            while let Some(rows) = left.pop() {
                for (route, rows) in self.shared.route_run(rows, &mut backoff).await? {
                    let request = || RangeBody::Ingest(IngestRequest { at, run: rows.bytes().clone(), is_inherited });
                    match router.send(&route, &mut backoff, request).await? {
                        Sent::Reply(RangeReply::Ingested) => {}
                        Sent::Reply(other) => return Err(unexpected(&other)),
                        Sent::Rerouted => left.push(rows),
                    }
                }
            }
            Ok(())
        })
    }
}

impl Commit<'_> {
    pub(super) fn client(&self) -> TxnClient {
        TxnClient::of(self.core.client.clone())
    }

    /// Writes the owned spans that exceed one request.
    pub(super) async fn write_ahead(&mut self) -> TxnResult<()> {
        let spans = self.choose()?;
        if spans.is_empty() { Ok(()) } else { Box::pin(self.write_spans_ahead(spans)).await }
    }

    async fn write_spans_ahead(&mut self, spans: Vec<(Span, AheadRows)>) -> TxnResult<()> {
        if self.must_move_first() {
            // A commit that is bound to fail should not store its rows first.
            self.refresh(self.core.client.fresh().await?.at).await?;
        }
        self.core.client.metrics.commits_ahead.inc();
        self.core.fast_paths.count(FastPath::WriteAhead);
        let mut notes = Vec::new();
        {
            let state = &mut *self.core.state.lock();
            for (_, rows) in &spans {
                // Constrained storage has had its note and its claim since it was placed.
                if !state.buffer.writes(&rows.claim)? {
                    notes.push((rows.note.0.clone(), put(Some(rows.note.1.clone()))));
                    state.put(rows.claim.clone(), Write { must_be_absent: true, ..put(Some(Bytes::new())) }, None)?;
                }
            }
        }
        self.commit_separately(notes).await?;
        for (span, _) in &spans {
            self.write_span(span).await?;
        }
        self.skipped_spans.extend(spans.into_iter().map(|(span, _)| span));
        self.skipped_spans.sort_unstable_by(|a, b| a.start.cmp(&b.start));
        Ok(())
    }

    /// The spans to write ahead. Spans that the transaction has dropped again are not written at all, unless it keeps them.
    fn choose(&mut self) -> TxnResult<Vec<(Span, AheadRows)>> {
        let core = self.core;
        let Some(bytes_min) = core.fast_paths.threshold(FastPath::WriteAhead) else { return Ok(Vec::new()) };
        let state = core.state.lock();
        if state.buffer.bytes() < bytes_min && state.buffer.runs() == 0 {
            return Ok(Vec::new());
        }
        let mut chosen = Vec::new();
        for (span, rows) in state.owned.ahead() {
            if state.buffer.writes(&rows.dropped)? && !state.owned.kept.contains(&span.start) {
                self.skipped_spans.push(span);
            } else if state.buffer.fill_batch(&span, &mut Batch::new(bytes_min), |_, _| ())?.is_some() {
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
                let piece;
                (piece, from) = self.next_piece(&Span::new(start, span.end.clone()))?;
                open.push(async move {
                    match piece {
                        Piece::Run(rows) => self.client().ingest(self.core.client.fresh().await?.at, rows).await,
                        Piece::Rows(rows) => self.commit_separately(rows).await,
                    }
                });
            }
            let Some(written) = open.next().await else { return Ok(()) };
            written?;
        }
    }

    /// The first rows of `span`, and the key to resume at.
    fn next_piece(&self, span: &Span) -> TxnResult<(Piece, Option<Key>)> {
        let buffer = &self.core.state.lock().buffer;
        let bytes_max = self.client().run_bytes_max();
        let (run, rest) = pack(buffer, span, bytes_max, |_, write| match write.value {
            Some(_) => Packing::Take { is_locked: false, must_be_absent: false },
            None => Packing::Skip,
        })?;
        match run {
            Some(run) => return Ok((Piece::Run(run), rest)),
            None if rest.as_ref() != Some(&span.start) => return Ok((Piece::Rows(Vec::new()), rest)),
            None => {}
        }
        let mut batch = Batch::new(REQUEST_BYTES_MAX);
        let rest = buffer.fill_batch(span, &mut batch, |key, write| (key, write))?;
        Ok((Piece::Rows(batch.writes), rest))
    }

    /// Commits rows in a separate transaction.
    async fn commit_separately(&self, rows: Vec<Row>) -> TxnResult<()> {
        let options = TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
        let txn = self.client().begin(options).await?;
        // A delete can only concern a row that this transaction wrote, so it is skipped.
        let rows = rows.into_iter().filter(|(_, write)| write.value.is_some());
        txn.writes().put_all(rows.map(|(key, write)| (key, put(write.value))).collect())?;
        match Box::pin(txn.commit()).await {
            Ok(_) => Ok(()),
            // The rows are unreachable whether or not they were written.
            Err(TxnError::OutcomeUnknown { why }) => Err(TxnError::Unavailable { why, range: None }),
            Err(error) => Err(error),
        }
    }
}
