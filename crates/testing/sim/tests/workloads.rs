//! The workloads against the ranges of one node, without faults: they make progress and report no violation.

use std::time::Duration;

use env::Knobs;
use keyspace::NodeId;
use kv_cluster::Cluster;
use sim::workload::{Bank, History, Interface, Kind, OnCall, OracleWatch, Shift};
use sim::{ClockFaults, Gateway, Gateways, SimHost, World};

#[test]
fn a_healthy_cluster_has_no_violations() {
    for seed in 0..2 {
        let run = || World::run(seed, |world| async move { simulate(&world).await });
        assert_eq!(run(), run(), "seed {seed}");
    }
}

async fn simulate(world: &World) -> (sim::TraceHash, u64) {
    let (bank, on_call, oracle) = (Bank::new(world, 9), OnCall::new(world, 3), OracleWatch::new(world, false));
    let host = SimHost::start(world, "gateway", ClockFaults::default());
    let splits = [bank.split_keys(), on_call.split_keys()].concat();
    let cluster = Cluster::start(host.env(Knobs::default()), 1, splits).await;
    let (gateways, shift) = (Gateways::default(), Shift::default());
    for node in 0..3 {
        let txn = cluster.client(NodeId(1));
        gateways.set(node, Some(Gateway { host: host.clone(), txn }));
    }
    let gateway = gateways.get(0).unwrap();
    assert!(bank.open(&gateway).await && on_call.open(&gateway).await);
    for node in 0..3 {
        oracle.start_client(node, &gateways, &shift);
    }
    for client in 0..6 {
        bank.start_client(client, &gateways, &shift);
        on_call.start_client(&gateways, &shift);
    }
    world.sleep(Duration::from_secs(20)).await;
    shift.end();
    world.sleep(Duration::from_secs(20)).await;
    assert_eq!(shift.working(), 0, "all clients come to an end");
    assert!(bank.audit(&gateway).await && on_call.audit(&gateway).await);
    assert_eq!(world.violations(), []);
    assert!(bank.acknowledged() > 300, "{} transfers", bank.acknowledged());
    assert!(bank.reads() > 100, "{} reads", bank.reads());
    (world.trace_hash(), bank.acknowledged())
}

#[test]
fn histories_of_a_healthy_cluster_are_right() {
    let histories = History::ALL.map(|history| Kind::History(history, Interface::KeyValue));
    for (seed, kind) in (0..).zip(histories.into_iter().chain([Kind::Queue, Kind::Sequence])) {
        let run = || World::run(seed, |world| async move { record(&world, kind).await });
        assert_eq!(run(), run(), "{kind}");
    }
}

async fn record(world: &World, kind: Kind) -> sim::TraceHash {
    let recorded = kind.prepare(world, &mut world.split_random());
    let host = SimHost::start(world, "gateway", ClockFaults::default());
    let cluster = Cluster::start(host.env(Knobs::default()), 1, recorded.split_keys()).await;
    let (gateways, shift) = (Gateways::default(), Shift::default());
    for node in 0..3 {
        let txn = cluster.client(NodeId(1));
        gateways.set(node, Some(Gateway { host: host.clone(), txn }));
    }
    for _ in 0..4 {
        recorded.start_client(&gateways, &shift);
    }
    world.sleep(Duration::from_secs(10)).await;
    shift.end();
    world.sleep(Duration::from_secs(20)).await;
    assert_eq!(shift.working(), 0, "all clients come to an end");
    assert!(recorded.read_all(&gateways.get(0).unwrap()).await);
    recorded.check();
    assert_eq!(world.violations(), []);
    let (acknowledged, judged) = recorded.counts();
    assert!(acknowledged > 300, "{kind}: {acknowledged} of {judged}");
    if matches!(kind, Kind::History(..)) {
        assert_eq!(checker::check_text(&recorded.history()).unwrap().judged(), judged, "as a file it is the same");
    }
    world.trace_hash()
}
