//! Callers time out and ask again while all disks are slow. Their abandoned requests must not delay the later ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::{BoxFuture, Knobs};
use keyspace::Timestamp;
use node::Node;
use rpc::cluster::{ClusterRequest, IdKind};
use rpc::range::{RangeBody, SequenceOptions, SequenceRequest};
use sim::{ClockFaults, DiskDelay, SimCluster, World};

use crate::support::{MINUTE, form, gateway, key};

/// Sends one request, and returns whether it has succeeded.
type Request = fn(Node) -> BoxFuture<'static, bool>;

fn set_sync_time(cluster: &SimCluster, ms: u64) {
    let time = Duration::from_millis(ms);
    (0..3).for_each(|node| cluster.set_disk_delay(node, DiskDelay { min: time, max: time }));
}

/// The successes of `clients` on the third node: late in a spell of slow syncs, and some time after it.
fn successes(slow_sync_ms: u64, clients: usize, request: Request) -> [u64; 2] {
    World::run(1, |world| async move {
        // A leader steps down if a sync takes longer than an election.
        let knobs = Knobs { election_ticks: 50, ..Knobs::default() };
        let (cluster, count) = (form(&world, knobs).await, Arc::new(AtomicU64::new(0)));
        for _ in 0..clients {
            let (node, count, world) = (cluster.node(2).unwrap(), count.clone(), world.clone());
            let client = async move {
                loop {
                    count.fetch_add(u64::from(request(node.clone()).await), Ordering::SeqCst);
                    world.sleep(Duration::from_millis(100)).await;
                }
            };
            gateway(&cluster, 2).host.spawn("client", Box::pin(client));
        }
        let mut counts = [0; 2];
        for (counted, (sync_ms, seconds)) in counts.iter_mut().zip([(slow_sync_ms, 25), (100, 10)]) {
            set_sync_time(&cluster, sync_ms);
            world.sleep(Duration::from_secs(seconds)).await;
            count.store(0, Ordering::SeqCst);
            world.sleep(Duration::from_secs(5)).await;
            *counted = count.load(Ordering::SeqCst);
        }
        cluster.end();
        counts
    })
}

/// Each of these requests needs a log entry of its own, and its clients ask for more of them than the log can take.
fn check_overload_ends(request: Request) {
    let [_, afterwards] = successes(900, 30, request);
    assert!(afterwards >= 10, "{afterwards}");
}

#[test]
fn an_overload_of_a_sequence_ends() {
    check_overload_ends(|node| {
        let options = SequenceOptions { start: 1, increment: 1, min: 1, max: i64::MAX, cycle: false };
        let body = RangeBody::Sequence(SequenceRequest { key: key("a"), options, count: 1_000 });
        Box::pin(async move { node.txn().ask(&key("a"), body).await.is_ok() })
    });
}

#[test]
fn an_overload_of_protections_ends() {
    check_overload_ends(|node| {
        Box::pin(async move { node.placement().leader().protect("job", Timestamp::MAX, MINUTE).await.is_ok() })
    });
}

#[test]
fn an_overload_of_id_allocations_ends() {
    check_overload_ends(|node| {
        let request = || ClusterRequest::AllocateIds { kind: IdKind::Oid, count: 1_000 };
        Box::pin(async move { node.placement().leader().ask(request).await.is_ok() })
    });
}

/// The node is alone, because followers with such disks could not confirm its leadership in time.
#[test]
fn timestamps_are_served_while_a_sync_takes_longer_than_the_window() {
    World::run(1, |world| async move {
        let cluster = SimCluster::new(&world, Knobs::default(), &[ClockFaults::default()]);
        cluster.start(0);
        world.sleep(Duration::from_secs(10)).await;
        let time = Duration::from_secs(4);
        cluster.set_disk_delay(0, DiskDelay { min: time, max: time });
        world.sleep(MINUTE).await;
        for _ in 0..20 {
            let client = gateway(&cluster, 0).txn;
            assert_eq!(cluster.run_on(0, async move { client.oracle().try_fresh().is_some() }).await, Some(true));
            world.sleep(Duration::from_millis(700)).await;
        }
        cluster.end();
    });
}
