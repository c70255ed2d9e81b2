//! Prefetching: a scan requests pages from the next ranges while it waits for the current one.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};

use env::BoxFuture;
use keyspace::{Span, Timestamp};
use rpc::range::ReadReply;

use crate::TxnResult;

/// A range's response, or `None` if the request must be routed again.
pub(crate) type Reply = TxnResult<Option<ReadReply>>;

/// The most prefetch requests in flight.
const AHEAD_MAX: usize = 3;

/// The prefetch requests, in scan order.
#[derive(Default)]
pub(crate) struct ReadAhead {
    open: VecDeque<Piece>,
}

struct Piece {
    span: Span,
    at: Timestamp,
    state: State,
}

enum State {
    Open(BoxFuture<'static, Reply>),
    There(Reply),
}

impl Piece {
    fn poll(&mut self, context: &mut Context<'_>) {
        if let State::Open(request) = &mut self.state
            && let Poll::Ready(response) = request.as_mut().poll(context)
        {
            self.state = State::There(response);
        }
    }
}

impl ReadAhead {
    pub fn has_room(&self) -> bool {
        self.open.len() < AHEAD_MAX
    }

    /// The last span that was requested.
    pub fn last(&self) -> Option<&Span> {
        self.open.back().map(|piece| &piece.span)
    }

    pub fn push(&mut self, span: Span, at: Timestamp, request: BoxFuture<'static, Reply>) {
        self.open.push_back(Piece { span, at, state: State::Open(request) });
    }

    /// The response for exactly `span` at `at`, if it was prefetched. Earlier prefetches are discarded.
    pub async fn take(&mut self, span: &Span, at: Timestamp) -> Option<Reply> {
        let position = self.open.iter().position(|piece| piece.span == *span && piece.at == at)?;
        self.open.drain(..position);
        let Piece { state, .. } = self.open.pop_front()?;
        Some(match state {
            State::There(response) => response,
            State::Open(request) => self.alongside(request).await,
        })
    }

    /// Waits for `request` while also polling the prefetches.
    pub async fn alongside(&mut self, request: impl Future<Output = Reply>) -> Reply {
        if self.open.is_empty() {
            return request.await;
        }
        let mut request = pin!(request);
        poll_fn(|context| {
            self.open.iter_mut().for_each(|piece| piece.poll(context));
            request.as_mut().poll(context)
        })
        .await
    }
}
