//! Scans.
//!
//! A scan requests pages from one range after another and merges in the transaction's own writes. Each page covers a
//! span completely, including its absent keys, and that span enters the read set.
//!
//! Pages start small and grow, so that a short scan reads little and a long one needs few requests.

mod emptied;
mod local;
mod pages;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use env::{BoxFuture, FastPath};
use keyspace::{Key, Span, Timestamp};
use rpc::leader::Backoff;
use rpc::range::{KeyValue, LockSpec, LockWait, Newer, RangeReply, ReadOp, ReadReply, ReadResult, ScanOp};

use crate::buffer::OwnPage;
use crate::error::unexpected;
use crate::read::ahead::{ReadAhead, Reply};
use crate::read::group::{ReadGroup, yield_now};
use crate::read::point::CHECK_TRIES_MAX;
use crate::route::{FencedSpan, Route, Sent};
use crate::state::Core;
use crate::{RegisteredSnapshot, Snapshot, TxnError, TxnResult};

#[derive(Clone, Debug)]
pub struct ScanSpec {
    pub span: Span,
    pub reverse: bool,
    /// The most rows that the caller wants, counted after the program. 0 means no limit.
    pub rows_max: u64,
    /// A push-down program. It must be `None` if the snapshot [has own writes](crate::BufferedWrites::has_own_writes) in the span,
    /// unless it [includes them](Scan::with_own_writes_in_program).
    pub program: Option<Bytes>,
    pub lock: Option<LockSpec>,
    pub snapshot: Snapshot,
    /// True for a constraint check, which reads like [`Reads::get_latest`](crate::Reads::get_latest).
    pub untracked: bool,
    /// The [timestamp](crate::Reads::timestamp_for_check) of such a check, if it shares one with other reads.
    pub checked_at: Option<Timestamp>,
}

impl ScanSpec {
    /// A forward scan of all rows in `span`, without locks.
    pub fn new(snapshot: Snapshot, span: Span) -> ScanSpec {
        ScanSpec {
            span,
            reverse: false,
            rows_max: 0,
            program: None,
            lock: None,
            snapshot,
            untracked: false,
            checked_at: None,
        }
    }

    /// True if the scan returns just the rows that its snapshot sees.
    fn returns_every_row(&self) -> bool {
        self.program.is_none() && !self.untracked && self.lock.is_none_or(|lock| lock.wait != LockWait::SkipLocked)
    }

    fn comes_before(&self, a: &Key, b: &Key) -> bool {
        if self.reverse { a > b } else { a < b }
    }
}

/// A scan in progress.
pub struct Scan {
    core: Arc<Core>,
    spec: ScanSpec,
    snapshot: RegisteredSnapshot,
    /// The part of the span that has not been requested yet.
    left: Option<Span>,
    rows_left: u64,
    page_rows: u64,
    /// The own deletions that the scan has passed.
    deletions: u64,
    /// No row has been returned yet, and the span may begin with rows that the transaction has deleted.
    may_be_emptied: bool,
    /// Rows that were fetched but not yet returned. `covered` is their span.
    fetched: VecDeque<KeyValue>,
    covered: Option<Span>,
    check_timestamp: Option<Timestamp>,
    ahead: ReadAhead,
    fenced: Option<Box<FencedSpan>>,
    program_has_own_writes: bool,
    enters_read_set: bool,
}

const FIRST_PAGE_ROWS: u64 = 512;

/// The size of the first page for SKIP LOCKED. It needs few candidates, and each row that it reads delays that row's
/// writer.
const FIRST_PAGE_CANDIDATES: u64 = 16;

/// A scan without a limit never reads this many rows.
const MANY_ROWS: u64 = 1 << 62;

/// The most own writes that are merged into one page.
const OWN_ROWS_MAX: usize = 4096;

impl Scan {
    pub(crate) fn new(core: Arc<Core>, spec: ScanSpec) -> Scan {
        let (reads_candidates, has_deleted) = {
            let mut state = core.state.lock();
            state.dependencies.copies.note_read(&spec.span.start);
            (
                state.reads.is_untracked(&spec.span),
                core.fast_paths.allow(FastPath::EmptiedSpan, state.buffer.emptied.deletions()),
            )
        };
        Scan {
            snapshot: RegisteredSnapshot::new(core.clone(), spec.snapshot),
            left: (!spec.span.is_empty()).then(|| spec.span.clone()),
            rows_left: if spec.rows_max == 0 { u64::MAX } else { spec.rows_max },
            page_rows: if reads_candidates { FIRST_PAGE_CANDIDATES } else { FIRST_PAGE_ROWS },
            deletions: 0,
            may_be_emptied: has_deleted && spec.returns_every_row() && !core.is_speculative(),
            fetched: VecDeque::new(),
            covered: None,
            check_timestamp: spec.checked_at,
            ahead: ReadAhead::default(),
            fenced: None,
            program_has_own_writes: false,
            enters_read_set: true,
            core,
            spec,
        }
    }

    /// Makes the first page smaller, for a caller that probably needs only so many rows.
    #[must_use]
    pub fn expecting(mut self, rows: usize) -> Scan {
        self.page_rows = self.page_rows.min(rows.max(1) as u64);
        self
    }

    /// Declares that the program carries the [own writes](crate::BufferedWrites::own_writes) of the span, so the ranges merge them.
    #[must_use]
    pub fn with_own_writes_in_program(mut self) -> Scan {
        self.program_has_own_writes = true;
        self
    }

    /// Reads like [`Reads::get_untracked`](crate::Reads::get_untracked).
    #[must_use]
    pub fn outside_read_set(mut self) -> Scan {
        self.enters_read_set = false;
        self
    }

    /// True if the end is known without a further request.
    pub fn has_ended(&self) -> bool {
        self.rows_left == 0 || self.left.is_none() && self.covered.is_none()
    }

    /// The next rows; empty at the end. If the future is dropped, the next call returns them.
    pub async fn next_page(&mut self) -> TxnResult<Vec<KeyValue>> {
        if std::mem::take(&mut self.may_be_emptied) {
            self.first_page_after_deletions().await
        } else {
            self.read_page().await
        }
    }

    async fn read_page(&mut self) -> TxnResult<Vec<KeyValue>> {
        while self.rows_left > 0 {
            if self.covered.is_none() {
                let Some(left) = self.left.clone() else { break };
                self.fetch(left).await?;
            }
            let page = self.merge()?;
            if !page.is_empty() {
                self.rows_left -= page.len() as u64;
                return Ok(page);
            }
            if self.left.is_some() {
                // A range on this node responds without suspending the task, so yield to notice a cancellation.
                yield_now().await;
            }
        }
        Ok(Vec::new())
    }

    /// After a request has failed: the scan that would return the remaining rows.
    pub fn rest(&self) -> Option<ScanSpec> {
        let span = self.left.clone().filter(|_| self.covered.is_none())?;
        let rows_max = if self.spec.rows_max == 0 { 0 } else { self.rows_left };
        Some(ScanSpec { span, rows_max, snapshot: self.snapshot.get(), ..self.spec.clone() })
    }

    /// Continues with `left`. The caller has read the part of [`Scan::rest`] before it, and has found so many `rows`.
    pub fn resume_at(&mut self, left: Span, rows: usize) {
        assert!(self.covered.is_none(), "no fetched row is passed over");
        (self.left, self.ahead) = ((!left.is_empty()).then_some(left), ReadAhead::default());
        self.rows_left -= rows as u64;
    }

    pub(crate) fn origin(&self) -> (Arc<Core>, Snapshot) {
        (self.core.clone(), self.snapshot.get())
    }

    /// Adds the unread part of the span to the read set. Another task may then continue a scan without locks while the
    /// transaction goes on. Otherwise a refresh could miss a page that is in flight.
    pub fn track_rest(&self) {
        let state = &mut *self.core.state.lock();
        if let Some(left) = self.left.as_ref().filter(|left| self.is_tracked() && !state.owned.contains_span(left)) {
            state.reads.add_span(left.clone());
        }
    }

    fn is_tracked(&self) -> bool {
        self.core.tracks_reads() && self.enters_read_set && !self.spec.untracked
    }

    // ---- requests to ranges ----

    fn fetch(&mut self, left: Span) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            if self.core.state.lock().owned.contains_span(&left) {
                // An owned span has only buffered rows.
                (self.covered, self.left) = (Some(left), None);
                return Ok(());
            }
            if self.core.is_speculative() {
                let ScanSpec { reverse, lock, ref program, .. } = self.spec;
                let rows_max = self.rows_wanted().min(self.page_rows);
                let scan = ScanOp { span: left.clone(), reverse, rows_max, program: program.clone() };
                let result = self.core.scan_speculatively(scan, lock).await?;
                return self.take(result, left.clone(), left);
            }
            let lock = self.core.with_lock_timeout(self.spec.lock)?;
            let mut backoff = Backoff::new();
            let mut tries = 0;
            loop {
                let (route, piece) = self.core.client.router.route_scan(&left, self.spec.reverse, &mut backoff).await?;
                self.forbid_program_over_own_writes(&piece)?;
                if let Some(lock) = lock {
                    assert!(!lock.absent_too, "a scan locks the rows it returns");
                    self.core.ask_for_locks_in(piece.clone())?;
                }
                let at = self.timestamp().await?;
                let Some(reply) = self.page(route, &piece, &left, at, lock, &mut backoff).await? else { continue };
                self.core.note_waits(reply.waits);
                let newer = self.note_locks(&reply, at, lock, &piece)?;
                if let Some(newer) = newer {
                    tries += 1;
                    if self.is_check() && tries < CHECK_TRIES_MAX {
                        self.check_timestamp = None;
                        continue;
                    }
                    return Err(self.core.newer_version(newer));
                }
                let Ok([result]) = <[ReadResult; 1]>::try_from(reply.results) else {
                    return Err(TxnError::Corrupt { what: "a response to a scan has no result".to_owned() });
                };
                return self.take(result, left, piece);
            }
        })
    }

    /// Fetches one page from one range. `None` if the request must be routed again.
    async fn page(
        &mut self,
        route: Arc<Route>,
        piece: &Span,
        left: &Span,
        at: Timestamp,
        lock: Option<LockSpec>,
        backoff: &mut Backoff,
    ) -> Reply {
        self.read_ahead(piece, left, at);
        if let Some(response) = self.ahead.take(piece, at).await {
            return response;
        }
        let page_request = self.page_request(route, piece.clone(), at, lock, self.rows_wanted().min(self.page_rows));
        page_request.ask(&self.core, ReadGroup::of(&self.core), backoff).await
    }

    /// How many rows to request next. The count grows with the own deletions, so that a scan for one row does not need
    /// a request for each of them. A locking scan must not read rows that it does not return.
    fn rows_wanted(&self) -> u64 {
        self.rows_left.saturating_add(if self.spec.lock.is_none() { self.deletions / 2 } else { 0 })
    }

    /// Prefetches from the ranges after `piece` if the scan will probably need them: it has no limit, and it is past
    /// its first page or has a filtering program.
    fn read_ahead(&mut self, piece: &Span, left: &Span, at: Timestamp) {
        let is_under_way = self.page_rows > FIRST_PAGE_ROWS || self.spec.program.is_some();
        if piece == left
            || self.rows_left < u64::MAX - MANY_ROWS
            || !is_under_way
            || !self.core.client.env.knobs().caches.has(env::Caching::RangesAhead)
            || self.spec.lock.is_some()
            || self.is_check()
        {
            return;
        }
        while self.ahead.has_room() {
            let reached = self.ahead.last().unwrap_or(piece);
            let router = &self.core.client.router;
            let (rest, route) = if self.spec.reverse {
                (Span::new(left.start.clone(), reached.start.clone()), router.cached_before(&reached.start))
            } else {
                (Span::new(reached.end.clone(), left.end.clone()), router.cached(&reached.end))
            };
            let Some(route) = route.filter(|_| !rest.is_empty()) else { return };
            let next = route.first_part(&rest, self.spec.reverse);
            if self.forbid_program_over_own_writes(&next).is_err() {
                return;
            }
            let rows_max = self.core.client.env.knobs().scan_page_rows as u64;
            let (page_request, core) = (self.page_request(route, next.clone(), at, None, rows_max), self.core.clone());
            let request = Box::pin(async move { page_request.ask(&core, None, &mut Backoff::new()).await });
            self.ahead.push(&self.core.client.env, next, at, request);
        }
    }

    fn page_request(
        &self,
        route: Arc<Route>,
        span: Span,
        at: Timestamp,
        lock: Option<LockSpec>,
        rows_max: u64,
    ) -> PageRequest {
        let (reverse, program) = (self.spec.reverse, self.spec.program.clone());
        PageRequest { route, scan: ScanOp { span, reverse, rows_max, program }, at, lock }
    }

    /// The timestamp for the next page. A constraint check fetches a fresh one.
    async fn timestamp(&mut self) -> TxnResult<Timestamp> {
        if self.is_check() {
            return match self.check_timestamp {
                Some(at) => Ok(at),
                None => Ok(*self.check_timestamp.insert(self.core.fresh_timestamp_for_check().await?)),
            };
        }
        Ok(self.core.read_timestamp(&self.core.state.lock(), self.snapshot.get()))
    }

    fn is_check(&self) -> bool {
        self.spec.untracked && !self.core.modes.is_read_only()
    }

    fn note_locks(
        &self,
        reply: &ReadReply,
        at: Timestamp,
        lock: Option<LockSpec>,
        piece: &Span,
    ) -> TxnResult<Option<Newer>> {
        let Some(lock) = lock else { return Ok(None) };
        let mut newer = None;
        let seen = self.core.note_newer(&mut newer, reply, at);
        let mut state = self.core.state.lock();
        for result in &reply.results {
            state.record_locks(result.rows.iter().map(|row| &row.key), lock.mode, seen, reply.lock_table)?;
        }
        state.locks.answered(piece);
        Ok(newer)
    }

    fn take(&mut self, result: ReadResult, left: Span, piece: Span) -> TxnResult<()> {
        let covered = match (&result.resume, self.spec.reverse) {
            (None, _) => piece,
            (Some(resume), false) => Span::new(piece.start, resume.start.clone()),
            (Some(resume), true) => Span::new(resume.end.clone(), piece.end),
        };
        if covered.is_empty() {
            return Err(TxnError::Corrupt { what: format!("a scan of {left} that makes no progress") });
        }
        let rest = if self.spec.reverse {
            Span::new(left.start, covered.start.clone())
        } else {
            Span::new(covered.end.clone(), left.end)
        };
        self.left = (!rest.is_empty()).then_some(rest);
        if self.is_tracked() {
            self.core.state.lock().reads.add_span(covered.clone());
        }
        self.fetched = result.rows.into();
        self.covered = Some(covered);
        self.page_rows = (self.page_rows * 4).min(self.core.client.env.knobs().scan_page_rows as u64).max(1);
        Ok(())
    }

    // ---- merging own writes ----

    fn forbid_program_over_own_writes(&self, piece: &Span) -> TxnResult<()> {
        if self.spec.program.is_none() || self.program_has_own_writes {
            return Ok(());
        }
        let mut state = self.core.state.lock();
        if state.buffer.page(piece, false, self.snapshot.get().command, 1)?.entries.is_empty() {
            return Ok(());
        }
        Err(TxnError::NotSupported {
            what: "a program that runs at the range over rows written by the transaction".to_owned(),
        })
    }

    /// Merges the next own writes into the fetched rows.
    fn merge(&mut self) -> TxnResult<Vec<KeyValue>> {
        let covered = self.covered.take().expect("there is something to merge");
        let own = if self.program_has_own_writes {
            OwnPage::default()
        } else {
            let mut state = self.core.state.lock();
            let rows_max = OWN_ROWS_MAX.min(usize::try_from(self.rows_wanted()).unwrap_or(OWN_ROWS_MAX)).max(1);
            state.buffer.page(&covered, self.spec.reverse, self.snapshot.get().command, rows_max)?
        };
        if own.entries.is_empty() && own.rest.is_none() {
            let mut page = Vec::from(std::mem::take(&mut self.fetched));
            page.truncate(usize::try_from(self.rows_left).unwrap_or(usize::MAX));
            return Ok(page);
        }
        let start = self.core.id.start();
        let mut page = Vec::with_capacity(own.entries.len() + self.fetched.len());
        for (key, value) in own.entries {
            while let Some(row) = self.fetched.pop_front_if(|row| self.spec.comes_before(&row.key, &key)) {
                page.push(row);
            }
            self.fetched.pop_front_if(|row| row.key == key);
            match value {
                Some(value) => page.push(KeyValue { key, value, at: start }),
                None => self.deletions += 1,
            }
        }
        match own.rest {
            // The remaining fetched rows must wait for the own writes that sort among them.
            Some(rest) => self.covered = Some(rest),
            None => page.extend(self.fetched.drain(..)),
        }
        page.truncate(usize::try_from(self.rows_left).unwrap_or(usize::MAX));
        Ok(page)
    }
}

/// A request for one page of one range.
struct PageRequest {
    route: Arc<Route>,
    scan: ScanOp,
    at: Timestamp,
    lock: Option<LockSpec>,
}

impl PageRequest {
    async fn ask(self, core: &Core, group: Option<ReadGroup>, backoff: &mut Backoff) -> Reply {
        let lock = core.within_time_limit(self.lock);
        let request = || core.read_request(self.at, lock(), vec![ReadOp::Scan(self.scan.clone())]);
        let router = &core.client.router;
        if router.may_scan_at_base(&self.scan)
            && self.lock.is_none()
            && group.is_none()
            && core.fast_paths.is_enabled(FastPath::BaseScan)
        {
            let at_base = router.scan_at_base(&self.route, request());
            if let Some(reply) = at_base.await? {
                core.fast_paths.count(FastPath::BaseScan);
                core.count_read(&reply);
                return Ok(Some(reply));
            }
        }
        match core.send_read(group, &self.route, self.lock, backoff, request).await? {
            Sent::Reply(RangeReply::Read(reply)) => Ok(Some(reply)),
            Sent::Reply(other) => Err(unexpected(&other)),
            Sent::Rerouted => Ok(None),
        }
    }
}
