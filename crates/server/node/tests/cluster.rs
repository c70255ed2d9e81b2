//! Whole nodes in one process: they form a cluster, elect leaders, issue timestamps, replicate, and survive the loss of
//! one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{Env, Knobs, Os};
use keyspace::{Key, NodeId, TableId, Timestamp, table_span};
use node::{Cluster, ClusterOptions, Disk, Formation, MemoryHome, Node, NodeConfig};
use placement::version::VERSIONS;
use rpc::cluster::{ClusterReply, ClusterRequest, ManualMove, NodeMode, RangeSummary, Versions};
use rpc::range::{LockMode, LockSpec, LockWait};
use rpc::{Fate, KvResult};
use sql::session::{Session, Startup};
use storage::memory::Faults;
use storage::{MemoryDisk, MemoryEngine};
use txn::{Isolation, Transaction, TxnError, TxnOptions};

use crate::host::TestHost;

pub fn quick() -> Knobs {
    Knobs {
        raft_tick: Duration::from_millis(20),
        node_heartbeat: Duration::from_millis(50),
        node_expiry: Duration::from_secs(1),
        rpc_timeout: Duration::from_millis(500),
        ..Knobs::default()
    }
}

/// `RUST_LOG=info` shows what the nodes say.
pub fn options(nodes: usize) -> ClusterOptions {
    let filter = tracing_subscriber::EnvFilter::from_default_env();
    let _already = tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init();
    ClusterOptions { nodes, disk: Disk::Memory, knobs: quick() }
}

/// For tests that depend on rates, or on leaders staying where they are. In real time a busy machine stalls a node for longer
/// than these short timeouts, and the election that follows drops row locks and load samples. Needs a paused runtime.
pub async fn start_in_virtual_time(options: ClusterOptions) -> Cluster {
    limited("starting", Cluster::start_on(Arc::new(TestHost::new(1)), options)).await.unwrap()
}

pub fn key(name: &str) -> Key {
    let start = table_span(TableId(1000)).start;
    Key::from([&start[..], &[1, 1], name.as_bytes()].concat())
}

const SERIALIZABLE: TxnOptions = TxnOptions {
    isolation: Isolation::Serializable,
    read_only: false,
    as_of: None,
    reads_for: None,
    lock_timeout: None,
    fast_paths: env::FastPaths::ALWAYS_ON,
};

pub async fn write(cluster: &Cluster, index: usize, name: &str, value: &str) {
    let txn = cluster.node(index).txn().begin(SERIALIZABLE).await.unwrap();
    txn.writes().put(key(name), Some(Bytes::copy_from_slice(value.as_bytes())), false).unwrap();
    txn.commit().await.unwrap();
}

pub async fn read(cluster: &Cluster, index: usize, name: &str) -> Option<String> {
    read_as_of(cluster, index, name, None).await
}

async fn read_as_of(cluster: &Cluster, index: usize, name: &str, as_of: Option<Timestamp>) -> Option<String> {
    let txn = cluster.node(index).txn().begin(TxnOptions { as_of, ..SERIALIZABLE }).await.unwrap();
    let found = txn.reads().get(txn.snapshot(), &[key(name)], None).await.unwrap();
    txn.commit().await.unwrap();
    found[0].as_ref().map(|value| String::from_utf8(value.to_vec()).unwrap())
}

pub async fn limited<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(30), future).await.unwrap_or_else(|_| panic!("{what} takes too long"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_is_a_cluster() {
    let cluster = limited("starting", Cluster::start(options(1))).await.unwrap();
    write(&cluster, 0, "a", "1").await;
    assert_eq!(read(&cluster, 0, "a").await.as_deref(), Some("1"));
    let status = cluster.node(0).status().await;
    assert_eq!(status["summary"], "Healthy. One node: start others with --join to survive its loss.");
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_replicate_and_survive_the_loss_of_any() {
    let mut cluster = limited("starting", Cluster::start(options(3))).await.unwrap();
    write(&cluster, 0, "a", "1").await;
    for index in 0..3 {
        assert_eq!(read(&cluster, index, "a").await.as_deref(), Some("1"), "on node {index}");
    }
    let mut last = keyspace::Timestamp::ZERO;
    for round in 0..30 {
        let number = cluster.node(round % 3).placement().timestamps().fresh().await.unwrap().first;
        assert!(number > last);
        last = number;
    }
    for index in 0..3 {
        limited("stopping", cluster.stop(index)).await;
        let others = [(index + 1) % 3, (index + 2) % 3];
        limited("writing without one", write(&cluster, others[0], "a", &format!("without {index}"))).await;
        let seen = limited("reading without one", read(&cluster, others[1], "a")).await;
        assert_eq!(seen, Some(format!("without {index}")));
        limited("restarting", cluster.restart(index)).await.unwrap();
        assert_eq!(limited("reading again", read(&cluster, index, "a")).await, seen);
    }
    limited("stopping all", cluster.shut_down()).await;
}

/// A historical read is served by the gateway's own replica, whether it leads or not.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_serves_historical_reads() {
    let knobs = Knobs { follower_read_age: Duration::from_millis(200), ..quick() };
    let cluster = limited("starting", Cluster::start(ClusterOptions { knobs, ..options(3) })).await.unwrap();
    write(&cluster, 0, "a", "old").await;
    let then = cluster.node(0).placement().timestamps().fresh().await.unwrap().first;
    write(&cluster, 0, "a", "new").await;
    let followers_have_answered = async {
        loop {
            for index in 0..3 {
                let seen = read_as_of(&cluster, index, "a", Some(then)).await;
                assert_eq!(seen.as_deref(), Some("old"), "on node {index}");
                assert_eq!(read(&cluster, index, "a").await.as_deref(), Some("new"), "on node {index}");
            }
            let answers = cluster.running().map(|node| node.env().metrics().counted("follower_reads"));
            if answers.filter(|count| *count > 0).count() >= 2 {
                return;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    limited("reading at followers", followers_have_answered).await;
    limited("stopping", cluster.shut_down()).await;
}

/// The leader of the system range, according to the nodes in `among`.
async fn leader_of_system_range(cluster: &Cluster, among: &[usize]) -> usize {
    loop {
        let leads = |index: &&usize| cluster.node(**index).placement().cluster_state().is_some();
        if let Some(index) = among.iter().find(leads) {
            return *index;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_oracle_issues_nothing_and_is_replaced() {
    let cluster = start_in_virtual_time(options(3)).await;
    // The descriptors show three voters while the ranges are still in joint configurations, which need the first node.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let old = leader_of_system_range(&cluster, &[0, 1, 2]).await;
    let others: Vec<usize> = (0..3).filter(|index| *index != old).collect();
    let before = cluster.node(old).placement().timestamps().fresh().await.unwrap().first;
    cluster.network().isolate(&[cluster.address(old)]);

    let after = limited("taking over", cluster.node(others[0]).placement().timestamps().fresh()).await.unwrap().first;
    assert!(after > before);
    limited("writing", write(&cluster, others[1], "a", "after")).await;
    // The isolated node must not issue a timestamp, since it could be stale.
    let isolated = cluster.node(old).placement().timestamps();
    let answer = tokio::time::timeout(Duration::from_millis(500), isolated.fresh()).await;
    assert!(answer.is_err() || answer.is_ok_and(|answer| answer.is_err()));

    cluster.network().heal();
    let healed = limited("healing", cluster.node(old).placement().timestamps().fresh()).await.unwrap().first;
    assert!(healed > after);
    assert_eq!(limited("reading", read(&cluster, old, "a")).await.as_deref(), Some("after"));
    limited("stopping", cluster.shut_down()).await;
}

/// The third node hears both, so no other leader is elected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_go_around_a_broken_link() {
    let cluster = limited("starting", Cluster::start(options(3))).await.unwrap();
    for is_one_way in [false, true] {
        let leader = leader_of_system_range(&cluster, &[0, 1, 2]).await;
        let client = (leader + 1) % 3;
        let passed_on = || cluster.node(client).env().metrics().counted("requests_passed_on");
        let before = passed_on();
        let (here, there) = (cluster.address(client).to_owned(), cluster.address(leader).to_owned());
        cluster.network().set_message_filter(move |passage| {
            let is_towards = passage.from == there && passage.to == here;
            let is_back = passage.from == here && passage.to == there;
            if is_towards || is_back && !is_one_way { Fate::Drop } else { Fate::Deliver }
        });
        let value = format!("one way: {is_one_way}");
        let begin = std::time::Instant::now();
        limited("writing", write(&cluster, client, "a", &value)).await;
        println!("written after {:?}", begin.elapsed());
        assert_eq!(limited("reading", read(&cluster, client, "a")).await, Some(value));
        assert!(passed_on() > before);

        cluster.network().heal();
        limited("going directly again", async {
            loop {
                let before = passed_on();
                read(&cluster, client, "a").await;
                if passed_on() == before {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
    }
    limited("stopping", cluster.shut_down()).await;
}

async fn lock(txn: &Transaction, name: &str) -> Result<(), TxnError> {
    let spec = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
    match txn.reads().get(txn.snapshot(), &[key(name)], Some(spec)).await {
        Ok(_) | Err(TxnError::StatementRestart { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Node 1 leads the range of the key "a", and node 2 that of "z".
async fn with_two_leaders() -> Cluster {
    let cluster = start_in_virtual_time(options(3)).await;
    limited("splitting", cluster.node(0).txn().split_at(key("m"))).await.unwrap();
    until("reporting the halves", || user_ranges(&cluster).len() == 2).await;
    limited("replicating the halves", cluster.until_replicated()).await;
    let range_of = |name: &str| user_ranges(&cluster).into_iter().find(|it| it.descriptor.spans.contains(&key(name)));
    for (name, on) in [("a", NodeId(1)), ("z", NodeId(2))] {
        let range = range_of(name).unwrap().descriptor.id;
        ask(&cluster, ClusterRequest::Move { range, manual_move: ManualMove::Leader { on } }).await.unwrap();
        until("moving a leader", || range_of(name).unwrap().leader == Some(on)).await;
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_cycle_through_a_queue_over_two_nodes_aborts_no_transaction() {
    let cluster = with_two_leaders().await;
    let holder = cluster.node(0).txn().begin(SERIALIZABLE).await.unwrap();
    let first = cluster.node(1).txn().begin(SERIALIZABLE).await.unwrap();
    let second = cluster.node(2).txn().begin(SERIALIZABLE).await.unwrap();
    let wait = LockWait::Block { timeout: None };
    holder.locks().hold(&key("a"), LockMode::RowExclusive, wait, txn::Keep::ToTheEnd).await.unwrap();
    lock(&second, "z").await.unwrap();
    let take = |txn: Transaction, seconds: u64, key: Key, mode: LockMode| async move {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        let outcome = txn.locks().hold(&key, mode, wait, txn::Keep::ToTheEnd).await.map(drop);
        txn.rollback().await;
        outcome
    };
    let all = async {
        tokio::join!(
            take(first, 0, key("a"), LockMode::TableShare),
            take(second, 1, key("a"), LockMode::RowExclusive),
            take(holder, 2, key("z"), LockMode::Update),
        )
    };
    assert_eq!(limited("reordering the queue", all).await, (Ok(()), Ok(()), Ok(())));
    limited("stopping", cluster.shut_down()).await;
}

#[tokio::test(start_paused = true)]
async fn a_deadlock_over_two_nodes_is_broken() {
    let cluster = with_two_leaders().await;
    let one = cluster.node(0).txn().begin(SERIALIZABLE).await.unwrap();
    let two = cluster.node(1).txn().begin(SERIALIZABLE).await.unwrap();
    limited("locking", async { lock(&one, "a").await.and(lock(&two, "z").await) }).await.unwrap();
    let crossed = async {
        tokio::join!(lock(&one, "z"), async {
            let outcome = lock(&two, "a").await;
            // The victim releases its locks, as `sql` does, and the other proceeds.
            if outcome.is_err() {
                two.rollback().await;
            }
            outcome
        })
    };
    let (first, second) = limited("breaking the deadlock", crossed).await;
    assert_eq!(first, Ok(()), "the older one goes on");
    assert!(matches!(second, Err(TxnError::Deadlock { .. })), "the younger one gives way: {second:?}");
    one.rollback().await;
    limited("stopping", cluster.shut_down()).await;
}

pub fn cluster_state(cluster: &Cluster) -> rpc::cluster::ClusterState {
    cluster.running().find_map(|node| node.placement().cluster_state()).unwrap_or_default()
}

/// The ranges of user data as the leader of the system range sees them, by their first keys.
fn user_ranges(cluster: &Cluster) -> Vec<RangeSummary> {
    cluster_state(cluster).ranges.into_iter().filter(|range| range.descriptor.id != keyspace::SYSTEM_RANGE).collect()
}

pub async fn until(what: &str, mut done: impl FnMut() -> bool) {
    limited(what, async {
        while !done() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
}

async fn ranges_split_by_size(nodes: usize) {
    let options = options(nodes);
    options.knobs.range_bytes_max.set(20_000);
    let cluster = limited("starting", Cluster::start(options)).await.unwrap();
    let value = "v".repeat(1000);
    for batch in 0..10 {
        let txn = cluster.node(0).txn().begin(SERIALIZABLE).await.unwrap();
        for row in 0..20 {
            txn.writes().put(key(&format!("{batch:02}/{row:02}")), Some(Bytes::from(value.clone())), false).unwrap();
        }
        txn.commit().await.unwrap();
    }
    until("splitting", || {
        let ranges = user_ranges(&cluster);
        let bytes: u64 = ranges.iter().map(|range| range.size_bytes).sum();
        // The reported sizes must add up to 200 rows of a little more than 1,000 bytes.
        ranges.len() > 9 && ranges.iter().all(|range| range.size_bytes <= 20_000) && (203_000..206_000).contains(&bytes)
    })
    .await;
    let ranges = user_ranges(&cluster);
    assert!(ranges.iter().all(|range| range.size_bytes >= 5_000), "{ranges:?}");
    assert!(ranges.iter().skip(1).all(|range| range.descriptor.spans.start().len() == key("00/00").len()), "at rows");
    for row in ["00/00", "04/19", "09/19"] {
        assert_eq!(read(&cluster, 0, row).await.as_deref(), Some(&value[..]));
    }
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_ranges_are_split_on_one_node() {
    ranges_split_by_size(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_ranges_are_split_on_three_nodes() {
    ranges_split_by_size(3).await;
}

#[tokio::test(start_paused = true)]
async fn busy_ranges_are_split_where_that_halves_the_load() {
    let mut options = options(3);
    options.knobs.range_load_max.set(20);
    options.knobs.range_load_seconds = 2;
    let cluster = start_in_virtual_time(options).await;
    for row in 0..20 {
        write(&cluster, 0, &format!("{row:02}"), "1").await;
    }
    let hammer = async |rows: u64, time: Duration| {
        let begin = tokio::time::Instant::now();
        for number in 0.. {
            if begin.elapsed() > time || user_ranges(&cluster).len() > 1 {
                return;
            }
            read(&cluster, number as usize % 3, &format!("{:02}", number % rows)).await;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    // The load of the writes must fade before that of the reads is measured.
    tokio::time::sleep(Duration::from_secs(2)).await;
    hammer(1, Duration::from_secs(4)).await;
    assert_eq!(user_ranges(&cluster).len(), 1, "a key cannot be halved");
    // The split key is chosen from the last seconds, which must not include the single key.
    tokio::time::sleep(Duration::from_secs(2)).await;
    hammer(20, Duration::from_secs(20)).await;
    let ranges = user_ranges(&cluster);
    let cut = ranges[1].descriptor.spans.start().clone();
    assert!(key("05") < cut && cut < key("15"), "{cut}");
    cluster.shut_down().await;
}

/// Leaders and replicas of a node, as the leader of the system range sees them.
fn holds(cluster: &Cluster, node: u64) -> (usize, usize) {
    let ranges = cluster_state(cluster).ranges;
    let leads = ranges.iter().filter(|range| range.leader == Some(NodeId(node))).count();
    let has = |range: &&RangeSummary| range.descriptor.replicas.iter().any(|replica| replica.node == NodeId(node));
    (leads, ranges.iter().filter(has).count())
}

pub async fn ask(cluster: &Cluster, request: ClusterRequest) -> KvResult<ClusterReply> {
    let node = cluster.running().next().expect("a node runs").clone();
    limited("asking the leader", node.placement().leader().ask(|| request.clone())).await
}

pub async fn set_mode(cluster: &Cluster, node: u64, mode: NodeMode) {
    ask(cluster, ClusterRequest::SetNodeMode { node: NodeId(node), mode }).await.unwrap();
}

async fn connect(cluster: &Cluster, index: usize) -> Result<(), String> {
    let startup = Startup { user: "root".into(), database: "cairn".into(), ..Startup::default() };
    Session::connect(cluster.node(index).sql(), startup).await.map(drop).map_err(|error| error.0.message)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_are_drained_and_decommissioned() {
    let mut cluster = limited("starting", Cluster::start(options(4))).await.unwrap();
    write(&cluster, 0, "a", "1").await;
    for at in ["b", "c", "d", "e", "f"] {
        cluster.node(0).txn().split_at(key(at)).await.unwrap();
    }
    until("spreading leaders", || (1..=4).all(|node| holds(&cluster, node).0 > 0)).await;

    set_mode(&cluster, 2, NodeMode::Draining { life: Default::default() }).await;
    until("draining", || holds(&cluster, 2).0 == 0 && cluster.node(1).ready().is_err()).await;
    assert_eq!(connect(&cluster, 1).await, Err("the node is being drained".to_owned()));
    assert_eq!(connect(&cluster, 0).await, Ok(()));
    assert!(holds(&cluster, 2).1 > 0, "its replicas stay");
    assert_eq!(read(&cluster, 2, "a").await.as_deref(), Some("1"));
    cluster.stop(1).await;
    cluster.restart(1).await.unwrap();
    until("serving again", || holds(&cluster, 2).0 > 0).await;
    assert_eq!(connect(&cluster, 1).await, Ok(()), "draining ended with the process");

    set_mode(&cluster, 4, NodeMode::Decommissioning).await;
    until("giving everything away", || holds(&cluster, 4) == (0, 0)).await;
    assert!(cluster_state(&cluster).ranges.iter().all(|range| range.descriptor.replicas.len() == 3));
    cluster.stop(3).await;
    until("forgetting it", || cluster_state(&cluster).nodes.len() == 3).await;
    for node in cluster.running() {
        let is_content = async {
            while !node.status().await["summary"].to_string().contains("Healthy.") {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        limited("missing it no more, on every node", is_content).await;
    }
    set_mode(&cluster, 3, NodeMode::Decommissioning).await;
    until("giving the leaders away", || holds(&cluster, 3).0 == 0).await;
    let Ok(ClusterReply::NodeModes { modes }) = ask(&cluster, ClusterRequest::NodeModes).await else { panic!() };
    let status = modes.iter().find(|status| status.node == NodeId(3)).unwrap();
    assert_eq!(
        status.why_it_stays.as_deref(),
        Some("no other live node can take a replica of r1: start one more"),
        "{modes:?}"
    );
    assert_eq!(read(&cluster, 0, "a").await.as_deref(), Some("1"));
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_disk_fills_up_sheds_its_leaders() {
    let cluster = limited("starting", Cluster::start(options(3))).await.unwrap();
    write(&cluster, 0, "a", "1").await;
    for at in ["b", "c", "d", "e"] {
        cluster.node(0).txn().split_at(key(at)).await.unwrap();
    }
    until("spreading leaders", || (1..=3).all(|node| holds(&cluster, node).0 > 0)).await;
    cluster.set_free_bytes(1, 200 << 20);
    until("giving the leaders away", || holds(&cluster, 2).0 == 0).await;
    for name in ["a", "b", "c", "d", "e"] {
        write(&cluster, 1, name, "2").await;
    }
    let is_told = async {
        while !cluster.node(0).status().await["summary"].to_string().contains("The disk of n2 is nearly full.") {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    limited("telling of it", is_told).await;
    let to_it = ManualMove::Leader { on: NodeId(2) };
    let refused =
        ask(&cluster, ClusterRequest::Move { range: user_ranges(&cluster)[0].descriptor.id, manual_move: to_it }).await;
    assert_eq!(refused.unwrap_err().to_string(), "the disk of n2 is nearly full");

    // Now no node has space, so no leader moves.
    let leaders = || [1, 2, 3].map(|node| holds(&cluster, node).0);
    cluster.set_free_bytes(0, 200 << 20);
    cluster.set_free_bytes(2, 200 << 20);
    tokio::time::sleep(Duration::from_secs(2)).await;
    let before = leaders();
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(leaders(), before);
    (0..3).for_each(|index| cluster.set_free_bytes(index, 1 << 40));
    until("leading again", || holds(&cluster, 2).0 > 0).await;
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_version_is_active_when_the_last_node_is_upgraded() {
    let build = |min, max| Versions { min, max };
    let mut cluster = limited("starting", Cluster::start(options(3))).await.unwrap();
    let versions = |cluster: &Cluster| cluster.running().map(|node| node.cluster_version()).collect::<Vec<_>>();
    let now = VERSIONS.max;
    let next = now + 1;
    until("telling all", || versions(&cluster) == [now; 3]).await;
    cluster.set_versions(build(next, next + 1));
    let refused = limited("asking to join", cluster.grow()).await.unwrap_err().to_string();
    assert!(refused.starts_with("node1 runs an older release or cluster version"), "{refused}");
    assert!(refused.ends_with("first, or stop all nodes and start them with this one"), "{refused}");

    cluster.set_versions(build(now, next));
    for index in 0..3 {
        assert_eq!(versions(&cluster), [now; 3]);
        limited("stopping", cluster.stop(index)).await;
        limited("restarting", cluster.restart(index)).await.unwrap();
    }
    until("raising the version", || versions(&cluster) == [next; 3]).await;
    write(&cluster, 0, "a", "1").await;

    // There is no way back.
    limited("stopping", cluster.stop(2)).await;
    cluster.set_versions(build(now, now));
    let refused = limited("restarting", cluster.restart(2)).await.unwrap_err().to_string();
    let too_old = format!(
        "this build is too old: it knows version {now}, and the cluster works at version {next}; start a newer build"
    );
    assert_eq!(refused, too_old);
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_zone_that_joins_gets_a_replica_of_each_range() {
    let mut cluster = limited("starting", Cluster::start(options(1))).await.unwrap();
    for zone in ["zone=a", "zone=a", "zone=b"] {
        cluster.set_locality(zone.parse().unwrap());
        limited("growing", cluster.grow()).await.unwrap();
    }
    let lies_apart = |range: &RangeSummary| {
        let on: Vec<u64> = range.descriptor.replicas.iter().map(|replica| replica.node.0).collect();
        on.len() == 3 && on.contains(&4) && !(on.contains(&2) && on.contains(&3))
    };
    until("moving to the other zone", || {
        let ranges = cluster_state(&cluster).ranges;
        ranges.len() == 2 && ranges.iter().all(lies_apart)
    })
    .await;
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_and_leaders_are_moved_manually() {
    let cluster = limited("starting", Cluster::start(options(4))).await.unwrap();
    write(&cluster, 0, "a", "1").await;
    until("balancing, which would compete with the move", || {
        let ranges = cluster_state(&cluster).ranges;
        let is_used = |node| ranges.iter().flat_map(|range| &range.descriptor.replicas).any(|it| it.node == node);
        (1..=4).map(NodeId).all(is_used)
            && ranges.iter().all(|range| range.descriptor.replicas.len() == 3 && range.leader.is_some())
    })
    .await;
    let range = |cluster: &Cluster| user_ranges(cluster)[0].clone();
    let before = range(&cluster);
    let id = before.descriptor.id;
    let on: Vec<NodeId> = before.descriptor.replicas.iter().map(|replica| replica.node).collect();
    let to = (1..=4).map(NodeId).find(|node| !on.contains(node)).unwrap();
    let from = before.leader.unwrap();
    let refused = ask(&cluster, ClusterRequest::Move { range: id, manual_move: ManualMove::Leader { on: to } }).await;
    assert_eq!(refused.unwrap_err().to_string(), format!("{to} has no replica of {id} that votes"));

    ask(&cluster, ClusterRequest::Move { range: id, manual_move: ManualMove::Replica { from, to } }).await.unwrap();
    until("moving the leader's own replica", || {
        let now: Vec<NodeId> = range(&cluster).descriptor.replicas.iter().map(|replica| replica.node).collect();
        now.len() == 3 && now.contains(&to) && !now.contains(&from)
    })
    .await;
    // Raft may drop a transfer right after a change of voters, so the operator's command repeats its request too.
    limited("moving the leader", async {
        while range(&cluster).leader != Some(to) {
            let asked =
                ask(&cluster, ClusterRequest::Move { range: id, manual_move: ManualMove::Leader { on: to } }).await;
            assert!(matches!(asked, Ok(_) | Err(rpc::KvError::Unavailable { .. })), "{asked:?}");
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    })
    .await;
    assert_eq!(read(&cluster, 0, "a").await.as_deref(), Some("1"));

    for action in [format!("add a learner on {to}"), format!("replace {from} with {to}")] {
        until("logging each step", || {
            let mut log = cluster.running().flat_map(|node| node.placement().log());
            log.any(|line| line.range == id && line.action == action && line.why == "an operator moves it")
        })
        .await;
    }
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leaders_of_busy_ranges_spread_over_nodes() {
    let options = options(3);
    options.knobs.range_load_max.set(20);
    let cluster = limited("starting", Cluster::start(options)).await.unwrap();
    let rows = ["a", "b", "c", "d", "e", "f", "g"];
    for at in rows {
        cluster.node(0).txn().split_at(key(at)).await.unwrap();
    }
    let leader =
        |row: &str| user_ranges(&cluster).iter().find(|range| *range.descriptor.spans.start() == key(row))?.leader;
    let spread = async {
        while (1..=3).any(|node| holds(&cluster, node).0 != 3) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let busy: Vec<&str> = rows.into_iter().filter(|row| leader(row) == Some(NodeId(2))).take(2).collect();
        let is_for_load = |line: &rpc::cluster::PlacementLine| line.why.contains("ms a second, and the mean");
        let is_told = || cluster.running().any(|node| node.placement().log().iter().any(is_for_load));
        while leader(busy[0]) == leader(busy[1]) || !is_told() {
            for row in &busy {
                // No gateway sends most of the requests, or both leaders would follow it.
                for gateway in 0..3 {
                    read(&cluster, gateway, row).await;
                }
            }
        }
    };
    limited("spreading the leaders", spread).await;
    cluster.shut_down().await;
}

#[tokio::test(start_paused = true)]
async fn leaders_and_the_oracle_follow_their_gateway() {
    let cluster = start_in_virtual_time(options(3)).await;
    write(&cluster, 0, "a", "1").await;
    let follow = async {
        while holds(&cluster, 3).0 < 2 {
            read(&cluster, 2, "a").await;
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    limited("following the gateway", follow).await;
    cluster.shut_down().await;
}

#[tokio::test]
async fn a_node_that_loses_power_as_it_joins_finds_its_cluster_again() {
    let cluster = Cluster::start(options(1)).await.unwrap();
    let (disk, home) = (MemoryDisk::new(), MemoryHome::default());
    let start = |faults| {
        let formation = Formation::Join(vec![cluster.address(0).to_owned()]);
        let config = NodeConfig { formation, ..NodeConfig::default() };
        let (engine, transport) =
            (MemoryEngine::open(&disk), cluster.network().endpoint(&config.addresses.rpc, Env::os()));
        disk.set_faults(faults);
        Node::start(config, Env::new(Arc::new(Os::new()), quick()), Arc::new(engine), Arc::new(home.clone()), transport)
    };
    assert!(start(Faults { fail_sync: Some(1), ..Faults::default() }).await.is_err());
    disk.crash(&mut |_| 0);
    let node = start(Faults::default()).await.unwrap();
    tokio::time::timeout(Duration::from_secs(20), node.until_ready()).await.expect("it knows whom to ask");
    assert_eq!(node.id(), NodeId(2));
    node.stop().await;
    cluster.shut_down().await;
}
