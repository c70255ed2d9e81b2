//! Distributed deadlocks, including the loss of the detecting leader with all its reports.

use std::sync::Arc;
use std::time::Duration;

use env::Knobs;
use sim::{DiskDelay, Outcome, SimCluster, World};
use txn::{LockMode, LockSpec, LockWait, Transaction, TxnError, TxnOptions, TxnResult};

use crate::support::{MINUTE, form, gateway, key};

async fn lock(txn: &Transaction, name: &str) -> TxnResult<()> {
    let spec = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
    txn.reads().get(txn.snapshot(), &[key(name)], Some(spec)).await.map(drop)
}

/// A transaction at a node that has a key locked.
async fn begin(cluster: &SimCluster, node: usize, name: &'static str) -> Arc<Transaction> {
    let client = gateway(cluster, node).txn;
    let begun = cluster.run_on(node, async move {
        let txn = client.begin(TxnOptions::default()).await?;
        lock(&txn, name).await?;
        TxnResult::Ok(Arc::new(txn))
    });
    begun.await.expect("the node runs").expect("the key is free")
}

/// Half of the cycle was reported to the deadlock detector's node, which then dies. The other half forms later.
#[test]
fn a_deadlock_is_found_by_the_next_leader() {
    World::run(1, |world| async move {
        let cluster = form(&world, Knobs::default()).await;
        let (one, two) = (begin(&cluster, 1, "a").await, begin(&cluster, 2, "z").await);
        let waits = {
            let one = one.clone();
            cluster.run_on(1, async move { lock(&one, "z").await })
        };
        let closes = async {
            world.sleep(Duration::from_secs(3)).await;
            cluster.crash(0);
            let refused = {
                let two = two.clone();
                cluster.run_on(2, async move { lock(&two, "a").await }).await
            };
            // The younger one is aborted and releases its locks.
            let two = Arc::into_inner(two).expect("its wait has ended");
            cluster.run_on(2, async move { two.rollback().await }).await;
            refused
        };
        let both = async { tokio::join!(waits, closes) };
        let (first, second) = tokio::select! {
            biased;
            outcomes = both => outcomes,
            () = world.sleep(MINUTE) => panic!("the deadlock is not detected: {}", cluster.describe()),
        };
        assert!(matches!(second, Some(Err(TxnError::Deadlock { .. }))), "{second:?}");
        assert_eq!(first, Some(Ok(())), "the older one goes on");
        drop(one);
        assert_eq!(world.violations(), []);
        cluster.end();
    });
}

/// The heartbeat runs at a leader on the coordinator's own node, and waits for the record's latch behind the last
/// prewrite.
#[test]
fn a_commit_does_not_wait_for_its_own_heartbeat() {
    const SYNC: Duration = Duration::from_millis(10);
    World::run(1, |world| async move {
        let cluster = form(&world, Knobs { txn_heartbeat: Duration::from_millis(1), ..Knobs::default() }).await;
        (0..3).for_each(|node| cluster.set_disk_delay(node, DiskDelay { min: SYNC, max: SYNC }));
        let gateway = gateway(&cluster, 1);
        for _ in 0..20 {
            // Too much for one request.
            let commit = gateway.transact(TxnOptions::default(), async |txn| {
                ["a", "b"]
                    .iter()
                    .try_for_each(|name| txn.writes().put(key(name), Some(vec![0; 300 << 10].into()), false))
            });
            tokio::select! {
                biased;
                outcome = commit => assert_eq!(outcome, Outcome::Committed(())),
                () = world.sleep(MINUTE) => panic!("it hangs"),
            }
        }
        cluster.end();
    });
}
