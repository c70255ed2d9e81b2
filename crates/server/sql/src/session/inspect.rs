//! What the console reads without a session. It takes no timestamp, so it works without a quorum.

use catalog::{Catalog, Privileges, SearchPath, Securable, TableDescriptor};
use env::BoxFuture;
use sqlstate::SqlResult;
use system_views::VirtualContext;
use types::{Oid, Row};

use crate::server_views::ServerViews;
use crate::services::Server;

/// The size of a table when it was last analysed.
pub struct SizeEstimate {
    pub rows: f64,
    pub bytes: f64,
}

impl Server {
    /// The rows of a system view, as `SELECT *` would return them to `user` in `database`.
    pub fn read_view<'a>(
        &'a self,
        catalog: &'a Catalog,
        database: Oid,
        user: Oid,
        view: Oid,
    ) -> BoxFuture<'a, SqlResult<Vec<Row>>> {
        Box::pin(async move {
            catalog.principal(database, user).require(&Securable::Relation(view), Privileges::SELECT)?;
            let path = SearchPath::empty(database);
            let host = ServerViews::without_session(self.views());
            let cx = VirtualContext { catalog, path: &path, user, host: &host };
            system_views::rows(&cx, view, &[]).await
        })
    }

    /// `None` if this node has no statistics of the table.
    pub fn estimated_size(&self, table: &TableDescriptor) -> Option<SizeEstimate> {
        let (statistics, _) = self.statistics.get(table)?;
        Some(SizeEstimate { rows: statistics.rows, bytes: statistics.bytes })
    }
}
