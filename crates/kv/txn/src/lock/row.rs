//! Locking one row for a statement that can restart (protocol.md, rule 46).
//!
//! Transactions that update the same row run one after the other, so each round trip under its lock limits their throughput.
//! If the row has a newer version, its leader therefore also returns a fresh timestamp and the row at that timestamp. The
//! restart takes both from here.
//!
//! A waiter may thus see a write that was acknowledged after its statement began. That is a valid serial order, but not
//! PostgreSQL's behaviour at REPEATABLE READ, so that level raises the timestamp cache before it waits.

use bytes::Bytes;
use keyspace::{Key, Span, Timestamp};
use rpc::leader::Backoff;
use rpc::range::{GetMode, GetRequest, LockSpec, LockWait, Newer, RangeBody, RangeReply, ReadReply};

use crate::TxnResult;
use crate::error::unexpected;
use crate::route::Sent;
use crate::state::{Core, Reread};

impl Core {
    /// True if [`Core::lock_row`] may be used. A transaction with a fixed snapshot must fail after it has waited for a writer,
    /// so its read has to push that writer.
    pub fn may_queue_for(&self, lock: LockSpec) -> bool {
        matches!(lock.wait, LockWait::Block { .. }) && !self.keeps_snapshot()
    }

    /// Returns the row's value at `at`, and its newest version if that is above `at`.
    pub async fn lock_row(
        &self,
        key: &Key,
        at: Timestamp,
        lock: LockSpec,
    ) -> TxnResult<(Option<Bytes>, Option<Newer>)> {
        let reread = self.state.lock().locker.reread.take();
        let span = Span::point(key.clone());
        self.ask_for_locks_in(span.clone())?;
        let (reply, reread) = match reread.filter(|it| (&it.key, it.timestamp.at, it.mode) == (key, at, lock.mode)) {
            Some(reread) => (reread.reply, None),
            None => self.request_row_lock(key, at, lock).await?,
        };
        self.count_read(&reply);
        let mut newer = None;
        let seen = self.note_newer(&mut newer, &reply, at);
        let ReadReply { waited, waits, lock_table, .. } = reply;
        let (value, state) = (reply.into_value(), &mut *self.state.lock());
        state.counters.waits += waits;
        if value.is_some() || lock.absent_too {
            state.record_locks(std::iter::once(key), lock.mode, seen, lock_table)?;
        }
        state.locks.answered(&span);
        state.locker.reread = reread;
        if waited || newer.is_some() {
            state.locker.contended = Some(key.clone());
        }
        Ok((value, newer))
    }

    async fn request_row_lock(
        &self,
        key: &Key,
        at: Timestamp,
        lock: LockSpec,
    ) -> TxnResult<(ReadReply, Option<Box<Reread>>)> {
        let (router, lock_now) = (&self.client.router, self.within_time_limit(Some(lock)));
        let mode = || GetMode::At { at, txn: self.reader(), lock: lock_now() };
        let request = || RangeBody::Get(GetRequest::new(key.clone(), mode()));
        let mut backoff = Backoff::new();
        loop {
            let route = router.route(key, &mut backoff).await?;
            match router.send(&route, &mut backoff, request).await? {
                Sent::Reply(RangeReply::Read(reply)) => return Ok((reply, None)),
                Sent::Reply(RangeReply::Reread(both)) => {
                    let (timestamp, key) = (both.timestamp.into(), key.clone());
                    return Ok((
                        both.first,
                        Some(Box::new(Reread { timestamp, key, mode: lock.mode, reply: both.second })),
                    ));
                }
                Sent::Reply(other) => return Err(unexpected(&other)),
                Sent::Rerouted => {}
            }
        }
    }
}
