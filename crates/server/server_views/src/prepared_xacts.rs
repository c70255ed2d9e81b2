//! `pg_prepared_xacts`: the prepared transactions of the whole cluster.

use gateway::Server;
use sqlstate::SqlResult;
use system_views::Selection;
use system_views::row::row;
use txn::PreparedTxn;
use types::{Datum, Oid, Row};

use crate::ViewContext;

pub(crate) async fn rows(
    cx: &ViewContext<'_>,
    selection: &Selection<'_>,
    server: Option<&Server>,
) -> SqlResult<Vec<Row>> {
    let Some(server) = server else { return Ok(Vec::new()) };
    let prepared = server.config.txn.list_prepared().await?;
    let row = |txn: &PreparedTxn| {
        row! { selection.relation;
            transaction: Oid(txn.txn as u32),
            gid: &txn.name,
            prepared: Datum::TimestampTz(txn.prepared_at),
            owner: cx.name_of_role(Oid(txn.owner)),
            database: cx.name_of_database(Oid(txn.database)),
        }
    };
    Ok(prepared.iter().map(row).collect())
}
