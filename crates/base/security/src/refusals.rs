//! Logs refused connections without flooding the log.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use env::sync::Mutex;
use env::{Counter, Env, Mono};

/// A peer that retries is logged again after this time.
const QUIET: Duration = Duration::from_secs(60);
/// The most lines per [`QUIET`]. The metric counts all refusals.
const LINES_MAX: usize = 1_000;

pub(crate) struct Refusals {
    env: Env,
    count: Counter,
    logged: Mutex<BTreeMap<(&'static str, Option<IpAddr>, String), Mono>>,
}

impl Refusals {
    pub fn new(env: &Env) -> Refusals {
        let help = "Connections that were refused because of TLS, a certificate or a join token";
        Refusals {
            env: env.clone(),
            count: env.metrics().counter("connections_refused", help),
            logged: Mutex::default(),
        }
    }

    pub fn record(&self, port: &'static str, address: Option<IpAddr>, reason: &str) {
        self.count.inc();
        if self.is_new(port, address, reason) {
            let address = address.map(tracing::field::display);
            tracing::warn!(target: "audit", event = "peer_refused", port, address, reason, "refused a connection");
        }
    }

    /// True unless the same was logged recently.
    pub fn is_new(&self, port: &'static str, address: Option<IpAddr>, reason: &str) -> bool {
        let (now, key) = (self.env.now(), (port, address, reason.to_owned()));
        let mut logged = self.logged.lock();
        logged.retain(|_, at| now.since(*at) < QUIET);
        let is_new = logged.len() < LINES_MAX && !logged.contains_key(&key);
        if is_new {
            logged.insert(key, now);
        }
        is_new
    }
}
