//! Load control: runs fewer SERIALIZABLE transactions at once while they abort each other on a saturated node.
//!
//! A transaction fails its refresh if another one commits into its read set while it runs, so the abort rate grows with the
//! number of concurrent transactions. Once the processors are saturated, more concurrency adds no throughput, only aborts.
//! New transactions then queue before they fetch their timestamp, where they hold nothing and cannot conflict.
//!
//! The limit is advisory. It never causes an error, and a transaction is admitted anyway if none ends for [`STALL`], so clients
//! that wait for each other cannot deadlock here.
//!
//! Gateways do not coordinate their limits. Delaying the 40001 instead would also lower throughput where processors are
//! free, and read locks would turn the aborts into deadlocks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use env::sync::Mutex;
use env::{Counter, Env, Mono};
use tokio::sync::Notify;

/// How often the limit is adjusted.
const WINDOW: Duration = Duration::from_millis(200);

/// How long the first transaction in the queue waits for a running one to end.
const STALL: Duration = Duration::from_millis(20);

/// The lowest limit. One transaction can run while another waits for its client or its commit.
const LIMIT_MIN: usize = 2;

const UNLIMITED: usize = usize::MAX;

/// Without a limit, admitting a transaction only updates counters.
pub(crate) struct LoadControl {
    env: Env,
    limit: AtomicUsize,
    running: AtomicUsize,
    /// The peak count of running transactions in the current [`Window`].
    most_running: AtomicUsize,
    ended: AtomicUsize,
    aborted: AtomicUsize,
    /// When the current window began, as a [`Mono`].
    window_began: AtomicU64,
    /// [`Env::busy_time`] at that time. It is locked while the limit is adjusted.
    busy_before: Mutex<Duration>,
    /// Held by the first transaction in the queue. Tokio's mutex is fair, so it is the queue.
    queue: tokio::sync::Mutex<()>,
    slot_freed: Notify,
    delayed: Counter,
}

/// The statistics of the interval between two adjustments of the limit.
struct Window {
    most_running: usize,
    ended: usize,
    aborted: usize,
}

/// A running transaction's share of the limit. Dropping it admits the next one.
pub(crate) struct Slot {
    control: Arc<LoadControl>,
    /// True if the transaction has failed a refresh.
    pub aborted: bool,
}

impl LoadControl {
    pub fn new(env: Env, delayed: Counter) -> LoadControl {
        let (running, most_running, ended, aborted, queue, slot_freed) = Default::default();
        let (window_began, busy_before) = (AtomicU64::new(env.now().0), Mutex::new(env.busy_time()));
        let limit = AtomicUsize::new(UNLIMITED);
        LoadControl {
            env,
            limit,
            running,
            most_running,
            ended,
            aborted,
            window_began,
            busy_before,
            queue,
            slot_freed,
            delayed,
        }
    }

    /// Waits until the transaction may begin. It is cancel-safe.
    pub async fn admit(self: &Arc<Self>) -> Slot {
        if self.limit.load(Relaxed) != UNLIMITED {
            // All others wait for the first in the queue.
            return env::urgent(Box::pin(self.admit_in_turn())).await;
        }
        self.take_slot()
    }

    async fn admit_in_turn(self: &Arc<Self>) -> Slot {
        let _first = self.queue.lock().await;
        if !self.has_capacity() {
            self.delayed.inc();
            self.wait_for_capacity().await;
        }
        self.take_slot()
    }

    /// The transactions that count against the limit.
    pub fn running(&self) -> usize {
        self.running.load(Relaxed)
    }

    async fn wait_for_capacity(&self) {
        while !self.has_capacity() && self.env.timeout(STALL, self.slot_freed.notified()).await.is_some() {}
    }

    fn has_capacity(&self) -> bool {
        self.adjust();
        self.running() < self.limit.load(Relaxed)
    }

    fn take_slot(self: &Arc<Self>) -> Slot {
        self.most_running.fetch_max(self.running.fetch_add(1, Relaxed) + 1, Relaxed);
        Slot { control: self.clone(), aborted: false }
    }

    /// Ends the window if it is due.
    fn adjust(&self) {
        let (now, began) = (self.env.now(), self.window_began.load(Relaxed));
        let elapsed = now.since(Mono(began));
        if elapsed < WINDOW || self.window_began.compare_exchange(began, now.0, Relaxed, Relaxed).is_err() {
            return;
        }
        let (mut busy_before, busy) = (self.busy_before.lock(), self.env.busy_time());
        let utilization = busy.saturating_sub(std::mem::replace(&mut busy_before, busy)).div_duration_f64(elapsed);
        let window = Window {
            most_running: self.most_running.swap(self.running(), Relaxed),
            ended: self.ended.swap(0, Relaxed),
            aborted: self.aborted.swap(0, Relaxed),
        };
        self.limit.store(window.next_limit(self.limit.load(Relaxed), utilization), Relaxed);
    }
}

impl Window {
    /// Seeks the lowest limit that keeps the processors busy. `utilization` is between 0 and 1.
    fn next_limit(&self, limit: usize, utilization: f64) -> usize {
        let abort_rate = self.aborted as f64 / self.ended.max(1) as f64;
        // A higher limit can gain at most the idle processor time, so the tolerable abort rate falls as utilization
        // rises.
        let bearable = 0.7 * (1.0 - utilization);
        if utilization > 0.4 && abort_rate > bearable.max(0.15) && self.aborted >= 4 {
            let quarters = if abort_rate > 0.4 { 2 } else { 3 };
            (limit.min(self.most_running) * quarters / 4).max(LIMIT_MIN)
        } else if utilization < 0.25 || limit > 2 * self.most_running {
            UNLIMITED
        } else if utilization <= 0.4 || abort_rate < (bearable / 2.0).max(0.04) {
            limit + limit.div_ceil(8)
        } else {
            limit
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let control = &self.control;
        control.running.fetch_sub(1, Relaxed);
        control.ended.fetch_add(1, Relaxed);
        control.aborted.fetch_add(usize::from(self.aborted), Relaxed);
        let was_limited = control.limit.load(Relaxed) != UNLIMITED;
        control.adjust();
        if was_limited {
            control.slot_freed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn window(most_running: usize, ended: usize, aborted: usize) -> Window {
        Window { most_running, ended, aborted }
    }

    fn limited_to(limit: usize) -> Arc<LoadControl> {
        let control = LoadControl::new(kv_cluster::env(), Counter::default());
        control.limit.store(limit, Relaxed);
        Arc::new(control)
    }

    #[test]
    fn only_aborts_on_a_busy_node_lower_the_limit() {
        assert_eq!(window(64, 100, 20).next_limit(UNLIMITED, 0.9), 48);
        assert_eq!(window(64, 100, 50).next_limit(UNLIMITED, 0.6), 32);
        assert_eq!(window(2, 100, 50).next_limit(2, 0.9), LIMIT_MIN);
        assert_eq!(window(64, 100, 20).next_limit(UNLIMITED, 0.6), UNLIMITED);
        assert_eq!(window(64, 100, 90).next_limit(UNLIMITED, 0.3), UNLIMITED);
        assert_eq!(window(64, 100, 0).next_limit(UNLIMITED, 1.0), UNLIMITED);
    }

    #[test]
    fn the_limit_rises_when_processors_idle_or_aborts_stop() {
        assert_eq!(window(4, 100, 50).next_limit(4, 0.3), 5);
        assert_eq!(window(4, 100, 10).next_limit(4, 0.5), 5);
        assert_eq!(window(4, 100, 0).next_limit(4, 0.9), 5);
        assert_eq!(window(4, 100, 10).next_limit(4, 0.9), 4);
        assert_eq!(window(4, 100, 50).next_limit(4, 0.1), UNLIMITED);
    }

    #[tokio::test(start_paused = true)]
    async fn a_transaction_beyond_the_limit_begins_when_another_ends() {
        let control = limited_to(2);
        let (first, _second) = (control.admit().await, control.admit().await);
        let mut third = Box::pin(control.admit());
        assert!((&mut third).now_or_never().is_none());
        drop(first);
        assert!(third.now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn idle_transactions_do_not_block_new_ones() {
        let control = limited_to(2);
        let began = control.env.now();
        let mut open = Vec::new();
        for _ in 0..1000 {
            open.push(control.admit().await);
        }
        assert!(control.env.now().since(began) <= WINDOW + STALL);
    }
}
