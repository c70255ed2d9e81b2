//! Admission control: large writes queue before the raft log, so that small ones do not queue in it.
//!
//! All ranges of a node share one loop, one sync and one connection to each peer. The entries of a bulk load delay
//! every other commit, and an engine that cannot flush fast enough stalls all writers. So only a few large entries are
//! admitted at a time, and fewer while the engine is behind.
//!
//! A range whose followers are stalled must not stop the others. So an entry that is not applied soon is *overdue*: it
//! returns its permits for the node, and keeps those for its range.
//!
//! Only the leader's engine is checked. Followers slow a load down by acknowledging late.
//!
//! Admission limits the bulk writes through one node's leaders to 40 MiB a second if a round of consensus takes 50 ms.
//! Tokens from followers would need another protocol beside Raft, and no fixed rate fits both a laptop and a server.

use std::sync::Arc;
use std::time::Duration;

use env::Env;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Entries from this size on are large.
const LARGE_BYTES: usize = 64 << 10;
/// The most bytes of large entries between proposal and apply. The limit holds for each range, and for the node's
/// entries that are not overdue.
const IN_FLIGHT_BYTES: usize = 2 << 20;
/// The limit for a node, including the overdue entries.
const UNAPPLIED_BYTES: usize = 16 * IN_FLIGHT_BYTES;
const OVERDUE_AFTER: Duration = Duration::from_millis(500);
/// The longest wait for the engine. A request that times out is sent again, which would add to the load.
const TIMEOUT: Duration = Duration::from_millis(250);
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// The most [prepared runs](crate::proposal::PreparedRun) on one node. Each takes three times the memory of its rows.
const PREPARED_RUNS_MAX: usize = 4;

pub struct Admission {
    in_flight: Semaphore,
    unapplied: Semaphore,
    prepared_runs: Arc<Semaphore>,
}

/// The limit of one range.
#[derive(Debug)]
pub struct RangeAdmission(Semaphore);

impl Default for RangeAdmission {
    fn default() -> RangeAdmission {
        RangeAdmission(Semaphore::new(IN_FLIGHT_BYTES))
    }
}

impl Default for Admission {
    fn default() -> Admission {
        Admission {
            in_flight: Semaphore::new(IN_FLIGHT_BYTES),
            unapplied: Semaphore::new(UNAPPLIED_BYTES),
            prepared_runs: Arc::new(Semaphore::new(PREPARED_RUNS_MAX)),
        }
    }
}

impl Admission {
    /// Runs `proposal`, which ends when its entry of `bytes` is applied, once that is admitted.
    pub async fn admit<T>(
        &self,
        env: &Env,
        range: &RangeAdmission,
        bytes: usize,
        is_behind: impl Fn() -> bool,
        mut proposal: impl Future<Output = T> + Unpin,
    ) -> T {
        if bytes < LARGE_BYTES {
            return proposal.await;
        }
        let permits = bytes.min(IN_FLIGHT_BYTES) as u32;
        let _in_range = range.0.acquire_many(permits).await;
        let _unapplied = self.unapplied.acquire_many(permits).await;
        let turn = self.in_flight.acquire_many(permits).await;
        let until = env.now() + TIMEOUT;
        while is_behind() && env.now() < until {
            env.sleep(CHECK_INTERVAL).await;
        }
        // An entry does not become overdue while this node's own engine is behind, because further entries would add to
        // that.
        loop {
            match env.timeout(OVERDUE_AFTER, &mut proposal).await {
                Some(outcome) => return outcome,
                None if is_behind() => {}
                None => break,
            }
        }
        drop(turn);
        proposal.await
    }

    pub fn may_prepare_run(&self) -> Option<OwnedSemaphorePermit> {
        self.prepared_runs.clone().try_acquire_owned().ok()
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn large_entries_take_turns_and_a_stalled_range_holds_up_only_itself() {
        let (env, admission) = (Env::os(), Admission::default());
        let (stalled, other) = (RangeAdmission::default(), RangeAdmission::default());
        let passes = |range, bytes| admission.admit(&env, range, bytes, || false, ready(())).now_or_never().is_some();
        let mut huge = Box::pin(admission.admit(&env, &stalled, 10 * IN_FLIGHT_BYTES, || false, pending::<()>()));
        assert!(huge.as_mut().now_or_never().is_none());
        assert_eq!([passes(&other, LARGE_BYTES), passes(&stalled, LARGE_BYTES - 1)], [false, true]);
        env.timeout(2 * OVERDUE_AFTER, huge.as_mut()).await;
        assert_eq!([passes(&other, LARGE_BYTES), passes(&stalled, LARGE_BYTES)], [true, false]);
        drop(huge);
        assert!(passes(&stalled, LARGE_BYTES));
    }

    #[tokio::test]
    async fn an_engine_that_is_behind_delays_large_entries_for_a_while() {
        let (env, admission, range) = (Env::os(), Admission::default(), RangeAdmission::default());
        assert!(admission.admit(&env, &range, 100, || true, ready(())).now_or_never().is_some());
        let began = env.now();
        admission.admit(&env, &range, LARGE_BYTES, || true, ready(())).await;
        assert!(env.now().since(began) >= TIMEOUT);
    }
}
