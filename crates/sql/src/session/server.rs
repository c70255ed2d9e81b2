//! What all sessions of one node share, and how a session begins.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use env::{Budget, Env, Mono};
use keyspace::{NodeId, TableId, Timestamp};
use parking_lot::Mutex;
use txn::TxnClient;

use super::notify::{Channels, Listener, Publisher};
use super::registry::Registry;
use super::run::Spent;
use super::settings::Settings;
use super::state::{Identity, SessionState};
use super::table_locks::TableLocks;
use super::texts::Texts;
use super::{Notice, Session, login};
use crate::ddl::IdPool;
use crate::services::providers::{ClusterView, SessionView, Views};
use catalog::Severity;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{Catalog, CatalogCache, DatabaseDescriptor, RoleDescriptor};

/// What `node` gives.
pub struct ServerConfig {
    pub env: Env,
    pub node: NodeId,
    pub txn: TxnClient,
    /// Cairn's own version, behind the 15.0 in `server_version`.
    pub version: String,
    /// What all statements of the node may hold together; each has `statement_memory` of it at most.
    pub memory: Budget,
}

/// One per node.
pub struct Server {
    pub(crate) config: ServerConfig,
    pub(crate) catalogs: Arc<CatalogCache>,
    pub(crate) texts: Texts,
    pub(crate) channels: Channels,
    pub(crate) publisher: Publisher,
    pub(crate) ids: IdPool,
    pub(crate) sessions: Arc<Registry>,
    pub(crate) table_locks: TableLocks,
    /// What virtual tables show of the cluster; registered by `node` once it is there.
    views: OnceLock<Views>,
    /// Until then no session begins: the node is drained.
    refusing_until: Mutex<Option<Mono>>,
}

/// A client's StartupMessage, after authentication.
#[derive(Clone, Debug, Default)]
pub struct Startup {
    pub user: String,
    pub database: String,
    /// Every other parameter of the message, `options` too.
    pub settings: Vec<(String, String)>,
    /// For `pg_stat_activity` and `inet_client_addr()`.
    pub client_address: Option<std::net::SocketAddr>,
    /// The session limit of the listener that admitted the client.
    pub max_connections: Option<usize>,
}

/// The largest value of `max_connections`, as in PostgreSQL.
pub const MAX_CONNECTIONS_LIMIT: usize = 262_143;

/// Milliseconds from 1970 to 2000, PostgreSQL's epoch.
pub(crate) const EPOCH_MS: u64 = 946_684_800_000;

impl Server {
    pub fn new(config: ServerConfig) -> Arc<Server> {
        let catalogs = CatalogCache::new(config.txn.clone());
        let ids = IdPool::new(config.txn.clone());
        let sessions = Arc::new(Registry::new(config.node));
        Arc::new(Server {
            config,
            catalogs,
            ids,
            sessions,
            table_locks: TableLocks::default(),
            views: OnceLock::new(),
            texts: Texts::new(),
            channels: Channels::default(),
            publisher: Publisher::default(),
            refusing_until: Mutex::default(),
        })
    }

    /// 28000: there is no such role; 3D000: no such database; 22023 and others: a setting that cannot be.
    pub async fn connect(self: &Arc<Server>, startup: Startup) -> SqlResult<Session> {
        if self.is_refusing() {
            return Err(fatal(SqlError::new(sqlstate::CANNOT_CONNECT_NOW, "the node is being drained"))
                .with_hint("Connect to another node of the cluster."));
        }
        let stamp = self.config.txn.oracle().fresh().await?;
        let catalog = self.catalogs.at(stamp, None).await?;
        let (role, found) = login::identify(&catalog, &startup).map_err(fatal)?;
        let (settings, warnings) = self.settings_of(&startup, &catalog, role, found).map_err(fatal)?;
        let user = Identity { oid: role.oid, name: role.name.as_str().into() };
        let database = Identity { oid: found.oid, name: found.name.as_str().into() };
        let id = self.sessions.number();
        let reported = settings.reported().map(|(_, _, value)| value).collect();
        let generation = settings.generation();
        let state = SessionState::new(id, user, database, startup.client_address, self.now_micros(), settings);
        let state = Arc::new(state);
        let cancel_key = self.config.env.random_u64() as u32;
        for error in warnings {
            state.notice(Notice { severity: "WARNING", error });
        }
        self.sessions.add(&state, cancel_key);
        let session = Session {
            server: self.clone(),
            watch: state.watch.clone(),
            state,
            block: None,
            statements: BTreeMap::new(),
            portals: BTreeMap::new(),
            catalog: Some(catalog.clone()),
            plan_settings: None,
            reported: (generation, reported),
            sync_follows: false,
            execute_follows: false,
            prefetched: None,
            listener: Listener::default(),
            cancel_key,
            spent: Spent::default(),
        };
        login::check_connection_limits(self, role, found).await.map_err(fatal)?;
        Ok(session)
    }

    /// Takes no new sessions for that long; those that are open go on. Says how many they are.
    pub fn refuse_sessions(&self, time: Duration) -> usize {
        *self.refusing_until.lock() = Some(self.config.env.now() + time);
        self.session_count()
    }

    /// Ends every session with 57P01, because the node is stopping.
    pub fn terminate_sessions(&self) {
        self.sessions.terminate_all();
    }

    pub fn is_refusing(&self) -> bool {
        self.refusing_until.lock().is_some_and(|until| self.config.env.now() < until)
    }

    /// Says where `cairn.nodes` and `cairn.ranges` come from. Once, before the first session.
    pub fn register_cluster(&self, cluster: Arc<dyn ClusterView>) {
        let sessions: Arc<dyn SessionView> = self.sessions.clone();
        let views = Views { cluster: Some(cluster), sessions: Some(sessions) };
        assert!(self.views.set(views).is_ok(), "the cluster is registered once, before it is asked for");
    }

    pub(crate) fn views(&self) -> &Views {
        let without_cluster = || {
            let sessions: Arc<dyn SessionView> = self.sessions.clone();
            Views { cluster: None, sessions: Some(sessions) }
        };
        self.views.get_or_init(without_cluster)
    }

    /// The catalog as the sessions of this node see it.
    pub fn catalogs(&self) -> &CatalogCache {
        &self.catalogs
    }

    /// The lowest number at which an open transaction of this node may still read: garbage collection stays below it.
    pub fn oldest_read(&self) -> Option<Timestamp> {
        self.sessions.oldest_read(self.config.env.now()).into_iter().chain(self.channels.oldest_read()).min()
    }

    /// The tables of all databases by their storage ids, as this node last knew them: also without a quorum.
    pub fn table_names(&self) -> BTreeMap<TableId, String> {
        let Some(catalog) = self.catalogs.newest() else { return BTreeMap::new() };
        let databases = catalog.databases();
        let tables = databases.iter().flat_map(|database| catalog.relations(database.oid));
        tables.filter_map(|table| Some((table.storage()?, table.name.clone()))).collect()
    }

    /// Open sessions.
    pub fn session_count(&self) -> usize {
        self.sessions.len()
    }

    /// The wall clock, in PostgreSQL's microseconds since 2000.
    pub(crate) fn now_micros(&self) -> i64 {
        self.config.env.wall_micros() as i64 - EPOCH_MS as i64 * 1000
    }

    /// Also returns warnings about stored settings that could not be applied.
    fn settings_of(
        &self,
        startup: &Startup,
        catalog: &Catalog,
        role: &RoleDescriptor,
        database: &DatabaseDescriptor,
    ) -> SqlResult<(Settings, Vec<SqlError>)> {
        let version = format!("15.0 (Cairn {})", self.config.version);
        let statement_kb = (self.config.env.knobs().statement_bytes >> 10).to_string();
        let max_connections = startup.max_connections.unwrap_or(MAX_CONNECTIONS_LIMIT).to_string();
        let fixed: [(&str, &str); _] = [
            ("max_connections", &max_connections),
            ("superuser_reserved_connections", "0"),
            ("server_version", &version),
            ("statement_memory", &statement_kb),
        ];
        let mut client = Vec::new();
        for (name, value) in &startup.settings {
            if name == "options" {
                client.extend(parse_options(value)?);
            } else if !name.starts_with("_pq_.") {
                client.push((name.clone(), value.clone()));
            }
        }
        Settings::at_login(catalog, role, database, &fixed, &client)
    }
}

pub(crate) fn fatal(mut error: SqlError) -> SqlError {
    error.0.severity = Severity::Fatal;
    error
}

/// `-c name=value`, `-cname=value` and `--name=value`, as PostgreSQL's command line has them. A backslash keeps the blank
/// (or backslash) behind it.
fn parse_options(text: &str) -> SqlResult<Vec<(String, String)>> {
    let mut words: Vec<String> = Vec::new();
    let mut chars = text.chars().peekable();
    while let Some(&c) = chars.peek() {
        if c.is_whitespace() {
            chars.next();
            continue;
        }
        let mut word = String::new();
        while let Some(c) = chars.next_if(|c| !c.is_whitespace()) {
            word.push(if c == '\\' { chars.next().unwrap_or('\\') } else { c });
        }
        words.push(word);
    }
    let mut settings = Vec::new();
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        let (assignment, is_long) = match (word.strip_prefix("--"), word.strip_prefix("-c")) {
            (Some(long), _) => (long.to_owned(), true),
            (None, Some("")) => (words.next().unwrap_or_default(), false),
            (None, Some(short)) => (short.to_owned(), false),
            (None, None) => {
                return Err(SqlError::new(
                    sqlstate::SYNTAX_ERROR,
                    format!("invalid command-line argument for server process: {word}"),
                ));
            }
        };
        let Some((name, value)) = assignment.split_once('=') else {
            let form = if is_long { "--" } else { "-c " };
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, format!("{form}{assignment} requires a value")));
        };
        settings.push((name.replace('-', "_"), value.to_owned()));
    }
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_the_startup_message() {
        let parse = |text| parse_options(text).map_err(|error| error.0.message);
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(
            parse(r"-c statement_timeout=5s --search-path=a -cDateStyle=ISO,\ DMY").unwrap(),
            [pair("statement_timeout", "5s"), pair("search_path", "a"), pair("DateStyle", "ISO, DMY")]
        );
        assert_eq!(parse("").unwrap(), []);
        assert_eq!(parse("-c work_mem").unwrap_err(), "-c work_mem requires a value");
        assert!(parse("-x").is_err());
    }
}
