//! The server side of a connection.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use env::TaskPriority;
use futures::{FutureExt, Stream, StreamExt};
use keyspace::NodeId;
use tonic::{Status, Streaming};

use super::Shared;
use super::greeting::Handshake;
use super::proto::frame::Content;
use super::proto::peer_server::Peer;
use super::proto::{Answer, Frame, Greeting, Question};
use crate::batch::{self, Frames, Kind, Outbox};
use crate::cluster::ClusterRequest;
use crate::codec::DecodeError;
use crate::network::is_open_to_strangers;
use crate::range::{RangeBody, RangeRequest, ReadOp};
use crate::{BoxFuture, KvError, Request, Response, codec};

/// The size limit of a request from an unknown sender.
const ANONYMOUS_REQUEST_BYTES_MAX: usize = 64 << 10;

/// The time within which a connecting peer must send its greeting.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);

/// See [`is_brief`].
const BRIEF_KEYS_MAX: usize = 32;

pub struct Acceptor {
    shared: Arc<Shared>,
}

/// Our greeting, then batches.
pub struct FrameStream {
    greeting: Option<Greeting>,
    batches: Frames,
}

impl Stream for FrameStream {
    type Item = Result<Frame, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let content = match self.greeting.take() {
            Some(greeting) => Poll::Ready(Some(Content::Greeting(greeting))),
            None => self.batches.poll_next_unpin(cx).map(|batch| batch.map(Content::Batch)),
        };
        content.map(|content| content.map(|content| Ok(Frame { content: Some(content) })))
    }
}

/// Ends the stream of responses when the task that reads the connection ends, even by a panic of the service. Otherwise
/// HTTP/2 would discard the peer's messages and still respond to its pings, so the peer would never reconnect.
struct CloseOnDrop(Arc<Outbox>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

#[tonic::async_trait]
impl Peer for Acceptor {
    type RequestsStream = FrameStream;
    type RaftStream = FrameStream;

    async fn requests(&self, stream: tonic::Request<Streaming<Frame>>) -> Result<tonic::Response<FrameStream>, Status> {
        let mut incoming = stream.into_inner();
        let peer = self.greeted(&mut incoming).await?;
        let (outbox, responses) = self.responses(peer);
        let shared = self.shared.clone();
        self.shared.scheduler.spawn("rpc requests", async move {
            let _close = CloseOnDrop(outbox.clone());
            let mut closed = shared.closed();
            while let Some(batch) = next_batch(&mut closed, &mut incoming).await {
                if let Err(error) = serve_batch(&shared, peer, &outbox, batch) {
                    tracing::warn!(peer = %peer.peer, %error, "received a malformed batch");
                    break;
                }
            }
        });
        Ok(tonic::Response::new(responses))
    }

    async fn raft(&self, stream: tonic::Request<Streaming<Frame>>) -> Result<tonic::Response<FrameStream>, Status> {
        let mut incoming = stream.into_inner();
        let peer = self.greeted(&mut incoming).await?;
        let (outbox, responses) = self.responses(peer);
        let shared = self.shared.clone();
        self.shared.scheduler.spawn("rpc raft", async move {
            let _close = CloseOnDrop(outbox);
            let mut closed = shared.closed();
            while let Some(batch) = next_batch(&mut closed, &mut incoming).await {
                if let Err(error) = deliver_raft(&shared, peer.peer, batch).await {
                    tracing::warn!(peer = %peer.peer, %error, "received a malformed batch");
                    break;
                }
            }
        });
        Ok(tonic::Response::new(responses))
    }

    async fn ask(&self, question: tonic::Request<Question>) -> Result<tonic::Response<Answer>, Status> {
        let Question { greeting, request } = question.into_inner();
        let identity = self.shared.identity();
        let greeting = greeting.ok_or_else(|| Status::failed_precondition("it did not greet"))?;
        let known = identity.accept(&greeting).map_err(Status::failed_precondition)?;
        if request.len() > ANONYMOUS_REQUEST_BYTES_MAX {
            return Err(Status::failed_precondition("the request is too large"));
        }
        let request = codec::decode_request(request).map_err(|error| Status::failed_precondition(error.to_string()))?;
        if !is_open_to_strangers(&request) {
            return Err(Status::failed_precondition("only a member of the cluster may send this request"));
        }
        let service = self.shared.service().ok_or_else(|| Status::unavailable("the node is not ready"))?;
        let response = service.call(known.peer, request).await;
        let greeting = Some(identity.greeting(known.peer));
        Ok(tonic::Response::new(Answer { greeting, response: codec::encode(&response, known.version) }))
    }
}

impl Acceptor {
    pub fn new(shared: Arc<Shared>) -> Acceptor {
        Acceptor { shared }
    }

    async fn greeted(&self, incoming: &mut Streaming<Frame>) -> Result<Handshake, Status> {
        let first = self.shared.scheduler.timeout(GREETING_TIMEOUT, incoming.message()).await;
        let first = first.ok_or_else(|| Status::deadline_exceeded("it did not greet in time"))??;
        let Some(Frame { content: Some(Content::Greeting(greeting)) }) = first else {
            return Err(Status::failed_precondition("it did not greet"));
        };
        // A node decides whom it refuses before it serves.
        self.shared.service().ok_or_else(|| Status::unavailable("the node is not ready"))?;
        let known = self.shared.identity().accept_node(&greeting).map_err(|why| {
            // The peer retries every second, and logs the reason itself.
            tracing::debug!(peer = greeting.node, why, "refused a peer");
            Status::failed_precondition(why)
        })?;
        self.shared.greeted_by(known.peer);
        Ok(known)
    }

    fn responses(&self, to: Handshake) -> (Arc<Outbox>, FrameStream) {
        let outbox = Arc::new(Outbox::default());
        let greeting = Some(self.shared.identity().greeting(to.peer));
        (outbox.clone(), FrameStream { greeting, batches: Frames(outbox) })
    }
}

/// `None` if the connection or the network has closed, or the frame is not a batch.
async fn next_batch(closed: &mut BoxFuture<'static, ()>, incoming: &mut Streaming<Frame>) -> Option<Bytes> {
    let frame = tokio::select! {
        biased;
        () = closed => return None,
        frame = incoming.message() => frame.ok()??,
    };
    match frame.content {
        Some(Content::Batch(batch)) => Some(batch),
        Some(Content::Greeting(_)) | None => None,
    }
}

fn serve_batch(shared: &Shared, peer: Handshake, outbox: &Arc<Outbox>, mut batch: Bytes) -> Result<(), DecodeError> {
    while let Some(message) = batch::take_message(&mut batch)? {
        if message.kind != Kind::Request {
            return Err(DecodeError::Invalid("a request was expected"));
        }
        match codec::decode_request(message.body) {
            Ok(request) => serve_request(shared, peer, outbox, message.id, request),
            Err(error) => {
                let _peer_is_gone = outbox.push_refusal(message.id, &error.to_string());
            }
        }
    }
    Ok(())
}

/// Starts a brief request on the connection's task, which saves a task switch. A request that may take long, or has to wait,
/// gets its own task, so that it does not block the connection.
fn serve_request(shared: &Shared, peer: Handshake, outbox: &Arc<Outbox>, id: u64, request: Request) {
    let Some(service) = shared.service() else {
        let _peer_is_gone = outbox.push_refusal(id, "the node is not ready");
        return;
    };
    let is_brief = peer.priority == TaskPriority::Normal && is_brief(&request);
    let mut work = async move { service.call(peer.peer, request).await }.boxed();
    if is_brief && let Some(response) = work.as_mut().now_or_never() {
        if outbox.push(Kind::Response, id, &response, peer.version).is_ok() {
            return;
        }
        work = std::future::ready(response).boxed();
    }
    let outbox = outbox.clone();
    shared.scheduler.spawn("rpc request", async move {
        peer.priority.adopt().await;
        let response = work.await;
        send_response(&outbox, id, &response, peer.version).await;
    });
}

/// True if the request computes for some microseconds at most, before it ends or waits.
fn is_brief(request: &Request) -> bool {
    let body = match request {
        Request::Cluster(request) => {
            return !matches!(request, ClusterRequest::PassOn { .. } | ClusterRequest::Forward(_));
        }
        Request::Range(RangeRequest { body, .. }) => body,
    };
    match body {
        RangeBody::Read(read) => {
            read.reads.len() <= BRIEF_KEYS_MAX
                && read.reads.iter().all(|op| matches!(op, ReadOp::Get { program: None, .. }))
        }
        RangeBody::CommitOneRange(commit) => {
            commit.writes.mutations.len() + commit.writes.locked.len() <= BRIEF_KEYS_MAX
        }
        RangeBody::LockRow(_)
        | RangeBody::FreshGet { .. }
        | RangeBody::FreshGetInBranch { .. }
        | RangeBody::FreshLock { .. }
        | RangeBody::Sequence(_) => true,
        _ => false,
    }
}

async fn send_response(outbox: &Outbox, id: u64, response: &Response, version: u8) {
    if let Err(batch::NotSent::TooLarge { bytes }) = outbox.push_when_room(Kind::Response, id, response, version).await
    {
        let _peer_is_gone = match response {
            // A refusal would make the caller retry, and get the same response.
            Response::Range(_) => {
                let error = Response::Range(Err(KvError::TooLarge { bytes }));
                outbox.push_when_room(Kind::Response, id, &error, version).await
            }
            Response::Cluster(_) => outbox.push_refusal(id, &format!("the response of {bytes} bytes is too large")),
        };
    }
}

/// While this waits, the flow control of HTTP/2 slows the sender down.
async fn deliver_raft(shared: &Shared, from: NodeId, mut batch: Bytes) -> Result<(), DecodeError> {
    let mut envelopes = Vec::new();
    while let Some(message) = batch::take_message(&mut batch)? {
        if message.kind != Kind::Raft {
            return Err(DecodeError::Invalid("a raft message was expected"));
        }
        envelopes.push(codec::decode_raft(message.body)?);
    }
    if let Some(service) = shared.service() {
        if let Some(capacity) = service.raft_capacity(&envelopes) {
            futures::future::select(capacity, shared.closed()).await;
        }
        service.raft(from, envelopes);
    }
    Ok(())
}
