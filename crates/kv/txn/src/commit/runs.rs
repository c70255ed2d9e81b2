//! Packs the writes of a large commit into sorted runs, which ranges handle without work for each key (rules 48 and 49).

use std::ops::ControlFlow;
use std::sync::Arc;

use env::FastPath;
use keyspace::{Block, BlockBuilder, Key, PackedWrite, Span, Timestamp, index_prefix, system_span};
use rpc::KvResult;
use rpc::leader::Backoff;
use rpc::range::{LockTableId, Mutation, PrewriteRunRequest, RangeBody};

use super::Commit;
use crate::buffer::Buffer;
use crate::route::Route;
use crate::shared::Client;
use crate::{CommandId, TxnResult};

/// The most keys of a run that is prewritten. A conflict expands it into that many intents, with one log entry.
const KEYS_MAX: usize = 16_384;

/// Each of those intents repeats the anchor. This bounds the sum.
const ANCHOR_BYTES_MAX: usize = 4 << 20;

/// The size of an entry besides its key and its write.
const ENTRY_OVERHEAD: usize = 8;

/// A run with the conditions of its prewrite.
pub(super) struct RunShare {
    pub rows: Block,
    unchanged_since: Timestamp,
    lock_table: LockTableId,
}

/// What to do with the next write of a run.
pub(super) enum Packing {
    Take { is_locked: bool, must_be_absent: bool },
    Skip,
    Stop,
}

/// Packs writes from the start of `span` into a run of at most `bytes_max`. Also returns the key to resume at.
pub(super) fn pack(
    buffer: &Buffer,
    span: &Span,
    bytes_max: usize,
    mut decide: impl FnMut(&[u8], PackedWrite<'_>) -> Packing,
) -> TxnResult<(Option<Block>, Option<Key>)> {
    let (mut builder, mut rest) = (BlockBuilder::with_capacity(bytes_max), None);
    buffer.visit(span, false, CommandId::MAX, |written| {
        let fits = builder.bytes() + written.key.len() + written.write.bytes() + ENTRY_OVERHEAD <= bytes_max;
        match if fits { decide(written.key, written.write) } else { Packing::Stop } {
            Packing::Take { is_locked, must_be_absent } => {
                builder.push(written.key, |out| PackedWrite { is_locked, must_be_absent, ..written.write }.encode(out));
            }
            Packing::Skip => {}
            Packing::Stop => {
                rest = Some(written.to_key());
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    })?;
    Ok((builder.finish(), rest))
}

impl Client {
    /// Divides a run at the ends of spans. The keys between its first and its last must belong to the same range.
    pub(super) async fn route_run(&self, rows: Block, backoff: &mut Backoff) -> KvResult<Vec<(Arc<Route>, Block)>> {
        let (mut pieces, mut rest) = (Vec::new(), Some(rows));
        while let Some(rows) = rest {
            let first = rows.first_key();
            let route = self.router.route(&first, backoff).await?;
            let piece;
            (piece, rest) = rows.split(&route.span_at(&first).end);
            pieces.extend(piece.map(|piece| (route, piece)));
        }
        Ok(pieces)
    }
}

impl Commit<'_> {
    /// The writes from `from` on as a run within one index, and the key to resume at. `None` if a run is not
    /// worthwhile.
    pub(super) fn next_run(&self, from: &Key, anchor: &Key) -> TxnResult<Option<(RunShare, Option<Key>)>> {
        let Some(threshold) = self.core.fast_paths.threshold(FastPath::SortedRun) else { return Ok(None) };
        // The transaction reads the catalog while it commits, and does not see its own runs.
        let Some(prefix) = index_prefix(from).filter(|_| !system_span().contains(from)) else {
            return Ok(None);
        };
        let span = Span::new(from.clone(), Key::from(prefix).prefix_end());
        let (keys_min, keys_max) = match self.request_bytes {
            0 => (1, 4),
            _ => (threshold, KEYS_MAX.min(ANCHOR_BYTES_MAX / anchor.len())),
        };
        let state = self.core.state.lock();
        let (mut keys, mut unchanged_since, mut lock_table) = (0, self.snapshot, LockTableId::NONE);
        let bytes_max = 2 * self.core.client.env.knobs().entry_bytes_max;
        let (mut table_of, checked_at) = (state.locks.tables(), state.inserts_checked_at());
        let (rows, rest) = pack(&state.buffer, &span, bytes_max, |key, write| {
            let lock = table_of(key);
            if keys == keys_max || lock.is_some_and(|(table, _)| ![LockTableId::NONE, table].contains(&lock_table)) {
                return Packing::Stop;
            }
            keys += 1;
            if let Some((table, seen)) = lock {
                (lock_table, unchanged_since) = (table, unchanged_since.min(seen));
            }
            // A range can often tell without a lookup that a span has no newer version.
            if let Some(checked_at) = checked_at.filter(|_| write.must_be_absent) {
                unchanged_since = unchanged_since.min(checked_at);
            }
            Packing::Take { is_locked: lock.is_some(), must_be_absent: write.must_be_absent && checked_at.is_none() }
        })?;
        let Some(rows) = rows.filter(|_| keys >= keys_min) else { return Ok(None) };
        let rest = match rest {
            Some(rest) => Some(rest),
            None => self.first_write_from(&state.buffer, span.end)?,
        };
        self.core.fast_paths.count(FastPath::SortedRun);
        Ok(Some((RunShare { rows, unchanged_since, lock_table }, rest)))
    }

    /// The first key at or above `from` that the commit has to write.
    pub(super) fn first_write_from(&self, buffer: &Buffer, mut from: Key) -> TxnResult<Option<Key>> {
        loop {
            let mut first = None;
            buffer.visit(&Span::new(from, Key::MAX), false, CommandId::MAX, |written| {
                first = Some(written.to_key());
                ControlFlow::Break(())
            })?;
            match first.as_ref().and_then(|key| self.skipped_spans.iter().find(|span| span.contains(key))) {
                Some(skipped) => from = skipped.end.clone(),
                None => return Ok(first),
            }
        }
    }

    pub(super) fn run_request(&self, run: &RunShare, anchor: &Key) -> RangeBody {
        RangeBody::PrewriteRun(PrewriteRunRequest {
            txn: self.core.id,
            at: self.timestamp.at,
            attempt: self.attempt,
            anchor: anchor.clone(),
            unchanged_since: run.unchanged_since,
            lock_table: run.lock_table,
            run: run.rows.bytes().clone(),
        })
    }

    /// The writes of a run that was declined, in batches of one request each.
    pub(super) fn mutations_of(&self, run: &RunShare) -> TxnResult<Vec<Vec<Mutation>>> {
        let Span { start, end } = run.rows.span();
        let (mut batches, mut next) = (Vec::new(), Some(start));
        while let Some(from) = next.filter(|from| *from < end) {
            let mut mutations;
            (mutations, next) = self.batch(&from)?;
            mutations.retain(|mutation| mutation.key < end);
            batches.push(mutations);
        }
        Ok(batches)
    }
}

impl RunShare {
    /// A part of this run, under the same conditions.
    pub fn part(&self, rows: Block) -> RunShare {
        RunShare { rows, unchanged_since: self.unchanged_since, lock_table: self.lock_table }
    }
}
