//! Chooses how a client's statement runs: by a [`Shortcut`] that saves requests between nodes, or on the general path.
//!
//! The choice rests on the needs of the statement's last plan, so that it costs no planning. Each shortcut checks the needs of the
//! actual plan again. If it cannot finish, it has had no effect, and the statement runs in another way.

use env::FastPath;
use sqlstate::SqlResult;
use statement_cache::{Needs, Shortcut};

use super::execution::Consumer;
use super::forward::{self, Expected};
use super::forward_query::ForwardedQuery;
use super::session_context::Beginning;
use super::{Execution, Request, ResultWriter, StatementContext, runner, speculation, undated};

enum Path {
    UndatedRead,
    Forwarded(Box<Expected>),
    ForwardedQuery(Box<ForwardedQuery>),
    /// The statement runs in the session's transaction, which may begin in a special way.
    InSession(Option<Beginning>),
}

/// Starts a statement whose rows are all sent to the client.
pub async fn start(cx: &StatementContext, request: Request<'_>, client: &mut ResultWriter<'_>) -> SqlResult<Execution> {
    let mut has_declined = false;
    loop {
        let execution = match choose(cx, request, has_declined) {
            Path::UndatedRead => Box::pin(undated::read(cx, request)).await?,
            Path::Forwarded(expected) => Box::pin(expected.forward(cx, request)).await?,
            Path::ForwardedQuery(query) => Box::pin(query.run(cx)).await?,
            Path::InSession(beginning) => {
                if beginning.is_some() {
                    cx.session.transaction().beginning = beginning;
                }
                break;
            }
        };
        match execution {
            Some(execution) => return Ok(execution),
            None => has_declined = true,
        }
    }
    runner::start(cx, request, Consumer::Draining, Some(client)).await
}

/// True if the statement probably needs no request at all.
pub fn reads_only_global_tables(cx: &StatementContext, needs: Needs) -> bool {
    needs.allow(Shortcut::GlobalRead)
        && cx.fast_paths().is_enabled(FastPath::GlobalRead)
        && cx.server().config.txn.may_begin_elsewhere()
}

/// The cheapest path that provides all that the statement needs. `has_declined` rules out those outside the session's transaction.
fn choose(cx: &StatementContext, request: Request<'_>, has_declined: bool) -> Path {
    let is_enabled = |path| cx.fast_paths().is_enabled(path);
    if !request.prepared.is_planned() {
        return Path::InSession(None);
    }
    let needs = request.prepared.likely_needs();
    let is_global = reads_only_global_tables(cx, needs);
    let may_leave_session = cx.placement.is_alone && !has_declined && !is_global;
    if may_leave_session
        && needs.allow(Shortcut::UndatedRead)
        && is_enabled(FastPath::UndatedRead)
        && undated::saves_a_request(cx)
    {
        return Path::UndatedRead;
    }
    let is_write = forward::may_apply(cx, request);
    let is_far = cx.server().config.txn.is_far() && is_enabled(FastPath::Speculation);
    let is_small_query = may_leave_session && !is_far && request.prepared.is_likely_small_query();
    if !is_write && !is_far && !is_global && !is_small_query {
        return Path::InSession(None);
    }

    let is_retry = cx.session.transaction().retries.aborted.1 > 0;
    // A proxy would commit even if this node had lost the session's advisory locks by then (rule 59). A session with temporary
    // objects has a catalog of its own, which a proxy lacks.
    let may_use_proxy = !cx.state().advisory.holds_any() && cx.catalog().version().is_some();
    if may_leave_session
        && may_use_proxy
        && !is_retry
        && !cx.session.has_block()
        && is_enabled(FastPath::ForwardedStatement)
    {
        if is_write && let Some(expected) = Expected::of(cx, request).filter(Expected::is_portable) {
            return Path::Forwarded(Box::new(expected));
        }
        if is_small_query && let Some(query) = ForwardedQuery::of(cx, request) {
            return Path::ForwardedQuery(Box::new(query));
        }
    }

    if cx.session.block_is(|block| block.has_begun) {
        return Path::InSession(None);
    }
    let is_explicit = cx.session.block_is(|block| block.explicit);
    let is_alone = cx.placement.is_alone && !is_explicit;
    let is_withheld = is_alone || cx.session.transaction().speculation.is_withheld;
    if (is_global && is_alone || is_far && (is_withheld || speculation::is_optimistic(cx)))
        && needs.allow(Shortcut::Speculation)
        && may_use_proxy
        && (!is_retry || cx.session.has_mispredicted())
        && !cx.state().is_job
    {
        cx.session.transaction().speculation.is_interactive = !is_withheld;
        return Path::InSession(Some(Beginning::Speculative));
    }

    let may_begin_with_lock = is_write
        && is_explicit
        && is_enabled(FastPath::BeginWithLock)
        && cx.session.block_is(|block| !block.has_savepoints());
    let first_lock = may_begin_with_lock.then(|| Expected::of(cx, request)?.into_first_lock()).flatten();
    Path::InSession(first_lock.map(Beginning::WithLock))
}
