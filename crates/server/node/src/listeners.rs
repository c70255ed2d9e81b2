//! The sockets of a process, and everything that needs one.
#![expect(clippy::disallowed_types, reason = "the node opens its sockets here")]

mod founder;
mod pages;
mod peers;
mod store;
mod unix_socket;

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use env::Env;
use membership::load_peers;
use pgfront::{Front, Limits};
use rpc::{TcpNetwork, Transport};
use security::{Security, SecurityConfig};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use self::founder::Founder;
use self::pages::Pages;
use self::store::open_store;
use self::unix_socket::UnixSocket;
use crate::form;
use crate::{Addresses, Disk, Home, Node, NodeConfig, NodeError};

/// The `host:port` addresses to listen on, and those to advertise if they differ.
#[derive(Clone, Debug)]
pub struct ListenersConfig {
    pub rpc: String,
    pub sql: String,
    pub http: String,
    pub advertise_rpc: Option<String>,
    pub advertise_sql: Option<String>,
    pub advertise_http: Option<String>,
    /// The time limit from a client's connection to the start of its session.
    pub authentication_timeout: Duration,
    /// The most concurrent SQL sessions.
    pub max_connections: usize,
}

impl Default for ListenersConfig {
    fn default() -> ListenersConfig {
        ListenersConfig {
            sql: "127.0.0.1:15432".into(),
            rpc: "127.0.0.1:15433".into(),
            http: "127.0.0.1:15434".into(),
            advertise_rpc: None,
            advertise_sql: None,
            advertise_http: None,
            authentication_timeout: Limits::default().authentication,
            max_connections: Limits::default().sessions,
        }
    }
}

/// Bound sockets that are not served yet.
pub struct Listeners {
    rpc: TcpListener,
    sql: TcpListener,
    http: TcpListener,
    addresses: Addresses,
    is_loopback: bool,
    is_loopback_except_sql: bool,
    limits: Limits,
    holds_clients: bool,
    /// False if the system has chosen the port at which peers reach this process.
    is_address_fixed: bool,
}

/// A node with its sockets.
pub struct Process {
    node: Node,
    home: Arc<dyn Home>,
    founder: Founder,
    front: Arc<Front>,
    pages: Arc<Pages>,
    /// False once no more clients are accepted.
    listening: watch::Sender<bool>,
}

/// Serves SQL to the first scripts, while clients are held. It closes when it is dropped.
pub struct SetupPort {
    /// An address, or the directory of a Unix socket.
    pub host: OsString,
    pub port: u16,
    _listening: watch::Sender<bool>,
}

/// How long a stopping process waits for its clients to disconnect, before it terminates their sessions.
const DRAIN: Duration = Duration::from_secs(1);

/// How long the terminated sessions then have to end.
const TERMINATE: Duration = Duration::from_millis(500);

/// Pause after a connection could not be accepted.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// Closes the connection of a client whose host has vanished after two minutes, which releases its locks and its snapshot.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(60)).with_interval(Duration::from_secs(10)).with_retries(6);

impl Listeners {
    pub async fn bind(config: &ListenersConfig) -> Result<Listeners, NodeError> {
        let rpc = bind(&config.rpc).await?;
        let sql = bind(&config.sql).await?;
        // The backlog lets all clients connect at once. The kernel caps it at net.core.somaxconn.
        let backlog = i32::try_from(config.max_connections.max(1024)).unwrap_or(i32::MAX);
        SockRef::from(&sql).listen(backlog).map_err(|error| listen_error(&config.sql, &error))?;
        let http = bind(&config.http).await?;
        let addresses = Addresses {
            rpc: advertised(&rpc, config.advertise_rpc.as_ref())?,
            sql: advertised(&sql, config.advertise_sql.as_ref())?,
            http: advertised(&http, config.advertise_http.as_ref())?,
        };
        let on_loopback =
            |listener: &TcpListener| listener.local_addr().is_ok_and(|address| address.ip().is_loopback());
        let is_loopback_except_sql = on_loopback(&rpc) && on_loopback(&http);
        let is_loopback = is_loopback_except_sql && on_loopback(&sql);
        let limits =
            Limits { authentication: config.authentication_timeout, ..Limits::for_sessions(config.max_connections) };
        let is_address_fixed = config.advertise_rpc.is_some() || !config.rpc.ends_with(":0");
        Ok(Listeners {
            rpc,
            sql,
            http,
            addresses,
            is_loopback,
            is_loopback_except_sql,
            limits,
            holds_clients: false,
            is_address_fixed,
        })
    }

    /// Makes the process refuse SQL clients, and report that it is not ready, until [`Process::admit_clients`].
    pub fn hold_clients(&mut self) {
        self.holds_clients = true;
    }

    /// The advertised addresses.
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// True if only this machine can reach them.
    pub fn is_loopback(&self) -> bool {
        self.is_loopback
    }

    /// True if other machines can reach at most the SQL port.
    pub fn is_loopback_except_sql(&self) -> bool {
        self.is_loopback_except_sql
    }

    /// Starts a node without TLS or host rules.
    pub async fn start(self, data: &Path, config: NodeConfig, env: Env) -> Result<Process, NodeError> {
        let security = Security::start(&env, SecurityConfig::default())?;
        self.start_with(security, Disk::Folder(data.to_owned()), config, env).await
    }

    /// Opens the store on `disk` and starts a node on it. The addresses in `config` are replaced by those
    /// that are listened on. Health and metrics are served at once; SQL clients get 57P03 until the node is ready.
    pub async fn start_with(
        self,
        security: Arc<Security>,
        disk: Disk,
        config: NodeConfig,
        env: Env,
    ) -> Result<Process, NodeError> {
        let Listeners { rpc, sql, http, addresses, limits, holds_clients, is_address_fixed, .. } = self;
        let listening = watch::Sender::new(true);
        let page = Arc::new(Pages {
            env: env.clone(),
            security: security.clone(),
            address: addresses.http.clone(),
            limits: limits.clone(),
            node: OnceLock::new(),
            holds_clients: AtomicBool::new(holds_clients),
        });
        let scheme = if security.has_tls() { "https" } else { "http" };
        tracing::info!("the console is at {scheme}://{}", addresses.http);
        let pages = console::serve(env.clone(), http, security.clone(), page.clone(), closed(&listening));
        env.spawn("http", async move {
            if let Err(error) = pages.await {
                tracing::error!(%error, "the HTTP server has stopped");
            }
        });

        let source = page.clone();
        let gateway = move || source.open_node().ok()?.gateway();
        let front = Front::new(env.clone(), gateway, security.clone(), limits);
        if let Some(directory) = &config.directories.socket {
            let port = sql.local_addr().map_err(|error| listen_error(&addresses.sql, &error))?.port();
            let socket = UnixSocket::bind(directory, port).await?;
            env.spawn("sql", socket.accept_clients(env.clone(), front.clone(), listening.subscribe()));
        }
        env.spawn("sql", accept_clients(sql, env.clone(), front.clone(), listening.subscribe()));

        let is_durable = matches!(disk, Disk::Folder(_));
        let (engine, home) = open_store(disk, config.store_keys.clone(), config.cache_bytes / 16 * 3, &env).await?;

        let network = TcpNetwork::new(env.clone(), security.clone());
        let answering = network.listen(peers::authenticated(rpc, env.clone(), security));
        env.spawn("rpc", async move {
            if let Err(error) = answering.await {
                tracing::error!(%error, "the RPC server has stopped");
            }
        });

        let address = addresses.rpc.clone();
        let founder = Founder {
            env: env.clone(),
            engine: engine.clone(),
            network: network.clone(),
            address,
            is_address_fixed,
            is_durable,
        };
        let config = NodeConfig { addresses, measures_process: true, ..config };
        let transport: Arc<dyn Transport> = Arc::new(network);
        let starting = async {
            founder.check_start(home.identity().and_then(|identity| identity.member), &config.formation).await?;
            form::check_directory(&config, &env, &*home, &load_peers(&*engine)?, &transport).await?;
            Node::start(config, env.clone(), engine, home.clone(), transport.clone()).await
        };
        let node = starting.await.inspect_err(|_| transport.close())?;
        let first = page.node.set(node.clone()).is_ok();
        assert!(first, "a process starts one node");
        Ok(Process { node, home, founder, front, pages: page, listening })
    }
}

impl Process {
    pub fn node(&self) -> &Node {
        &self.node
    }

    pub fn home(&self) -> Arc<dyn Home> {
        self.home.clone()
    }

    /// Returns if this node is a cluster of its own at the address of another cluster's node. The process must exit then.
    pub async fn until_claimed(&self) -> NodeError {
        self.founder.until_claimed(self.node.cluster()).await
    }

    /// A loopback port with the node's own rules for logins.
    pub async fn open_setup_port(&self) -> Result<SetupPort, NodeError> {
        const ANY_PORT: &str = "127.0.0.1:0";
        let (listener, listening) = (bind(ANY_PORT).await?, watch::Sender::new(true));
        let address = listener.local_addr().map_err(|error| listen_error(ANY_PORT, &error))?;
        let (env, front) = (&self.pages.env, self.setup_front(self.pages.security.clone()));
        env.spawn("sql", accept_clients(listener, env.clone(), front, listening.subscribe()));
        Ok(SetupPort { host: address.ip().to_string().into(), port: address.port(), _listening: listening })
    }

    /// A Unix socket on which every role logs in without a password. Only the node's user may have access to `directory`.
    pub async fn open_setup_socket(&self, directory: &Path) -> Result<SetupPort, NodeError> {
        // It only names the socket's file. Scripts for PostgreSQL may give it explicitly.
        const PORT: u16 = 5432;
        // The node's environment has the metrics of its own `Security` already.
        let security = Security::start(&Env::os(), SecurityConfig { trusts_all: true, ..SecurityConfig::default() })?;
        let (socket, listening) = (UnixSocket::bind(directory, PORT).await?, watch::Sender::new(true));
        let env = &self.pages.env;
        env.spawn("sql", socket.accept_clients(env.clone(), self.setup_front(security), listening.subscribe()));
        Ok(SetupPort { host: directory.into(), port: PORT, _listening: listening })
    }

    fn setup_front(&self, security: Arc<Security>) -> Arc<Front> {
        let node = self.node.clone();
        Front::new(self.pages.env.clone(), move || node.gateway(), security, Limits::default())
    }

    pub fn admit_clients(&self) {
        self.pages.holds_clients.store(false, Ordering::Release);
    }

    /// Stops accepting clients, transfers leadership, and makes everything durable.
    pub async fn stop(&self) {
        self.listening.send_replace(false);
        let env = self.node.env();
        if env.timeout(DRAIN, self.until_no_clients()).await.is_none() {
            self.node.sql().terminate_sessions();
            if env.timeout(TERMINATE, self.until_no_clients()).await.is_none() {
                tracing::info!(connections = self.front.connections(), "closing the remaining client connections");
            }
        }
        self.node.stop().await;
    }

    async fn until_no_clients(&self) {
        while self.front.connections() > 0 {
            self.node.env().sleep(Duration::from_millis(10)).await;
        }
    }
}

/// Waits for the next connection. Failures, which mostly come from a lack of file descriptors, are logged and retried.
async fn accept(listener: &TcpListener, env: &Env) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            // Messages are written when they are complete, so the kernel need not wait for more.
            Ok((stream, address)) => match stream.set_nodelay(true) {
                Ok(()) => return (stream, address),
                Err(error) => tracing::debug!(%error, "a connection was closed at once"),
            },
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                env.sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

/// Runs until the process stops, or fails to start.
pub(crate) async fn accept_clients(
    listener: TcpListener,
    env: Env,
    front: Arc<Front>,
    mut listening: watch::Receiver<bool>,
) {
    loop {
        let (stream, client) = tokio::select! {
            biased;
            _stopped = listening.wait_for(|listening| !*listening) => return,
            accepted = accept(&listener, &env) => accepted,
        };
        if SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE).is_ok() {
            let (front, server) = (front.clone(), stream.local_addr().ok());
            env.spawn("client", async move { front.serve(stream, Some(client), server).await });
        }
    }
}

pub(crate) async fn bind(address: &str) -> Result<TcpListener, NodeError> {
    TcpListener::bind(address).await.map_err(|error| listen_error(address, &error))
}

pub(crate) fn listen_error(address: &str, error: &std::io::Error) -> NodeError {
    NodeError::Listen { address: address.to_owned(), why: error.to_string() }
}

/// The address to advertise: the configured one, or else the listener's, with this machine's name in place of a
/// wildcard.
fn advertised(listener: &TcpListener, asked: Option<&String>) -> Result<String, NodeError> {
    if let Some(address) = asked {
        return Ok(address.clone());
    }
    let unknown = |why: String| NodeError::Config(format!("an --advertise address is needed: {why}"));
    let address = listener.local_addr().map_err(|error| unknown(error.to_string()))?;
    if !address.ip().is_unspecified() {
        return Ok(address.to_string());
    }
    let host = host_name().ok_or_else(|| unknown("this machine has no name".into()))?;
    Ok(format!("{host}:{}", address.port()))
}

/// The name of this machine.
pub fn host_name() -> Option<String> {
    rustix::system::uname().nodename().to_str().ok().filter(|name| !name.is_empty()).map(str::to_owned)
}

fn closed(listening: &watch::Sender<bool>) -> impl Future<Output = ()> + Send + 'static {
    let mut listening = listening.subscribe();
    async move {
        // An error means that the process has been dropped.
        let _gone = listening.wait_for(|listening| !*listening).await;
    }
}
