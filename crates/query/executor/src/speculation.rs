//! Does work ahead of the consumer, in the requests of the work that it needs now.
//!
//! Of a list of futures only the first is sure to be needed. The others run beside it ([`txn::Reads::together`]) while
//! that is cheap. One that finds a limit exceeded is dropped with all after it, and the caller repeats them in their turn.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::Poll;

use planner::plan::{Node, Plan};

use crate::Context;

/// The spans, outer rows or subquery runs that share a request.
pub const WIDTH_MAX: usize = 256;

/// The most bytes that the futures may read and hold together. They are also limited to a fraction of the free memory.
const BYTES_MAX: usize = 16 << 20;
const MEMORY_DIVISOR: usize = 4;

/// A scan holds its bounds about so many times: as values, as keys, in its request and in the read set.
const KEY_COPIES: usize = 4;

/// The most [checks](crate::Pace::checks) of one future. It may be an endless subquery of a row beyond a LIMIT.
const CHECKS_MAX: u32 = 8192;

struct Allowance<'c> {
    ctx: &'c Context,
    bytes_max: usize,
    /// The futures from this position on are dropped.
    kept: AtomicUsize,
}

/// Whether the plan can run early, twice, and beside others without a visible difference. A routine cannot, because the
/// session has one call stack.
pub fn is_pure(ctx: &Context, plan: &Plan) -> bool {
    plan.is_repeatable()
        && !plan.calls_routine(&ctx.shared.catalog)
        && plan.nodes().filter_map(Node::scan).all(|scan| scan.lock.is_none())
}

/// Returns the results of the first future and of any number of those that follow it.
pub async fn run_ahead<F: Future>(ctx: &Context, futures: Vec<F>) -> Vec<F::Output> {
    let spare_bytes = BYTES_MAX.min(ctx.shared.memory.available_bytes() / MEMORY_DIVISOR);
    let allowance = Allowance { ctx, bytes_max: bytes_used(ctx) + spare_bytes, kept: AtomicUsize::new(futures.len()) };
    let mut limited = Vec::with_capacity(futures.len());
    for (position, future) in futures.into_iter().enumerate() {
        limited.push(allowance.run(position, future));
    }
    ctx.txn().reads().together(limited).await.into_iter().map_while(|result| result).collect()
}

fn bytes_used(ctx: &Context) -> usize {
    ctx.shared.memory.used_bytes()
        + ctx.txn().reads().counts().bytes as usize
        + KEY_COPIES * ctx.shared.pace.key_bytes()
}

impl Allowance<'_> {
    /// As an `async fn` this would hold the future twice.
    fn run<F: Future>(&self, position: usize, future: F) -> impl Future<Output = Option<F::Output>> {
        let (mut future, mut checks, pace) = (Box::pin(future), 0_u32, &self.ctx.shared.pace);
        std::future::poll_fn(move |task| {
            if position > 0 && (checks > CHECKS_MAX || bytes_used(self.ctx) > self.bytes_max) {
                self.kept.fetch_min(position, Relaxed);
            }
            if position >= self.kept.load(Relaxed) {
                return Poll::Ready(None);
            }
            let before = pace.checks();
            let outcome = future.as_mut().poll(task);
            checks = checks.saturating_add(pace.checks().wrapping_sub(before));
            outcome.map(Some)
        })
    }
}
