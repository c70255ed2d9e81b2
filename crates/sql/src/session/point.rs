//! The fast path for a query that is alone in its transaction and reads one row by its primary key.
//!
//! It needs only a read timestamp and one lookup, so no transaction state is created.

use catalog::{Retry, SqlResult};

use crate::statement::{Execution, Request, StatementContext, snapshot};

/// `None` if the general path has to run the statement.
pub async fn read_without_transaction(cx: &StatementContext, request: Request<'_>) -> SqlResult<Option<Execution>> {
    // A transaction that locks a table orders a point read in progress before itself.
    let applies = cx.placement().is_alone
        && request.prepared.is_point_read()
        && !cx.session().has_block()
        && !cx.server().table_locks.are_announced();
    if !applies {
        return Ok(None);
    }
    match cx.guard(read(cx, request)).await {
        Err(error) if error.0.retry != Retry::No => Ok(None),
        read => read,
    }
}

async fn read(cx: &StatementContext, request: Request<'_>) -> SqlResult<Option<Execution>> {
    let client = &cx.server().config.txn;
    let prefetched = cx.session().transaction().prefetched.take();
    let stamp = match prefetched {
        Some(prefetched) => prefetched.stamp,
        None => client.stamp().await?,
    };
    let invocation = request.plan(cx, &snapshot::catalog_at(cx, stamp).await?)?;
    invocation.planned.check_privileges()?;
    request.check_result_type(&invocation.planned)?;
    let Some(point) = invocation.planned.point() else { return Ok(None) };
    let Some(key) = point.key(&invocation.slots)? else { return Ok(None) };
    let row = client.read_one(stamp.at, &key).await?.map(|value| point.row(&key, &value)).transpose()?;
    Ok(Some(Execution::of_point_read(invocation.planned, row)))
}
