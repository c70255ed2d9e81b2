//! The one retry loop that gets a request to the leader of a range.
//!
//! The loop owns the timeouts, the backoff and the redirects. A [`LeaderSearch`] supplies what differs between callers:
//! which nodes are candidates, and what to remember of the result. All requests are idempotent.
//!
//! A leader is not told when a caller times out and sends another copy. So where each copy would cost work of its own, the leader
//! limits its wait with [`queue_briefly`].

use std::fmt;
use std::time::Duration;

use env::{Env, Mono};
use keyspace::{NodeId, RangeId};

use crate::{KvError, KvResult, Network, NetworkError, Request, Response, prompt_response};

const PAUSES: env::Backoff = env::Backoff::new(Duration::from_millis(2), Duration::from_millis(50));

/// Redirects that are followed without a pause. Beyond that, two nodes probably redirect to each other.
const IMMEDIATE_REDIRECTS: u32 = 2;

/// The retry state of one request: exponential backoff with jitter, up to a deadline. It reads no clock before a failure.
#[derive(Clone, Debug)]
pub struct Backoff {
    deadline: Option<Mono>,
    pauses: u32,
    failures: u32,
}

impl Default for Backoff {
    fn default() -> Backoff {
        Backoff::new()
    }
}

impl Backoff {
    /// Retries until [`env::Knobs::range_unavailable`] after the first failure.
    pub fn new() -> Backoff {
        Backoff { deadline: None, pauses: 0, failures: 0 }
    }

    pub fn until(deadline: Mono) -> Backoff {
        Backoff { deadline: Some(deadline), ..Backoff::new() }
    }

    /// The count of attempts that have failed. Any of them may have been executed.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// Counts an attempt that has failed outside [`call_leader`].
    pub fn note_failure(&mut self) {
        self.failures += 1;
    }

    /// Sleeps before the next attempt. Returns false instead if the deadline has passed.
    pub async fn pause(&mut self, env: &Env) -> bool {
        let now = env.now();
        if now >= *self.deadline.get_or_insert(now + env.knobs().range_unavailable) {
            return false;
        }
        let pause = PAUSES.pause_after(self.pauses);
        let jitter = Duration::from_micros(env.random_below(pause.as_micros() as u64 / 2 + 1));
        env.sleep(pause / 2 + jitter).await;
        self.pauses += 1;
        true
    }

    /// Resets the deadline and the backoff, because a node is known to be working on a response.
    pub fn reset(&mut self) {
        (self.deadline, self.pauses) = (None, 0);
    }
}

/// Why an attempt failed, if another attempt may succeed.
#[derive(Debug)]
pub enum Failure {
    Node(KvError),
    Network(NetworkError),
}

impl Failure {
    /// The leader that the node named, if it is another node.
    pub fn redirect(&self, from: NodeId) -> Option<NodeId> {
        match self {
            Failure::Node(KvError::NotLeader { leader, .. }) => leader.filter(|leader| *leader != from),
            _ => None,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Node(error) => error.fmt(f),
            Failure::Network(error) => error.fmt(f),
        }
    }
}

/// The loop's reaction to a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Pause, then try again.
    Retry,
    /// The request is waiting at the leader. Send it again at once, and reset the deadline.
    Resend,
    /// The range has changed, so the caller must route the request again.
    Reroute,
}

/// A caller's knowledge of where the leader of one range may be.
pub trait LeaderSearch {
    type Reply;

    fn range(&self) -> RangeId;

    /// The node to try after this many failures.
    fn candidate(&self, failures: u32) -> KvResult<NodeId>;

    fn request(&mut self) -> Request;

    /// Unwraps the response. `None` if it belongs to another kind of request.
    fn reply(response: Response) -> Option<KvResult<Self::Reply>>;

    /// How long to wait for `node`. `None` waits without a limit.
    fn timeout(&self, node: NodeId) -> Option<Duration>;

    /// The leader according to a replica on this node.
    fn local_hint(&self) -> Option<NodeId>;

    fn on_success(&self, node: NodeId);

    /// Chooses the next candidate.
    fn on_failure(&mut self, node: NodeId, failure: &Failure) -> impl Future<Output = Next>;

    /// Called after each pause. True if the caller must route the request again.
    fn has_moved(&self, _failures: u32) -> impl Future<Output = bool> {
        std::future::ready(false)
    }

    /// Called when the deadline has passed. True if a leader is still to be expected, which resets the deadline.
    fn is_recovering(&self) -> bool {
        false
    }

    /// The error for a request whose deadline has passed.
    fn unavailable(&self, last: Failure) -> impl Future<Output = KvError>;
}

/// Sends the request until the leader responds or the deadline passes. `None` means that the caller must route it again.
pub async fn call_leader<S: LeaderSearch>(
    env: &Env,
    network: &dyn Network,
    search: &mut S,
    backoff: &mut Backoff,
) -> KvResult<Option<S::Reply>> {
    loop {
        let node = search.candidate(backoff.failures)?;
        let failure = match call_once(env, network, search, node).await {
            Ok(Ok(reply)) => {
                search.on_success(node);
                return Ok(Some(reply));
            }
            Ok(Err(error)) if error.is_retryable() => Failure::Node(error),
            Ok(Err(error)) => return Err(error),
            // Another leader may be on this node, where a request has no size limit.
            Err(NetworkError::TooLarge { bytes }) if search.local_hint().is_none_or(|leader| leader == node) => {
                return Err(KvError::TooLarge { bytes });
            }
            Err(error) => Failure::Network(error),
        };
        backoff.failures += 1;
        match search.on_failure(node, &failure).await {
            Next::Reroute => return Ok(None),
            Next::Resend => backoff.reset(),
            Next::Retry if failure.redirect(node).is_some() && backoff.failures <= IMMEDIATE_REDIRECTS => {}
            Next::Retry => {
                if !backoff.pause(env).await {
                    if !search.is_recovering() {
                        return Err(search.unavailable(failure).await);
                    }
                    backoff.reset();
                }
                if search.has_moved(backoff.failures).await {
                    return Ok(None);
                }
            }
        }
    }
}

/// Waits in a queue at the leader of `range`, for at most half of the sender's timeout. The error makes the sender retry.
///
/// Without a limit, abandoned copies could arrive faster than they are served, and the queue would outlast the delay that began it.
/// With the whole timeout, every request would reach the head of a long queue just as its sender leaves.
pub async fn queue_briefly<F: Future>(env: &Env, range: RangeId, awaited: &str, wait: F) -> KvResult<F::Output> {
    let output = env.timeout(env.knobs().rpc_timeout / 2, wait).await;
    output.ok_or_else(|| KvError::Unavailable { range, why: format!("timed out waiting for {awaited}") })
}

/// One attempt. A stalled node sends no redirect, so the wait also ends when a local replica knows of another leader.
pub async fn call_once<S: LeaderSearch>(
    env: &Env,
    network: &dyn Network,
    search: &mut S,
    node: NodeId,
) -> Result<KvResult<S::Reply>, NetworkError> {
    let call = network.call(node, search.request());
    let other_leader = || search.local_hint().filter(|leader| *leader != node);
    let response = match search.timeout(node) {
        None => call.await?,
        Some(timeout) => match await_response(env, network, node, call, timeout, other_leader).await {
            Ok(response) => response?,
            Err(None) => return Err(NetworkError::Timeout(node)),
            Err(leader) => return Ok(Err(KvError::NotLeader { range: search.range(), leader })),
        },
    };
    S::reply(response).ok_or_else(|| NetworkError::Refused { node, why: "unexpected kind of response".to_owned() })
}

/// Waits for a call to `node`, until the timeout or until `other_leader` keeps naming a node, which is then the error.
pub async fn await_response<F: Future + Unpin>(
    env: &Env,
    network: &dyn Network,
    node: NodeId,
    mut call: F,
    timeout: Duration,
    other_leader: impl Fn() -> Option<NodeId>,
) -> Result<F::Output, Option<NodeId>> {
    match prompt_response(network, node, &mut call).await {
        Some(response) => Ok(response),
        None => Box::pin(env.timeout_unless(timeout, call, other_leader)).await,
    }
}
