//! Waiting for a row lock whose holder may be gone.
//!
//! A lock is released by its transaction's coordinator, or when the transaction's intents are resolved. A delayed
//! prewrite can reach a new leader after both, and leave a lock and an intent of an aborted transaction. So a lock
//! waiter, like a reader, queries the record and resolves the intent.
//!
//! A delayed lock request, or a prewrite that reacquires a lock to validate it, can leave a lock without an intent. The
//! waiter then asks the holder's node whether the transaction is open and has requested locks. If not, releasing the
//! lock is safe: requested locks are validated at commit, and the keys of a commit in progress are registered as
//! in-flight writes. For the same reason, the transactions of a node that seems to be gone may be ended (rule 47). Without a
//! waiter, `store/orphaned_locks.rs` asks the same question.

use std::time::Duration;

use env::probe;
use keyspace::{Key, NodeId, SYSTEM_RANGE, TxnId};
use rpc::range::{LockMode, LockWait};
use rpc::{KvError, KvResult};
use tokio::sync::oneshot;

use super::{Evaluation, WaitPolicy, recovery};
use crate::replica::locks::Taken;

/// The interval between two checks of the holder.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The wait before the holders are first looked at. Most lock waits are shorter.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// The pause before a node that could not be reached is asked again.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long a non-blocking request (NOWAIT, SKIP LOCKED) waits for something that is normally quick: a commit decision,
/// or another node's response.
pub(super) const BRIEF_WAIT: Duration = Duration::from_millis(200);

impl Evaluation<'_> {
    /// Locks `key`, in FIFO order. Returns true if it had to wait.
    ///
    /// # Errors
    /// Those of [`Locks::acquire`](crate::replica::locks::Locks::acquire).
    pub async fn lock(&self, txn: TxnId, key: &Key, mode: LockMode, wait: LockWait) -> KvResult<bool> {
        let acquired = self.replica.locks.acquire(txn, self.from, key, mode, wait);
        let watched = self.settle_holders(txn, key, mode);
        tokio::select! {
            biased;
            acquired = acquired => acquired,
            deadlock = watched => Err(deadlock),
        }
    }

    /// Keeps resolving the intents of decided holders and releasing the locks of holders that are gone. It returns only
    /// if the wait is chosen as a deadlock victim.
    async fn settle_holders(&self, txn: TxnId, key: &Key, mode: LockMode) -> KvError {
        let mut pause = FIRST_PAUSE;
        loop {
            if let Some(intent) = self.foreign_intent(key, txn, mode) {
                match recovery::settle(self, key, &key.successor(), intent, Some(txn), WaitPolicy::Wait).await {
                    Err(deadlock @ KvError::Deadlock { .. }) => return deadlock,
                    Ok(()) => probe!("waiter_resolved_holders_intent"),
                    // The record's range is unreachable. The next round tries again.
                    Err(_) => {}
                }
            }
            self.shared.env.sleep(std::mem::replace(&mut pause, CHECK_INTERVAL)).await;
            self.release_locks_of_the_gone(key, self.holders_to_check(txn, key, mode)).await;
        }
    }

    /// Checks the holders once on behalf of a non-blocking request, since an orphaned lock may never get a waiter. It
    /// skips holders that are new or were checked recently. A check that takes longer than [`BRIEF_WAIT`] continues in the
    /// background.
    pub async fn clear_leftovers(&self, txn: TxnId, key: &Key, mode: LockMode) {
        let holders = self.holders_to_check(txn, key, mode);
        let is_looked_at = |holder| holders.iter().any(|(other, _)| *other == holder);
        let intent = self.foreign_intent(key, txn, mode);
        let intent = intent.filter(|intent| is_looked_at(intent.txn) || self.is_due_for_check(intent.txn));
        if holders.is_empty() && intent.is_none() {
            return;
        }
        let (shared, replica, from, epoch) = (self.shared.clone(), self.replica.clone(), self.from, self.epoch);
        let (key, (cleared, is_cleared)) = (key.clone(), oneshot::channel::<()>());
        self.shared.env.spawn("clear what is left of a transaction", async move {
            let request = Evaluation { shared: &shared, replica, from, epoch };
            if let Some(intent) = intent {
                let _undecided_or_out_of_reach =
                    recovery::settle(&request, &key, &key.successor(), intent, Some(txn), WaitPolicy::None).await;
            }
            request.release_locks_of_the_gone(&key, holders).await;
            drop(cleared);
        });
        let _cleared_or_not = self.shared.env.timeout(BRIEF_WAIT, is_cleared).await;
    }

    /// Locks `key` for SKIP LOCKED, unless a live transaction blocks it.
    pub fn lock_unless_busy(&self, txn: TxnId, key: &Key, mode: LockMode) -> KvResult<Taken> {
        let acquire = || self.replica.locks.acquire_now(txn, self.from, key, mode);
        match acquire()? {
            Taken::Busy { holder } if self.end_if_committed(holder) => acquire(),
            busy @ Taken::Busy { .. } => {
                self.check_holders_in_background(txn, key, mode);
                Ok(busy)
            }
            taken => Ok(taken),
        }
    }

    /// A committed transaction keeps its locks in a range until its intents there are resolved, and a moment longer. A request
    /// that does not wait must not be told that such a row is locked.
    pub fn end_if_committed(&self, holder: TxnId) -> bool {
        let is_committed = self.shared.committed.at(holder).is_some();
        if is_committed {
            probe!("ended_the_locks_of_a_committed_transaction");
            self.replica.locks.end(holder);
        }
        is_committed
    }

    /// Checks the holders in the background, for SKIP LOCKED, which passes many locked rows.
    fn check_holders_in_background(&self, txn: TxnId, key: &Key, mode: LockMode) {
        let holders = self.holders_to_check(txn, key, mode);
        if holders.is_empty() {
            return;
        }
        let (shared, replica, from, epoch) = (self.shared.clone(), self.replica.clone(), self.from, self.epoch);
        let key = key.clone();
        self.shared.env.spawn("look at holders of a lock", async move {
            Evaluation { shared: &shared, replica, from, epoch }.release_locks_of_the_gone(&key, holders).await;
        });
    }

    fn holders_to_check(&self, txn: TxnId, key: &Key, mode: LockMode) -> Vec<(TxnId, NodeId)> {
        let mut holders = self.replica.locks.conflicting_holders(txn, key, mode);
        holders.retain(|(holder, _)| self.is_due_for_check(*holder));
        holders
    }

    async fn release_locks_of_the_gone(&self, key: &Key, holders: Vec<(TxnId, NodeId)>) {
        for (holder, node) in holders {
            match self.may_hold_locks(node, holder).await {
                Some(true) => {}
                Some(false) => {
                    probe!("orphaned_lock_released");
                    self.replica.locks.release(holder, std::slice::from_ref(key));
                }
                // Advisory locks are not validated by a commit, so they last until their node is declared dead.
                None if self.replica.range == SYSTEM_RANGE || node == self.shared.node => {}
                None => {
                    probe!("silent_gateway_lost_its_locks");
                    self.replica.locks.end_transactions_of(node);
                }
            }
        }
    }

    /// Asks the holder's node. `None` if that is gone.
    pub(super) async fn may_hold_locks(&self, node: NodeId, holder: TxnId) -> Option<bool> {
        let Some(cluster) = self.shared.cluster.get() else { return Some(true) };
        cluster.may_hold_locks(node, holder).await
    }

    /// Most holders finish quickly, so a holder is not checked when it is first seen, and then only rarely.
    fn is_due_for_check(&self, holder: TxnId) -> bool {
        self.replica.locks.is_due_for_check(holder, self.shared.env.now(), CHECK_INTERVAL)
    }
}
