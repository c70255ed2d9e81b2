//! Two networks over loopback sockets, with and without TLS.
#![expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "a test is its own host")]

use std::net::SocketAddr;
use std::sync::atomic::AtomicUsize;
use std::time::{Duration, Instant};

use env::{Host, Knobs, Mono, Os};
use futures::FutureExt;
use keyspace::{Key, RangeId, ReplicaId, Timestamp, TxnId};
use security::{Authority, CertsDir, SecurityConfig, Subject, Validity};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server;

use super::proto::peer_server::PeerServer;
use super::*;
use crate::range::{AdminRequest, RecordOp, RecordRequest};
use crate::testing::Echo;
use crate::{LinkHealth, codec};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Plain,
    PlainOverTls,
}

/// Runs each of the tests with each protocol.
macro_rules! with_each_protocol {
    ($($test:ident,)*) => {
        with_each_protocol!(@module plain_stream Plain $($test)*);
        with_each_protocol!(@module tls_stream PlainOverTls $($test)*);
    };
    (@module $module:ident $protocol:ident $($test:ident)*) => {
        mod $module {
            $(
                #[tokio::test]
                async fn $test() {
                    super::$test(super::Lab::new(super::Protocol::$protocol)).await;
                }
            )*
        }
    };
}

with_each_protocol! {
    requests_cross,
    requests_take_more_connections_under_load_and_timestamps_have_their_own,
    the_first_raft_message_of_each_lane_arrives,
    deferred_appends_keep_their_order_and_need_no_later_message,
    small_appends_do_not_overtake_large_ones,
    acknowledgements_return_on_the_connection_of_the_appends,
    parts_of_snapshots_keep_their_order_and_reach_a_restarted_peer,
    a_node_that_is_behind_stops_the_sender_of_appends_and_still_gets_heartbeats,
    a_lossy_link_is_reported_and_restored_when_the_peer_greets,
    requests_avoid_a_link_that_backs_off_if_another_is_up,
    a_dead_peer_is_an_error_at_once_and_a_restarted_one_is_found_again,
    another_cluster_and_another_node_are_refused_by_name,
    a_process_without_a_cluster_may_only_send_discovery_requests,
    garbage_on_the_port_is_harmless,
    requests_of_both_directions_share_a_connection,
    a_dead_peer_is_not_connected_while_its_requests_last,
    a_caller_is_reminded_of_a_call_that_lasts,
    the_response_to_a_cancelled_call_reaches_no_later_one,
    requests_that_have_begun_outlive_their_connection,
    a_deferrable_request_and_its_response_ride_with_the_next_ones,
    a_deferrable_request_needs_no_later_message,
    a_panic_of_the_service_ends_the_connection,
    only_reads_run_at_the_low_priority_of_their_sender,
}

/// The real length of a sleep. `None` never ends.
type Timers = fn(Duration) -> Option<Duration>;

const REAL_TIMERS: Timers = Some;

/// No backoff, deferral or tick ends.
const STOPPED_TIMERS: Timers = |_| None;

const QUICK_TICKS: Timers = |time| Some(if time == plain::TICK { time / 50 } else { time });

struct TestHost {
    os: Os,
    timers: Timers,
    spawned: AtomicUsize,
    sleeps: AtomicUsize,
}

impl Host for TestHost {
    fn mono(&self) -> Mono {
        self.os.mono()
    }

    fn wall_ms(&self) -> u64 {
        self.os.wall_ms()
    }

    fn random_u64(&self) -> u64 {
        self.os.random_u64()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.sleeps.fetch_add(1, Ordering::Relaxed);
        match (self.timers)(duration) {
            Some(duration) => self.os.sleep(duration),
            None => Box::pin(future::pending()),
        }
    }

    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.spawned.fetch_add(1, Ordering::Relaxed);
        self.os.spawn(name, task);
    }

    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.os.spawn_thread(name, task);
    }

    fn blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        self.os.blocking(work)
    }
}

struct Process {
    network: TcpNetwork,
    address: SocketAddr,
    echo: Arc<Echo>,
    host: Arc<TestHost>,
    listening: JoinHandle<io::Result<()>>,
}

impl Process {
    fn writes(&self) -> u64 {
        self.network.0.env.metrics().counted("peer_writes")
    }

    fn messages(&self) -> u64 {
        self.network.0.env.metrics().counted("peer_messages_sent")
    }

    fn spawned(&self) -> usize {
        self.host.spawned.load(Ordering::Relaxed)
    }

    fn sleeps(&self) -> usize {
        self.host.sleeps.load(Ordering::Relaxed)
    }

    /// Returns the address, which is free again.
    async fn stop(self) -> SocketAddr {
        self.network.close();
        self.listening.await.unwrap().unwrap();
        self.address
    }
}

/// The settings of the processes of one test.
struct Lab {
    timers: Timers,
    security: Arc<Security>,
    _certificates: tempfile::TempDir,
}

impl Lab {
    fn new(protocol: Protocol) -> Lab {
        let folder = tempfile::tempdir().unwrap();
        let certs = (protocol == Protocol::PlainOverTls).then(|| {
            let (dir, node) =
                (CertsDir::new(folder.path().join("certs")), Subject::Node { hosts: vec!["db".to_owned()] });
            let authority = Authority::create(&dir, Validity::days(100)).unwrap();
            dir.store(&node, &authority.issue(&node, Validity::days(60)).unwrap()).unwrap();
            dir
        });
        let security = Security::start(&Env::os(), SecurityConfig { certs, ..SecurityConfig::default() }).unwrap();
        Lab { timers: REAL_TIMERS, security, _certificates: folder }
    }

    fn with(self, timers: Timers) -> Lab {
        Lab { timers, ..self }
    }

    async fn start(&self, cluster: u64, node: u64) -> Process {
        self.start_at(cluster, node, "127.0.0.1:0".parse().unwrap()).await
    }

    async fn start_at(&self, cluster: u64, node: u64, address: SocketAddr) -> Process {
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap();
        let host = Arc::new(TestHost { os: Os::new(), timers: self.timers, spawned: 0.into(), sleeps: 0.into() });
        let env = Env::new(host.clone(), Knobs::default());
        let (network, echo) = (TcpNetwork::new(env, self.security.clone()), Arc::new(Echo::default()));
        network.serve(echo.clone());
        network.identify(cluster, NodeId(node));
        let security = self.security.clone();
        let authenticate = move |socket: io::Result<TcpStream>| {
            let (security, socket) = (security.clone(), socket.unwrap());
            socket.set_nodelay(true).unwrap();
            async move { security.accept_peer(socket, None).await }
        };
        let incoming =
            TcpListenerStream::new(listener).map(authenticate).buffer_unordered(16).filter_map(future::ready);
        let listening = tokio::spawn(network.listen(incoming));
        Process { network, address, echo, host, listening }
    }

    async fn acquainted_pair(&self) -> (Process, Process) {
        let (one, two) = (self.start(7, 1).await, self.start(7, 2).await);
        introduce(&[&one, &two]);
        (one, two)
    }
}

fn introduce(processes: &[&Process]) {
    for one in processes {
        for other in processes {
            let info = NodeInfo {
                node: other.network.0.identity().node,
                rpc_address: other.address.to_string(),
                sql_address: String::new(),
                http_address: String::new(),
                silent_ms: 0,
                live: true,
            };
            one.network.learn(&[info]);
        }
    }
}

/// From node 1 to node 2.
fn envelope(lane: Lane, bytes: usize) -> RaftEnvelope {
    let (from, to) = ((NodeId(1), ReplicaId(1)), (NodeId(2), ReplicaId(2)));
    RaftEnvelope { range: RangeId(1), from, to, message: vec![1; bytes].into(), lane }
}

async fn until(condition: impl Fn() -> bool) {
    let begin = Instant::now();
    while !condition() {
        assert!(begin.elapsed() < Duration::from_secs(60), "the condition never holds");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

fn unreachable(node: u64) -> NetworkError {
    NetworkError::Unreachable(NodeId(node))
}

async fn requests_cross(lab: Lab) {
    let (one, _two) = lab.acquainted_pair().await;
    let calls = (0..500).map(|count| Echo::ask(&one.network, NodeId(2), count));
    for (count, answer) in future::join_all(calls).await.into_iter().enumerate() {
        assert_eq!(answer, Ok((NodeId(1), count as u32)));
    }
    let describe = RangeBody::Admin(AdminRequest::Describe);
    let request = RangeRequest { range: RangeId(9), epoch: Default::default(), body: describe };
    let response = one.network.call(NodeId(2), Request::Range(request)).await.unwrap();
    assert!(matches!(response, Response::Range(Err(crate::KvError::RangeNotFound { range: RangeId(9) }))));
}

async fn requests_take_more_connections_under_load_and_timestamps_have_their_own(lab: Lab) {
    let (one, _two) = lab.acquainted_pair().await;
    let classes = || Vec::from_iter(one.network.0.links.read().keys().map(|(_, class)| *class));
    let call = || one.network.call(NodeId(2), Request::Cluster(ClusterRequest::ClusterState));
    for _ in 0..2 * PENDING_CALLS_MAX {
        call().await.unwrap();
    }
    Echo::ask(&one.network, NodeId(2), 1).await.unwrap();
    assert_eq!(classes(), [Class::Timestamps, Class::Requests(0)]);

    let mut calls = Vec::from_iter((0..=2 * PENDING_CALLS_MAX).map(|_| call()));
    assert!(calls.iter_mut().all(|call| call.now_or_never().is_none()));
    assert_eq!(classes()[1..], [0, 1, 2].map(Class::Requests));
    future::try_join_all(calls).await.unwrap();
}

async fn the_first_raft_message_of_each_lane_arrives(lab: Lab) {
    let (one, two) = lab.acquainted_pair().await;
    one.network.send_raft(NodeId(2), [Lane::Control, Lane::Log, Lane::Snapshot].map(|lane| envelope(lane, 10)).into());
    until(|| two.echo.raft_messages() == 3).await;
}

async fn deferred_appends_keep_their_order_and_need_no_later_message(lab: Lab) {
    let (one, two) = lab.acquainted_pair().await;
    let mut sent = Vec::new();
    for lanes in [&[Lane::DeferredLog, Lane::Log][..], &[Lane::DeferredLog], &[Lane::DeferredLog; 2]] {
        for lane in lanes {
            sent.push(sent.len() + 1);
            one.network.send_raft(NodeId(2), vec![envelope(*lane, sent.len())]);
        }
        until(|| two.echo.raft_message_sizes() == sent).await;
    }
}

async fn small_appends_do_not_overtake_large_ones(lab: Lab) {
    let (one, two) = lab.acquainted_pair().await;
    let sizes = [3 << 20, 1, 5 << 20, 2];
    // While the link connects, and when it is up.
    for round in 1..=2 {
        one.network.send_raft(NodeId(2), sizes.map(|bytes| envelope(Lane::Log, bytes)).into());
        until(|| two.echo.raft_messages() == round * sizes.len()).await;
    }
    assert_eq!(two.echo.raft_message_sizes(), sizes.repeat(2));
}

async fn a_node_that_is_behind_stops_the_sender_of_appends_and_still_gets_heartbeats(lab: Lab) {
    let (one, two) = lab.acquainted_pair().await;
    let backlog = two.echo.backlog.lock().await;
    until(|| {
        one.network.send_raft(NodeId(2), vec![envelope(Lane::Log, 1 << 20)]);
        !one.echo.link_changes().is_empty()
    })
    .await;
    one.network.send_raft(NodeId(2), vec![envelope(Lane::Control, 10)]);
    until(|| two.echo.raft_message_sizes() == [10]).await;
    drop(backlog);
    until(|| two.echo.raft_messages() > 1).await;
}

async fn a_lossy_link_is_reported_and_restored_when_the_peer_greets(lab: Lab) {
    let lab = lab.with(STOPPED_TIMERS);
    let (one, two) = (lab.start(7, 1).await, lab.start(7, 2).await);
    // The address of node 2 is unknown, so the first attempt fails.
    one.network.send_raft(NodeId(2), vec![envelope(Lane::Log, 10)]);
    until(|| one.echo.link_changes() == [(NodeId(2), LinkHealth::Lossy)]).await;

    introduce(&[&one, &two]);
    Echo::ask(&two.network, NodeId(1), 1).await.unwrap();
    until(|| one.echo.link_changes()[1..] == [(NodeId(2), LinkHealth::Restored)]).await;
    one.network.send_raft(NodeId(2), vec![envelope(Lane::Log, 20)]);
    until(|| two.echo.raft_message_sizes() == [20]).await;
}

async fn requests_avoid_a_link_that_backs_off_if_another_is_up(lab: Lab) {
    let lab = lab.with(STOPPED_TIMERS);
    let (one, two) = (lab.start(7, 1).await, lab.start(7, 2).await);
    let request = || Request::Cluster(ClusterRequest::ClusterState);
    // The address of node 2 is unknown, so the first link fails.
    assert_eq!(one.network.call(NodeId(2), request()).await.unwrap_err(), unreachable(2));
    introduce(&[&one, &two]);
    assert_eq!(one.network.call(NodeId(2), request()).await.unwrap_err(), unreachable(2));

    let second = one.network.0.link(NodeId(2), Class::Requests(1));
    second.call(request()).await.unwrap();
    one.network.call(NodeId(2), request()).await.unwrap();
}

async fn a_dead_peer_is_an_error_at_once_and_a_restarted_one_is_found_again(lab: Lab) {
    let (one, two) = lab.acquainted_pair().await;
    assert!(Echo::ask(&one.network, NodeId(2), 1).await.is_ok());
    two.network.close();
    let begin = Instant::now();
    while Echo::ask(&one.network, NodeId(2), 1).await.is_ok() {
        tokio::task::yield_now().await;
    }
    assert_eq!(Echo::ask(&one.network, NodeId(2), 1).await, Err(unreachable(2)));
    assert!(begin.elapsed() < Duration::from_millis(500), "took {:?}", begin.elapsed());

    let again = lab.start_at(7, 2, two.stop().await).await;
    let begin = Instant::now();
    while Echo::ask(&one.network, NodeId(2), 1).await.is_err() {
        assert!(begin.elapsed() < Duration::from_secs(5));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(again.echo.calls() > 0);
}

async fn another_cluster_and_another_node_are_refused_by_name(lab: Lab) {
    let (one, other_cluster, two) = (lab.start(7, 1).await, lab.start(8, 3).await, lab.start(7, 2).await);
    introduce(&[&one, &other_cluster, &two]);
    let error = Echo::ask(&one.network, NodeId(3), 1).await.unwrap_err();
    assert_eq!(error.to_string(), "node n3 was refused: it belongs to the cluster 7, this node to 8");

    // Node 2's directory was wiped, and node 4 now responds at its address.
    two.network.identify(7, NodeId(4));
    let error = Echo::ask(&one.network, NodeId(2), 1).await.unwrap_err();
    assert_eq!(error.to_string(), "node n2 was refused: it looks for n2, this is n4");
}

async fn a_process_without_a_cluster_may_only_send_discovery_requests(lab: Lab) {
    let (one, outsider) = (lab.start(7, 1).await, lab.start(0, 0).await);
    let answer = outsider.network.ask(&one.address.to_string(), ClusterRequest::ClusterState).await;
    assert!(answer.unwrap().is_ok());
    let unreachable = outsider.network.ask("127.0.0.1:1", ClusterRequest::ClusterState).await.unwrap_err();
    assert!(matches!(unreachable, AskError::NoAnswer { .. }), "{unreachable}");
    // It has a node id, but belongs to no cluster.
    introduce(&[&one, &outsider]);
    let error = Echo::ask(&outsider.network, NodeId(1), 1).await.unwrap_err();
    assert!(matches!(error, NetworkError::Refused { .. }), "{error}");
}

async fn garbage_on_the_port_is_harmless(lab: Lab) {
    let (one, two) = lab.acquainted_pair().await;
    for garbage in [
        &b"GET / HTTP/1.1\r\n\r\n"[..],
        &[0xff; 4096],
        b"cairn/1\n\xff\xff\xff\xff",
        b"cairn/1\n\x02\0\0\0\xff\xff",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xff\xff\xff\xff\xff\xff",
    ] {
        let mut socket = TcpStream::connect(two.address).await.unwrap();
        let _may_be_closed = socket.write_all(garbage).await;
        let mut answer = Vec::new();
        let _closed = tokio::time::timeout(Duration::from_secs(5), socket.read_to_end(&mut answer)).await;
    }
    assert!(Echo::ask(&one.network, NodeId(2), 1).await.is_ok());
}

/// Holds each request until it is opened. A request for no timestamps makes it panic.
#[derive(Default)]
struct Gate {
    opened: tokio::sync::Notify,
    waiting: AtomicUsize,
    echo: Echo,
}

impl Service for Gate {
    fn call(&self, from: NodeId, request: Request) -> BoxFuture<'_, Response> {
        Box::pin(async move {
            assert!(
                !matches!(request, Request::Cluster(ClusterRequest::Timestamps { count: 0 })),
                "a bug in a handler"
            );
            self.waiting.fetch_add(1, Ordering::Relaxed);
            self.opened.notified().await;
            self.echo.call(from, request).await
        })
    }

    fn raft(&self, _from: NodeId, _envelopes: Vec<RaftEnvelope>) {}
}

impl Gate {
    async fn open_for(&self, requests: usize) {
        until(|| self.waiting.load(Ordering::Relaxed) == requests).await;
        self.opened.notify_waiters();
    }
}

#[test]
fn the_requests_of_a_turn_and_their_responses_take_one_write_each_and_no_task() {
    let test = async |protocol| {
        let lab = Lab::new(protocol).with(STOPPED_TIMERS);
        let ((one, two), gate) = (lab.acquainted_pair().await, Arc::new(Gate::default()));
        two.network.serve(gate.clone());
        tokio::join!(Echo::ask(&one.network, NodeId(2), 1), gate.open_for(1)).0.unwrap();
        let before = [&one, &two].map(|node| (node.spawned(), node.sleeps()));
        let calls = future::try_join_all((1..=20).map(|count| Echo::ask(&one.network, NodeId(2), count)));
        tokio::join!(calls, gate.open_for(21)).0.unwrap();
        assert_eq!([&one, &two].map(|node| (node.messages(), node.writes())), [(21, 2); 2]);
        let [sender, receiver] = before;
        assert_eq!((two.spawned(), two.sleeps()), receiver);
        assert_eq!((one.spawned(), one.sleeps()), (sender.0 + 1, sender.1 + 1), "all calls share the reminders");
    };
    let runtime = env::node_runtime(1).unwrap();
    for protocol in [Protocol::Plain, Protocol::PlainOverTls] {
        let (done, is_done) = tokio::sync::oneshot::channel();
        runtime.block_on(async {
            Env::os().spawn("test", async move {
                test(protocol).await;
                done.send(()).unwrap();
            });
            is_done.await.expect("the test has passed");
        });
    }
}

fn cluster_state() -> Request {
    Request::Cluster(ClusterRequest::ClusterState)
}

async fn requests_of_both_directions_share_a_connection(lab: Lab) {
    let (one, two) = lab.acquainted_pair().await;
    one.network.call(NodeId(2), cluster_state()).await.unwrap();
    two.network.call(NodeId(1), cluster_state()).await.unwrap();
    assert_eq!((one.echo.calls(), two.echo.calls()), (1, 1));
    assert!(two.network.0.links.read().is_empty());

    // A restarted node has not connected, so the other one does.
    let again = lab.start_at(7, 1, one.stop().await).await;
    while two.network.call(NodeId(1), cluster_state()).await.is_err() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    assert_eq!(again.echo.calls(), 1);
}

async fn a_dead_peer_is_not_connected_while_its_requests_last(lab: Lab) {
    let ((one, two), gate) = (lab.acquainted_pair().await, Arc::new(Gate::default()));
    two.network.serve(gate.clone());
    let crash = async {
        until(|| gate.waiting.load(Ordering::Relaxed) == 1 && two.network.is_connected(NodeId(1))).await;
        one.network.close();
    };
    assert!(tokio::join!(one.network.call(NodeId(2), deferrable_request()), crash).0.is_err());
    until(|| !two.network.is_connected(NodeId(1))).await;
}

async fn a_caller_is_reminded_of_a_call_that_lasts(lab: Lab) {
    let ((one, two), gate) = (lab.acquainted_pair().await, Arc::new(Gate::default()));
    two.network.serve(gate.clone());
    // The first call has to connect, and the second does not.
    for calls in 1..=2 {
        let mut call = one.network.call(NodeId(2), cluster_state());
        assert!(crate::prompt_response(&one.network, NodeId(2), &mut call).await.is_none());
        tokio::join!(call, gate.open_for(calls)).0.unwrap();
    }
}

async fn the_response_to_a_cancelled_call_reaches_no_later_one(lab: Lab) {
    let (one, _two) = lab.acquainted_pair().await;
    Echo::ask(&one.network, NodeId(2), 1).await.unwrap();
    assert!(Echo::ask(&one.network, NodeId(2), 2).now_or_never().is_none());
    assert_eq!(Echo::ask(&one.network, NodeId(2), 3).await, Ok((NodeId(1), 3)));
}

async fn requests_that_have_begun_outlive_their_connection(lab: Lab) {
    let ((one, two), gate) = (lab.acquainted_pair().await, Arc::new(Gate::default()));
    two.network.serve(gate.clone());
    let panicking = async {
        until(|| gate.waiting.load(Ordering::Relaxed) == 1).await;
        Echo::ask(&one.network, NodeId(2), 0).await
    };
    assert_eq!(
        tokio::join!(Echo::ask(&one.network, NodeId(2), 1), panicking),
        (Err(unreachable(2)), Err(unreachable(2)))
    );
    gate.open_for(1).await;
    until(|| gate.echo.calls() == 1).await;
}

fn deferrable_request() -> Request {
    let body = RangeBody::Record(RecordRequest { txn: TxnId(1), anchor: Key::from("a"), op: RecordOp::Forget });
    Request::Range(RangeRequest { range: RangeId(9), epoch: Default::default(), body })
}

async fn a_deferrable_request_and_its_response_ride_with_the_next_ones(lab: Lab) {
    let (one, two) = lab.with(STOPPED_TIMERS).acquainted_pair().await;
    let ordinary = || one.network.call(NodeId(2), Request::Cluster(ClusterRequest::ClusterState));
    ordinary().await.unwrap();
    let mut deferred = one.network.call(NodeId(2), deferrable_request());
    assert!((&mut deferred).now_or_never().is_none());
    Echo::ask(&one.network, NodeId(2), 1).await.unwrap();
    assert_eq!(two.echo.calls(), 2);
    future::try_join(deferred, ordinary()).await.unwrap();
    assert_eq!([&one, &two].map(|node| (node.messages(), node.writes())), [(4, 3); 2]);
}

async fn a_deferrable_request_needs_no_later_message(lab: Lab) {
    let (one, _two) = lab.acquainted_pair().await;
    for _ in 0..3 {
        one.network.call(NodeId(2), deferrable_request()).await.unwrap();
    }
}

async fn acknowledgements_return_on_the_connection_of_the_appends(lab: Lab) {
    let (one, two) = lab.acquainted_pair().await;
    one.network.send_raft(NodeId(2), vec![envelope(Lane::Log, 10)]);
    until(|| two.echo.raft_messages() == 1).await;
    two.network.send_raft(NodeId(1), vec![envelope(Lane::Acknowledgement, 10)]);
    until(|| one.echo.raft_messages() == 1).await;
    assert!(two.network.0.links.read().is_empty());
}

async fn parts_of_snapshots_keep_their_order_and_reach_a_restarted_peer(lab: Lab) {
    let (one, two) = lab.acquainted_pair().await;
    let sizes = [5 << 20, 1, 3 << 20, 2];
    let backlog = two.echo.backlog.lock().await;
    one.network.send_raft(NodeId(2), sizes.map(|bytes| envelope(Lane::Snapshot, bytes)).into());
    until(|| one.messages() > 1).await;
    assert_eq!(two.echo.raft_messages(), 0);
    drop(backlog);
    until(|| two.echo.raft_message_sizes() == sizes).await;

    let again = lab.start_at(7, 2, two.stop().await).await;
    until(|| {
        one.network.send_raft(NodeId(2), vec![envelope(Lane::Snapshot, 10)]);
        again.echo.raft_messages() > 0
    })
    .await;
}

#[tokio::test]
async fn slow_and_failing_name_lookups_keep_no_peer_away() {
    const NAME: &str = "two.invalid:1";
    let lab = Lab::new(Protocol::Plain);
    let (two, (results, lookups)) = (lab.start(7, 2).await, tokio::sync::mpsc::unbounded_channel());
    // Each lookup lasts until the test gives its result.
    let (lookups, begun) = (Arc::new(tokio::sync::Mutex::new(lookups)), Arc::new(AtomicUsize::new(0)));
    let count = begun.clone();
    let resolver = Resolver::with(Env::os(), move |_| {
        count.fetch_add(1, Ordering::SeqCst);
        let lookups = lookups.clone();
        Box::pin(async move { lookups.lock().await.recv().await.unwrap_or(Ok(Vec::new())) })
    });
    let one = TcpNetwork::with_resolver(Env::os(), lab.security.clone(), resolver);
    one.serve(Arc::new(Echo::default()));
    one.identify(7, NodeId(1));
    one.0.addresses.write().insert(NodeId(2), NAME.to_owned());
    let connect_again = async || {
        one.0.links.write().clear();
        Echo::ask(&one, NodeId(2), 1).await
    };

    for _abandoned in 0..3 {
        assert!(one.ask(NAME, ClusterRequest::ClusterState).now_or_never().is_none());
    }
    assert_eq!(begun.load(Ordering::SeqCst), 1);
    let respond_late = async {
        tokio::time::sleep(socket::CONNECT_TIMEOUT + Duration::from_millis(100)).await;
        results.send(Ok(vec![two.address])).unwrap();
    };
    assert!(tokio::join!(connect_again(), respond_late).0.is_ok(), "the first lookup has no time limit");
    assert!(connect_again().await.is_ok(), "a later one is not waited for");
    assert!(one.ask(NAME, ClusterRequest::ClusterState).await.is_ok());
    assert_eq!(begun.load(Ordering::SeqCst), 2);

    results.send(Err("no name server".to_owned())).unwrap();
    while one.ask(NAME, ClusterRequest::ClusterState).await.is_ok() {}
    assert!(connect_again().await.is_ok(), "a known node is tried at its last address");
}

#[tokio::test]
async fn a_silent_peer_is_disconnected() {
    let (one, listener) = (
        Lab::new(Protocol::Plain).with(QUICK_TICKS).start(7, 1).await,
        TcpListener::bind("127.0.0.1:0").await.unwrap(),
    );
    one.network.0.addresses.write().insert(NodeId(2), listener.local_addr().unwrap().to_string());
    let greet = async {
        let mut socket = Socket::plain(listener.accept().await.unwrap().0);
        let greeting = Identity { cluster: 7, node: NodeId(2), requires_floor: false }.greeting(NodeId(1));
        let content = Some(proto::preamble::Content::Greeting(greeting));
        plain::write_preamble(&mut socket, proto::Preamble { content, ..Default::default() }).await.unwrap();
        socket
    };
    let (outcome, _still_open) = tokio::join!(Echo::ask(&one.network, NodeId(2), 1), greet);
    assert_eq!(outcome, Err(unreachable(2)));
    assert!(one.messages() > 1, "it was pinged");
}

#[tokio::test]
async fn pings_keep_a_connection_that_is_idle_or_is_not_read() {
    let (one, two) = Lab::new(Protocol::Plain).with(QUICK_TICKS).acquainted_pair().await;
    let backlog = two.echo.backlog.lock().await;
    one.network.send_raft(NodeId(2), vec![envelope(Lane::Log, 2 << 10)]);
    until(|| two.messages() >= 5).await;
    drop(backlog);
    until(|| two.messages() >= 10).await;
    assert_eq!((two.echo.raft_messages(), one.echo.link_changes()), (1, vec![]));
}

#[tokio::test]
async fn a_connection_that_does_not_greet_is_closed() {
    let one = Lab::new(Protocol::Plain).with(|time| Some(time / 1000)).start(7, 1).await;
    for start in [&b""[..], &plain::MAGIC[..]] {
        let mut socket = TcpStream::connect(one.address).await.unwrap();
        let _may_be_closed = socket.write_all(start).await;
        assert!(socket.read_u8().await.is_err());
    }
}

struct Panicking;

impl Service for Panicking {
    fn call(&self, _from: NodeId, _request: Request) -> BoxFuture<'_, Response> {
        panic!("a bug in a request's handler")
    }

    fn raft(&self, _from: NodeId, _envelopes: Vec<RaftEnvelope>) {
        panic!("a bug in a raft message's handler")
    }
}

async fn a_panic_of_the_service_ends_the_connection(lab: Lab) {
    let (one, two) = lab.acquainted_pair().await;
    two.network.serve(Arc::new(Panicking));
    let call = tokio::time::timeout(Duration::from_secs(60), Echo::ask(&one.network, NodeId(2), 1));
    assert_eq!(call.await.expect("the call ends"), Err(unreachable(2)));
    one.network.send_raft(NodeId(2), vec![envelope(Lane::Log, 10)]);
    until(|| one.echo.link_changes().contains(&(NodeId(2), LinkHealth::Lossy))).await;
}

/// Notes the priority at which each request runs.
#[derive(Default)]
struct Priorities(env::sync::Mutex<Vec<TaskPriority>>);

impl Service for Priorities {
    fn call(&self, _from: NodeId, _request: Request) -> BoxFuture<'_, Response> {
        Box::pin(async {
            self.0.lock().push(TaskPriority::current());
            Response::Range(Err(crate::KvError::RangeNotFound { range: RangeId(9) }))
        })
    }

    fn raft(&self, _from: NodeId, _envelopes: Vec<RaftEnvelope>) {}
}

async fn only_reads_run_at_the_low_priority_of_their_sender(lab: Lab) {
    let ((one, two), seen) = (lab.acquainted_pair().await, Arc::new(Priorities::default()));
    one.network.serve(seen.clone());
    two.network.serve(seen.clone());
    let (network, at) = (one.network.clone(), Timestamp(1));
    let read = crate::range::ReadRequest { at, txn: None, reads: Vec::new(), lock: None, bytes_max: 1, layer: None };
    env::Env::os().spawn_at(TaskPriority::Low, "sender", async move {
        for node in [1, 2] {
            for body in [RangeBody::Read(read.clone()), RangeBody::Admin(AdminRequest::Describe)] {
                let request = RangeRequest { range: RangeId(9), epoch: Default::default(), body };
                let _response = network.call(NodeId(node), Request::Range(request)).await;
            }
        }
    });
    until(|| seen.0.lock().len() == 4).await;
    assert_eq!(*seen.0.lock(), [TaskPriority::Low, TaskPriority::Normal].repeat(2));
}

/// A node of release 0173976, or one that speaks only protocol version 2. It responds as those releases do.
struct OlderNode {
    protocol_max: u32,
}

impl OlderNode {
    fn greeting(&self) -> proto::Greeting {
        proto::Greeting { protocol_min: 2, protocol_max: self.protocol_max, cluster: 7, node: 2, ..Default::default() }
    }

    fn check(&self) -> Result<(), tonic::Status> {
        let refusal = "it speaks the protocol versions 3 to 3, this node speaks 2 to 2";
        if self.protocol_max < 3 { Err(tonic::Status::failed_precondition(refusal)) } else { Ok(()) }
    }
}

type Frames = futures::stream::BoxStream<'static, Result<proto::Frame, tonic::Status>>;
type Incoming = tonic::Request<tonic::Streaming<proto::Frame>>;

#[tonic::async_trait]
impl proto::peer_server::Peer for OlderNode {
    type RaftStream = Frames;

    async fn raft(&self, _: Incoming) -> Result<tonic::Response<Frames>, tonic::Status> {
        Err(tonic::Status::unimplemented("the test sends no snapshot"))
    }

    async fn ask(&self, _: tonic::Request<proto::Question>) -> Result<tonic::Response<proto::Answer>, tonic::Status> {
        let response = codec::encode_response(&Response::Cluster(Ok(crate::cluster::ClusterReply::Done)));
        self.check().map(|()| tonic::Response::new(proto::Answer { greeting: Some(self.greeting()), response }))
    }
}

#[tokio::test]
async fn a_node_without_plain_streams_is_refused_with_advice() {
    for protocol_max in [2, 3] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = Server::builder().add_service(PeerServer::new(OlderNode { protocol_max }));
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));

        let network = Lab::new(Protocol::Plain).start(7, 1).await.network;
        network.0.addresses.write().insert(NodeId(2), address.clone());

        let refusal = Some(AskError::OlderNode { address: address.clone() });
        assert_eq!(network.ask(&address, ClusterRequest::ClusterState).await.err(), refusal);
        let error = Echo::ask(&network, NodeId(2), 1).await.unwrap_err().to_string();
        assert!(error.ends_with("or stop all nodes and start them with this one"), "{error}");
    }
}
