//! The system views that show the state of the server rather than the catalog: sessions, locks, statistics, replication
//! and the schema `cairn`. The crate `system_views` reaches them through [`ViewHost`].

mod branches;
mod cairn;
mod colocation;
mod context;
pub mod extensions;
mod incremental;
mod locks;
mod monitoring;
mod prepared_xacts;
mod progress;
mod resource_groups;
mod sessions;
mod slots;
mod stat;
mod statements;
mod subscription;
mod tenants;
mod usage;
mod wait_events;

use std::sync::Arc;

use catalog::builtin::CAIRN;
use catalog::{Catalog, Privileges, SearchPath, Securable, SequenceDescriptor, TableDescriptor};
use env::BoxFuture;
use gateway::Server;
use gateway::providers::Views;
use planner::plan::view_request::ViewRequest;
use planner::statistics::TableStatistics;
use sqlstate::SqlResult;
use system_views::{Selection, ViewHost, VirtualContext};
use table_statistics::UncommittedStatistics;
use txn::SequenceState;
use types::{Oid, Row};

use self::context::ViewContext;
pub use self::stat::all_settings;
pub use self::statements::pg_stat_statements;
pub use self::usage::zero;

/// The server as the system views of one session see it.
pub struct ServerViews<'a> {
    views: &'a Views,
    /// `None` if nothing may be read from the ranges. Sequences then show their initial values.
    server: Option<&'a Server>,
    session: u32,
    own_statistics: Option<&'a UncommittedStatistics>,
}

impl<'a> ServerViews<'a> {
    pub fn of_session(
        server: &'a Server,
        session: u32,
        own_statistics: Option<&'a UncommittedStatistics>,
    ) -> ServerViews<'a> {
        ServerViews { views: server.views(), server: Some(server), session, own_statistics }
    }

    fn without_session(views: &'a Views) -> ServerViews<'a> {
        ServerViews { views, server: None, session: 0, own_statistics: None }
    }
}

impl ViewHost for ServerViews<'_> {
    fn statistics(&self, table: &TableDescriptor) -> Option<Arc<TableStatistics>> {
        let own = self.own_statistics.and_then(|own| own.get(table));
        own.or_else(|| self.views.statistics.get(table).map(|(statistics, _)| statistics))
    }

    fn sequence_state<'a>(&'a self, sequence: &'a SequenceDescriptor) -> BoxFuture<'a, SqlResult<(i64, bool)>> {
        Box::pin(async move {
            let state = match self.server {
                Some(server) => server.sequence_state(sequence).await?,
                None => SequenceState::initial(catalog_store::sequence::options(sequence)),
            };
            Ok((state.last_value, state.is_called))
        })
    }

    fn server_rows<'a>(
        &'a self,
        cx: &'a VirtualContext<'a>,
        selection: &'a Selection<'a>,
    ) -> BoxFuture<'a, SqlResult<Option<Vec<Row>>>> {
        Box::pin(async move {
            if let Some(rows) = extensions::rows(cx, self.server, &selection.relation.table.name).await? {
                return Ok(Some(rows));
            }
            let ServerViews { views, session, own_statistics, .. } = *self;
            rows(&ViewContext { base: *cx, views, session, own_statistics }, selection, self.server).await
        })
    }
}

/// The rows of a system view, as `SELECT *` would return them to `user` in `database`. It takes no timestamp, so the
/// console can use it without a quorum.
pub fn read_view<'a>(
    server: &'a Server,
    catalog: &'a Catalog,
    database: Oid,
    user: Oid,
    view: Oid,
) -> BoxFuture<'a, SqlResult<Vec<Row>>> {
    Box::pin(async move {
        catalog.principal(database, user).require(&Securable::Relation(view), Privileges::SELECT)?;
        let path = SearchPath::empty(database);
        let host = ServerViews::without_session(server.views());
        let cx = VirtualContext { catalog, path: &path, user, host: &host };
        system_views::rows(&cx, view, &ViewRequest::default()).await
    })
}

async fn rows(cx: &ViewContext<'_>, selection: &Selection<'_>, server: Option<&Server>) -> SqlResult<Option<Vec<Row>>> {
    let table = &selection.relation.table;
    if table.schema == CAIRN {
        return cairn::rows(cx, selection).await;
    }
    Ok(Some(match table.name.as_str() {
        "pg_stat_database" | "pg_stat_database_conflicts" => monitoring::databases(cx, selection).await,
        "pg_stat_archiver" | "pg_stat_bgwriter" | "pg_stat_checkpointer" | "pg_stat_wal" => {
            monitoring::server(selection, server.map(|server| server.started_at))
        }
        "pg_stat_ssl" => sessions::ssl(cx, selection).await,
        "pg_stat_gssapi" => sessions::gssapi(cx, selection).await,
        "pg_stat_activity" => sessions::activity(cx, selection).await?,
        "pg_stat_statements" => statements::rows(cx.views, &cx.reader(), &table.columns, true).await,
        "pg_stat_statements_info" => statements::info(cx, selection).await,
        "pg_settings" => all_settings(cx.views, cx.session, &cx.reader()),
        "pg_locks" => locks::pg_locks(cx, selection, server).await?,
        "pg_subscription" | "pg_subscription_rel" | "pg_stat_subscription" | "pg_stat_subscription_stats" => {
            subscription::rows(cx, selection).await?
        }
        "pg_replication_slots" | "pg_stat_replication" => slots::rows(cx, selection).await?,
        "pg_stat_progress_copy" => progress::copy(cx, selection).await,
        "pg_stat_progress_create_index" => progress::create_index(cx, selection).await,
        "pg_prepared_statements" => stat::prepared(cx, selection),
        "pg_prepared_xacts" => prepared_xacts::rows(cx, selection, server).await?,
        "pg_wait_events" => wait_events::rows(selection),
        "pg_cursors" => stat::cursors(cx, selection),
        _ => return Ok(usage::relations(cx, selection).await),
    }))
}

#[cfg(test)]
mod tests;
