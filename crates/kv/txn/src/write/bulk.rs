//! Writing rows in batches, and inserting many keys without explicit locks (protocol.md, rule 50).

use env::{FastPath, PinnedCharge};
use keyspace::{Key, PackedWrite, Span, Timestamp, index_prefix};
use rpc::leader::Backoff;
use rpc::range::{RangeBody, RangeReply, ReadOp, ReadResult, ScanOp};

use crate::error::unexpected;
use crate::route::Sent;
use crate::state::{Core, State};
use crate::{BufferedWrites, CommandId, Snapshot, TxnError, TxnResult};

/// Replaces the threshold while a savepoint exists. A duplicate that only the commit finds cannot be undone by a
/// rollback to it.
const LOCKS_MAX_IN_SAVEPOINT: usize = 250_000;

/// From this many keys on, the write buffer is first asked about their whole span.
const SPAN_CHECK_KEYS_MIN: usize = 64;

/// This many inserts exceed one request whatever their size, so their commit gains nothing from a full first request.
const RUN_KEYS_MIN: usize = 8 << 10;

impl BufferedWrites<'_> {
    /// An empty charge for memory that a statement cannot spill.
    pub fn pinned_charge(self) -> PinnedCharge {
        self.core().client.pinned_memory.charge()
    }

    /// Lets the commit send its writes as sorted runs from the start, for a batch of a load that other writers rarely meet.
    pub fn prefer_runs(self) {
        self.core().state.lock().inserts.prefers_runs = true;
    }

    /// Buffers writes of the statement that has `snapshot`. A key that must be absent must not have a buffered row.
    pub fn put_batch<'w>(
        self,
        snapshot: Snapshot,
        writes: impl Iterator<Item = (&'w [u8], PackedWrite<'w>)>,
    ) -> TxnResult<()> {
        let core = self.core();
        if core.modes.is_read_only() {
            return Err(TxnError::ReadOnly);
        }
        let state = &mut *core.state.lock();
        assert!(snapshot.command <= state.commands.current(), "a write belongs to a command that has begun");
        let runs = state.buffer.runs();
        for (key, write) in writes {
            state.note_write(key);
            state.buffer.put_packed(
                key,
                write,
                state.commands.current(),
                snapshot.command,
                state.commands.boundaries(),
            )?;
        }
        if state.buffer.runs() > runs {
            core.client.metrics.buffer_spills.inc();
        }
        Ok(())
    }

    /// Like [`BufferedWrites::put_batch`], if [`BufferedWrites::may_insert_unlocked`] has accepted all keys that must be absent. The
    /// commit then need not look them up again.
    pub fn put_checked_batch<'w>(
        self,
        snapshot: Snapshot,
        writes: impl Iterator<Item = (&'w [u8], PackedWrite<'w>)>,
    ) -> TxnResult<()> {
        let mut inserts = 0;
        self.put_batch(snapshot, writes.inspect(|(_, write)| inserts += usize::from(write.must_be_absent)))?;
        self.core().state.lock().inserts.checked += inserts;
        Ok(())
    }

    /// Sorts and spills the statement's unordered writes on several threads, if they would soon be spilled anyway. They are
    /// complete if the statement writes no more.
    pub async fn spill_in_parallel(self, are_complete: bool) -> TxnResult<()> {
        let core = self.core();
        let Some(spill) = core.state.lock().buffer.due_spill(are_complete) else { return Ok(()) };
        let spilled = Box::pin(spill.run(&core.client.env)).await?;
        core.client.metrics.buffer_spills.inc();
        core.state.lock().buffer.finish_spill(spilled)
    }

    /// True if `keys`, which ascend, have no row and need no explicit lock, provided that they are written with
    /// [`PackedWrite::must_be_absent`]. The commit then finds a row that was inserted meanwhile. Otherwise the caller must
    /// lock and read them.
    pub async fn may_insert_unlocked(self, keys: &[&[u8]]) -> TxnResult<bool> {
        let core = self.core();
        let threshold = core.fast_paths.threshold(FastPath::ImplicitLock).filter(|_| !core.is_speculative());
        let Some(threshold) = threshold else { return Ok(false) };
        let (mut unknown, mut are_all_owned) = (Vec::new(), true);
        let at = {
            let state = core.state.lock();
            let is_cautious = !state.commands.boundaries().savepoints.is_empty() && !core.fast_paths.are_eager();
            let limit = if is_cautious { LOCKS_MAX_IN_SAVEPOINT } else { threshold - 1 };
            let is_large = state.inserts.locked.min(state.locks.len()) + keys.len() > limit;
            // In a sorted load, all keys are above the buffered ones.
            let span = || Span::new(keys[0].into(), Key::from(keys[keys.len() - 1]).successor());
            let may_be_buffered = keys.len() < SPAN_CHECK_KEYS_MIN || state.buffer.may_show(&span(), CommandId::MAX);
            let is_span_owned = keys.len() >= SPAN_CHECK_KEYS_MIN && state.owned.contains_span(&span());
            for key in keys {
                let is_owned = is_span_owned || state.owned.contains(key);
                if !is_owned && !is_large || may_be_buffered && state.buffer.writes(key)? {
                    return Ok(false);
                }
                are_all_owned &= is_owned;
                if !is_owned && !state.locks.vacancies.contains(key, state.timestamps.read().at) {
                    unknown.push(*key);
                }
            }
            state.timestamps.read().at
        };
        // Boxed, to keep the futures of ordinary writes small.
        let are_absent = unknown.is_empty() || Box::pin(core.are_absent(&unknown, at)).await?;
        let are_free = are_absent && (are_all_owned || self.txn.locks().lock_implicitly(keys).await?);
        if are_free && !keys.is_empty() {
            core.fast_paths.count(FastPath::ImplicitLock);
            let inserts = &mut core.state.lock().inserts;
            inserts.checked_at = Some(inserts.checked_at.map_or(at, |earlier| earlier.min(at)));
            inserts.implicit += if are_all_owned { 0 } else { keys.len() };
            inserts.prefers_runs |= inserts.implicit >= RUN_KEYS_MIN;
        }
        Ok(are_free)
    }
}

impl State {
    /// If reads have found the keys of all inserts absent, the lowest timestamp of those reads. A key without a version above it is
    /// still absent.
    pub fn inserts_checked_at(&self) -> Option<Timestamp> {
        self.inserts.checked_at.filter(|_| self.inserts.checked == self.buffer.insert_count)
    }
}

impl Core {
    /// Looks for the next row after the first key of each index, and reads only the keys beyond that row.
    async fn are_absent(&self, keys: &[&[u8]], at: Timestamp) -> TxnResult<bool> {
        let mut scattered = Vec::new();
        for of_index in keys.chunk_by(|a, b| index_prefix(a) == index_prefix(b)) {
            let vacant = self.vacancy_from(of_index[0].into(), at).await?;
            if vacant.is_empty() {
                return Ok(false);
            }
            scattered.extend(of_index.iter().filter(|key| !vacant.contains(key)).map(|key| Key::from(*key)));
            self.state.lock().locks.vacancies.add(vacant, at);
        }
        let request = |keys: &[Key]| {
            let reads = keys.iter().map(|key| ReadOp::Writer { key: key.clone() }).collect();
            RangeBody::Read(self.read_request(at, None, reads))
        };
        for (_, response) in self.client.router.scatter(scattered, request).await {
            if self.results_of(response?)?.iter().any(|result| !result.rows.is_empty()) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A span without rows that begins at `start`, within its index. It is empty if `start` has a row.
    async fn vacancy_from(&self, start: Key, at: Timestamp) -> TxnResult<Span> {
        let end = index_prefix(&start).map_or_else(|| start.successor(), |prefix| Key::from(prefix).prefix_end());
        let (wanted, router, mut backoff) = (Span::new(start, end), &self.client.router, Backoff::new());
        loop {
            let (route, span) = router.route_scan(&wanted, false, &mut backoff).await?;
            let scan = || ReadOp::Scan(ScanOp { span: span.clone(), reverse: false, rows_max: 1, program: None });
            let request = || RangeBody::Read(self.read_request(at, None, vec![scan()]));
            let Sent::Reply(reply) = router.send(&route, &mut backoff, request).await? else { continue };
            let result = self.results_of(reply)?.pop();
            let ReadResult { mut rows, resume, .. } =
                result.ok_or_else(|| TxnError::Corrupt { what: "a response to a scan has no result".to_owned() })?;
            let end = rows.pop().map(|row| row.key).or(resume.map(|rest| rest.start));
            return Ok(Span::new(span.start, end.unwrap_or(span.end)));
        }
    }

    fn results_of(&self, reply: RangeReply) -> TxnResult<Vec<ReadResult>> {
        match reply {
            RangeReply::Read(reply) => {
                self.count_read(&reply);
                Ok(reply.results)
            }
            other => Err(unexpected(&other)),
        }
    }
}
