//! The functions that read or reset statistics, or reload settings, on all nodes.

use catalog::{Catalog, Privileges, Securable};
use gateway::monitoring::gather;
use monitor::proto::request::Kind;
use monitor::proto::{ResetStatements, ResetUsage};
use sqlstate::SqlResult;
use types::{Datum, FunctionId, Oid};

use crate::table::{Call, Entry, Waiting, records, void};
use crate::{Functions, waiting};

pub(crate) const WAITING: &[Entry<Waiting<Functions>>] = &[
    waiting!("pg_stat_statements", |call; shows_text: bool| {
        let (views, reader) = (call.session.server.views(), call.session.principal());
        records(server_views::pg_stat_statements(views, &reader, shows_text).await)
    }),
    waiting!("pg_reload_conf", |call| {
        require_execute(call.session, call.function.id)?;
        call.session.server.settings.reload_everywhere().await.map(|()| true)
    }),
    waiting!("pg_stat_statements_reset", |call; user: Oid, database: Oid, query_id: i64| {
        let (user, database, at) = (user.0, database.0, call.session.server.now_micros());
        reset(call, Kind::ResetStatements(ResetStatements { user, database, query_id, at })).await
    }),
    waiting!("pg_stat_reset", |call| {
        let (database, at) = (call.session.state.database.oid, call.session.server.now_micros());
        let relations = relations_of(&call.session.catalog, database);
        reset(call, Kind::ResetUsage(ResetUsage { relations, database: database.0, at })).await
    }),
    waiting!("pg_stat_reset_single_table_counters", |call; relation: Oid| {
        let at = call.session.server.now_micros();
        reset(call, Kind::ResetUsage(ResetUsage { relations: vec![relation.0], database: 0, at })).await
    }),
];

/// The OIDs of a database's tables and indexes.
fn relations_of(catalog: &Catalog, database: Oid) -> Vec<u32> {
    let tables = catalog.relations(database).into_iter();
    tables.flat_map(|table| table.named_indexes().map(|index| index.oid.0).chain([table.oid.0])).collect()
}

async fn reset(call: Call<'_, Functions>, request: Kind) -> SqlResult<Datum> {
    require_execute(call.session, call.function.id)?;
    gather(call.session.server.views(), request).await;
    Ok(void(()))
}

/// These functions affect every node, so they do not rely on the check of whichever statement or expression calls them.
fn require_execute(session: &Functions, function: FunctionId) -> SqlResult<()> {
    session.principal().require(&Securable::Routine(Oid(function.0)), Privileges::EXECUTE)
}
