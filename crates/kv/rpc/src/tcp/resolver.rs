//! Name lookups, which run outside the time limits of connections.
//!
//! While a name server is down, each lookup takes seconds, or fails. So a lookup is a task that outlives its caller, a name has
//! one at a time, and the result of the previous one is used meanwhile. Every new connection starts a lookup, so a node that has
//! moved is found at the next attempt.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

use env::sync::Mutex;
use env::{BoxFuture, Env, Mono};
use tokio::sync::watch;

/// How long a lookup may take before its callers continue with the previous result.
const PROMPT: Duration = Duration::from_millis(200);
/// A lookup that takes longer is logged.
const SLOW: Duration = Duration::from_secs(1);

/// The socket addresses of a `host:port`, or why it has none.
pub type Lookup = Result<Vec<SocketAddr>, String>;

pub struct Resolver {
    env: Env,
    look_up: Box<dyn Fn(&str) -> BoxFuture<'static, Lookup> + Send + Sync>,
    names: Mutex<BTreeMap<String, watch::Sender<Name>>>,
}

#[derive(Clone, Default)]
struct Name {
    /// The start of the running lookup.
    pending_since: Option<Mono>,
    latest: Option<Lookup>,
    /// The result of the last lookup that has succeeded.
    last_known: Option<Vec<SocketAddr>>,
    was_slow: bool,
}

/// Where a connection goes.
#[derive(Clone)]
pub struct Target {
    /// The address as it was given.
    pub address: String,
    pub sockets: Vec<SocketAddr>,
}

impl Resolver {
    /// Uses the resolver of the operating system.
    pub fn new(env: Env) -> Resolver {
        Resolver::with(env.clone(), move |address| {
            let address = address.to_owned();
            env.blocking(move || address.to_socket_addrs().map(Iterator::collect).map_err(|error| error.to_string()))
        })
    }

    pub fn with(env: Env, look_up: impl Fn(&str) -> BoxFuture<'static, Lookup> + Send + Sync + 'static) -> Resolver {
        Resolver { env, look_up: Box::new(look_up), names: Mutex::default() }
    }

    /// Fails if the latest lookup has failed.
    pub async fn resolve(&self, address: &str) -> Result<Target, String> {
        let sockets = self.refresh(address).await.latest.expect("a lookup has ended")?;
        Ok(Target { address: address.to_owned(), sockets })
    }

    /// Fails only if no lookup has ever succeeded. The caller must check which node responds.
    pub async fn resolve_or_recall(&self, address: &str) -> Result<Target, String> {
        let Name { latest, last_known, .. } = self.refresh(address).await;
        let sockets = latest.expect("a lookup has ended").or_else(|error| last_known.ok_or(error))?;
        Ok(Target { address: address.to_owned(), sockets })
    }

    /// Waits for a lookup: briefly if there is an earlier result, and else until it ends.
    async fn refresh(&self, address: &str) -> Name {
        if let Ok(socket) = address.parse() {
            return Name { latest: Some(Ok(vec![socket])), ..Name::default() };
        }
        let name = self.names.lock().entry(address.to_owned()).or_default().clone();
        let (mut changes, now) = (name.subscribe(), self.env.now());
        let mut since = now;
        let is_new = name.send_if_modified(|name| {
            let is_new = name.pending_since.is_none();
            since = *name.pending_since.get_or_insert(now);
            is_new
        });
        if is_new {
            self.start_lookup(address.to_owned(), name.clone());
        }
        let has_result = name.borrow().latest.is_some();
        let ended = async { changes.wait_for(|name| name.pending_since != Some(since)).await.is_ok() };
        if has_result {
            self.env.timeout((since + PROMPT).since(now), ended).await;
        } else {
            ended.await;
        }
        name.borrow().clone()
    }

    fn start_lookup(&self, address: String, name: watch::Sender<Name>) {
        let (env, began, lookup) = (self.env.clone(), self.env.now(), (self.look_up)(&address));
        self.env.spawn("name lookup", async move {
            let (result, took) = (lookup.await, env.now().since(began));
            name.send_modify(|name| {
                match &result {
                    Ok(sockets) => name.last_known = Some(sockets.clone()),
                    Err(error) if !matches!(name.latest, Some(Err(_))) => {
                        tracing::warn!(address, error, "a name lookup has failed")
                    }
                    Err(_) => {}
                }
                if took > SLOW && !name.was_slow {
                    tracing::warn!(address, ?took, "a name lookup is slow: check the name servers");
                }
                (name.pending_since, name.latest, name.was_slow) = (None, Some(result), took > SLOW);
            });
        });
    }
}
