//! The fast path for a query that is alone in its transaction and reads one row by its primary key.
//!
//! It needs only one lookup, so no transaction state is created. If the oracle is on another node, the gateway fetches no timestamp
//! and asks the row's leader for the newest version.

use std::sync::Arc;

use bytes::Bytes;
use catalog::Catalog;
use env::FastPath;
use keyspace::Key;
use sqlstate::{Retry, SqlResult};
use statement_cache::Planned;

use crate::statement::{Execution, Request, StatementContext, snapshot};

/// `None` if the general path has to run the statement.
pub async fn read_without_transaction(cx: &StatementContext, request: Request<'_>) -> SqlResult<Option<Execution>> {
    // A transaction that locks a table orders a point read in progress before itself.
    let applies = cx.placement().is_alone
        && cx.fast_paths().are_enabled()
        && request.prepared.is_point_read()
        && !cx.session().has_block()
        && !cx.state().is_job
        && !cx.server().locks.tables.are_announced();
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
    let timestamp = match prefetched.map(|prefetched| prefetched.timestamp).or_else(|| client.local_timestamp()) {
        Some(timestamp) => timestamp,
        None => match Box::pin(read_latest(cx, request)).await? {
            Some((lookup, value)) => return lookup.finish(cx, value),
            None => client.timestamp().await?,
        },
    };
    let Some(lookup) = Lookup::plan(cx, request, &snapshot::catalog_at(cx, timestamp).await?)? else { return Ok(None) };
    let value = client.read_one(timestamp.at, &lookup.key).await?;
    lookup.finish(cx, value)
}

/// Plans under the session's last catalog, and reads the row. `None` unless that catalog is still the latest one afterwards.
async fn read_latest(cx: &StatementContext, request: Request<'_>) -> SqlResult<Option<(Lookup, Option<Bytes>)>> {
    let assumed = cx.catalog();
    let Ok(Some(lookup)) = Lookup::plan(cx, request, &assumed) else { return Ok(None) };
    let value = cx.server().config.txn.read_latest(&lookup.key).await?;
    Ok(Arc::ptr_eq(&cx.latest_catalog().await?, &assumed).then_some((lookup, value)))
}

/// A plan that is a point read, with its key.
struct Lookup {
    planned: Arc<Planned>,
    key: Key,
}

impl Lookup {
    fn plan(cx: &StatementContext, request: Request<'_>, catalog: &Arc<Catalog>) -> SqlResult<Option<Lookup>> {
        let invocation = request.plan(cx, catalog)?;
        invocation.planned.check_privileges()?;
        request.check_result_type(&invocation.planned)?;
        let Some(point) = invocation.planned.point().filter(|_| invocation.checks.is_empty()) else { return Ok(None) };
        Ok(point.key(&invocation.slots)?.map(|key| Lookup { planned: invocation.planned, key }))
    }

    /// `None` if the result includes a large value, which only a transaction can read.
    fn finish(self, cx: &StatementContext, value: Option<Bytes>) -> SqlResult<Option<Execution>> {
        let point = self.planned.point().expect("the key was made by it");
        let row = value.map(|value| point.row(&self.key, &value)).transpose()?;
        if matches!(row, Some(None)) {
            return Ok(None);
        }
        cx.fast_paths().count(FastPath::PointRead);
        Ok(Some(Execution::of_point_read(self.planned, row.flatten())))
    }
}
