//! The history workloads through SQL, on a cluster without faults: their histories are valid, and they take the paths that
//! only sessions have.

use std::time::Duration;

use env::Knobs;
use sim::World;
use sim::workload::{History, Interface, Kind, Shift};

use crate::support::{form, gateway};

const PROBES: [&str; 6] = [
    "forwarded_query_admitted",
    "read_at_leaders_timestamp",
    "read_without_timestamp",
    "locked_at_leaders_timestamp",
    "stale_snapshot_reused",
    "follower_read_served",
];

fn hits(probe: &str) -> u64 {
    env::probe_hits().into_iter().find(|(name, _)| *name == probe).expect("the probe is listed").1
}

#[test]
fn histories_through_sql_take_the_paths_of_sessions() {
    let before = PROBES.map(hits);
    World::run(1, |world| async move {
        let cluster = form(&world, Knobs::default()).await;
        let kinds = History::ALL.map(|history| Kind::History(history, Interface::Sql));
        let (workloads, shift) = (kinds.map(|kind| kind.prepare(&world, &mut world.split_random())), Shift::default());
        for workload in &workloads {
            assert!(workload.set_up(cluster.gateways()).await, "{}", workload.name());
        }
        // A stale read needs a table that is older than its bound.
        world.sleep(Duration::from_secs(4)).await;
        for workload in &workloads {
            (0..2).for_each(|_| workload.start_client(cluster.gateways(), &shift));
        }
        world.sleep(Duration::from_secs(5)).await;
        shift.end();
        world.sleep(Duration::from_secs(5)).await;
        assert_eq!(shift.working(), 0, "all clients come to an end");
        for workload in &workloads {
            assert!(workload.read_all(&gateway(&cluster, 0)).await, "{}", workload.name());
            workload.check();
            assert!(workload.acknowledged() > 20, "{}: {:?}", workload.name(), workload.counts());
        }
        assert_eq!(world.violations(), []);
        assert!(cluster.counted("txn_writes_forwarded") > 0, "no write was forwarded");
        cluster.end();
    });
    for (probe, before) in PROBES.into_iter().zip(before) {
        assert!(hits(probe) > before, "{probe} was not reached");
    }
}

#[test]
fn the_bulk_workload_reaches_named_runs_and_implicit_locks_of_deletions() {
    let probes = ["run_resolved_by_name", "lock_of_a_deleted_key_made_explicit"];
    let before = probes.map(hits);
    World::run(1, move |world| async move {
        let cluster = form(&world, Knobs::default()).await;
        let (workload, shift) = (Kind::Bulk.prepare(&world, &mut world.split_random()), Shift::default());
        (0..6).for_each(|_| workload.start_client(cluster.gateways(), &shift));
        for _ in 0..60 {
            if probes.into_iter().zip(before).any(|(probe, before)| hits(probe) == before) {
                world.sleep(Duration::from_secs(1)).await;
            }
        }
        shift.end();
        world.sleep(Duration::from_secs(5)).await;
        assert!(workload.read_all(&gateway(&cluster, 0)).await);
        assert_eq!(world.violations(), []);
        cluster.end();
    });
    for (probe, before) in probes.into_iter().zip(before) {
        assert!(hits(probe) > before, "{probe} was not reached");
    }
}
