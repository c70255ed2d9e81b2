//! Serves the requests of one connection.
//!
//! The connection's task runs the brief requests itself, also after they have waited. Each of its turns is [corked](env::cork), so
//! the responses of a turn leave in one write, and its proposals wake a Raft thread once. Any other request gets a task, so that it
//! does not block the connection.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::task::{Context, Poll};

use env::{Env, TaskPriority};
use futures::FutureExt;

use super::greeting::Handshake;
use super::inbox::{End, Inbox};
use super::outbox::{Flush, NotSent, Outbox};
use super::poll_set::PollSet;
use crate::batch::{Kind, Message};
use crate::cluster::ClusterRequest;
use crate::codec::{self, DecodeError};
use crate::range::{
    CommitRequest, PrewriteRequest, RangeBody, RangeRequest, ReadOp, RecordOp, RecordRequest, ResolveKeys,
};
use crate::{BoxFuture, KvError, Request, Response, Service};

/// See [`is_brief`].
const BRIEF_KEYS_MAX: usize = 32;

/// Serves requests until the connection ends. A panic of a brief request ends it too. The requests that have begun run to their
/// end in either case.
pub async fn serve(env: &Env, service: &Arc<dyn Service>, peer: Handshake, inbox: Inbox) -> Result<(), End> {
    let responder = Arc::new(Responder { outbox: inbox.outbox().clone(), version: peer.version });
    let mut server = Server { env, service, peer, responder, brief: PollSet::new() };
    let end = AssertUnwindSafe(server.run(inbox)).catch_unwind().await;
    finish(server.brief.into_futures()).await;
    end.unwrap_or(Err(End::Closed))
}

/// Runs requests whose responses can no longer be sent.
fn finish(requests: Vec<BoxFuture<'_, Response>>) -> BoxFuture<'_, ()> {
    let requests = requests.into_iter().map(|request| AssertUnwindSafe(request).catch_unwind());
    Box::pin(futures::future::join_all(requests).map(drop))
}

struct Server<'a> {
    env: &'a Env,
    service: &'a Arc<dyn Service>,
    peer: Handshake,
    /// Each request that has a task holds another reference.
    responder: Arc<Responder>,
    brief: PollSet<'a, Ticket, Response>,
}

/// The properties of a request that its response needs.
#[derive(Clone, Copy)]
struct Ticket {
    id: u64,
    is_deferrable: bool,
}

impl Ticket {
    fn flush(self, ordinary: Flush) -> Flush {
        if self.is_deferrable { Flush::Deferred } else { ordinary }
    }
}

impl Server<'_> {
    async fn run(&mut self, mut inbox: Inbox) -> Result<(), End> {
        let mut messages = Vec::new();
        loop {
            poll_fn(|cx| self.poll_turn(cx, &mut inbox, &mut messages)).await?;
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Continues the requests that were woken, and starts those that have arrived. Ready if there may be more to do.
    fn poll_turn(
        &mut self,
        cx: &mut Context<'_>,
        inbox: &mut Inbox,
        messages: &mut Vec<Message>,
    ) -> Poll<Result<(), End>> {
        let received = inbox.poll_receive(cx, messages)?;
        env::cork::with_cork(|| {
            self.brief.poll_woken(|ticket, response| self.responder.respond(self.env, ticket, response));
            messages.drain(..).try_for_each(|message| self.start(message))
        })?;
        if received.is_ready() { Poll::Ready(Ok(())) } else { self.brief.poll_wake_up(cx).map(Ok) }
    }

    fn start(&mut self, Message { kind, id, body }: Message) -> Result<(), DecodeError> {
        if kind != Kind::Request {
            return Err(DecodeError::Invalid("a request was expected"));
        }
        let request = match codec::decode_request(body) {
            Ok(request) => request,
            Err(error) => {
                let _peer_is_gone = self.responder.outbox.push_refusal(id, &error.to_string());
                return Ok(());
            }
        };
        let is_deferrable = matches!(&request, Request::Range(request) if request.body.has_deferrable_response());
        let (ticket, peer, service) = (Ticket { id, is_deferrable }, self.peer, self.service);
        if peer.priority == TaskPriority::Normal && is_brief(&request) {
            if let Some((ticket, response)) = self.brief.start(ticket, service.call(peer.peer, request)) {
                self.responder.respond(self.env, ticket, response);
            }
            return Ok(());
        }
        let (service, responder) = (service.clone(), self.responder.clone());
        self.env.spawn_at(peer.priority, "rpc request", async move {
            let response = service.call(peer.peer, request).await;
            let flush = Flush::among(Arc::strong_count(&responder) - 1);
            responder.respond_when_room(ticket.id, &response, ticket.flush(flush)).await;
        });
        Ok(())
    }
}

struct Responder {
    outbox: Arc<Outbox>,
    version: u8,
}

impl Responder {
    /// Never waits.
    fn respond(self: &Arc<Self>, env: &Env, ticket: Ticket, response: Response) {
        let (id, flush) = (ticket.id, ticket.flush(Flush::Now));
        let pushed = self.outbox.push(Kind::Response, id, &response, self.version, flush);
        if let Err(NotSent::Full | NotSent::TooLarge { .. }) = pushed {
            let responder = self.clone();
            env.spawn("rpc response", async move { responder.respond_when_room(id, &response, flush).await });
        }
    }

    async fn respond_when_room(&self, id: u64, response: &Response, flush: Flush) {
        let Responder { outbox, version } = self;
        if let Err(NotSent::TooLarge { bytes }) =
            outbox.push_when_room(Kind::Response, id, response, *version, flush).await
        {
            let _peer_is_gone = match response {
                // A refusal would make the caller retry, and get the same response.
                Response::Range(_) => {
                    let error = Response::Range(Err(KvError::TooLarge { bytes }));
                    outbox.push_when_room(Kind::Response, id, &error, *version, flush).await
                }
                Response::Cluster(_) => outbox.push_refusal(id, &format!("the response of {bytes} bytes is too large")),
            };
        }
    }
}

/// True if the request usually computes for some microseconds only, however long it waits.
fn is_brief(request: &Request) -> bool {
    let body = match request {
        Request::Cluster(request) => return matches!(request, ClusterRequest::Timestamps { .. }),
        Request::Range(RangeRequest { body, .. }) => body,
    };
    let are_few = |keys: usize| keys <= BRIEF_KEYS_MAX;
    match body {
        RangeBody::Read(read) => {
            are_few(read.reads.len()) && read.reads.iter().all(|op| matches!(op, ReadOp::Get { program: None, .. }))
        }
        RangeBody::CommitOneRange(CommitRequest { writes }) | RangeBody::Prewrite(PrewriteRequest { writes, .. }) => {
            are_few(writes.mutations.len() + writes.locked.len())
        }
        RangeBody::Resolve(resolve) | RangeBody::ResolveLater(resolve) => {
            matches!(&resolve.keys, ResolveKeys::These(keys) if are_few(keys.len()))
        }
        RangeBody::Record(RecordRequest { op: RecordOp::CommitAndResolve { keys, .. }, .. }) => are_few(keys.len()),
        RangeBody::ReleaseLocks(release) => are_few(release.keys.as_ref().map_or(0, Vec::len) + release.weaken.len()),
        RangeBody::Refresh(refresh) => {
            are_few(refresh.spans.len()) && refresh.spans.iter().all(|span| span.as_point().is_some())
        }
        RangeBody::Get(_) | RangeBody::Record(_) | RangeBody::Sequence(_) => true,
        _ => false,
    }
}
