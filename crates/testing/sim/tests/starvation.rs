//! Writers must commit under constant reads. The readers arrive at a fixed rate however many are waiting, like the
//! sessions of a large application. A closed loop of a few readers would soon wait for the writer, and stop pushing it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Knobs;
use keyspace::{Key, Timestamp, catalog_version_key};
use sim::{LinkFaults, Outcome, SimCluster, World};
use txn::{Isolation, Transaction, TxnOptions, TxnResult};

use crate::support::{form, gateway, key};

const LEVELS: [Isolation; 3] = [Isolation::Serializable, Isolation::RepeatableRead, Isolation::ReadCommitted];

/// Makes each node start this many reads every millisecond. `name` maps a read's sequence number to its key.
fn start_readers(world: &World, cluster: &SimCluster, per_ms: u64, name: fn(u64) -> String) {
    for node in 0..3 {
        let (world, gateway) = (world.clone(), gateway(cluster, node));
        let host = gateway.host.clone();
        let readers = async move {
            for number in 0.. {
                if number % per_ms == 0 {
                    world.sleep(Duration::from_millis(1)).await;
                }
                let client = gateway.txn.clone();
                let read = async move {
                    let txn = client.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await.unwrap();
                    get(&txn, key(&name(3 * number + node as u64))).await.unwrap();
                };
                gateway.host.spawn("reader", Box::pin(read));
            }
        };
        host.spawn("readers", Box::pin(readers));
    }
}

async fn get(txn: &Transaction, key: Key) -> TxnResult<Option<Bytes>> {
    Ok(txn.reads().get(txn.snapshot(), &[key], None).await?.remove(0))
}

/// One transaction at the node that leads neither of the ranges; it must commit.
async fn commit<F>(
    cluster: &SimCluster,
    isolation: Isolation,
    body: impl FnOnce(Arc<Transaction>) -> F + Send + 'static,
) -> Timestamp
where
    F: Future<Output = TxnResult<()>> + Send,
{
    match gateway(cluster, 0).work(TxnOptions { isolation, ..TxnOptions::default() }, body).await {
        Outcome::Committed(((), at)) => at,
        other => panic!("{isolation:?}: {other:?}"),
    }
}

/// Rule 11, in one range and over two.
#[test]
fn constantly_read_keys_can_be_written() {
    World::run(1, |world| async move {
        let cluster = form(&world, Knobs::default()).await;
        start_readers(&world, &cluster, 2, |number| ["a", "z"][number as usize % 2].to_owned());
        for names in [&["a"][..], &["a", "z"]] {
            for isolation in LEVELS.repeat(5) {
                world.sleep(Duration::from_millis(10)).await;
                let began = world.elapsed();
                commit(&cluster, isolation, async move |txn| {
                    get(&txn, key("a")).await?;
                    names.iter().try_for_each(|name| txn.writes().put(key(name), Some(Bytes::from("new")), false))
                })
                .await;
                let took = world.elapsed() - began;
                assert!(took < Duration::from_millis(50), "{names:?} at {isolation:?}: {took:?}");
            }
        }
        cluster.end();
    });
}

/// So many other keys are read that the timestamp cache evicts within milliseconds, and its low-water mark pushes older
/// commits. A slower commit must not restart each time.
#[test]
fn a_long_commit_gets_through_a_range_whose_other_keys_are_read() {
    World::run(2, |world| async move {
        let cluster = form(&world, Knobs { timestamp_cache_spans: 64, ..Knobs::default() }).await;
        let delay = Duration::from_millis(1);
        cluster.network().set_faults(LinkFaults { delay_min: delay, delay_max: delay, ..LinkFaults::default() });
        start_readers(&world, &cluster, 1, |number| format!("c{number}"));
        for isolation in LEVELS {
            // Each needs a separate request.
            let value = Bytes::from(vec![isolation as u8; 300 << 10]);
            // No key may be a prefix of another.
            let rows = || (0..100).map(|row| key(&format!("b{row:02}")));
            let written = value.clone();
            let at = commit(&cluster, isolation, async move |txn| {
                rows().try_for_each(|key| txn.writes().put(key, Some(written.clone()), false))
            })
            .await;
            // All rows have one commit timestamp, whatever the timestamps of their intents.
            for (at, is_there) in [(at.before(), false), (at, true)] {
                let options = TxnOptions { as_of: Some(at), ..TxnOptions::default() };
                let reader = gateway(&cluster, 1);
                let seen = reader.transact(options, move |txn| async move {
                    txn.reads().get(txn.snapshot(), &rows().collect::<Vec<_>>(), None).await
                });
                let Outcome::Committed(seen) = seen.await else { panic!("the past can be read") };
                assert!(seen.iter().all(|row| (row.as_ref() == Some(&value)) == is_there), "{isolation:?} at {at}");
            }
        }
        cluster.end();
    });
}

/// The low-water mark passes each timestamp while it travels from the oracle to the gateway and on to the range. A reservation
/// cannot prevent that, because the reads are of other keys.
#[test]
fn a_distant_gateway_commits_to_a_range_whose_other_keys_are_read() {
    World::run(3, |world| async move {
        let cluster = form(&world, Knobs { timestamp_cache_spans: 32, ..Knobs::default() }).await;
        cluster.network().set_distance(cluster.address(2), Duration::from_millis(40));
        start_readers(&world, &cluster, 1, |number| format!("c{number}"));
        for changes_catalog in [false, true] {
            let (distant, began) = (gateway(&cluster, 2), world.elapsed());
            let outcome = distant.transact(TxnOptions::default(), move |txn| async move {
                if changes_catalog {
                    txn.mark_catalog_change(catalog_version_key());
                }
                txn.writes().put(key("a"), Some(Bytes::from("new")), false)
            });
            let (outcome, took) = (outcome.await, world.elapsed() - began);
            assert!(matches!(outcome, Outcome::Committed(())), "{outcome:?}");
            assert!(took < Duration::from_secs(3), "{took:?}");
        }
        cluster.end();
    });
}
