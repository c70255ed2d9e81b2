//! Admission control: large writes queue before the raft log, so that small ones do not queue in it.
//!
//! All ranges of a node share one loop, one sync and one connection to each peer. The entries of a bulk load delay
//! every other commit, and an engine that cannot flush fast enough stalls all writers. So only a few large entries are
//! admitted at a time, and fewer while the engine is behind.
//!
//! Only the leader's engine is checked. Followers slow a load down by acknowledging late.

use std::sync::Arc;
use std::time::Duration;

use env::Env;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// Entries from this size on are large.
const LARGE_BYTES: usize = 64 << 10;
/// The most bytes of large entries between proposal and apply on one node.
const IN_FLIGHT_BYTES: usize = 2 << 20;
/// The longest wait for the engine. A request that times out is sent again, which would add to the load.
const TIMEOUT: Duration = Duration::from_millis(250);
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// The most [prepared runs](crate::proposal::PreparedRun) on one node. Each takes three times the memory of its rows.
const PREPARED_RUNS_MAX: usize = 4;

pub struct Admission {
    in_flight: Semaphore,
    prepared_runs: Arc<Semaphore>,
}

impl Default for Admission {
    fn default() -> Admission {
        Admission {
            in_flight: Semaphore::new(IN_FLIGHT_BYTES),
            prepared_runs: Arc::new(Semaphore::new(PREPARED_RUNS_MAX)),
        }
    }
}

impl Admission {
    /// Waits until an entry of `bytes` is admitted. The caller keeps the permit until the entry is applied.
    pub async fn admit(&self, env: &Env, bytes: usize, is_behind: impl Fn() -> bool) -> Option<SemaphorePermit<'_>> {
        if bytes < LARGE_BYTES {
            return None;
        }
        let turn = self.in_flight.acquire_many(bytes.min(IN_FLIGHT_BYTES) as u32).await.expect("it is never closed");
        let until = env.now() + TIMEOUT;
        while is_behind() && env.now() < until {
            env.sleep(CHECK_INTERVAL).await;
        }
        Some(turn)
    }

    pub fn may_prepare_run(&self) -> Option<OwnedSemaphorePermit> {
        self.prepared_runs.clone().try_acquire_owned().ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn large_entries_take_turns_and_small_ones_pass() {
        let (env, admission) = (Env::os(), Admission::default());
        let at_once = |bytes| admission.admit(&env, bytes, || false).now_or_never();
        let huge = at_once(10 * IN_FLIGHT_BYTES).expect("it goes in alone");
        assert!(at_once(LARGE_BYTES).is_none());
        assert!(at_once(LARGE_BYTES - 1).is_some());
        drop(huge);
        assert!(at_once(LARGE_BYTES).is_some());
    }

    #[tokio::test]
    async fn an_engine_that_is_behind_delays_large_entries_for_a_while() {
        let (env, admission) = (Env::os(), Admission::default());
        assert!(admission.admit(&env, 100, || true).now_or_never().is_some());
        let began = env.now();
        let _turn = admission.admit(&env, LARGE_BYTES, || true).await;
        assert!(env.now().since(began) >= TIMEOUT);
    }
}
