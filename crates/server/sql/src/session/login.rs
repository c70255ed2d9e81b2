//! Admits a new session. Its role and database must exist, accept connections and be below their connection limits, and
//! the role needs the CONNECT privilege.

use std::sync::Arc;

use catalog::{Catalog, DatabaseDescriptor, Privileges, RoleDescriptor, Securable};
use env::BoxFuture;
use gateway::{Server, SessionState, requests, reserved_sessions};
use settings::{ClusterValues, Identity, Settings, choose_version, parse_options};
use sqlstate::{Notice, SqlError, SqlResult};

use super::admission::Admission;
use super::{Reported, Session, fatal};
use crate::commands::{Dispatcher, fire_login_triggers};
use crate::statement::{Placement, SessionContext};

/// A client's StartupMessage, after authentication.
#[derive(Clone, Debug, Default)]
pub struct Startup {
    pub user: String,
    pub database: String,
    /// Every other parameter of the message, `options` too.
    pub settings: Vec<(String, String)>,
    /// For `pg_stat_activity` and `inet_client_addr()`.
    pub client_address: Option<std::net::SocketAddr>,
    /// The address that the client has connected to.
    pub server_address: Option<std::net::SocketAddr>,
    /// The session limit of the listener that admitted the client.
    pub max_connections: Option<usize>,
    /// The value of the setting `ssl`: the listener offers TLS.
    pub has_tls: bool,
    /// The session of a background job. It needs neither LOGIN nor CONNECT, and no connection limit applies. Of the
    /// defaults of ALTER SYSTEM, it has only `server_version`.
    pub is_job: bool,
}

/// The largest value of `max_connections`, as in PostgreSQL.
pub const MAX_CONNECTIONS_LIMIT: usize = 262_143;

impl Session {
    /// Opens a session. Fails for an unknown role or database, an invalid setting, or an exceeded connection limit.
    pub fn connect(server: &Arc<Server>, startup: Startup) -> BoxFuture<'_, SqlResult<Session>> {
        Box::pin(async move {
            if server.gate.is_refusing() {
                return Err(fatal(SqlError::new(sqlstate::CANNOT_CONNECT_NOW, "the node is being drained"))
                    .with_hint("Connect to another node of the cluster."));
            }
            let timestamp = server.config.txn.timestamp().await?;
            let catalog = server.catalogs.at(timestamp, None).await?;
            let (role, found) = identify(&catalog, &startup).map_err(fatal)?;
            let cluster = server.settings.loaded().await?;
            let (settings, warnings) = settings_of(server, &startup, &catalog, role, found, cluster).map_err(fatal)?;
            let user = Identity { oid: role.oid, name: role.name.as_str().into() };
            let database = Identity { oid: found.oid, name: found.name.as_str().into() };
            let id = server.sessions.number();
            let reported = settings.reported().map(|(_, _, value)| value).collect();
            let generation = settings.generation();
            let mut state =
                SessionState::new(id, user, database, startup.client_address, server.now_micros(), settings);
            state.is_job = startup.is_job;
            state.server_address = startup.server_address;
            debug_assert!(!state.is_job || state.role().oid == role.oid, "no stored default changes the role of a job");
            let state = Arc::new(state);
            let cancel_key = server.config.env.random_u64() as u32;
            for error in warnings {
                state.notice(Notice { severity: "WARNING", error });
            }
            server.sessions.add(&state, cancel_key);
            let context = Arc::new(SessionContext::new(server.clone(), state, catalog.clone(), &Dispatcher));
            let reported = Reported { generation, values: reported };
            let mut session = Session {
                context,
                admission: Admission::new(startup.is_job),
                reported,
                sync_follows: false,
                execute_follows: false,
                cancel_key,
                tag: String::new(),
                spare_values: Vec::new(),
            };
            if !startup.is_job {
                check_connection_limits(server, role, found).await.map_err(fatal)?;
                if !catalog.event_triggers(found.oid).is_empty() {
                    fire_login_triggers(&session.statement_context(Placement::default())).await.map_err(fatal)?;
                }
            }
            session.admission.follow_group(&session.context).await;
            Ok(session)
        })
    }
}

/// Also returns warnings about stored settings that could not be applied.
fn settings_of(
    server: &Server,
    startup: &Startup,
    catalog: &Catalog,
    role: &RoleDescriptor,
    database: &DatabaseDescriptor,
    cluster: Arc<ClusterValues>,
) -> SqlResult<(Settings, Vec<SqlError>)> {
    let client = client_settings(startup)?;
    let chosen = choose_version(&cluster, database, role, &client);
    let version = format!("{}.0 (Cairn {})", chosen.major(), server.config.version);
    let version_number = chosen.number().to_string();
    let statement_kb = (server.config.env.knobs().statement_bytes >> 10).to_string();
    let max_connections = startup.max_connections.unwrap_or(MAX_CONNECTIONS_LIMIT).to_string();
    let reserved = startup.max_connections.map_or(0, reserved_sessions).to_string();
    let socket = server.directories().socket.as_ref().map(|path| path.display().to_string()).unwrap_or_default();
    let fixed: [(&str, &str); _] = [
        ("max_connections", &max_connections),
        ("superuser_reserved_connections", &reserved),
        ("server_version", &version),
        ("server_version_num", &version_number),
        ("ssl", if startup.has_tls { "on" } else { "off" }),
        ("statement_memory", &statement_kb),
        ("unix_socket_directories", &socket),
    ];
    Settings::at_login(catalog, role, database, &fixed, &client, (!startup.is_job).then_some(cluster))
}

/// The assignments of the start-up message, by rising precedence.
fn client_settings(startup: &Startup) -> SqlResult<Vec<(String, String)>> {
    let (mut client, mut named) = (Vec::new(), Vec::new());
    for (name, value) in &startup.settings {
        if name == "options" {
            client.extend(parse_options(value)?);
        } else if !name.starts_with("_pq_.") {
            named.push((name.clone(), value.clone()));
        }
    }
    // A parameter of its own overrides `options`, wherever it stands in the message.
    client.extend(named);
    Ok(client)
}

fn identify<'c>(
    catalog: &'c Catalog,
    startup: &Startup,
) -> SqlResult<(&'c Arc<RoleDescriptor>, &'c Arc<DatabaseDescriptor>)> {
    let Startup { user, database, is_job, .. } = startup;
    let role = catalog.role(user);
    let role = role.ok_or_else(|| {
        SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, format!("role \"{user}\" does not exist"))
    })?;
    if !role.login && !is_job {
        return Err(SqlError::new(
            sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
            format!("role \"{user}\" is not permitted to log in"),
        ));
    }
    let found = catalog.database(database);
    let found = found.ok_or_else(|| {
        SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{database}\" does not exist"))
    })?;
    if found.refuses_connections {
        return Err(SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("database \"{database}\" is not currently accepting connections"),
        ));
    }
    if !is_job && !catalog.principal(found.oid, role.oid).has(&Securable::Database(found.oid), Privileges::CONNECT) {
        return Err(SqlError::permission_denied(format!("permission denied for database \"{database}\""))
            .with_detail("User does not have CONNECT privilege."));
    }
    Ok((role, found))
}

/// Counts the sessions of all nodes that respond. The new session must be registered already: as in PostgreSQL, two
/// logins that compete for the last slot may then both fail, but cannot both succeed. Superusers are exempt.
async fn check_connection_limits(
    server: &Server,
    role: &RoleDescriptor,
    database: &DatabaseDescriptor,
) -> SqlResult<()> {
    let of_role = u64::try_from(role.connection_limit).ok();
    let of_database = database.connection_limit.and_then(|limit| u64::try_from(limit).ok());
    if role.superuser || of_role.is_none() && of_database.is_none() {
        return Ok(());
    }
    let counts = requests::count_sessions(server, role.oid, database.oid).await;
    for (kind, name, count, limit) in
        [("role", &role.name, counts.of_role, of_role), ("database", &database.name, counts.of_database, of_database)]
    {
        if limit.is_some_and(|limit| count > limit) {
            return Err(SqlError::new(
                sqlstate::TOO_MANY_CONNECTIONS,
                format!("too many connections for {kind} \"{name}\""),
            ));
        }
    }
    Ok(())
}
