//! The interfaces through which system views get the rows that are not in the catalog.

use std::sync::Arc;

use env::FastPaths;
use keyspace::Span;
use monitor::proto::{Database, Session};
use monitor::{StatementStatistics, TableUsage};
use peers::{AdvisoryLockRow, ClusterView, OwnerRow, TransactionRow};
use types::Oid;

/// The node's providers. A view whose provider is not registered has no rows.
#[derive(Clone, Default)]
pub struct Views {
    /// `cairn.nodes` and `cairn.ranges`: from `node`.
    pub cluster: Option<Arc<dyn ClusterView>>,
    /// `pg_stat_activity`, `pg_settings`, …: from `session`.
    pub sessions: Option<Arc<dyn SessionView>>,
    /// `pg_stat_statements`.
    pub statements: Arc<StatementStatistics>,
    /// `pg_stat_user_tables` and `pg_stat_user_indexes`.
    pub usage: Arc<TableUsage>,
    /// `cairn.tenants`.
    pub tenants: Arc<monitor::TenantUsage>,
    /// `cairn.resource_groups`.
    pub resource_groups: Arc<crate::resource_groups::ResourceGroups>,
    /// `pg_stats` and `pg_class.reltuples`.
    pub statistics: Arc<executor::statistics::StatisticsCache>,
    /// `cairn.jobs`: set when the node starts its job runner.
    pub jobs: std::sync::OnceLock<Arc<crate::job_service::JobService>>,
}

pub trait SessionView: Send + Sync {
    /// All sessions of this node.
    fn activity(&self) -> Vec<Session>;

    /// What the sessions of each database have done on this node.
    fn databases(&self) -> Vec<Database>;

    /// Makes [`SessionView::databases`] count from zero again.
    fn reset_database(&self, database: Oid, now: i64);

    /// `session` is the session that runs the query.
    fn settings(&self, session: u32) -> Vec<SettingRow>;

    /// The open transactions of this node's sessions, with their locks in `listed`.
    fn transactions(&self, listed: &Span) -> Vec<TransactionRow>;

    /// The ids under which this node's sessions hold locks, or wait for them.
    fn owners(&self) -> Vec<OwnerRow>;

    /// The advisory locks that this node's sessions hold.
    fn advisory_locks(&self) -> Vec<AdvisoryLockRow>;

    fn prepared_statements(&self, session: u32) -> Vec<PreparedRow>;

    fn cursors(&self, session: u32) -> Vec<CursorRow>;

    fn fast_paths(&self, session: u32) -> Option<FastPaths>;
}

/// A row of `pg_settings`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SettingRow {
    pub name: String,
    pub setting: String,
    pub unit: Option<String>,
    pub category: String,
    pub short_desc: String,
    pub context: String,
    pub vartype: String,
    pub source: String,
    pub min_val: Option<String>,
    pub max_val: Option<String>,
    pub enumvals: Option<Vec<String>>,
    pub boot_val: Option<String>,
    pub reset_val: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreparedRow {
    pub name: String,
    pub statement: String,
    pub prepared_at: i64,
    pub parameter_types: Vec<Oid>,
    /// `None` if the statement returns no rows.
    pub result_types: Option<Vec<Oid>>,
    pub from_sql: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CursorRow {
    pub name: String,
    pub statement: String,
    pub is_holdable: bool,
    pub is_binary: bool,
    pub is_scrollable: bool,
    pub created_at: i64,
}
