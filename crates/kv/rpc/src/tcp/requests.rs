//! Reads a connection for requests: runs the peer's requests, and hands its responses to their callers.
//!
//! The connection's task runs the brief requests itself, also after they have waited. Any other request gets a task, so that it
//! does not block the connection.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::task::{Context, Poll};

use env::{Env, TaskPriority};
use futures::FutureExt;

use super::calls::Connection;
use super::greeting::Handshake;
use super::inbox::{End, Inbox};
use super::outbox::{Flush, NotSent};
use super::poll_set::PollSet;
use crate::batch::{Kind, Message};
use crate::codec::{self, DecodeError};
use crate::range::{
    CommitRequest, PrewriteRequest, RangeBody, RangeRequest, ReadOp, RecordOp, RecordRequest, ResolveKeys,
};
use crate::{BoxFuture, KvError, Request, Response, Service};

/// See [`is_brief`].
const BRIEF_KEYS_MAX: usize = 32;

/// Handles `messages` and all later ones until the connection ends. A panic of a brief request ends it too. The requests that have
/// begun run to their end in either case.
pub async fn serve(
    env: &Env,
    service: &Arc<dyn Service>,
    peer: Handshake,
    connection: Arc<Connection>,
    inbox: Inbox,
    messages: Vec<Message>,
) -> Result<(), End> {
    let mut server = Server { env, service, peer, connection, brief: PollSet::new() };
    let end = AssertUnwindSafe(server.run(inbox, messages)).catch_unwind().await;
    server.connection.end();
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
    connection: Arc<Connection>,
    brief: PollSet<'a, Ticket, Response>,
}

/// The properties of a request that its response needs.
#[derive(Clone, Copy)]
struct Ticket {
    id: u64,
    flush: Flush,
}

impl Server<'_> {
    async fn run(&mut self, mut inbox: Inbox, mut messages: Vec<Message>) -> Result<(), End> {
        messages.drain(..).try_for_each(|message| self.take(message))?;
        loop {
            poll_fn(|cx| self.poll_turn(cx, &mut inbox, &mut messages)).await?;
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Continues the requests that were woken, and takes the messages that have arrived. Ready if there may be more to do.
    fn poll_turn(
        &mut self,
        cx: &mut Context<'_>,
        inbox: &mut Inbox,
        messages: &mut Vec<Message>,
    ) -> Poll<Result<(), End>> {
        let received = inbox.poll_receive(cx, messages)?;
        self.brief.poll_woken(|ticket, response| respond(self.env, &self.connection, ticket, response));
        messages.drain(..).try_for_each(|message| self.take(message))?;
        if received.is_ready() { Poll::Ready(Ok(())) } else { self.brief.poll_wake_up(cx).map(Ok) }
    }

    fn take(&mut self, message: Message) -> Result<(), DecodeError> {
        match message.kind {
            Kind::Request => self.start(message),
            Kind::Response | Kind::Refusal => self.connection.deliver(message),
            Kind::Raft | Kind::Ping => return Err(DecodeError::Invalid("a request or a response was expected")),
        }
        Ok(())
    }

    fn start(&mut self, Message { id, body, .. }: Message) {
        let request = match codec::decode_request(body) {
            Ok(request) => request,
            Err(error) => {
                let _peer_is_gone = self.connection.outbox.push_refusal(id, &error.to_string());
                return;
            }
        };
        let is_deferrable = matches!(&request, Request::Range(request) if request.body.has_deferrable_response());
        let ticket = Ticket { id, flush: if is_deferrable { Flush::Deferred } else { Flush::Now } };
        let (peer, service) = (self.peer, self.service);
        if peer.priority == TaskPriority::Normal && is_brief(&request) {
            if let Some((ticket, response)) = self.brief.start(ticket, service.call(peer.peer, request)) {
                respond(self.env, &self.connection, ticket, response);
            }
            return;
        }
        let (service, connection) = (service.clone(), self.connection.clone());
        self.env.spawn_at(peer.priority, "rpc request", async move {
            respond_when_room(&connection, ticket, &service.call(peer.peer, request).await).await;
        });
    }
}

/// Never waits.
fn respond(env: &Env, connection: &Arc<Connection>, ticket: Ticket, response: Response) {
    let pushed = connection.outbox.push(Kind::Response, ticket.id, &response, connection.version, ticket.flush);
    if let Err(NotSent::Full | NotSent::TooLarge { .. }) = pushed {
        let connection = connection.clone();
        env.spawn("rpc response", async move { respond_when_room(&connection, ticket, &response).await });
    }
}

async fn respond_when_room(connection: &Connection, Ticket { id, flush }: Ticket, response: &Response) {
    let Connection { outbox, version, .. } = connection;
    if let Err(NotSent::TooLarge { bytes }) = outbox.push_when_room(Kind::Response, id, response, *version, flush).await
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

/// True if the request usually computes for some microseconds only, however long it waits.
fn is_brief(request: &Request) -> bool {
    let body = match request {
        Request::Cluster(request) => return request.is_for_timestamps(),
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
        RangeBody::ClaimWithParents { claim, parents } => are_few(claim.reads.len() + parents.len()),
        RangeBody::Get(_) | RangeBody::Record(_) | RangeBody::Sequence(_) => true,
        _ => false,
    }
}
