//! The locks that a commit validates besides its writes (rule 19), in pages that fit into a request.

use std::ops::ControlFlow;

use keyspace::{Key, Span};
use rpc::range::{CommitRequest, LockMode, LockTableId, LockedKey, RangeBody, RangeReply};

use super::Commit;
use crate::error::unexpected;
use crate::route::Shardable;
use crate::{CommandId, Isolation, TxnResult};

/// From this many locks on, one pass over locks and writes is cheaper than a search for each lock.
const MERGED_LOCKS_MIN: usize = 20_000;

#[derive(Default)]
pub(super) struct LockPage {
    /// In key order.
    pub locked: Vec<LockedKey>,
    /// Where the next page begins.
    pub rest: Option<Key>,
    bytes: usize,
}

impl LockPage {
    /// The first lock is accepted whatever its size.
    fn push(&mut self, lock: LockedKey, bytes_max: usize) {
        if self.bytes > bytes_max {
            self.rest = Some(lock.key);
        } else {
            self.bytes += lock.key.len() + size_of::<LockedKey>();
            self.locked.push(lock);
        }
    }
}

impl Commit<'_> {
    /// The first locks to validate from `start` on. A written key is omitted if its mutation names the lock table, or if
    /// the check against the snapshot covers it. Only READ COMMITTED has locks that are older than the snapshot.
    pub(super) fn lock_page(&self, start: &Key) -> TxnResult<LockPage> {
        self.lock_page_with(start, None)
    }

    /// The first locks that a prepared transaction stores. An intent may admit KEY SHARE, so it does not replace FOR UPDATE.
    pub(super) fn durable_lock_page(&self, start: &Key) -> TxnResult<LockPage> {
        self.lock_page_with(start, Some(LockMode::Update))
    }

    /// Locks in `kept_mode` are included even if their keys are written.
    fn lock_page_with(&self, start: &Key, kept_mode: Option<LockMode>) -> TxnResult<LockPage> {
        let state = self.core.state.lock();
        let is_covered_by_write = |lock: &LockedKey| {
            let is_older = self.core.modes.isolation() == Isolation::ReadCommitted && lock.seen < self.snapshot;
            kept_mode != Some(lock.mode) && (lock.lock_table != LockTableId::NONE || !is_older)
        };
        // Most commits write every key that they have locked.
        if *start == Key::MIN
            && state
                .locks
                .are_few_and_all(|lock| is_covered_by_write(&lock) && state.buffer.writes(&lock.key) == Ok(true))
        {
            return Ok(LockPage::default());
        }
        let (mut locks, mut page) = (state.locks.counting(start).peekable(), LockPage::default());
        let Some(first) = locks.peek() else { return Ok(page) };
        if state.locks.len() >= MERGED_LOCKS_MIN {
            state.buffer.visit(&Span::new(first.key.clone(), Key::MAX), false, CommandId::MAX, |written| {
                while let Some(lock) = locks.next_if(|lock| page.rest.is_none() && lock.key[..] <= *written.key) {
                    if lock.key[..] != *written.key || !is_covered_by_write(&lock) {
                        page.push(lock, self.request_bytes);
                    }
                }
                let is_done = page.rest.is_some() || locks.peek().is_none();
                if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
        }
        while let Some(lock) = locks.next_if(|_| page.rest.is_none()) {
            if !is_covered_by_write(&lock) || !state.buffer.writes(&lock.key)? {
                page.push(lock, self.request_bytes);
            }
        }
        Ok(page)
    }

    /// All locks to validate, if they fit into one request.
    pub(super) fn only_lock_page(&self) -> TxnResult<Option<Vec<LockedKey>>> {
        self.lock_page(&Key::MIN).map(|page| page.rest.is_none().then_some(page.locked))
    }

    /// For a transaction without writes: checks that its locks were held until now.
    pub(super) async fn validate_locks(&mut self) -> TxnResult<()> {
        let mut page = self.lock_page(&Key::MIN)?;
        if page.locked.is_empty() {
            return Ok(());
        }
        if self.must_move_first() {
            self.move_on(None).await?;
        }
        self.core.client.metrics.commit_rounds.inc();
        let request = |locked: &[LockedKey]| {
            RangeBody::CommitOneRange(CommitRequest { writes: self.writes(Vec::new(), locked.to_vec()) })
        };
        loop {
            // No entry is applied, so the locks are released afterwards by a separate request.
            for (_, response) in self.core.client.router.scatter(page.locked, request).await {
                match response? {
                    RangeReply::Committed { .. } => {}
                    other => return Err(unexpected(&other)),
                }
            }
            let Some(rest) = page.rest else { return Ok(()) };
            tokio::task::yield_now().await;
            page = self.lock_page(&rest)?;
        }
    }
}

impl Shardable for LockedKey {
    fn start(&self) -> &Key {
        &self.key
    }

    fn cut(self, _end: &Key) -> (LockedKey, Option<LockedKey>) {
        (self, None)
    }
}
