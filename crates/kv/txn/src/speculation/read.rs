//! The gets and scans of a speculative transaction. They take no locks, but note them for the validation.

use bytes::Bytes;
use keyspace::{Key, Span, Timestamp};
use rpc::local::Freshness;
use rpc::range::{LockMode, LockSpec, LockWait, ReadOp, ReadRequest, ReadResult, ScanOp};

use crate::state::Core;
use crate::state::observations::Observations;
use crate::state::read_counts::ReadCounts;
use crate::{Snapshot, TxnError, TxnResult};

/// The most keys of one call to a replica.
const KEYS_MAX: usize = 256;

impl Core {
    /// With `is_check`, a KEY SHARE lock only shows whether the row exists, as in [`Core::get_many`].
    pub(crate) async fn get_speculatively(
        &self,
        snapshot: Snapshot,
        keys: &[Key],
        lock: Option<LockSpec>,
        is_check: bool,
    ) -> TxnResult<Vec<Option<Bytes>>> {
        self.check_speculative_lock(lock)?;
        let (mut own, mut wanted) = (Vec::with_capacity(keys.len()), Vec::new());
        for (position, key) in keys.iter().enumerate() {
            let (written, needs_range) = self.state.lock().read_own(key, snapshot.command, lock)?;
            own.push(written);
            wanted.extend(needs_range.then_some(position));
        }
        wanted.sort_by_key(|position| &keys[*position]);
        let is_only_checked = is_check && lock.is_some_and(|lock| lock.mode == LockMode::KeyShare);
        let mut rest = &wanted[..];
        while !rest.is_empty() {
            let get = |position: &usize| ReadOp::Get { key: keys[*position].clone(), program: None };
            let results = self.read_applied(rest.iter().take(KEYS_MAX).map(get).collect()).await?;
            let done;
            (done, rest) = rest.split_at(results.len());
            for (position, mut result) in done.iter().zip(results) {
                let value = result.rows.pop().map(|row| row.value);
                let mode = lock.filter(|lock| value.is_some() || lock.absent_too).map(|lock| lock.mode);
                let is_only_checked = is_only_checked && mode.is_some();
                self.observe(|it| it.add_key(&keys[*position], value.as_ref(), mode, is_only_checked))?;
                own[*position].get_or_insert(value);
            }
        }
        Ok(own.into_iter().map(Option::flatten).collect())
    }

    /// Reads the first page of `scan`.
    pub(crate) async fn scan_speculatively(&self, scan: ScanOp, lock: Option<LockSpec>) -> TxnResult<ReadResult> {
        self.check_speculative_lock(lock)?;
        // The validation compares whole rows.
        if scan.program.is_some() {
            return Err(TxnError::NeedsTimestamp);
        }
        let (mut covered, reverse) = (scan.span.clone(), scan.reverse);
        let result = self.read_applied(vec![ReadOp::Scan(scan)]).await?.swap_remove(0);
        match &result.resume {
            Some(rest) if reverse => covered.start = rest.end.clone(),
            Some(rest) => covered.end = rest.start.clone(),
            None => {}
        }
        self.observe(|observations| {
            let mut locked = lock.iter().flat_map(|lock| result.rows.iter().map(|row| (row, lock.mode)));
            locked.try_for_each(|(row, mode)| observations.add_key(&row.key, Some(&row.value), Some(mode), false))?;
            observations.add_span(&covered, &result.rows, reverse)
        })?;
        Ok(result)
    }

    fn check_speculative_lock(&self, lock: Option<LockSpec>) -> TxnResult<()> {
        let Some(LockSpec { mut wait, .. }) = lock else { return Ok(()) };
        if self.modes.is_read_only() {
            return Err(TxnError::ReadOnly);
        }
        if let LockWait::Block { timeout: timeout @ None } = &mut wait {
            *timeout = self.state.lock().locker.timeout;
        }
        self.observe(|observations| observations.add_wait(wait))
    }

    pub(super) fn observe(&self, add: impl FnOnce(&mut Observations) -> TxnResult<()>) -> TxnResult<()> {
        // A task of an abandoned statement may still be reading when the transaction stops speculating.
        let state = &mut *self.state.lock();
        state.observations.as_deref_mut().filter(|_| self.is_speculative()).map_or(Err(TxnError::NeedsTimestamp), add)
    }

    /// Returns the results of the leading reads, at least one.
    async fn read_applied(&self, reads: Vec<ReadOp>) -> TxnResult<Vec<ReadResult>> {
        let (client, span_of) = (&self.client, |read: &ReadOp| match read {
            ReadOp::Get { key, .. } | ReadOp::Writer { key } => Span::point(key.clone()),
            ReadOp::Scan(scan) => scan.span.clone(),
        });
        let may_inherit = reads.iter().any(|read| client.router.may_inherit(&span_of(read).start));
        let ranges = client.router.local.as_deref().filter(|_| !may_inherit).ok_or(TxnError::NeedsTimestamp)?;
        let own_commits = client.own_commits.lock().within(reads.iter().map(span_of), client.env.now());
        let read = ReadRequest { txn: None, ..self.read_request(Timestamp::MAX, None, reads) };
        let reply = ranges.read_replica(read, Freshness::Applied { own_commits }).await;
        let results = reply.ok().map(|reply| reply.results).filter(|results| !results.is_empty());
        let results = results.ok_or(TxnError::NeedsTimestamp)?;
        let mut counts = ReadCounts::default();
        results.iter().flat_map(|result| &result.rows).for_each(|row| counts.add_row(&row.key, &row.value));
        self.state.lock().counters.reads_sent.add(counts);
        Ok(results)
    }
}
