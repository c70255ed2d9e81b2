//! What the console reads without a session. It takes no timestamp, so it works without a quorum.

use catalog::{Catalog, Privileges, SearchPath, Securable, SqlResult, TableDescriptor};
use expr::{Oid, Row};

use crate::services::Server;
use crate::system_views::{self, VirtualContext};

/// The size of a table when it was last analysed.
pub struct SizeEstimate {
    pub rows: f64,
    pub bytes: f64,
}

impl Server {
    /// The rows of a system view, as `SELECT *` would return them to `user` in `database`.
    pub async fn read_view(&self, catalog: &Catalog, database: Oid, user: Oid, view: Oid) -> SqlResult<Vec<Row>> {
        catalog.principal(database, user).require(&Securable::Relation(view), Privileges::SELECT)?;
        let path = SearchPath::empty(database);
        let cx = VirtualContext { catalog, path: &path, user, views: self.views(), sequences: None, session: 0 };
        system_views::rows(&cx, view, &[]).await
    }

    /// `None` if this node has no statistics of the table.
    pub fn estimated_size(&self, table: &TableDescriptor) -> Option<SizeEstimate> {
        let (statistics, _) = self.statistics.get(table)?;
        Some(SizeEstimate { rows: statistics.rows, bytes: statistics.bytes })
    }
}
