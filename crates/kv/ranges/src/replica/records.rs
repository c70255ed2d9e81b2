//! The in-memory state of transaction records at their leader: latches, waiters for a decision, and heartbeats.
//!
//! Heartbeats are only in memory. A leader that has none for a transaction counts from the first query, so a change of
//! leader can only delay an expiry.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use env::Mono;
use env::sync::Mutex;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use keyspace::TxnId;
use tokio::sync::oneshot;

#[derive(Debug, Default)]
pub struct Records {
    /// The records that are being changed, with the waiters for each.
    latches: Mutex<HashMap<TxnId, VecDeque<oneshot::Sender<Latch>>, FixedState>>,
    watchers: Mutex<HashMap<TxnId, Vec<oneshot::Sender<()>>, FixedState>>,
    signs: Mutex<HashMap<TxnId, Signs, FixedState>>,
}

/// The liveness of a transaction's coordinator.
#[derive(Debug)]
struct Signs {
    heard_at: Mono,
    /// When the coordinator was last heard or checked.
    checked_at: Mono,
    is_gone: bool,
}

impl Signs {
    fn at(now: Mono) -> Signs {
        Signs { heard_at: now, checked_at: now, is_gone: false }
    }
}

/// The exclusive right to change one record. It is held until the change is applied.
#[derive(Debug)]
pub struct Latch {
    /// `None` if the waiter that it was passed to is gone, so that it is not passed on twice.
    home: Option<Arc<Records>>,
    txn: TxnId,
}

impl Records {
    pub async fn latch(self: &Arc<Self>, txn: TxnId) -> Latch {
        let turn = {
            let mut latches = self.latches.lock();
            match latches.get_mut(&txn) {
                None => {
                    latches.insert(txn, VecDeque::new());
                    return Latch { home: Some(self.clone()), txn };
                }
                Some(queue) => {
                    let (tell, turn) = oneshot::channel();
                    queue.push_back(tell);
                    turn
                }
            }
        };
        turn.await.expect("a latch is handed on before its queue is dropped")
    }

    /// Resolves when the record of `txn` changes, or this replica loses its leadership.
    pub fn watch(&self, txn: TxnId) -> oneshot::Receiver<()> {
        let (tell, told) = oneshot::channel();
        let mut watchers = self.watchers.lock();
        let watchers = watchers.entry(txn).or_default();
        watchers.retain(|watcher| !watcher.is_closed());
        watchers.push(tell);
        told
    }

    /// True if a request waits for the record of `txn` to change.
    pub fn is_watched(&self, txn: TxnId) -> bool {
        self.watchers.lock().get(&txn).is_some_and(|watchers| watchers.iter().any(|watcher| !watcher.is_closed()))
    }

    /// Reports that a change of the record of `txn` was applied.
    pub fn changed(&self, txn: TxnId, is_decided: bool) {
        if is_decided {
            self.signs.lock().remove(&txn);
        }
        for watcher in self.watchers.lock().remove(&txn).unwrap_or_default() {
            let _gone = watcher.send(());
        }
    }

    /// Records a heartbeat.
    pub fn record_heartbeat(&self, txn: TxnId, now: Mono) {
        self.signs.lock().insert(txn, Signs::at(now));
    }

    /// The time since the last heartbeat. For an unknown transaction the first call starts the clock. It is infinite
    /// for a coordinator that is gone.
    pub fn silence(&self, txn: TxnId, now: Mono) -> Duration {
        let mut signs = self.signs.lock();
        let signs = signs.entry(txn).or_insert(Signs::at(now));
        if signs.is_gone { Duration::MAX } else { now.since(signs.heard_at) }
    }

    /// True once in each `interval` without a heartbeat, for one of the transaction's waiters.
    pub fn is_due_for_check(&self, txn: TxnId, now: Mono, interval: Duration) -> bool {
        let mut signs = self.signs.lock();
        let Some(signs) = signs.get_mut(&txn).filter(|signs| now.since(signs.checked_at) >= interval) else {
            return false;
        };
        signs.checked_at = now;
        true
    }

    /// Records that a check which began at `since` has found no coordinator, unless that was heard meanwhile.
    pub fn note_gone(&self, txn: TxnId, since: Mono) {
        if let Some(signs) = self.signs.lock().get_mut(&txn) {
            signs.is_gone |= signs.heard_at < since;
        }
        self.changed(txn, false);
    }

    /// Forgets the transactions that have been inactive for this long.
    pub fn forget_older_than(&self, age: Duration, now: Mono) {
        self.signs.lock().retain(|_, signs| now.since(signs.heard_at) < age);
    }

    /// Wakes all waiters, because this replica is no longer the leader.
    pub fn clear(&self) {
        self.signs.lock().clear();
        self.watchers.lock().clear();
    }
}

impl Drop for Latch {
    fn drop(&mut self) {
        let Some(home) = self.home.take() else { return };
        let mut latches = home.latches.lock();
        loop {
            let queue = latches.get_mut(&self.txn).expect("a latch that is held has a queue");
            let Some(next) = queue.pop_front() else {
                latches.remove(&self.txn);
                return;
            };
            match next.send(Latch { home: Some(home.clone()), txn: self.txn }) {
                Ok(()) => return,
                Err(mut unwanted) => unwanted.home = None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn latches_pass_in_order_and_skip_cancelled_waiters() {
        let records = Arc::new(Records::default());
        let first = records.latch(TxnId(1)).await;
        let other = records.latch(TxnId(2)).await;
        let mut second = Box::pin(records.latch(TxnId(1)));
        let mut third = Box::pin(records.latch(TxnId(1)));
        assert!(futures::poll!(second.as_mut()).is_pending());
        assert!(futures::poll!(third.as_mut()).is_pending());
        drop(second);
        drop(first);
        let third = third.await;
        drop((third, other));
        assert!(records.latches.lock().is_empty());
    }

    #[test]
    fn silence_counts_from_the_first_query() {
        let records = Records::default();
        let second = Duration::from_secs(1);
        assert_eq!(records.silence(TxnId(1), Mono(0)), Duration::ZERO);
        assert_eq!(records.silence(TxnId(1), Mono(0) + second), second);
        records.record_heartbeat(TxnId(1), Mono(0) + second);
        assert_eq!(records.silence(TxnId(1), Mono(0) + second), Duration::ZERO);
    }
}
