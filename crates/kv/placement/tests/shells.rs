//! The placement services of several nodes, over a fake system range in memory. The leadership moves at any moment, and
//! the issued timestamps and ids must stay in order.
#![expect(clippy::disallowed_methods, reason = "a test is its own host")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use env::{BoxFuture, Env, Knobs, Os};
use keyspace::{Key, Locality, NodeId, PlacementRules, RangeId, ReplicaId, SYSTEM_RANGE, Span, Timestamp, TxnId};
use placement::version::VERSIONS;
use placement::{CatalogKey, LeaderClient, Peers, Placement, SystemRange};
use rpc::cluster::{
    ClusterReply, ClusterRequest, IdKind, JoinRequest, NodeInfo, NodeMode, NodeStatus, Protection, ReplicaStatus,
    Versions,
};
use rpc::range::RangeDescriptor;
use rpc::retention::RetentionRequest;
use rpc::retention::retention_request::Change;
use rpc::{KvError, KvResult, Network, NetworkError, RaftEnvelope, Request, Response};
use tokio::sync::watch;

/// The log of the system range, and its leader.
#[derive(Default)]
struct Group {
    leader: Mutex<Option<(NodeId, u64)>>,
    metadata_entries: Mutex<BTreeMap<String, Bytes>>,
    catalog: Mutex<(CatalogKey, Timestamp)>,
    /// The next write of this metadata key fails, and the term continues.
    refused: Mutex<Option<&'static str>>,
    /// Told when a leader asks to be replaced.
    resigned: tokio::sync::Notify,
}

struct Replica {
    node: NodeId,
    group: Arc<Group>,
    term: watch::Sender<Option<u64>>,
    voters: u64,
}

impl Replica {
    fn must_lead(&self, term: u64) -> KvResult<()> {
        let leader = *self.group.leader.lock();
        let refusal = KvError::NotLeader { range: SYSTEM_RANGE, leader: leader.map(|(node, _)| node) };
        if leader == Some((self.node, term)) { Ok(()) } else { Err(refusal) }
    }

    async fn change(
        &self,
        term: u64,
        name: String,
        change: impl FnOnce(Option<&Bytes>) -> Bytes + Send,
    ) -> KvResult<()> {
        tokio::time::sleep(Duration::from_micros(200)).await;
        self.must_lead(term)?;
        if self.group.refused.lock().take_if(|refused| *refused == name).is_some() {
            return Err(KvError::NotLeader { range: SYSTEM_RANGE, leader: None });
        }
        let mut metadata_entries = self.group.metadata_entries.lock();
        let value = change(metadata_entries.get(&name));
        metadata_entries.insert(name, value);
        Ok(())
    }
}

fn number(bytes: Option<&Bytes>) -> u64 {
    bytes.map_or(0, |bytes| u64::from_be_bytes(bytes[..].try_into().unwrap()))
}

impl SystemRange for Replica {
    fn term(&self) -> watch::Receiver<Option<u64>> {
        self.term.subscribe()
    }

    fn leader_hint(&self) -> Option<NodeId> {
        self.group.leader.lock().map(|(node, _)| node)
    }

    fn voters(&self) -> Vec<NodeId> {
        (1..=self.voters).map(NodeId).collect()
    }

    fn leads_for_certain(&self, term: u64) -> bool {
        self.voters == 1 && self.must_lead(term).is_ok()
    }

    fn confirm(&self, term: u64) -> BoxFuture<'_, KvResult<()>> {
        Box::pin(async move {
            tokio::time::sleep(Duration::from_micros(100)).await;
            self.must_lead(term)
        })
    }

    fn resign(&self) -> bool {
        self.group.resigned.notify_one();
        true
    }

    fn metadata(&self, name: &str) -> KvResult<Option<Bytes>> {
        Ok(self.group.metadata_entries.lock().get(name).cloned())
    }

    fn metadata_entries(&self, prefix: &str) -> KvResult<Vec<(String, Bytes)>> {
        let metadata_entries = self.group.metadata_entries.lock();
        Ok(metadata_entries
            .iter()
            .filter(|(name, _)| name.starts_with(prefix))
            .map(|(n, v)| (n.clone(), v.clone()))
            .collect())
    }

    fn put(&self, term: u64, name: String, value: Bytes) -> BoxFuture<'_, KvResult<()>> {
        Box::pin(self.change(term, name, |_| value))
    }

    fn raise(&self, term: u64, name: &'static str, value: u64) -> BoxFuture<'_, KvResult<()>> {
        Box::pin(self.change(term, name.into(), move |before| number(before).max(value).to_be_bytes().to_vec().into()))
    }

    fn number(&self, name: &str) -> KvResult<u64> {
        Ok(number(self.group.metadata_entries.lock().get(name)))
    }

    fn catalog_key(&self, read_to: Option<Timestamp>) -> KvResult<CatalogKey> {
        let mut catalog = self.group.catalog.lock();
        catalog.1 = read_to.unwrap_or(catalog.1);
        Ok(catalog.0)
    }
}

/// A network with short delays, in which all nodes are reachable.
#[derive(Default)]
struct Wires(Mutex<BTreeMap<NodeId, Placement>>);

struct End {
    node: NodeId,
    wires: Arc<Wires>,
}

impl Network for End {
    fn call(&self, to: NodeId, request: Request) -> rpc::BoxFuture<'_, Result<Response, NetworkError>> {
        Box::pin(async move {
            let placement = self.wires.0.lock().get(&to).cloned().ok_or(NetworkError::Unreachable(to))?;
            tokio::time::sleep(Duration::from_micros(50)).await;
            match request {
                Request::Cluster(request) => Ok(Response::Cluster(placement.call(self.node, request).await)),
                Request::Range(request) => Ok(Response::Range(Err(KvError::RangeNotFound { range: request.range }))),
            }
        })
    }

    fn send_raft(&self, _to: NodeId, _envelopes: Vec<RaftEnvelope>) {}
}

struct Cluster {
    group: Arc<Group>,
    replicas: Vec<Arc<Replica>>,
    placements: Vec<Placement>,
    ends: Vec<Arc<End>>,
    term: AtomicU64,
}

fn info(node: u64) -> NodeInfo {
    let address = |port: u64| format!("host{node}:{port}");
    NodeInfo {
        node: NodeId(node),
        rpc_address: address(1),
        sql_address: address(2),
        http_address: address(3),
        silent_ms: 0,
        live: true,
    }
}

impl Cluster {
    fn start(nodes: usize) -> Cluster {
        Cluster::of_builds(&vec![VERSIONS; nodes])
    }

    fn of_builds(builds: &[Versions]) -> Cluster {
        Cluster::new(&Env::os(), builds)
    }

    fn new(env: &Env, builds: &[Versions]) -> Cluster {
        let (group, wires) = (Arc::new(Group::default()), Arc::new(Wires::default()));
        let mut cluster = Cluster {
            group: group.clone(),
            replicas: vec![],
            placements: vec![],
            ends: vec![],
            term: AtomicU64::new(0),
        };
        let nodes = builds.len() as u64;
        for (node, build) in (1..=nodes).zip(builds) {
            let replica =
                Replica { node: NodeId(node), group: group.clone(), term: watch::Sender::new(None), voters: nodes };
            let (replica, end) = (Arc::new(replica), Arc::new(End { node: NodeId(node), wires: wires.clone() }));
            let peers = Peers::default();
            peers.learn(&(1..=nodes).map(info).collect::<Vec<_>>());
            let placement = Placement::new(env.clone(), 7, NodeId(node), *build, replica.clone(), end.clone(), peers);
            wires.0.lock().insert(NodeId(node), placement.clone());
            placement.start();
            cluster.replicas.push(replica);
            cluster.placements.push(placement);
            cluster.ends.push(end);
        }
        cluster
    }

    /// The old leader is the last to learn of the election.
    async fn elect(&self, node: u64) {
        let term = self.term.fetch_add(1, Ordering::SeqCst) + 1;
        *self.group.leader.lock() = Some((NodeId(node), term));
        self.replicas[node as usize - 1].term.send_replace(Some(term));
        tokio::time::sleep(Duration::from_micros(500)).await;
        for replica in self.replicas.iter().filter(|replica| replica.node != NodeId(node)) {
            replica.term.send_replace(None);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timestamps_increase_in_real_time_while_leaders_change() {
    let cluster = Arc::new(Cluster::start(3));
    cluster.elect(1).await;
    // The highest timestamp issued so far. A request that begins later must get a higher one.
    let highest = Arc::new(AtomicU64::new(0));
    let mut clients = Vec::new();
    for client in 0..12 {
        let (cluster, highest) = (cluster.clone(), highest.clone());
        clients.push(tokio::spawn(async move {
            for _ in 0..300 {
                let before = highest.load(Ordering::SeqCst);
                let reply = cluster.placements[client % 3].timestamps().fresh().await.expect("a leader exists");
                assert!(reply.first.0 > before, "{} was given out after {before}", reply.first.0);
                highest.fetch_max(reply.first.0, Ordering::SeqCst);
            }
        }));
    }
    for round in 0..30 {
        tokio::time::sleep(Duration::from_millis(5)).await;
        cluster.elect(round % 3 + 1).await;
    }
    for client in clients {
        client.await.unwrap();
    }
}

#[tokio::test]
async fn a_sole_voter_issues_timestamps_without_waiting() {
    let cluster = Cluster::start(1);
    cluster.elect(1).await;
    let clock = cluster.placements[0].timestamps();
    let first = clock.fresh().await.unwrap().first;
    let begin = std::time::Instant::now();
    for _ in 0..10_000 {
        assert!(clock.fresh().await.unwrap().first > first);
    }
    println!("{:?} for a number", begin.elapsed() / 10_000);
}

fn second_join_request() -> JoinRequest {
    JoinRequest {
        token: 77,
        rpc_address: "host2:1".into(),
        sql_address: "b".into(),
        http_address: "c".into(),
        versions: VERSIONS,
    }
}

fn status_as_leader_of(descriptor: RangeDescriptor) -> NodeStatus {
    let replica = ReplicaStatus {
        descriptor,
        replica: ReplicaId(2),
        is_leader: true,
        term: 6,
        applied: 0,
        size_bytes: 0,
        keys: 0,
        caught_up: vec![],
    };
    NodeStatus {
        node: NodeId(1),
        info: info(1),
        replicas: vec![replica],
        life: Timestamp::ZERO,
        oldest_read: None,
        versions: VERSIONS,
    }
}

#[tokio::test]
async fn nodes_join_once_and_the_directory_survives_a_leader() {
    let cluster = Cluster::start(2);
    cluster.elect(1).await;
    let seed = &cluster.placements[1];
    let range =
        RangeDescriptor { id: RangeId(2), epoch: Default::default(), spans: Span::all().into(), replicas: vec![] };
    let status = status_as_leader_of(range.clone());
    let leader = cluster.placements[0].leader();
    leader.ask(|| ClusterRequest::Heartbeat(status.clone())).await.unwrap();

    let request = second_join_request();
    for _repeated in 0..2 {
        let reply = seed.call(NodeId(0), ClusterRequest::Join(request.clone())).await.unwrap();
        let ClusterReply::Joined { node, nodes, cluster: 7 } = reply else { panic!("{reply:?}") };
        assert_eq!((node, nodes.len()), (NodeId(2), 2));
    }
    let stranger = NodeStatus {
        node: NodeId(9),
        info: info(9),
        replicas: vec![],
        life: Timestamp::ZERO,
        oldest_read: None,
        versions: VERSIONS,
    };
    let refusal = leader.ask(|| ClusterRequest::Heartbeat(stranger.clone())).await.unwrap_err();
    assert_eq!(refusal, KvError::NotSupported { what: "n9 is not a member of this cluster".into() });

    cluster.elect(2).await;
    let located = leader.ask(|| ClusterRequest::Locate { key: Key::from("x") }).await.unwrap();
    assert!(matches!(located, ClusterReply::Located { descriptor, leader: None } if descriptor == range));
    let ids = leader.ask(|| ClusterRequest::AllocateIds { kind: IdKind::Node, count: 1 }).await.unwrap();
    assert!(matches!(ids, ClusterReply::Ids { first: 3 }));
}

#[tokio::test]
async fn localities_and_rules_survive_a_leader() {
    let cluster = Cluster::start(2);
    cluster.elect(1).await;
    let range =
        RangeDescriptor { id: RangeId(2), epoch: Default::default(), spans: Span::all().into(), replicas: vec![] };
    let status = status_as_leader_of(range);
    let leader = cluster.placements[0].leader();
    let zone: Locality = "region=eu,zone=a".parse().unwrap();
    let tell = || ClusterRequest::Locality { node: NodeId(1), locality: zone.clone() };
    let refusal =
        leader.ask(|| ClusterRequest::Locality { node: NodeId(9), locality: zone.clone() }).await.unwrap_err();
    assert_eq!(refusal, KvError::NotSupported { what: "n9 is not a member of this cluster".into() });
    leader.ask(|| ClusterRequest::Heartbeat(status.clone())).await.unwrap();
    leader.ask(tell).await.unwrap();

    let rules = PlacementRules { replicas: Some(5), ..PlacementRules::default() };
    let rules = vec![(Span::new("b".into(), "d".into()), rules)];
    assert!(cluster.placements[1].govern(rules.clone()).await.is_err(), "it does not lead");
    cluster.placements[0].govern(rules).await.unwrap();
    let cuts = [(RangeId(2), Key::from("b")), (RangeId(2), Key::from("d"))];
    assert_eq!(cluster.placements[0].missing_splits(), cuts);

    cluster.elect(2).await;
    let reply = leader.ask(tell).await.unwrap();
    let ClusterReply::Localities { nodes } = reply else { panic!("{reply:?}") };
    assert_eq!(nodes, [(NodeId(1), zone.clone())]);
    assert_eq!(cluster.placements[1].missing_splits(), cuts);
}

#[tokio::test]
async fn the_founder_is_a_member_even_if_a_node_joins_before_its_first_heartbeat() {
    let cluster = Cluster::start(2);
    cluster.elect(1).await;
    let leader = cluster.placements[0].leader();
    let request = second_join_request();
    let reply = leader.ask(|| ClusterRequest::Join(request.clone())).await.unwrap();
    let ClusterReply::Joined { nodes, .. } = reply else { panic!("{reply:?}") };
    assert_eq!(nodes[0].rpc_address, info(1).rpc_address, "the new node must be able to reach the leader");
    let status = NodeStatus {
        node: NodeId(1),
        info: info(1),
        replicas: vec![],
        life: Timestamp::ZERO,
        oldest_read: None,
        versions: VERSIONS,
    };
    let reply = leader.ask(|| ClusterRequest::Heartbeat(status.clone())).await.unwrap();
    let ClusterReply::Heartbeat { nodes, .. } = reply else { panic!("{reply:?}") };
    assert_eq!(nodes.iter().map(|node| node.node).collect::<Vec<_>>(), [NodeId(1), NodeId(2)]);
}

#[tokio::test]
async fn the_active_version_is_the_one_that_all_members_know() {
    let build = |min, max| Versions { min, max };
    let cluster = Cluster::of_builds(&[build(9, 9), build(9, 10)]);
    cluster.elect(1).await;
    let leader = cluster.placements[0].leader();
    let join = async |token: u64, versions| {
        let address = |port: u64| format!("host{token}:{port}");
        let (rpc_address, sql_address, http_address) = (address(1), address(2), address(3));
        let request = JoinRequest { token, rpc_address, sql_address, http_address, versions };
        leader.ask(|| ClusterRequest::Join(request.clone())).await
    };
    let version_told_to = async |node: u64, versions| {
        let (replicas, life, oldest_read) = (vec![], Timestamp::ZERO, None);
        let status = NodeStatus { node: NodeId(node), info: info(node), replicas, life, oldest_read, versions };
        match leader.ask(|| ClusterRequest::Heartbeat(status.clone())).await {
            Ok(ClusterReply::Heartbeat { version, .. }) => Ok(version),
            Ok(other) => panic!("{other:?}"),
            Err(error) => Err(error.to_string()),
        }
    };
    assert_eq!(version_told_to(1, build(9, 9)).await, Ok(9));
    join(2, build(9, 10)).await.unwrap();
    let too_new = join(3, build(10, 11)).await.unwrap_err();
    assert!(too_new.to_string().contains("this build is too new: it knows versions 10 to 11"), "{too_new}");

    // One node was upgraded, and leads. The other counts as old until it reports its build.
    cluster.elect(2).await;
    assert_eq!(version_told_to(2, build(9, 10)).await, Ok(9));
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert_eq!(version_told_to(1, build(9, 9)).await, Ok(9));
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert_eq!(version_told_to(1, build(9, 10)).await, Ok(9));
    while version_told_to(2, build(9, 10)).await != Ok(10) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let too_old = "this build is too old: it knows version 9, and the cluster works at version 10; start a newer build";
    assert!(join(4, build(9, 9)).await.unwrap_err().to_string().contains(too_old));
    assert!(version_told_to(1, build(9, 9)).await.unwrap_err().contains(too_old));
    join(5, build(10, 11)).await.unwrap();
    assert_eq!(version_told_to(1, build(9, 10)).await, Ok(10));
}

#[tokio::test]
async fn the_first_leader_converts_an_old_cluster_and_keeps_its_protections() {
    let (at, expires) = (Timestamp(5), Timestamp::MAX);
    let protections = vec![Protection { owner: "slot".into(), at, expires }];
    for version in [2, 7, 8_u64] {
        let cluster = Cluster::of_builds(&[Versions { max: VERSIONS.min, ..VERSIONS }; 3]);
        cluster.group.metadata_entries.lock().extend([
            ("version".to_owned(), version.to_be_bytes().to_vec().into()),
            ("protections".to_owned(), rpc::codec::encode_record(&protections, 0)),
        ]);
        // The next attempt continues a conversion that is interrupted.
        *cluster.group.refused.lock() = Some("holds");
        cluster.elect(1).await;
        assert_eq!(cluster.placements[0].leader().protections().await.unwrap(), protections);
        assert_eq!(cluster.replicas[0].number("version").unwrap(), 9);
    }
}

#[tokio::test]
async fn a_catalog_change_is_unsettled_until_it_is_visible() {
    let cluster = Cluster::start(1);
    cluster.elect(1).await;
    let clock = cluster.placements[0].timestamps();
    assert!(!clock.fresh().await.unwrap().unsettled);
    clock.announce_catalog_change(TxnId(5)).await.unwrap();
    let number = clock.fresh().await.unwrap();
    assert!(number.unsettled);
    assert!(number.first > cluster.group.catalog.lock().1, "it may commit at its timestamp");
    cluster.group.catalog.lock().0 = CatalogKey { newest: number.first, writer: TxnId(5), pending: None };
    let after = clock.fresh().await.unwrap();
    assert_eq!((after.unsettled, after.catalog), (false, number.first));
}

/// A join request, always from the same process.
fn join() -> ClusterRequest {
    let NodeInfo { rpc_address, sql_address, http_address, .. } = info(2);
    ClusterRequest::Join(JoinRequest { token: 77, rpc_address, sql_address, http_address, versions: VERSIONS })
}

#[tokio::test]
async fn a_retried_join_is_known_to_the_next_leader() {
    let cluster = Cluster::start(2);
    cluster.elect(1).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    *cluster.group.refused.lock() = Some("nodes");
    let leader = cluster.placements[0].leader();
    let reply = leader.ask(join).await.unwrap();
    let ClusterReply::Joined { node, .. } = reply else { panic!("{reply:?}") };
    cluster.elect(2).await;
    let Ok(ClusterReply::ClusterState(cluster_state)) = leader.ask(|| ClusterRequest::ClusterState).await else {
        panic!("no cluster state")
    };
    assert!(cluster_state.nodes.iter().any(|info| info.node == node), "{cluster_state:?}");
}

#[tokio::test]
async fn a_deposed_leader_confirms_nothing_from_stale_state() {
    let cluster = Cluster::start(2);
    cluster.elect(1).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    let reply = cluster.placements[0].call(NodeId(1), join()).await;
    let Ok(ClusterReply::Joined { node, .. }) = reply else { panic!("{reply:?}") };
    let serve = || cluster.placements[0].call(NodeId(1), ClusterRequest::SetNodeMode { node, mode: NodeMode::Active });
    serve().await.unwrap();
    *cluster.group.leader.lock() = Some((NodeId(2), 99));
    assert!(matches!(serve().await, Err(KvError::NotLeader { .. })));
}

#[tokio::test]
async fn a_protected_timestamp_holds_the_gc_threshold_under_the_next_leader() {
    let knobs = Knobs { gc_ttl: Duration::ZERO, ..Knobs::default() };
    let cluster = Cluster::new(&Env::new(Arc::new(Os::new()), knobs), &[VERSIONS; 2]);
    cluster.elect(1).await;
    let leader = cluster.placements[0].leader();
    let (replicas, life, oldest_read) = (vec![], Timestamp::ZERO, None);
    let status = NodeStatus { node: NodeId(1), info: info(1), replicas, life, oldest_read, versions: VERSIONS };
    let gc_threshold = async || match leader.ask(|| ClusterRequest::Heartbeat(status.clone())).await {
        Ok(ClusterReply::Heartbeat { gc_threshold, .. }) => gc_threshold,
        other => panic!("{other:?}"),
    };
    let (at, hour) = (Timestamp(gc_threshold().await.0 + 1), Duration::from_secs(3600));
    leader.protect("backup", at, hour).await.unwrap();

    cluster.elect(2).await;
    assert_eq!(gc_threshold().await, at.before());
    leader.protect("backup", at, hour).await.unwrap();
    assert_eq!(leader.protections().await.unwrap().iter().map(|hold| hold.at).collect::<Vec<_>>(), [at]);
    leader.unprotect("backup").await.unwrap();
    assert!(gc_threshold().await > at);
    assert!(matches!(leader.protect("late", at, hour).await, Err(KvError::BelowGcThreshold { .. })));
}

#[tokio::test]
async fn history_stops_expiring_while_the_first_expiry_may_be_stored() {
    let knobs = Knobs { gc_ttl: Duration::ZERO, ..Knobs::default() };
    let cluster = Cluster::new(&Env::new(Arc::new(Os::new()), knobs), &[VERSIONS]);
    cluster.elect(1).await;
    let expired = async |change| cluster.placements[0].leader().retention(change).await.unwrap().expired;
    assert!(expired(None).await < expired(None).await);
    *cluster.group.refused.lock() = Some("expired");
    let expire = ClusterRequest::Retention(Box::new(RetentionRequest { change: Some(Change::Expire(1)) }));
    cluster.placements[0].call(NodeId(1), expire).await.unwrap_err();
    let fixed = expired(None).await;
    assert_eq!([expired(None).await, expired(Some(Change::Expire(1))).await], [fixed; 2]);
}

#[tokio::test]
async fn a_heartbeat_lists_the_members_only_after_a_change() {
    let node_expiry = Duration::from_secs(3_600);
    let cluster =
        Cluster::new(&Env::new(Arc::new(Os::new()), Knobs { node_expiry, ..Knobs::default() }), &[VERSIONS; 2]);
    cluster.elect(1).await;
    let (leader, mut members) = (cluster.placements[0].leader(), None);
    let mut listed = async |life: u64| {
        let (life, replicas) = (Timestamp(life), vec![]);
        let status =
            NodeStatus { node: NodeId(1), info: info(1), replicas, life, oldest_read: None, versions: VERSIONS };
        let heartbeat = || ClusterRequest::DeltaHeartbeat { status: Box::new(status.clone()), members, usage: None };
        let reply = leader.ask(heartbeat).await.unwrap();
        let ClusterReply::Heartbeat { nodes, sessions_over, .. } = reply else { panic!("{reply:?}") };
        if !nodes.is_empty() {
            members = Some(placement::members_digest(&nodes, &sessions_over, node_expiry));
        }
        (nodes.len(), sessions_over.len())
    };
    assert_eq!([listed(0).await, listed(0).await, listed(7).await, listed(7).await], [(1, 0), (0, 0), (1, 1), (0, 0)]);
    leader.ask(join).await.unwrap();
    assert_eq!([listed(7).await, listed(7).await], [(2, 1), (0, 0)]);
}

fn impatient() -> Env {
    let (node_heartbeat, node_expiry) = (Duration::from_millis(10), Duration::from_millis(200));
    Env::new(Arc::new(Os::new()), Knobs { node_heartbeat, node_expiry, ..Knobs::default() })
}

#[tokio::test]
async fn a_dead_node_that_fetches_a_timestamp_dies_again() {
    let cluster = Cluster::new(&impatient(), &[VERSIONS; 2]);
    cluster.elect(1).await;
    let leader = cluster.placements[0].leader();
    leader.ask(join).await.unwrap();
    let (replicas, life, oldest_read) = (vec![], Timestamp::ZERO, None);
    let status = NodeStatus { node: NodeId(1), info: info(1), replicas, life, oldest_read, versions: VERSIONS };
    let until_over = async |began: Timestamp| {
        for _ in 0..1000 {
            let reply = leader.ask(|| ClusterRequest::Heartbeat(status.clone())).await.unwrap();
            let ClusterReply::Heartbeat { sessions_over, .. } = reply else { panic!("{reply:?}") };
            if sessions_over.iter().any(|(node, before)| *node == NodeId(2) && began < *before) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("what began at {began} would never lose its locks");
    };
    until_over(Timestamp::ZERO).await;
    until_over(cluster.placements[1].timestamps().fresh().await.unwrap().first).await;
}

/// A network in which only one node responds.
struct Graveyard {
    leader: NodeId,
    asked: Mutex<Vec<u64>>,
}

impl Network for Graveyard {
    fn call(&self, to: NodeId, _request: Request) -> rpc::BoxFuture<'_, Result<Response, NetworkError>> {
        self.asked.lock().push(to.0);
        let response = (to == self.leader).then_some(Response::Cluster(Ok(ClusterReply::Done)));
        Box::pin(std::future::ready(response.ok_or(NetworkError::Unreachable(to))))
    }

    fn send_raft(&self, _to: NodeId, _envelopes: Vec<RaftEnvelope>) {}
}

/// Nine nodes, of which every third is live.
fn graveyard(env: Env, leader: u64) -> (LeaderClient, Arc<Graveyard>) {
    let peers = Peers::default();
    peers.learn(&(1..=9).map(|node| NodeInfo { live: node % 3 == 0, ..info(node) }).collect::<Vec<_>>());
    let network = Arc::new(Graveyard { leader: NodeId(leader), asked: Mutex::default() });
    let range = Replica { node: NodeId(3), group: Arc::default(), term: watch::Sender::new(None), voters: 3 };
    (LeaderClient::new(env, network.clone(), peers, Arc::new(range)), network)
}

/// The nodes that are tried, starting with the last one.
async fn search((client, network): &(LeaderClient, Arc<Graveyard>)) -> Vec<u64> {
    client.hint(NodeId(9));
    client.ask(|| ClusterRequest::ClusterState).await.unwrap();
    std::mem::take(&mut network.asked.lock())
}

#[tokio::test]
async fn a_leader_search_tries_live_nodes_first() {
    assert_eq!(search(&graveyard(Env::os(), 6)).await, [9, 3, 6]);
    assert_eq!(search(&graveyard(impatient(), 5)).await.last(), Some(&5), "who was dead may have come back");
}

#[tokio::test]
async fn each_leader_search_begins_with_live_nodes() {
    let env = impatient();
    let nodes = graveyard(env.clone(), 3);
    assert_eq!(search(&nodes).await, [9, 3]);
    env.sleep(env.knobs().node_expiry * 2).await;
    assert_eq!(search(&nodes).await, [9, 3]);
}

#[tokio::test]
async fn a_leader_that_cannot_read_its_state_resigns() {
    let cluster = Cluster::start(3);
    // A record of a version that this build does not know.
    cluster.group.metadata_entries.lock().insert("nodes".into(), Bytes::from_static(&[200, 0]));
    cluster.elect(1).await;
    let resigned = tokio::time::timeout(Duration::from_secs(60), cluster.group.resigned.notified()).await;
    assert!(resigned.is_ok(), "it keeps the leadership and serves no timestamps");
}
