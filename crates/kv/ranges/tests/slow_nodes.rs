//! Write stalls that last: the system range goes on, and leaders can leave (protocol.md, rules 44 and 65).

use std::time::Duration;

use keyspace::{NodeId, SYSTEM_RANGE, Span};
use rpc::KvError;
use rpc::range::{AdminRequest, LockMode, LockWait, RangeBody, RangeRequest, ReplicaRole};
use tokio::time::{sleep, timeout};

use crate::cluster::{CLIENT, Cluster, others, replica, until, with_leader};

const STALLED: &[&str] = &["writes_are_stalled"];
const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn the_system_range_takes_writes_while_all_engines_are_stalled() {
    let cluster = Cluster::new(1, 3, |_| {});
    cluster.bootstrap_ranges(3, &[(SYSTEM_RANGE.0, Span::all())]).await;
    let client = cluster.client();
    client.put("a", "1").await.unwrap();
    (1..=3).for_each(|node| cluster.always(node, STALLED));
    sleep(SECOND).await;
    client.put("a", "2").await.unwrap();
    assert!(cluster.store(1).take_disk_speed().is_noticeable());
}

#[tokio::test(start_paused = true)]
async fn a_stalled_leader_is_transferred_with_its_locks_and_its_pending_write() {
    let (cluster, client, leader) = with_leader(2).await;
    let holder = client.0.txn();
    client.lock(holder, "locked", LockMode::Update, LockWait::NoWait).await.unwrap();
    cluster.always(leader, STALLED);
    sleep(SECOND).await;
    let mut write = Box::pin(client.put("a", "2"));
    assert!(timeout(SECOND, write.as_mut()).await.is_err(), "the write is postponed");

    let [next, _] = others(leader);
    client.admin("a", AdminRequest::TransferLeader { to: NodeId(next) }).await.unwrap();
    write.await.unwrap();
    until("the transfer", || cluster.elected(next, 2).is_some()).await;
    client.put("b", "1").await.unwrap();
    let taken = client.lock(client.0.txn(), "locked", LockMode::Update, LockWait::NoWait).await;
    assert!(matches!(taken, Err(KvError::LockNotAvailable { holder: other, .. }) if other == holder), "{taken:?}");
}

#[tokio::test(start_paused = true)]
async fn a_stalled_leader_leaves_although_it_has_not_applied_the_promotion_of_its_successor() {
    let cluster = Cluster::new(3, 4, |_| {});
    let client = cluster.bootstrap(3).await;
    client.put("a", "1").await.unwrap();
    let leader = cluster.leader("a").await;
    let add = |role| AdminRequest::ChangeReplicas { add: vec![replica(4, 204, role)], remove: Vec::new() };
    client.admin("a", add(ReplicaRole::Learner)).await.unwrap();
    sleep(3 * SECOND).await;
    cluster.always(leader, STALLED);
    cluster.store(leader).learn_slow_nodes([NodeId(leader)].into());
    sleep(SECOND).await;
    let postponed = async { tokio::join!(client.put("a", "2"), client.admin("a", add(ReplicaRole::Voter))) };
    assert!(timeout(SECOND, postponed).await.is_err(), "the write and the promotion are postponed");

    // Like placement, the test uses the leader's epoch, which is older than that of the followers.
    let (descriptor, _) = cluster.store(leader).lookup(&"a".into()).unwrap();
    let body = RangeBody::Admin(AdminRequest::TransferLeader { to: NodeId(4) });
    let request = RangeRequest { range: descriptor.id, epoch: descriptor.epoch, body };
    cluster.store(leader).handle(CLIENT, request).await.unwrap();
    until("an election", || (1..=4).any(|node| node != leader && cluster.elected(node, 2).is_some())).await;
    client.put("b", "1").await.unwrap();
}
