//! The limit on open files. Clients must not be able to use it up: a write that finds no descriptor stops the node.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// For RocksDB, temporary files, other nodes and HTTP clients.
const RESERVED: u64 = 3_000;

/// One for the session, and one for a connection that has no session yet.
const PER_SESSION: u64 = 2;

/// However low the limit is, `max_connections` is not reduced below this.
const SESSIONS_MIN: u64 = 500;

/// Raises the soft limit for `max_connections` sessions. Returns how many fit, which is fewer if the hard limit is too low.
pub fn raise_for(max_connections: usize) -> usize {
    let needed = RESERVED + PER_SESSION * max_connections as u64;
    let Some(limit) = raise(needed.max(1 << 16)).filter(|limit| *limit < needed) else { return max_connections };
    let fitting = (limit.saturating_sub(RESERVED) / PER_SESSION).max(SESSIONS_MIN);
    let max_connections = max_connections.min(fitting as usize);
    tracing::warn!(limit, max_connections, "few files may be open: raise the limit (ulimit -n) to {needed} or more");
    max_connections
}

/// Raises the soft limit towards `wanted`, and returns what it then is. `None` means unlimited.
fn raise(wanted: u64) -> Option<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = Some(wanted.min(maximum.unwrap_or(u64::MAX)).max(current?));
    if setrlimit(Resource::Nofile, Rlimit { current: raised, maximum }).is_ok() { raised } else { current }
}
