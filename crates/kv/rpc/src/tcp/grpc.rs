//! gRPC, for discovery, snapshots, and all traffic with a peer that has no plain streams.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryFutureExt, future};
use hyper_util::rt::TokioIo;
use keyspace::NodeId;
use security::Security;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Code, Status, Streaming};

use super::acceptor::{self, ADMISSION_TIMEOUT};
use super::greeting::{GREETING_TIMEOUT, Rejection, is_from_older_peer};
use super::inbox::{End, Inbox, Source};
use super::outbox::{BATCH_BYTES_MAX, Outbox};
use super::proto::frame::Content;
use super::proto::peer_client::PeerClient;
use super::proto::peer_server::{Peer, PeerServer};
use super::proto::{Answer, Frame, Greeting, Purpose, Question};
use super::resolver::Target;
use super::socket::{self, Accepted, CONNECT_TIMEOUT};
use super::{Listening, Shared};
use crate::batch::{self, MESSAGE_BYTES_MAX, Message};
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

const NOT_READY: &str = "the node is not ready";
const NO_GREETING: &str = "it did not greet";

/// Our greeting, then the batches of an outbox. Dropping it closes the outbox: the connection is gone.
struct Frames {
    greeting: Option<Greeting>,
    outbox: Arc<Outbox>,
}

impl Stream for Frames {
    type Item = Frame;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Frame>> {
        let content = match self.greeting.take() {
            Some(greeting) => Some(Content::Greeting(greeting)),
            None => ready!(self.outbox.poll_batch(cx)).map(|batch| Content::Batch(batch.into())),
        };
        Poll::Ready(content.map(|content| Frame { content: Some(content) }))
    }
}

impl Drop for Frames {
    fn drop(&mut self) {
        self.outbox.close();
    }
}

impl Source for Streaming<Frame> {
    fn poll_receive(&mut self, cx: &mut Context<'_>, messages: &mut Vec<Message>) -> Poll<Result<(), End>> {
        let Some(Ok(Frame { content: Some(Content::Batch(mut batch)) })) = ready!(self.poll_next_unpin(cx)) else {
            return Poll::Ready(Err(End::Closed));
        };
        while let Some(message) = batch::take_message(&mut batch)? {
            messages.push(message);
        }
        Poll::Ready(Ok(()))
    }
}

/// Serves the connections from `incoming` until the network is closed.
pub(super) fn listen(shared: Arc<Shared>, incoming: BoxStream<'static, io::Result<Accepted>>) -> Listening {
    let closed = shared.closed();
    let service = PeerServer::new(PeerService(shared))
        .max_decoding_message_size(BATCH_BYTES_MAX)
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

type Incoming = tonic::Request<Streaming<Frame>>;
type Outgoing = BoxStream<'static, Result<Frame, Status>>;

#[tonic::async_trait]
impl Peer for PeerService {
    type RequestsStream = Outgoing;
    type RaftStream = Outgoing;

    async fn requests(&self, stream: Incoming) -> Result<tonic::Response<Outgoing>, Status> {
        self.accept(stream.into_inner(), Purpose::Requests).await
    }

    async fn raft(&self, stream: Incoming) -> Result<tonic::Response<Outgoing>, Status> {
        self.accept(stream.into_inner(), Purpose::Raft).await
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

impl PeerService {
    async fn accept(
        &self,
        mut incoming: Streaming<Frame>,
        purpose: Purpose,
    ) -> Result<tonic::Response<Outgoing>, Status> {
        let shared = &self.0;
        let first = shared.env.timeout(ADMISSION_TIMEOUT, incoming.message()).await;
        let first = first.ok_or_else(|| Status::deadline_exceeded("it did not greet in time"))??;
        let Some(Frame { content: Some(Content::Greeting(greeting)) }) = first else {
            return Err(Status::failed_precondition(NO_GREETING));
        };
        let admitted = acceptor::admit(shared, &greeting, purpose).map_err(|rejection| match rejection {
            Rejection::Refused(why) => Status::failed_precondition(why),
            Rejection::Unavailable | Rejection::Timeout => Status::unavailable(NOT_READY),
        })?;
        let outbox = shared.outbox(None);
        let frames = Frames { greeting: Some(admitted.greeting), outbox: outbox.clone() };
        acceptor::serve(shared, admitted, purpose, shared.start_connection(incoming, outbox, future::pending()));
        Ok(tonic::Response::new(frames.map(Ok).boxed()))
    }
}

/// Opens a gRPC stream, and returns the peer's greeting.
pub(super) async fn open(
    shared: &Shared,
    target: &Target,
    greeting: Greeting,
    purpose: Purpose,
) -> Result<(Greeting, Inbox), Rejection> {
    let endpoint = endpoint(&target.address).map_err(|error| Rejection::Refused(reason(&error)))?;
    let channel = connect(&endpoint, target.clone(), shared.security.clone()).await.map_err(|error| {
        tracing::debug!(address = target.address, error = reason(&error), "cannot connect");
        Rejection::Unavailable
    })?;
    let mut client =
        PeerClient::new(channel).max_decoding_message_size(BATCH_BYTES_MAX).max_encoding_message_size(usize::MAX);
    let outbox = shared.outbox(None);
    let frames = Frames { greeting: Some(greeting), outbox: outbox.clone() };
    let greet = async {
        let response = match purpose {
            Purpose::Requests => client.requests(frames).await,
            Purpose::Raft | Purpose::Appends => client.raft(frames).await,
        };
        let mut incoming = response?.into_inner();
        let first = incoming.message().await?;
        Ok::<_, Status>((first, incoming))
    };
    let greeted = shared.env.timeout(GREETING_TIMEOUT, greet).await.ok_or(Rejection::Timeout)?;
    let (first, incoming) = greeted.map_err(|status| match status.code() {
        Code::FailedPrecondition => Rejection::Refused(status.message().to_owned()),
        _ => Rejection::Unavailable,
    })?;
    let Some(Frame { content: Some(Content::Greeting(greeting)) }) = first else {
        return Err(Rejection::Refused(NO_GREETING.to_owned()));
    };
    Ok((greeting, shared.start_connection(incoming, outbox, future::pending())))
}

/// The configuration of a connection to `address`.
fn endpoint(address: &str) -> Result<Endpoint, tonic::transport::Error> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true))
}

async fn connect(
    endpoint: &Endpoint,
    target: Target,
    security: Arc<Security>,
) -> Result<Channel, tonic::transport::Error> {
    let connector = tower::service_fn(move |_uri| {
        let (target, security) = (target.clone(), security.clone());
        async move { socket::connect(&security, &target).await.map(TokioIo::new) }
    });
    endpoint.connect_with_connector(connector).await
}

/// See [`Transport::ask`](crate::Transport::ask).
pub(super) async fn ask(shared: &Shared, address: String, request: Request) -> Result<ClusterResponse, AskError> {
    let no_answer = |why: String| AskError::NoAnswer { address: address.clone(), why };
    let refused = |why: String| AskError::Refused { address: address.clone(), why };
    let older_node = || AskError::OlderNode { address: address.clone() };
    let endpoint = endpoint(&address).map_err(|error| refused(reason(&error)))?;
    let target = shared.resolver.resolve(&address).await.map_err(no_answer)?;
    let channel = connect(&endpoint, target, shared.security.clone()).await;
    let channel = channel.map_err(|error| no_answer(reason(&error)))?;
    let mut client = PeerClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let identity = shared.identity();
    let greeting = Some(identity.greeting(NodeId(0)));
    // A node rejects an unknown version before it executes the request, so retrying with an older one is safe.
    let mut outcome = None;
    for version in codec::versions_newest_first() {
        let question = Question { greeting, request: codec::encode(&request, version) };
        let too_new = codec::DecodeError::UnknownVersion(version).to_string();
        if !outcome.insert(client.ask(question).await).as_ref().is_err_and(|status| status.message() == too_new) {
            break;
        }
    }
    let answer = outcome.expect("this build speaks a version").map_err(|status| match status.code() {
        Code::FailedPrecondition if is_from_older_peer(status.message()) => older_node(),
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
