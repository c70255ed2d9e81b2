//! Two networks over loopback sockets.
#![expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "a test is its own host")]

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use keyspace::{RangeId, ReplicaId};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;

use super::*;
use crate::LinkHealth;
use crate::range::{AdminRequest, RangeBody, RangeRequest};
use crate::scheduler::tokio_scheduler;
use crate::testing::Echo;

struct Process {
    network: GrpcNetwork,
    address: SocketAddr,
    echo: Arc<Echo>,
}

async fn start(cluster: u64, node: u64) -> Process {
    start_at(cluster, node, "127.0.0.1:0".parse().unwrap()).await
}

async fn start_at(cluster: u64, node: u64, address: SocketAddr) -> Process {
    start_on(tokio_scheduler(1), cluster, node, address).await
}

async fn start_on(scheduler: Scheduler, cluster: u64, node: u64, address: SocketAddr) -> Process {
    let listener = TcpListener::bind(address).await.unwrap();
    let address = listener.local_addr().unwrap();
    let network = GrpcNetwork::new(scheduler, Security::start(&env::Env::os(), Default::default()).unwrap());
    let echo = Arc::new(Echo::default());
    network.serve(echo.clone());
    network.identify(cluster, NodeId(node));
    tokio::spawn(network.listen(TcpListenerStream::new(listener).map(Result::unwrap)));
    Process { network, address, echo }
}

async fn acquainted_pair() -> (Process, Process) {
    let (one, two) = (start(7, 1).await, start(7, 2).await);
    introduce(&[&one, &two]);
    (one, two)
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

#[tokio::test]
async fn requests_cross() {
    let (one, _two) = acquainted_pair().await;
    let calls = (0..500).map(|count| Echo::ask(&one.network, NodeId(2), count));
    for (count, answer) in future::join_all(calls).await.into_iter().enumerate() {
        assert_eq!(answer, Ok((NodeId(1), count as u32)));
    }
    let describe = RangeBody::Admin(AdminRequest::Describe);
    let request = RangeRequest { range: RangeId(9), epoch: Default::default(), body: describe };
    let response = one.network.call(NodeId(2), Request::Range(request)).await.unwrap();
    assert!(matches!(response, Response::Range(Err(crate::KvError::RangeNotFound { range: RangeId(9) }))));
}

#[tokio::test]
async fn requests_take_more_connections_under_load_and_timestamps_have_their_own() {
    let (one, _two) = acquainted_pair().await;
    let classes = || Vec::from_iter(one.network.0.links.read().keys().map(|(_, class)| *class));
    let call = || one.network.call(NodeId(2), Request::Cluster(ClusterRequest::ClusterState));
    for _ in 0..2 * PENDING_CALLS_MAX {
        call().await.unwrap();
    }
    Echo::ask(&one.network, NodeId(2), 1).await.unwrap();
    assert_eq!(classes(), [Class::Timestamps, Class::Requests(0)]);

    let mut calls = Vec::from_iter((0..=2 * PENDING_CALLS_MAX).map(|_| call()));
    assert!(calls.iter_mut().all(|call| futures::FutureExt::now_or_never(call).is_none()));
    assert_eq!(classes()[1..], [0, 1, 2].map(Class::Requests));
    future::try_join_all(calls).await.unwrap();
}

#[tokio::test]
async fn the_first_raft_message_of_each_lane_arrives() {
    let (one, two) = acquainted_pair().await;
    one.network.send_raft(NodeId(2), [Lane::Control, Lane::Log, Lane::Snapshot].map(|lane| envelope(lane, 10)).into());
    until(|| two.echo.raft_messages() == 3).await;
}

#[tokio::test]
async fn deferred_appends_keep_their_order_and_need_no_later_message() {
    let (one, two) = acquainted_pair().await;
    let mut sent = Vec::new();
    for lanes in [&[Lane::DeferredLog, Lane::Log][..], &[Lane::DeferredLog], &[Lane::DeferredLog; 2]] {
        for lane in lanes {
            sent.push(sent.len() + 1);
            one.network.send_raft(NodeId(2), vec![envelope(*lane, sent.len())]);
        }
        until(|| two.echo.raft_message_sizes() == sent).await;
    }
}

#[tokio::test]
async fn small_appends_do_not_overtake_large_ones() {
    let (one, two) = acquainted_pair().await;
    let sizes = [3 << 20, 1, 5 << 20, 2];
    // While the link connects, and when it is up.
    for round in 1..=2 {
        one.network.send_raft(NodeId(2), sizes.map(|bytes| envelope(Lane::Log, bytes)).into());
        until(|| two.echo.raft_messages() == round * sizes.len()).await;
    }
    assert_eq!(two.echo.raft_message_sizes(), sizes.repeat(2));
}

#[tokio::test]
async fn a_node_that_is_behind_stops_the_sender_of_appends_and_still_gets_heartbeats() {
    let (one, two) = acquainted_pair().await;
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

#[tokio::test]
async fn a_lossy_link_is_reported_and_restored_when_the_peer_greets() {
    // Backoffs never end by themselves here.
    let never = Scheduler::new(|_, task| drop(tokio::spawn(task)), |_| Box::pin(future::pending()));
    let (one, two) = (start_on(never, 7, 1, "127.0.0.1:0".parse().unwrap()).await, start(7, 2).await);
    // The address of node 2 is unknown, so the first attempt fails.
    one.network.send_raft(NodeId(2), vec![envelope(Lane::Log, 10)]);
    until(|| one.echo.link_changes() == [(NodeId(2), LinkHealth::Lossy)]).await;

    introduce(&[&one, &two]);
    Echo::ask(&two.network, NodeId(1), 1).await.unwrap();
    until(|| one.echo.link_changes()[1..] == [(NodeId(2), LinkHealth::Restored)]).await;
    one.network.send_raft(NodeId(2), vec![envelope(Lane::Log, 20)]);
    until(|| two.echo.raft_message_sizes() == [20]).await;
}

#[tokio::test]
async fn requests_avoid_a_link_that_backs_off_if_another_is_up() {
    // Backoffs never end by themselves here.
    let never = Scheduler::new(|_, task| drop(tokio::spawn(task)), |_| Box::pin(future::pending()));
    let (one, two) = (start_on(never, 7, 1, "127.0.0.1:0".parse().unwrap()).await, start(7, 2).await);
    let request = || Request::Cluster(ClusterRequest::ClusterState);
    // The address of node 2 is unknown, so the first link fails.
    assert_eq!(one.network.call(NodeId(2), request()).await.unwrap_err(), unreachable(2));
    introduce(&[&one, &two]);
    assert_eq!(one.network.call(NodeId(2), request()).await.unwrap_err(), unreachable(2));

    let second = one.network.0.link(NodeId(2), Class::Requests(1));
    second.call(request()).await.unwrap();
    one.network.call(NodeId(2), request()).await.unwrap();
}

#[tokio::test]
async fn a_dead_peer_is_an_error_at_once_and_a_restarted_one_is_found_again() {
    let (one, two) = acquainted_pair().await;
    assert!(Echo::ask(&one.network, NodeId(2), 1).await.is_ok());
    two.network.close();
    let begin = Instant::now();
    while Echo::ask(&one.network, NodeId(2), 1).await.is_ok() {
        tokio::task::yield_now().await;
    }
    assert_eq!(Echo::ask(&one.network, NodeId(2), 1).await, Err(unreachable(2)));
    assert!(begin.elapsed() < Duration::from_millis(500), "took {:?}", begin.elapsed());

    let again = start_at(7, 2, two.address).await;
    let begin = Instant::now();
    while Echo::ask(&one.network, NodeId(2), 1).await.is_err() {
        assert!(begin.elapsed() < Duration::from_secs(5));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(again.echo.calls() > 0);
}

#[tokio::test]
async fn another_cluster_and_another_node_are_refused_by_name() {
    let (one, other_cluster, two) = (start(7, 1).await, start(8, 3).await, start(7, 2).await);
    introduce(&[&one, &other_cluster, &two]);
    let error = Echo::ask(&one.network, NodeId(3), 1).await.unwrap_err();
    assert_eq!(error.to_string(), "node n3 was refused: it belongs to the cluster 7, this node to 8");

    // Node 2's directory was wiped, and node 4 now responds at its address.
    two.network.identify(7, NodeId(4));
    let error = Echo::ask(&one.network, NodeId(2), 1).await.unwrap_err();
    assert_eq!(error.to_string(), "node n2 was refused: it looks for n2, this is n4");
}

#[tokio::test]
async fn a_process_without_a_cluster_may_only_send_discovery_requests() {
    let (one, outsider) = (start(7, 1).await, start(0, 0).await);
    let answer = outsider.network.ask(&one.address.to_string(), ClusterRequest::ClusterState).await;
    assert!(answer.unwrap().is_ok());
    let unreachable = outsider.network.ask("127.0.0.1:1", ClusterRequest::ClusterState).await.unwrap_err();
    assert!(matches!(unreachable, AskError::NoAnswer { .. }), "{unreachable}");
    // It has a node id, but belongs to no cluster.
    introduce(&[&one, &outsider]);
    let error = Echo::ask(&outsider.network, NodeId(1), 1).await.unwrap_err();
    assert!(matches!(error, NetworkError::Refused { .. }), "{error}");
}

#[tokio::test]
async fn garbage_on_the_port_is_harmless() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let (one, two) = acquainted_pair().await;
    for garbage in [
        &b"GET / HTTP/1.1\r\n\r\n"[..],
        &[0xff; 4096],
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xff\xff\xff\xff\xff\xff",
    ] {
        let mut socket = tokio::net::TcpStream::connect(two.address).await.unwrap();
        let _may_be_closed = socket.write_all(garbage).await;
        let mut answer = Vec::new();
        let _closed = tokio::time::timeout(Duration::from_secs(5), socket.read_to_end(&mut answer)).await;
    }
    assert!(Echo::ask(&one.network, NodeId(2), 1).await.is_ok());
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

#[tokio::test]
async fn a_panic_of_the_service_ends_the_connection() {
    let (one, two) = acquainted_pair().await;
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

#[tokio::test]
async fn only_reads_run_at_the_low_priority_of_their_sender() {
    let (tasks, seen) = (env::Env::os(), Arc::new(Priorities::default()));
    let scheduler =
        Scheduler::new(move |name, task| tasks.spawn(name, task), |time| Box::pin(tokio::time::sleep(time)));
    let address: SocketAddr = "127.0.0.1:0".parse().unwrap();
    let (one, two) = (start_on(scheduler.clone(), 7, 1, address).await, start_on(scheduler, 7, 2, address).await);
    introduce(&[&one, &two]);
    one.network.serve(seen.clone());
    two.network.serve(seen.clone());
    let (network, at) = (one.network.clone(), keyspace::Timestamp(1));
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

    fn frames(&self) -> Frames {
        let greeting = proto::Frame { content: Some(proto::frame::Content::Greeting(self.greeting())) };
        futures::stream::iter([Ok(greeting)]).chain(futures::stream::pending()).boxed()
    }
}

type Frames = futures::stream::BoxStream<'static, Result<proto::Frame, tonic::Status>>;
type Incoming = tonic::Request<tonic::Streaming<proto::Frame>>;

#[tonic::async_trait]
impl proto::peer_server::Peer for OlderNode {
    type RequestsStream = Frames;
    type RaftStream = Frames;

    async fn requests(&self, _: Incoming) -> Result<tonic::Response<Frames>, tonic::Status> {
        self.check().map(|()| tonic::Response::new(self.frames()))
    }

    async fn raft(&self, incoming: Incoming) -> Result<tonic::Response<Frames>, tonic::Status> {
        self.requests(incoming).await
    }

    async fn ask(&self, _: tonic::Request<proto::Question>) -> Result<tonic::Response<proto::Answer>, tonic::Status> {
        let response = codec::encode_response(&Response::Cluster(Ok(crate::cluster::ClusterReply::Done)));
        self.check().map(|()| tonic::Response::new(proto::Answer { greeting: Some(self.greeting()), response }))
    }
}

#[tokio::test]
async fn a_node_with_old_data_reaches_the_previous_release_only_after_its_conversion() {
    for protocol_max in [2, 3] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = Server::builder().add_service(PeerServer::new(OlderNode { protocol_max }));
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));

        let network = start(7, 1).await.network;
        network.require_floor(true);
        network.0.addresses.write().insert(NodeId(2), address.clone());

        let refusal = Some(AskError::OlderNode { address: address.clone() });
        assert_eq!(network.ask(&address, ClusterRequest::ClusterState).await.err(), refusal);
        let error = Echo::ask(&network, NodeId(2), 1).await.unwrap_err().to_string();
        assert!(error.ends_with("or stop all nodes and start them with this one"), "{error}");

        network.require_floor(false);
        let outcome = network.ask(&address, ClusterRequest::ClusterState).await;
        assert_eq!(outcome.err(), refusal.filter(|_| protocol_max == 2));
    }
}
