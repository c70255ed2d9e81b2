//! The second half of a locking read: locks the rows that were found, and reports newer versions (rules 20 and 23).

use env::{buggify, probe};
use keyspace::{Key, TxnId};
use rpc::range::{KeyValue, LockMode, LockSpec, LockWait, Newer, ReadOp, ReadRequest, ReadResult, Waits};
use rpc::{KvError, KvResult};

use super::page::Narrowed;
use super::run_locks::KeySource;
use super::{Evaluation, WaitPolicy, engine_error, recovery};

/// Locks the rows of a response, and checks that they have no newer versions.
pub struct Locking<'l> {
    request: &'l Evaluation<'l>,
    read: &'l ReadRequest,
    lock: LockSpec,
    txn: TxnId,
    pub waited: bool,
    pub waits: Waits,
    pub newer: Option<Newer>,
}

impl<'l> Locking<'l> {
    pub fn new(request: &'l Evaluation<'l>, read: &'l ReadRequest, lock: LockSpec, txn: TxnId) -> Locking<'l> {
        Locking { request, read, lock, txn, waited: false, waits: Waits::default(), newer: None }
    }

    pub async fn lock_all(&mut self, reads: &[Narrowed<'_>], results: &mut [ReadResult]) -> KvResult<()> {
        if self.lock_gets_together(reads, results)? {
            return Ok(());
        }
        for (Narrowed { op, .. }, result) in reads.iter().zip(results) {
            match op {
                ReadOp::Get { key, .. } if result.rows.is_empty() && self.lock.absent_too => {
                    self.lock_key(key).await?;
                }
                _ => self.lock_rows(&mut result.rows).await?,
            }
        }
        Ok(())
    }

    fn lock_gets_together(&self, reads: &[Narrowed<'_>], results: &[ReadResult]) -> KvResult<bool> {
        let wanted = reads.iter().zip(results).filter(|(_, result)| self.lock.absent_too || !result.rows.is_empty());
        let keys = wanted.map(|(read, _)| &read.span.start);
        Ok(reads.iter().all(|read| matches!(read.op, ReadOp::Get { .. }))
            && self.request.lock_together(self.txn, self.lock, keys, self.read.at, KeySource::Gets)?)
    }

    async fn lock_rows(&mut self, rows: &mut Vec<KeyValue>) -> KvResult<()> {
        if self.request.lock_together(
            self.txn,
            self.lock,
            rows.iter().map(|row| &row.key),
            self.read.at,
            KeySource::Scan,
        )? {
            return Ok(());
        }
        let mut kept = Vec::with_capacity(rows.len());
        for row in rows.drain(..) {
            if self.lock_key(&row.key).await? {
                kept.push(row);
            }
        }
        *rows = kept;
        Ok(())
    }

    /// Returns false if the row is skipped.
    async fn lock_key(&mut self, key: &Key) -> KvResult<bool> {
        let env = &self.request.shared.env;
        let locks = &self.request.replica.locks;
        let may_give_up = self.lock.wait != LockWait::Block { timeout: None };
        let held_before = may_give_up.then(|| locks.held_mode(self.txn, key));
        let began = env.now();
        let ask = || self.request.lock(self.txn, key, self.lock.mode, self.lock.wait);
        let response = match ask().await {
            Err(KvError::LockNotAvailable { holder, timed_out: false, .. })
                if self.request.end_if_committed(holder) =>
            {
                ask().await
            }
            Err(KvError::LockNotAvailable { timed_out: false, .. }) => {
                self.request.clear_leftovers(self.txn, key, self.lock.mode).await;
                ask().await
            }
            response => response,
        };
        match response {
            Ok(true) => {
                self.waited = true;
                self.waits.locks += env.now().since(began);
            }
            Ok(false) => {}
            Err(KvError::LockNotAvailable { timed_out: false, .. }) if self.lock.wait == LockWait::SkipLocked => {
                return Ok(false);
            }
            Err(error) => return Err(error),
        }
        // Normally a key that was just locked has no writer. But the lock may have been revoked from a transaction (its
        // client left, or its node was declared dead) whose commit is already in the log. We must see that write.
        let only_if_key_changes = self.lock.mode == LockMode::KeyShare;
        while let Some(late) = self.request.replica.in_flight.active_of_others(key, self.txn, only_if_key_changes) {
            probe!("lock_met_in_flight_write");
            self.request.await_writer(late).await;
        }
        let is_granted = self.await_foreign_intent(key).await;
        if !matches!(is_granted, Ok(true)) {
            // The transaction goes on without the lock, which must not block others. After an error that its sender
            // retries, another copy of the request may rely on the lock.
            match held_before.filter(|_| !is_granted.as_ref().is_err_and(KvError::is_retryable)) {
                Some(Some(mode)) => locks.weaken(self.txn, &[(key.clone(), mode)]),
                Some(None) => locks.release(self.txn, std::slice::from_ref(key)),
                None => {}
            }
            return is_granted;
        }
        self.note_newer(key)?;
        if buggify!(&self.request.shared.env, "locks_are_lost", 0.005) {
            // Locks are only in memory, and commits must detect their loss.
            self.request.replica.locks.clear();
        }
        Ok(true)
    }

    /// Waits for another transaction's intent or durable lock, which counts even if the in-memory lock was lost.
    async fn await_foreign_intent(&mut self, key: &Key) -> KvResult<bool> {
        while let Some(intent) = self.request.foreign_intent(key, self.txn, self.lock.mode) {
            let holder = intent.txn;
            match self.lock.wait {
                LockWait::SkipLocked => return Ok(false),
                LockWait::NoWait => {
                    return Err(KvError::LockNotAvailable { key: key.clone(), holder, timed_out: false });
                }
                LockWait::Block { timeout } => {
                    self.waited = true;
                    let began = self.request.shared.env.now();
                    let until = key.successor();
                    let settled = recovery::settle(self.request, key, &until, intent, Some(self.txn), WaitPolicy::Wait);
                    match timeout {
                        None => settled.await?,
                        Some(limit) => match self.request.shared.env.timeout(limit, settled).await {
                            Some(outcome) => outcome?,
                            None => {
                                return Err(KvError::LockNotAvailable { key: key.clone(), holder, timed_out: true });
                            }
                        },
                    }
                    self.waits.writers += self.request.shared.env.now().since(began);
                }
            }
        }
        Ok(true)
    }

    fn note_newer(&mut self, key: &Key) -> KvResult<()> {
        let latest = self.request.latest();
        let newest = match self.lock.mode {
            LockMode::KeyShare => mvcc::key_changed_since(&latest, key, self.read.at),
            _ => mvcc::newest(&latest, key),
        };
        if let Some(newest) = newest.map_err(engine_error)?.filter(|newest| newest.at > self.read.at) {
            probe!("locked_row_had_newer_version");
            let newest = Newer { at: newest.at, key: key.clone(), by: newest.writer };
            self.newer = self.newer.take().max(Some(newest));
        }
        Ok(())
    }
}
