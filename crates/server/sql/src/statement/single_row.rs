//! Runs a query or an UPDATE of one row by its primary key without opening operators.

use env::FastPath;
use executor::{PointRead, PointUpdate};
use sqlstate::SqlResult;

use super::execution::Consumer;
use super::planning::Invocation;
use super::snapshot::StatementSnapshot;
use super::{Execution, StatementContext};

/// After this many restarts the write pipeline takes over, which can recheck a newer row version instead of restarting.
const RESTARTS_MAX: u32 = 2;

/// `None` if the operators have to run the statement.
pub(super) async fn run(
    cx: &StatementContext,
    snapshot: &StatementSnapshot,
    invocation: &Invocation,
    consumer: Consumer<'_>,
) -> SqlResult<Option<Execution>> {
    let may_restart = || !cx.is_nested() && cx.session.transaction().retries.restarts < RESTARTS_MAX;
    let planned = &invocation.planned;
    let profile = if let Consumer::Profiling(profile) = consumer { Some((profile, cx.env().now())) } else { None };
    let execution = match (consumer, planned.point(), planned.point_update()) {
        _ if !cx.fast_paths().are_enabled() => None,
        (_, Some(point), _) => read(cx, snapshot, invocation, point).await?,
        (Consumer::Draining | Consumer::Profiling(_), _, Some(point)) if may_restart() => {
            update(cx, snapshot, invocation, point).await?
        }
        _ => None,
    };
    if let (Some(execution), Some((profile, began))) = (&execution, profile) {
        let is_found = execution.has_ready_rows() || execution.row_count() > 0;
        profile.record_point(&planned.plan, is_found, cx.env().now().since(began));
    }
    Ok(execution)
}

async fn read(
    cx: &StatementContext,
    snapshot: &StatementSnapshot,
    Invocation { planned, slots, .. }: &Invocation,
    point: &PointRead,
) -> SqlResult<Option<Execution>> {
    let Some(key) = point.key(slots)? else { return Ok(None) };
    let value =
        cx.guard(snapshot.open.txn.get(snapshot.reads, std::slice::from_ref(&key), None)).await?.pop().flatten();
    cx.server().usage.count_point_read(cx.state().id, &planned.plan, value.is_some());
    let row = match &value {
        Some(value) => Some(match point.row(&key, value)? {
            Some(row) => row,
            None => Box::pin(cx.guard(point.load_row(&snapshot.open.txn, snapshot.reads, &key, value))).await?,
        }),
        None => None,
    };
    cx.fast_paths().count(FastPath::PointRead);
    Ok(Some(Execution::of_point_read(planned.clone(), row)))
}

async fn update(
    cx: &StatementContext,
    snapshot: &StatementSnapshot,
    Invocation { planned, slots, .. }: &Invocation,
    point: &PointUpdate,
) -> SqlResult<Option<Execution>> {
    let (txn, scope) = (&snapshot.open.txn, cx.eval_scope());
    let eval = scope.eval().with_params(slots);
    let Some(is_found) = cx.guard(point.run(txn, snapshot.reads, &eval)).await? else { return Ok(None) };
    let (server, session) = (cx.server(), cx.state().id);
    server.usage.count_point_read(session, &planned.plan, is_found);
    if is_found {
        server.count_writes(session, point.table(), [0, 1, 0], txn.id());
    }
    cx.fast_paths().count(FastPath::PointUpdate);
    Ok(Some(Execution::of_point_update(planned.clone(), is_found)))
}
