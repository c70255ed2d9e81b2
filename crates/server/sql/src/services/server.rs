//! The state that all sessions of one node share.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catalog_store::CatalogCache;
use ddl::IdPool;
use env::sync::Mutex;
use env::{Budget, Env, Mono};
use executor::SpillSpace;
use executor::shuffle::Workers;
use executor::statistics::StatisticsCache;
use keyspace::{NodeId, TableId, Timestamp};
use txn::TxnClient;
use types::datetime::from_unix_micros;

use super::cluster_settings::copy::ClusterSettings;
use super::notify::{Channels, Publisher};
use super::providers::{ClusterView, SessionView, Views};
use super::registry::Registry;
use super::resource_groups::ResourceGroups;
use super::running::Running;
use super::table_locks::TableLocks;
use super::vector_backlogs::VectorBacklogs;
use crate::monitor::proto::Period;
use crate::monitor::{EventLog, StatementStatistics, TableUsage};
use crate::prepared::StatementCache;
use crate::settings::Active;

/// The parts that `node` provides.
pub struct ServerConfig {
    pub env: Env,
    pub node: NodeId,
    pub txn: TxnClient,
    /// Cairn's own version, behind the 15.0 in `server_version`.
    pub version: String,
    /// The memory budget of all statements together. Each may use `statement_memory` of it.
    pub memory: Budget,
}

/// The directories that the node was started with.
#[derive(Clone, Debug, Default)]
pub struct Directories {
    /// Has the control files and scripts of extensions.
    pub extensions: Option<PathBuf>,
    /// Has the node's Unix socket.
    pub socket: Option<PathBuf>,
}

/// One per node.
pub struct Server {
    pub(crate) config: ServerConfig,
    pub(crate) catalogs: Arc<CatalogCache>,
    pub(crate) statements: StatementCache,
    pub(crate) channels: Channels,
    pub(crate) publisher: Publisher,
    pub(crate) ids: IdPool,
    pub(crate) sessions: Arc<Registry>,
    pub(crate) running: Running,
    pub(crate) table_locks: TableLocks,
    pub(crate) statistics: Arc<StatisticsCache>,
    pub(crate) statement_statistics: Arc<StatementStatistics>,
    pub(crate) usage: Arc<TableUsage>,
    /// By the class of their SQLSTATE.
    pub(super) errors: Mutex<BTreeMap<String, u64>>,
    /// The slow executions and errors since [`Server::take_period`].
    pub(crate) period: Mutex<Period>,
    pub(super) events: EventLog,
    pub(crate) settings: ClusterSettings,
    pub(crate) resource_groups: Arc<ResourceGroups>,
    /// The disk space for the temporary files of all queries.
    pub(crate) spill_quota: Budget,
    pub(crate) shuffle_workers: Arc<Workers>,
    pub(crate) vector_backlogs: VectorBacklogs,
    /// Microseconds since 2000.
    pub(crate) started_at: i64,
    /// The providers of cluster views, which `node` registers.
    views: OnceLock<Views>,
    directories: OnceLock<Directories>,
    /// While the node is draining, it refuses new sessions until this time.
    refusing_until: Mutex<Option<Mono>>,
}

impl Server {
    pub fn new(config: ServerConfig) -> Arc<Server> {
        let catalogs = CatalogCache::with_converter(config.txn.clone(), &planner::bind::TextConverter);
        let ids = IdPool::new(config.txn.clone());
        let sessions = Arc::new(Registry::new(config.node));
        let started_at = micros_since_2000(&config.env);
        let spill_quota = Budget::new(config.env.knobs().spill_bytes_max);
        let spill_space = config.txn.scratch().map(|scratch| SpillSpace { scratch, quota: spill_quota.clone() });
        let resource_groups = Arc::new(ResourceGroups::default());
        let (groups, memory) = (resource_groups.clone(), config.memory.clone());
        let resources = Box::new(move |group: &str, bytes: usize| groups.resources(Some(group), &memory, bytes));
        Arc::new(Server {
            resource_groups,
            statistics: Arc::default(),
            statement_statistics: Arc::new(StatementStatistics::new(started_at)),
            usage: Arc::new(TableUsage::new(catalogs.clone())),
            errors: Mutex::default(),
            period: Mutex::default(),
            events: EventLog::new(config.env.clone()),
            settings: ClusterSettings::default(),
            spill_quota,
            vector_backlogs: VectorBacklogs::default(),
            shuffle_workers: Workers::new(config.env.clone(), config.txn.clone(), resources, spill_space),
            started_at,
            table_locks: TableLocks::new(config.txn.lease().clone()),
            config,
            catalogs,
            ids,
            sessions,
            running: Running::default(),
            views: OnceLock::new(),
            directories: OnceLock::new(),
            statements: StatementCache::default(),
            channels: Channels::default(),
            publisher: Publisher::default(),
            refusing_until: Mutex::default(),
        })
    }

    /// The budget of a statement that runs under these settings.
    pub(crate) fn statement_budget(&self, settings: &Active) -> Budget {
        let group = settings.resource_group.as_deref();
        self.resource_groups.resources(group, &self.config.memory, settings.statement_memory).1
    }

    /// Refuses new sessions for `time`, and returns the number of open ones.
    pub fn refuse_sessions(&self, time: Duration) -> usize {
        *self.refusing_until.lock() = Some(self.config.env.now() + time);
        self.session_count()
    }

    /// Ends the effect of [`Server::refuse_sessions`].
    pub fn accept_sessions(&self) {
        *self.refusing_until.lock() = None;
    }

    /// Ends every session with 57P01, because the node is stopping.
    pub fn terminate_sessions(&self) {
        self.sessions.terminate_all();
    }

    pub fn is_refusing(&self) -> bool {
        self.refusing_until.lock().is_some_and(|until| self.config.env.now() < until)
    }

    /// Registers the provider of `cairn.nodes` and `cairn.ranges`. Call it once, before the first session.
    pub fn register_cluster(&self, cluster: Arc<dyn ClusterView>) {
        let views = Views { cluster: Some(cluster), ..self.local_views() };
        assert!(self.views.set(views).is_ok(), "the cluster is registered once, before the first session");
    }

    /// Call it once, before the first session.
    pub fn register_directories(&self, directories: Directories) {
        assert!(
            self.directories.set(directories).is_ok(),
            "the directories are registered once, before the first session"
        );
    }

    pub(crate) fn directories(&self) -> &Directories {
        self.directories.get_or_init(Directories::default)
    }

    pub(crate) fn views(&self) -> &Views {
        self.views.get_or_init(|| self.local_views())
    }

    fn local_views(&self) -> Views {
        let sessions: Arc<dyn SessionView> = self.sessions.clone();
        Views {
            sessions: Some(sessions),
            statistics: self.statistics.clone(),
            statements: self.statement_statistics.clone(),
            usage: self.usage.clone(),
            resource_groups: self.resource_groups.clone(),
            ..Views::default()
        }
    }

    /// The catalog as the sessions of this node see it.
    pub fn catalogs(&self) -> &CatalogCache {
        &self.catalogs
    }

    /// The lowest timestamp at which this node may still read. The GC threshold stays below it.
    pub fn oldest_read(&self) -> Option<Timestamp> {
        self.sessions.oldest_read(self.config.env.now()).into_iter().chain(self.channels.oldest_read()).min()
    }

    /// The names of all tables by storage id, from the newest cached catalog. It works without a quorum.
    pub fn table_names(&self) -> BTreeMap<TableId, String> {
        let Some(catalog) = self.catalogs.newest() else { return BTreeMap::new() };
        let databases = catalog.databases();
        let tables = databases.iter().flat_map(|database| catalog.relations(database.oid));
        tables.filter_map(|table| Some((table.storage()?, table.name.clone()))).collect()
    }

    /// The open sessions of clients.
    pub fn session_count(&self) -> usize {
        self.sessions.client_count()
    }

    /// The wall clock, in PostgreSQL's microseconds since 2000.
    pub(crate) fn now_micros(&self) -> i64 {
        micros_since_2000(&self.config.env)
    }
}

fn micros_since_2000(env: &Env) -> i64 {
    from_unix_micros(env.wall_micros())
}
