//! The receiving side of a connection.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::outbox::Outbox;
use crate::BoxFuture;
use crate::batch::Message;
use crate::codec::DecodeError;

/// Why a connection delivers no more messages.
#[derive(Debug, PartialEq, Eq)]
pub enum End {
    Closed,
    Malformed(DecodeError),
}

impl From<DecodeError> for End {
    fn from(error: DecodeError) -> End {
        End::Malformed(error)
    }
}

/// The incoming direction of a plain stream or of a gRPC stream.
pub trait Source: Send {
    /// Appends the next messages that have arrived together to the empty `messages`.
    fn poll_receive(&mut self, cx: &mut Context<'_>, messages: &mut Vec<Message>) -> Poll<Result<(), End>>;
}

/// The incoming messages of a connection. The connection ends when this is dropped, even by a panic of the service. Otherwise
/// pings would go on, and the peer would never reconnect.
pub struct Inbox {
    source: Box<dyn Source>,
    outbox: Arc<Outbox>,
    closed: BoxFuture<'static, ()>,
}

impl Inbox {
    pub fn new(source: impl Source + 'static, outbox: Arc<Outbox>) -> Inbox {
        Inbox { source: Box::new(source), closed: Box::pin(outbox.clone().closed()), outbox }
    }

    /// The other direction of the connection.
    pub fn outbox(&self) -> &Arc<Outbox> {
        &self.outbox
    }

    /// See [`Source::poll_receive`]. It must not be called again after an error.
    pub fn poll_receive(&mut self, cx: &mut Context<'_>, messages: &mut Vec<Message>) -> Poll<Result<(), End>> {
        debug_assert!(messages.is_empty(), "the previous messages have been handled");
        if self.closed.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(End::Closed));
        }
        self.source.poll_receive(cx, messages)
    }

    pub async fn receive(&mut self, messages: &mut Vec<Message>) -> Result<(), End> {
        poll_fn(|cx| self.poll_receive(cx, messages)).await
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.outbox.close();
    }
}
