//! Runs a query or an UPDATE of one row by its primary key without opening operators.

use catalog::PublishedAction;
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
    match (consumer, invocation.planned.point(), invocation.planned.point_update()) {
        (Consumer::Profiling(_), ..) => Ok(None),
        (_, Some(point), _) => read(cx, snapshot, invocation, point).await,
        (Consumer::Draining, _, Some(point)) if may_restart() => update(cx, snapshot, invocation, point).await,
        _ => Ok(None),
    }
}

async fn read(
    cx: &StatementContext,
    snapshot: &StatementSnapshot,
    Invocation { planned, slots }: &Invocation,
    point: &PointRead,
) -> SqlResult<Option<Execution>> {
    let Some(key) = point.key(slots)? else { return Ok(None) };
    let value =
        cx.guard(snapshot.open.txn.get(snapshot.reads, std::slice::from_ref(&key), None)).await?.pop().flatten();
    cx.server().usage.count_point_read(cx.state().id, &planned.plan, value.is_some());
    let row = value.map(|value| point.row(&key, &value)).transpose()?;
    Ok(Some(Execution::of_point_read(planned.clone(), row)))
}

async fn update(
    cx: &StatementContext,
    snapshot: &StatementSnapshot,
    Invocation { planned, slots }: &Invocation,
    point: &PointUpdate,
) -> SqlResult<Option<Execution>> {
    let mut tables = planned.tables.iter().map(|(table, _)| table);
    if tables.any(|table| snapshot.catalog.check_replica_identity(table, PublishedAction::Update).is_err()) {
        return Ok(None);
    }
    let (txn, scope) = (&snapshot.open.txn, cx.eval_scope());
    let eval = scope.eval().with_params(slots);
    let Some(is_found) = cx.guard(point.run(txn, snapshot.reads, &eval)).await? else { return Ok(None) };
    let (server, session) = (cx.server(), cx.state().id);
    server.usage.count_point_read(session, &planned.plan, is_found);
    if is_found {
        server.count_writes(session, point.table(), [0, 1, 0], txn.id());
    }
    Ok(Some(Execution::of_point_update(planned.clone(), is_found)))
}
