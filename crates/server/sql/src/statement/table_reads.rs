//! Keeps the functions of an incremental view from reading tables, whose changes the view would not follow.
//!
//! Only a running function shows what it reads, because its body may be a string, or may compute its queries.

use std::sync::Arc;

use planner::plan::Node;
use sqlstate::{SqlError, SqlResult};

use super::session_context::TableReads;
use super::{Planned, SessionContext, StatementContext};

/// Ends the ban when dropped.
#[must_use]
pub struct TableReadBan {
    session: Arc<SessionContext>,
    outer: TableReads,
}

impl Drop for TableReadBan {
    fn drop(&mut self) {
        *self.session.table_reads.lock() = std::mem::take(&mut self.outer);
    }
}

impl StatementContext {
    /// Makes the functions that the session calls fail with 0A000 if they read a table.
    pub fn ban_table_reads(&self) -> TableReadBan {
        let outer = std::mem::replace(&mut *self.session.table_reads.lock(), TableReads::Forbidden);
        TableReadBan { session: self.session.clone(), outer }
    }

    /// Fails if a statement of a function violates the ban.
    pub(super) fn check_table_reads(&self, planned: &Planned) -> SqlResult<()> {
        let mut reads = self.session.table_reads.lock();
        if matches!(*reads, TableReads::Forbidden) {
            // The plan has no scan of a partitioned table without partitions.
            let tables = planned.tables.iter().map(|(table, _)| table).filter(|it| it.is_table() || it.stores_rows());
            let system_views = planned.plan.nodes().filter_map(|node| match node {
                Node::VirtualScan { table, .. } => Some(table),
                _ => None,
            });
            if let Some(relation) = tables.chain(system_views).next() {
                *reads = TableReads::Refused(relation.name.clone());
            }
        }
        drop(reads);
        self.check_table_read_ban()
    }

    /// Fails if any statement has violated the ban.
    pub fn check_table_read_ban(&self) -> SqlResult<()> {
        let reads = self.session.table_reads.lock();
        let TableReads::Refused(name) = &*reads else { return Ok(()) };
        let message =
            format!("cannot maintain the materialized view incrementally, because a function reads \"{name}\"");
        Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
            .with_hint("Join that relation in the view's query, or use refresh = 'manual'."))
    }
}
