//! Prefetching: a scan requests pages from the next ranges while it waits for the current one.
//!
//! A prefetch that has to wait continues in a task of its own. A request to a range on this node is evaluated inside its
//! future, and may hold what other requests wait for, such as an intent that it resolves. It must therefore make progress
//! while the scan is not polled.

use std::collections::VecDeque;

use env::{BoxFuture, Env};
use futures::FutureExt;
use keyspace::{Span, Timestamp};
use rpc::range::ReadReply;
use tokio::sync::oneshot;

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
    /// Dropping it cancels the request.
    response: oneshot::Receiver<Reply>,
}

impl ReadAhead {
    pub fn has_room(&self) -> bool {
        self.open.len() < AHEAD_MAX
    }

    /// The last span that was requested.
    pub fn last(&self) -> Option<&Span> {
        self.open.back().map(|piece| &piece.span)
    }

    /// Starts a request.
    pub fn push(&mut self, env: &Env, span: Span, at: Timestamp, mut request: BoxFuture<'static, Reply>) {
        let (mut sender, response) = oneshot::channel();
        self.open.push_back(Piece { span, at, response });
        if let Some(reply) = request.as_mut().now_or_never() {
            let _cannot_fail = sender.send(reply);
            return;
        }
        env.spawn_at(env::TaskPriority::current(), "read ahead", async move {
            let reply = tokio::select! {
                biased;
                () = sender.closed() => return,
                reply = request => reply,
            };
            let _receiver_is_gone = sender.send(reply);
        });
    }

    /// The response for exactly `span` at `at`, if it was prefetched. Earlier prefetches are discarded.
    pub async fn take(&mut self, span: &Span, at: Timestamp) -> Option<Reply> {
        let position = self.open.iter().position(|piece| piece.span == *span && piece.at == at)?;
        self.open.drain(..position);
        let Piece { response, .. } = self.open.pop_front()?;
        response.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// A request that holds `resource` for a minute.
    fn holding(env: &Env, resource: Arc<()>) -> BoxFuture<'static, Reply> {
        let env = env.clone();
        Box::pin(async move {
            env.sleep(60 * SECOND).await;
            drop(resource);
            Ok(None)
        })
    }

    #[tokio::test(start_paused = true)]
    async fn a_prefetch_finishes_while_its_scan_is_not_polled() {
        let (env, resource, mut ahead) = (kv_cluster::env(), Arc::new(()), ReadAhead::default());
        ahead.push(&env, Span::all(), Timestamp(1), holding(&env, resource.clone()));
        env.sleep(61 * SECOND).await;
        assert_eq!(Arc::strong_count(&resource), 1);
        assert!(matches!(ahead.take(&Span::all(), Timestamp(1)).await, Some(Ok(None))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_prefetch_ends_with_its_scan() {
        let (env, resource, mut ahead) = (kv_cluster::env(), Arc::new(()), ReadAhead::default());
        ahead.push(&env, Span::all(), Timestamp(1), holding(&env, resource.clone()));
        drop(ahead);
        env.sleep(SECOND).await;
        assert_eq!(Arc::strong_count(&resource), 1);
    }
}
