//! gRPC, for discovery and snapshots.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt;
use futures::stream::BoxStream;
use hyper_util::rt::TokioIo;
use keyspace::NodeId;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Code, Status, Streaming};

use super::greeting::{NO_GREETING, NOT_READY, Rejection};
use super::proto::peer_client::PeerClient;
use super::proto::peer_server::{Peer, PeerServer};
use super::proto::{Answer, Frame, Purpose, Question};
use super::resolver::Target;
use super::socket::{self, Accepted, CONNECT_TIMEOUT};
use super::{Listening, Shared, plain, snapshots};
use crate::batch::MESSAGE_BYTES_MAX;
use crate::cluster::ClusterResponse;
use crate::network::is_open_to_strangers;
use crate::{AskError, Request, Response, codec};

/// The idle time after which a connection is pinged.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// The time to wait for the ping's response before the connection is closed.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
const STREAM_WINDOW_BYTES: u32 = 8 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// The size limit of a request from an unknown sender.
const ANONYMOUS_REQUEST_BYTES_MAX: usize = 64 << 10;

/// A frame holds a batch, whose last message may have the largest size.
const FRAME_BYTES_MAX: usize = MESSAGE_BYTES_MAX + (1 << 20);

/// Serves the connections from `incoming` until the network is closed.
pub(super) fn listen(shared: Arc<Shared>, incoming: BoxStream<'static, io::Result<Accepted>>) -> Listening {
    let closed = shared.closed();
    let service = PeerServer::new(PeerService(shared))
        .max_decoding_message_size(FRAME_BYTES_MAX)
        .max_encoding_message_size(usize::MAX);
    let serving = Server::builder()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .add_service(service)
        .serve_with_incoming_shutdown(incoming, closed);
    Box::pin(serving.map_err(io::Error::other))
}

struct PeerService(Arc<Shared>);

#[tonic::async_trait]
impl Peer for PeerService {
    type RaftStream = snapshots::Replies;

    async fn raft(
        &self,
        frames: tonic::Request<Streaming<Frame>>,
    ) -> Result<tonic::Response<Self::RaftStream>, Status> {
        snapshots::accept(&self.0, frames.into_inner()).await.map(tonic::Response::new)
    }

    async fn ask(&self, question: tonic::Request<Question>) -> Result<tonic::Response<Answer>, Status> {
        let Question { greeting, request } = question.into_inner();
        let identity = self.0.identity();
        let greeting = greeting.ok_or_else(|| Status::failed_precondition(NO_GREETING))?;
        let known = identity.accept(&greeting).map_err(Status::failed_precondition)?;
        if request.len() > ANONYMOUS_REQUEST_BYTES_MAX {
            return Err(Status::failed_precondition("the request is too large"));
        }
        let request = codec::decode_request(request).map_err(|error| Status::failed_precondition(error.to_string()))?;
        if !is_open_to_strangers(&request) {
            return Err(Status::failed_precondition("only a member of the cluster may send this request"));
        }
        let service = self.0.service().ok_or_else(|| Status::unavailable(NOT_READY))?;
        let response = service.call(known.peer, request).await;
        let greeting = Some(identity.greeting(known.peer));
        Ok(tonic::Response::new(Answer { greeting, response: codec::encode(&response, known.version) }))
    }
}

/// The configuration of a connection to `address`. The error is a message for the operator.
pub(super) fn endpoint(address: &str) -> Result<Endpoint, String> {
    Ok(Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| reason(&error))?
        .connect_timeout(CONNECT_TIMEOUT)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true))
}

pub(super) async fn connect(
    shared: &Shared,
    endpoint: &Endpoint,
    target: &Target,
) -> Result<PeerClient<Channel>, String> {
    let (target, security) = (target.clone(), shared.security.clone());
    let connector = tower::service_fn(move |_uri| {
        let (target, security) = (target.clone(), security.clone());
        async move { socket::connect(&security, &target).await.map(TokioIo::new) }
    });
    let channel = endpoint.connect_with_connector(connector).await.map_err(|error| reason(&error))?;
    Ok(PeerClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX))
}

/// See [`Transport::ask`](crate::Transport::ask).
pub(super) async fn ask(shared: &Shared, address: String, request: Request) -> Result<ClusterResponse, AskError> {
    let no_answer = |why: String| AskError::NoAnswer { address: address.clone(), why };
    let refused = |why: String| AskError::Refused { address: address.clone(), why };
    let older_node = || AskError::OlderNode { address: address.clone() };
    let endpoint = endpoint(&address).map_err(refused)?;
    let target = shared.resolver.resolve(&address).await.map_err(no_answer)?;
    let mut client = connect(shared, &endpoint, &target).await.map_err(no_answer)?;
    let identity = shared.identity();
    let greeting = identity.greeting(NodeId(0));
    let is_refusal = |status: &Status| status.code() == Code::FailedPrecondition;
    // A node refuses a request before it executes it, so retrying with an older version is safe.
    let mut outcome = None;
    for version in codec::versions_newest_first() {
        let question = Question { greeting: Some(greeting), request: codec::encode(&request, version) };
        if !outcome.insert(client.ask(question).await).as_ref().is_err_and(is_refusal) {
            break;
        }
    }
    let outcome = outcome.expect("this build speaks a version");
    // A refusal has no greeting that would tell the node's release.
    if outcome.as_ref().is_err_and(is_refusal)
        && matches!(
            plain::open(shared, &target, greeting, Purpose::Requests, false).await,
            Err(Rejection::OtherProtocol)
        )
    {
        return Err(older_node());
    }
    let answer = outcome.map_err(|status| match status.code() {
        Code::FailedPrecondition => refused(status.message().to_owned()),
        Code::Unavailable => no_answer(status.message().to_owned()),
        _ => refused(format!("no Cairn node answers there ({})", status.message())),
    })?;
    let Answer { greeting, response } = answer.into_inner();
    if greeting.is_some_and(|greeting| identity.is_ahead_of(&greeting)) {
        return Err(older_node());
    }
    match codec::decode_response(response) {
        Ok(Response::Cluster(response)) => Ok(response),
        Ok(Response::Range(_)) => Err(refused("the response has an unexpected type".into())),
        Err(error) => Err(refused(error.to_string())),
    }
}

/// The innermost cause of an error. The outer ones only say "transport error".
fn reason(error: &dyn std::error::Error) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}
