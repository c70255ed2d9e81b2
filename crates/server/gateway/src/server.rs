//! The state that all sessions of one node share.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catalog::{Catalog, Table};
use catalog_store::CatalogCache;
use ddl::IdPool;
use env::sync::Mutex;
use env::{BoxFuture, Budget, Env, Mono};
use executor::PieceWorker;
use executor::SpillSpace;
use executor::peers::Resources;
use executor::shuffle::Workers;
use executor::statistics::StatisticsCache;
use keyspace::{NodeId, Timestamp};
use monitor::proto::Period;
use monitor::{EventLog, StatementStatistics, TableUsage};
use notifications::NotificationBus;
use peers::{ClusterView, LocalNode, Running};
use session_locks::{CatalogChanges, Locks};
use settings::Active;
use sqlstate::{Severity, SqlError, SqlResult};
use statement_cache::StatementCache;
use txn::TxnClient;
use types::datetime::from_unix_micros;

use crate::cluster_settings::copy::ClusterSettings;
use crate::global_tables::GlobalTables;
use crate::providers::{SessionView, Views};
use crate::registry::Registry;
use crate::resource_groups::ResourceGroups;
use crate::vector_backlogs::VectorBacklogs;

/// The parts that `node` provides.
pub struct ServerConfig {
    pub env: Env,
    pub node: NodeId,
    pub txn: TxnClient,
    /// Cairn's own version, behind PostgreSQL's in `server_version`.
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

/// Moves an incremental view to the present, in other sessions that have this lock timeout.
pub type CatchUpView =
    for<'a> fn(&'a Arc<Server>, &'a Catalog, &'a Table, Option<Duration>) -> BoxFuture<'a, SqlResult<()>>;

/// One per node.
pub struct Server {
    pub config: ServerConfig,
    pub catalogs: Arc<CatalogCache>,
    pub statements: StatementCache,
    pub node: Arc<LocalNode>,
    pub notifications: Arc<NotificationBus>,
    pub ids: IdPool,
    pub sessions: Arc<Registry>,
    pub running: Arc<Running>,
    pub locks: Arc<Locks>,
    pub catalog_changes: Arc<CatalogChanges>,
    pub global_tables: GlobalTables,
    pub statistics: Arc<StatisticsCache>,
    pub statement_statistics: Arc<StatementStatistics>,
    pub usage: Arc<TableUsage>,
    /// By the class of their SQLSTATE.
    pub(crate) errors: Mutex<BTreeMap<String, u64>>,
    pub(crate) error_log: Mutex<monitor::ErrorLogLimit>,
    /// The slow executions and errors since [`Server::take_period`].
    pub period: Mutex<Period>,
    pub(crate) events: EventLog,
    pub settings: ClusterSettings,
    pub resource_groups: Arc<ResourceGroups>,
    /// The disk space for the temporary files of all queries.
    pub spill_quota: Budget,
    pub(crate) shuffle_workers: Arc<Workers>,
    pub(crate) piece_worker: Arc<PieceWorker>,
    pub(crate) unresponsive: crate::distribution::Unresponsive,
    pub vector_backlogs: VectorBacklogs,
    /// Microseconds since 2000.
    pub started_at: i64,
    /// Set when the jobs start.
    pub catch_up_view: OnceLock<CatchUpView>,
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
        let node = Arc::new(LocalNode::new(config.env.clone(), config.node, config.txn.clone()));
        let locks = Locks::new(node.clone(), sessions.clone());
        let running = Arc::new(Running::default());
        let started_at = micros_since_2000(&config.env);
        let spill_quota = Budget::new(config.env.knobs().spill_bytes_max);
        let spill_space = config.txn.scratch().map(|scratch| SpillSpace { scratch, quota: spill_quota.clone() });
        let resource_groups = Arc::new(ResourceGroups::default());
        let (groups, memory) = (resource_groups.clone(), config.memory.clone());
        let resources: Resources = Arc::new(move |group, bytes| groups.resources(Some(group), &memory, bytes));
        Arc::new(Server {
            resource_groups,
            statements: StatementCache::new(config.memory.limit_bytes()),
            statistics: Arc::default(),
            statement_statistics: Arc::new(StatementStatistics::new(started_at)),
            usage: Arc::new(TableUsage::new(catalogs.clone())),
            errors: Mutex::default(),
            error_log: Mutex::default(),
            period: Mutex::default(),
            events: EventLog::new(config.env.clone()),
            settings: ClusterSettings::default(),
            spill_quota,
            vector_backlogs: VectorBacklogs::default(),
            global_tables: GlobalTables::default(),
            piece_worker: PieceWorker::new(config.env.clone(), config.txn.clone(), resources.clone()),
            unresponsive: Default::default(),
            shuffle_workers: Workers::new(config.env.clone(), config.txn.clone(), resources, spill_space),
            started_at,
            catalog_changes: CatalogChanges::register(locks.clone()),
            locks,
            notifications: NotificationBus::new(node.clone(), running.clone()),
            node,
            config,
            catalogs,
            ids,
            sessions,
            running,
            views: OnceLock::new(),
            catch_up_view: OnceLock::new(),
            directories: OnceLock::new(),
            refusing_until: Mutex::default(),
        })
    }

    /// The budget of a statement that runs under these settings.
    pub fn statement_budget(&self, settings: &Active) -> Budget {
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

    /// Fails with 53300 unless a listener that has `open` sessions may admit `user`, who has been authenticated.
    pub fn check_session_limit(&self, user: &str, open: usize, max_connections: usize) -> SqlResult<()> {
        let is_superuser =
            || self.catalogs.newest().is_some_and(|catalog| catalog.role(user).is_some_and(|role| role.superuser));
        let message = if open >= max_connections {
            "sorry, too many clients already"
        } else if open >= max_connections - reserved_sessions(max_connections) && !is_superuser() {
            "remaining connection slots are reserved for non-replication superuser connections"
        } else {
            return Ok(());
        };
        Err(SqlError::new(sqlstate::TOO_MANY_CONNECTIONS, message))
    }

    /// Completes with the error for a login in progress when this node has no quorum. The client can then try another node,
    /// instead of waiting for a timeout.
    pub async fn until_quorum_is_lost(&self) -> SqlError {
        let Some(cluster) = &self.views().cluster else { return std::future::pending().await };
        let why = cluster.until_quorum_is_lost().await;
        let mut error = SqlError::new(sqlstate::CANNOT_CONNECT_NOW, why).with_hint(sqlstate::NO_QUORUM);
        error.0.severity = Severity::Fatal;
        error
    }

    /// Registers the provider of `cairn.nodes` and `cairn.ranges`. Call it once, before the first session.
    pub fn register_cluster(&self, cluster: Arc<dyn ClusterView>) {
        self.node.register_cluster(cluster.clone());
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

    pub fn directories(&self) -> &Directories {
        self.directories.get_or_init(Directories::default)
    }

    #[inline]
    pub fn views(&self) -> &Views {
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
        self.sessions.oldest_read(self.config.env.now()).into_iter().chain(self.notifications.oldest_read()).min()
    }

    /// The open sessions of clients.
    pub fn session_count(&self) -> usize {
        self.sessions.client_count()
    }

    /// The wall clock, in PostgreSQL's microseconds since 2000.
    #[inline]
    pub fn now_micros(&self) -> i64 {
        micros_since_2000(&self.config.env)
    }
}

fn micros_since_2000(env: &Env) -> i64 {
    from_unix_micros(env.wall_micros())
}

/// The number of sessions that only superusers may take. At least one session remains for other roles.
pub fn reserved_sessions(max_connections: usize) -> usize {
    max_connections.saturating_sub(1).min(3)
}
