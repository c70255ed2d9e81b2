//! The gRPC streams that carry the parts of snapshots, one to each peer.
//!
//! A stream is opened by its first part, and its queued parts are lost if it fails. The sender of a snapshot limits the parts in
//! flight, and repeats those that are not acknowledged.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::sync::Mutex;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, future};
use keyspace::NodeId;
use tokio::sync::mpsc::{self, error::TrySendError};
use tonic::{Status, Streaming};

use super::acceptor::{self, ADMISSION_TIMEOUT, Admitted};
use super::greeting::{GREETING_TIMEOUT, NO_GREETING, NOT_READY, Rejection};
use super::proto::frame::Content;
use super::proto::{Frame, Greeting, Purpose};
use super::{Shared, grpc};
use crate::RaftEnvelope;
use crate::batch::{self, Kind};
use crate::codec::{self, DecodeError};

/// The parts that may wait for one peer. Further ones are dropped.
const QUEUED_PARTS_MAX: usize = 256;

/// The receiver's side of a stream: its greeting, and then nothing until the stream ends.
pub type Replies = BoxStream<'static, Result<Frame, Status>>;

/// The queues of the outgoing streams.
#[derive(Default)]
pub struct SnapshotStreams(Mutex<BTreeMap<NodeId, mpsc::Sender<RaftEnvelope>>>);

impl SnapshotStreams {
    /// Queues the part, and opens a stream if there is none. Never waits.
    pub(super) fn send(&self, shared: &Arc<Shared>, to: NodeId, part: RaftEnvelope) {
        let mut queues = self.0.lock();
        let part = match queues.get(&to) {
            None => part,
            Some(queue) => match queue.try_send(part) {
                Ok(()) | Err(TrySendError::Full(_)) => return,
                Err(TrySendError::Closed(part)) => part,
            },
        };
        let (queue, parts) = mpsc::channel(QUEUED_PARTS_MAX);
        queue.try_send(part).expect("a new queue has free space");
        queues.insert(to, queue);
        let (node, network_closed) = (shared.clone(), shared.closed());
        shared.env.spawn("rpc snapshots", async move {
            tokio::select! {
                biased;
                () = network_closed => {}
                sent = transmit(&node, to, parts) => {
                    sent.unwrap_or_else(|why| tracing::debug!(peer = %to, why, "a stream of snapshots has failed"));
                }
            }
        });
    }
}

/// Connects, and sends `parts` until the stream ends.
async fn transmit(shared: &Shared, to: NodeId, mut parts: mpsc::Receiver<RaftEnvelope>) -> Result<(), String> {
    let (address, service) = shared.address_of(to).zip(shared.service()).ok_or(NOT_READY)?;
    let target = shared.resolver.resolve_or_recall(&address).await?;
    let mut client = grpc::connect(shared, &grpc::endpoint(&address)?, &target).await?;
    let (identity, (frames, outgoing)) = (shared.identity(), mpsc::channel(1));
    let greeting = stream::iter([greeting_frame(identity.greet_peer(to, &*service))]);
    let greet = async {
        let outgoing = greeting.chain(tokio_stream::wrappers::ReceiverStream::new(outgoing));
        let mut replies = client.raft(outgoing).await?.into_inner();
        Ok::<_, Status>((read_greeting(&mut replies).await?, replies))
    };
    let greeted = shared.env.timeout(GREETING_TIMEOUT, greet).await.ok_or(NO_GREETING)?;
    let (greeting, mut replies) = greeted.map_err(|status| status.message().to_owned())?;
    // The peer has checked that it is the node `to`.
    let version = identity.accept_peer(&greeting, &*service)?.version;
    let forward = async {
        while let (Ok(slot), Some(part)) = (frames.reserve().await, parts.recv().await) {
            let mut batch = Vec::new();
            if let Err(bytes) =
                batch::put_message(&mut batch, Kind::Raft, 0, |out| codec::encode_into(&part, version, out))
            {
                tracing::error!(peer = %to, range = %part.range, bytes, "a part of a snapshot is too large to send");
                continue;
            }
            shared.counters.messages.inc();
            shared.counters.writes.inc();
            slot.send(Frame { content: Some(Content::Batch(batch.into())) });
        }
    };
    tokio::select! {
        biased;
        _ended = replies.message() => {}
        () = forward => {}
    }
    Ok(())
}

/// Admits the sender of `frames`. They are delivered while the result is polled.
pub(super) async fn accept(shared: &Shared, mut frames: Streaming<Frame>) -> Result<Replies, Status> {
    let greeting = shared.env.timeout(ADMISSION_TIMEOUT, read_greeting(&mut frames)).await;
    let greeting = greeting.ok_or_else(|| Status::deadline_exceeded("it did not greet in time"))??;
    let admitted = acceptor::admit(shared, &greeting, Purpose::Raft).map_err(|rejection| match rejection {
        Rejection::Refused(why) => Status::failed_precondition(why),
        Rejection::Unavailable | Rejection::Timeout | Rejection::OtherProtocol => Status::unavailable(NOT_READY),
    })?;
    let (greeting, peer) = (greeting_frame(admitted.greeting), admitted.peer.peer);
    let delivery = deliver(admitted, frames).map(move |delivered| {
        delivered.unwrap_or_else(|error| tracing::warn!(%peer, %error, "received a malformed batch"));
    });
    let end = future::select(shared.closed(), Box::pin(delivery));
    Ok(stream::iter([Ok(greeting)]).chain(stream::pending().take_until(end)).boxed())
}

/// While this waits for the service, the stream is not read, which slows the sender down.
async fn deliver(Admitted { peer, service, .. }: Admitted, mut frames: Streaming<Frame>) -> Result<(), DecodeError> {
    while let Ok(Some(Frame { content: Some(Content::Batch(mut batch)) })) = frames.message().await {
        let mut messages =
            std::iter::from_fn(|| batch::take_message(&mut batch).transpose()).collect::<Result<_, _>>()?;
        let envelopes = batch::take_envelopes(&mut messages)?;
        if let Some(capacity) = service.raft_capacity(&envelopes) {
            capacity.await;
        }
        service.raft(peer.peer, envelopes);
    }
    Ok(())
}

fn greeting_frame(greeting: Greeting) -> Frame {
    Frame { content: Some(Content::Greeting(greeting)) }
}

async fn read_greeting(frames: &mut Streaming<Frame>) -> Result<Greeting, Status> {
    match frames.message().await? {
        Some(Frame { content: Some(Content::Greeting(greeting)) }) => Ok(greeting),
        _ => Err(Status::failed_precondition(NO_GREETING)),
    }
}
