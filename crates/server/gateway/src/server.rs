//! The state that all sessions of one node share.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catalog::{Catalog, Table};
use catalog_store::CatalogCache;
use ddl::IdPool;
use ddl::packages::Packages;
use env::{BoxFuture, Budget, Env};
use executor::peers::Resources;
use keyspace::{NodeId, Timestamp};
use monitor::NodeMonitor;
use notifications::NotificationBus;
use peers::{ClusterView, LocalNode, Running};
use session_locks::{CatalogChanges, Locks};
use settings::Active;
use sqlstate::SqlResult;
use statement_cache::StatementCache;
use table_statistics::StatisticsStore;
use txn::TxnClient;
use types::datetime::from_unix_micros;

use crate::cluster_settings::ClusterSettings;
use crate::distribution::QueryWorkers;
use crate::gate::SessionGate;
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

/// The parts that the sessions of a node share, each with a job of its own. There is one server for each node.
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
    pub statistics: Arc<StatisticsStore>,
    pub monitor: NodeMonitor,
    pub settings: ClusterSettings,
    pub resource_groups: Arc<ResourceGroups>,
    pub workers: Arc<QueryWorkers>,
    pub gate: SessionGate,
    pub vector_backlogs: VectorBacklogs,
    /// Microseconds since 2000.
    pub started_at: i64,
    /// Set when the jobs start.
    pub catch_up_view: OnceLock<CatchUpView>,
    /// The providers of cluster views, which `node` registers.
    views: OnceLock<Views>,
    directories: OnceLock<Directories>,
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
        let resource_groups = Arc::new(ResourceGroups::default());
        let (groups, memory) = (resource_groups.clone(), config.memory.clone());
        let resources: Resources = Arc::new(move |group, bytes| groups.resources(Some(group), &memory, bytes));
        let statistics =
            StatisticsStore::new(config.env.clone(), config.txn.clone(), catalogs.clone(), config.memory.clone());
        let monitor = NodeMonitor::new(config.env.clone(), catalogs.clone(), started_at);
        let settings = ClusterSettings::new(
            node.clone(),
            monitor.statements.clone(),
            resource_groups.clone(),
            config.memory.clone(),
        );
        Arc::new(Server {
            statements: StatementCache::new(config.memory.limit_bytes()),
            statistics: Arc::new(statistics),
            monitor,
            settings,
            resource_groups,
            workers: Arc::new(QueryWorkers::new(node.clone(), resources)),
            gate: SessionGate::new(node.clone(), catalogs.clone()),
            vector_backlogs: VectorBacklogs::default(),
            global_tables: GlobalTables::default(),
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
        })
    }

    /// The budget of a statement that runs under these settings.
    pub fn statement_budget(&self, settings: &Active) -> Budget {
        let group = settings.resource_group.as_deref();
        self.resource_groups.resources(group, &self.config.memory, settings.statement_memory).1
    }

    /// Ends every session with 57P01, because the node is stopping.
    pub fn terminate_sessions(&self) {
        self.sessions.terminate_all();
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

    /// The extensions that this node can install.
    pub fn packages(&self) -> Packages<'_> {
        Packages { env: &self.config.env, folder: self.directories().extensions.as_deref() }
    }

    #[inline]
    pub fn views(&self) -> &Views {
        self.views.get_or_init(|| self.local_views())
    }

    fn local_views(&self) -> Views {
        let sessions: Arc<dyn SessionView> = self.sessions.clone();
        Views {
            sessions: Some(sessions),
            statistics: self.statistics.cache.clone(),
            statements: self.monitor.statements.clone(),
            usage: self.monitor.usage.clone(),
            tenants: self.monitor.tenants.clone(),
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
