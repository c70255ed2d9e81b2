//! # SKIP LOCKED
//!
//! `SKIP LOCKED` promises no consistent view of its table, so only the rows that it returns enter the read set
//! (protocol.md, rule 38). The requests here also skip rows that were changed above the statement's timestamp. They are
//! for statements with a [fresh snapshot](Transaction::is_fresh), for which the writer of such a row has held its
//! lock while the statement ran.

use std::collections::BTreeSet;

use env::BoxFuture;
use keyspace::{Key, Span, Timestamp};
use rpc::leader::Backoff;
use rpc::range::{Candidates, LockMode, RangeBody, RangeReply, ReadResult, ScanOp, SkipLockedRequest};

use crate::error::unexpected;
use crate::route::Sent;
use crate::route::hull::hull;
use crate::state::Core;
use crate::{Isolation, Locks, Snapshot, TxnError, TxnResult};

impl<'t> Locks<'t> {
    /// Locks and returns the first available rows of `scan` in one span of a range. The result's `resume` is the rest of the whole
    /// span. The transaction must not have written in the span.
    pub fn scan_skip_locked(
        self,
        snapshot: Snapshot,
        scan: &'t ScanOp,
        mode: LockMode,
    ) -> BoxFuture<'t, TxnResult<ReadResult>> {
        Box::pin(async move {
            self.txn.forbid_speculation()?;
            let core = self.core();
            let at = core.read_timestamp(&core.state.lock(), snapshot);
            let mut backoff = Backoff::new();
            loop {
                let (route, piece) = core.client.router.route_scan(&scan.span, scan.reverse, &mut backoff).await?;
                core.begin_locking(&piece)?;
                let request =
                    || core.request(at, mode, Candidates::Scan(ScanOp { span: piece.clone(), ..scan.clone() }));
                let Sent::Reply(reply) = core.client.router.send(&route, &mut backoff, request).await? else {
                    continue;
                };
                let Some(ReadResult { rows, resume, filtered }) = core.note_granted(reply, at, mode)?.pop() else {
                    return Err(TxnError::Corrupt { what: "a reply to a scan has no result".to_owned() });
                };
                core.state.lock().locks.answered(&piece);
                let rest = if scan.reverse {
                    Span::new(scan.span.start.clone(), resume.map_or(piece.start, |resume| resume.end))
                } else {
                    Span::new(resume.map_or(piece.end, |resume| resume.start), scan.span.end.clone())
                };
                return Ok(ReadResult { rows, resume: (!rest.is_empty()).then_some(rest), filtered });
            }
        })
    }

    /// Tries to lock rows that the statement has read, in order, until it has `rows_max`. Returns whether each was locked,
    /// for a prefix of `keys` that is not empty. The transaction must not have written these rows.
    pub fn lock_skip_locked(
        self,
        snapshot: Snapshot,
        keys: &'t [Key],
        mode: LockMode,
        rows_max: usize,
    ) -> BoxFuture<'t, TxnResult<Vec<bool>>> {
        Box::pin(async move {
            self.txn.forbid_speculation()?;
            let core = self.core();
            let at = core.read_timestamp(&core.state.lock(), snapshot);
            let mut backoff = Backoff::new();
            let Some(first) = keys.first() else { return Ok(Vec::new()) };
            let needed = rows_max.clamp(1, keys.len());
            loop {
                let route = core.client.router.route(first, &mut backoff).await?;
                let in_range = &keys[..keys.iter().take_while(|key| route.contains(key)).count()];
                if in_range.len() < needed {
                    return core.lock_each_available(&keys[..needed], at, mode).await;
                }
                let spans = route.hulls(in_range.iter());
                spans.iter().try_for_each(|span| core.begin_locking(span))?;
                let request =
                    || core.request(at, mode, Candidates::Keys { keys: in_range.to_vec(), rows_max: needed as u64 });
                let Sent::Reply(reply) = core.client.router.send(&route, &mut backoff, request).await? else {
                    continue;
                };
                let results = core.note_granted(reply, at, mode)?;
                spans.iter().for_each(|span| core.state.lock().locks.answered(span));
                return Ok(results.iter().map(|result| !result.rows.is_empty()).collect());
            }
        })
    }
}

impl Core {
    /// All of `keys` are wanted, so their ranges are asked in parallel.
    async fn lock_each_available(&self, keys: &[Key], at: Timestamp, mode: LockMode) -> TxnResult<Vec<bool>> {
        let Some(span) = hull(keys.iter()) else { return Ok(Vec::new()) };
        self.begin_locking(&span)?;
        let mut sorted = keys.to_vec();
        sorted.sort_unstable();
        let request =
            |keys: &[Key]| self.request(at, mode, Candidates::Keys { keys: keys.to_vec(), rows_max: u64::MAX });
        let mut locked = BTreeSet::new();
        for (_, reply) in self.client.router.scatter(sorted, request).await {
            let results = self.note_granted(reply?, at, mode)?;
            locked.extend(results.into_iter().flat_map(|result| result.rows).map(|row| row.key));
        }
        self.state.lock().locks.answered(&span);
        Ok(keys.iter().map(|key| locked.contains(key)).collect())
    }

    fn begin_locking(&self, span: &Span) -> TxnResult<()> {
        if self.modes.is_read_only() {
            return Err(TxnError::ReadOnly);
        }
        self.ask_for_locks_in(span.clone())?;
        Ok(())
    }

    fn request(&self, at: Timestamp, mode: LockMode, candidates: Candidates) -> RangeBody {
        RangeBody::SkipLocked(SkipLockedRequest { at, txn: self.id, mode, candidates, layer: None })
    }

    /// Adds the rows of a reply to the lock set and the read set.
    fn note_granted(&self, reply: RangeReply, at: Timestamp, mode: LockMode) -> TxnResult<Vec<ReadResult>> {
        let reply = match reply {
            RangeReply::Read(reply) => reply,
            other => return Err(unexpected(&other)),
        };
        self.count_read(&reply);
        let state = &mut *self.state.lock();
        for row in reply.results.iter().flat_map(|result| &result.rows) {
            state.record_locks(std::iter::once(&row.key), mode, at, reply.lock_table)?;
            if self.modes.isolation() == Isolation::Serializable {
                state.reads.add_key(&row.key);
            }
        }
        Ok(reply.results)
    }
}
