//! Reads of bounded staleness, which need no message while they are in steady use.
//!
//! A timestamp sees every commit that was acknowledged before it was requested, so its staleness is measured on this node
//! alone, like a lease. A background task keeps one recent timestamp ready:
//!
//! ```text
//!   fetch a timestamp ─► let it age ─► close it at the local replicas in use ─► publish it ─► again
//! ```
//!
//! It ages because closing it pushes the commits of all transactions that began before it.
//!
//! With a bound below one second, or with leases off, each read fetches a timestamp. While the primary region is unreachable, open sessions
//! can keep reading the ranges that were in use until the bound has passed, and roles other than superusers for at most
//! a minute.

use std::sync::{Arc, Weak};
use std::time::Duration;

use env::{BoxFuture, Env, probe};
use futures::FutureExt;
use futures::future::join_all;
use keyspace::{Key, Timestamp, TxnId};
use rpc::range::ReadRequest;

use crate::read::recent_snapshot::Fetched;
use crate::shared::Client;
use crate::{CatalogTimestamp, Transaction, TxnClient, TxnOptions, TxnResult};

/// A tighter bound reads at the leaders, because closing timestamps that often would starve writers.
const LOCAL_BOUND_MIN: Duration = Duration::from_secs(1);

/// A read timestamp that was at most `bound` old when it was chosen.
#[derive(Clone, Copy, Debug)]
pub struct StaleSnapshot {
    pub timestamp: CatalogTimestamp,
    pub bound: Duration,
}

impl TxnClient {
    pub fn stale_snapshot(&self, bound: Duration) -> BoxFuture<'_, TxnResult<StaleSnapshot>> {
        Box::pin(async move {
            let (shared, now) = (&self.shared, self.shared.env.lease_time());
            if bound < LOCAL_BOUND_MIN || !shared.env.uses_leases() {
                return Ok(StaleSnapshot { timestamp: shared.fresh().await?, bound });
            }
            let (starts_task, recent) = {
                let mut recent = shared.recent.lock();
                (recent.note_demand(bound, now.mono), recent.within(bound, now))
            };
            if starts_task {
                shared.env.spawn("recent snapshot", keep_recent(shared.env.clone(), Arc::downgrade(shared)).map(drop));
            }
            if let Some(timestamp) = recent.filter(|recent| shared.router.readers.has_covered(recent.at)) {
                probe!("stale_snapshot_reused");
                return Ok(StaleSnapshot { timestamp, bound });
            }
            let fetched = fetch(shared).await?;
            let timestamp = fetched.timestamp;
            shared.recent.lock().advance(fetched);
            Ok(StaleSnapshot { timestamp, bound })
        })
    }

    /// Begins a read-only transaction without a request. Its id comes from the unused space after its timestamp, and may
    /// repeat among such transactions.
    pub fn begin_stale(&self, snapshot: StaleSnapshot, options: TxnOptions) -> Transaction {
        let at = snapshot.timestamp.at;
        let offset = {
            let mut recent = self.shared.recent.lock();
            recent.readers += 1;
            recent.readers % u64::from(Timestamp::SPACING)
        };
        let settled = (snapshot.bound >= LOCAL_BOUND_MIN && self.shared.env.uses_leases()).then_some(at);
        self.open(TxnId(at.0 + offset), snapshot.timestamp, settled, TxnOptions { as_of: Some(at), ..options })
    }
}

/// Keeps the recent snapshot current. A timestamp ages for a quarter of the bound before it is published, and for
/// another quarter until it is replaced. That leaves half of the bound for round trips.
async fn keep_recent(env: Env, client: Weak<Client>) -> Option<()> {
    loop {
        let shared = client.upgrade()?;
        let bound = shared.recent.lock().tightest_bound(env.now())?;
        let fetched = fetch(&shared).await;
        drop(shared);
        env.sleep(bound / 4).await;

        let (shared, Ok(fetched)) = (client.upgrade()?, fetched) else { continue };
        let (ranges, at) = (shared.recent.lock().ranges_in_use(env.now()), fetched.timestamp.at);
        let closing: Vec<_> = ranges.into_iter().map(|start| close(&shared, start, at)).collect();
        // If a range has not closed it, the older timestamp is kept, because it can still be read locally.
        let is_closed = join_all(closing).await.into_iter().all(|is_closed| is_closed);
        if is_closed {
            shared.recent.lock().advance(fetched);
        }
    }
}

async fn fetch(client: &Client) -> TxnResult<Fetched> {
    let requested = client.env.lease_time();
    let timestamp = client.fresh().await?;
    Ok(Fetched::new(timestamp, requested, client.router.readers.protect(timestamp.at)))
}

/// Makes the local replica close `at`, with an empty follower read. Returns false if that fails.
async fn close(client: &Client, start: Key, at: Timestamp) -> bool {
    let router = &client.router;
    let Some(route) = router.cached(&start).filter(|route| router.follows(route)) else { return true };
    let read = ReadRequest { at, txn: None, reads: Vec::new(), lock: None, bytes_max: 0, layer: None };
    router.read_here(&route, read, at).await.is_some()
}
