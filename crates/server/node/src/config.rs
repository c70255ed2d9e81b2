//! The configuration of a node. The binary builds it from flags, environment variables and a file.

use std::time::Duration;

use catalog_store::LikePostgres;
use external::ExternalDir;
use gateway::Directories;
use keyspace::Locality;
use placement::version::VERSIONS;
use rpc::cluster::{NodeInfo, Versions};
use storage::StoreKeys;

use crate::memory::MemoryPlan;

#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Where others reach this node.
    pub addresses: Addresses,
    /// The node's locality. The replicas of a range are spread over different localities.
    pub locality: Locality,
    pub formation: Formation,
    /// How long a process without a cluster looks for one before it exits.
    pub join_timeout: Duration,
    /// The size of the data cache: half for spans of rows, a quarter for columns, the rest for single rows and blocks of files.
    pub cache_bytes: usize,
    /// The memory budget of all statements and write buffers together.
    pub sql_memory_bytes: usize,
    /// The limit of [`env::PinnedMemory`].
    pub pinned_memory_bytes: usize,
    /// Shown to clients behind `server_version`.
    pub version: String,
    /// The version and the commit, for operators.
    pub build: String,
    /// True if the node samples the processor and memory of its process, which a simulation must not.
    pub measures_process: bool,
    /// The cluster versions that this build supports. Tests use it to simulate other builds.
    pub versions: Versions,
    /// Where `file:` URLs of backups and imports point. Without it they are refused.
    pub external_dir: Option<ExternalDir>,
    pub directories: Directories,
    /// False if the node leaves all jobs to other nodes.
    pub runs_jobs: bool,
    /// With them the data directory is encrypted.
    pub store_keys: Option<StoreKeys>,
    /// With it, a cluster that this node creates has PostgreSQL's defaults. The caller must then complete its setup
    /// ([`Node::advance_setup`](crate::Node::advance_setup)).
    pub like_postgres: Option<LikePostgres>,
}

/// The addresses at which others reach a node, as `host:port`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addresses {
    pub rpc: String,
    pub sql: String,
    pub http: String,
}

/// What a process does with an empty directory. A directory that belongs to a cluster ignores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Formation {
    /// Creates a cluster of one node.
    Alone,
    /// Joins through one of these addresses.
    Join(Vec<String>),
    /// Forms one cluster with these nodes, which include this one and are all started with the same list.
    Together(Vec<String>),
}

impl Formation {
    /// Nodes that form a cluster together wait without a limit. They must all run at the same moment, which supervisors that
    /// restart them after growing pauses may never achieve.
    pub fn default_timeout(&self) -> Duration {
        match self {
            Formation::Alone | Formation::Join(_) => Duration::from_secs(60),
            Formation::Together(_) => Duration::MAX,
        }
    }

    /// The addresses of `--join`.
    pub(crate) fn seeds(&self) -> &[String] {
        match self {
            Formation::Alone => &[],
            Formation::Join(addresses) | Formation::Together(addresses) => addresses,
        }
    }

    /// From `--join a,b,c` and `--expect n`; the error is a sentence about the flags.
    pub fn from_flags(join: Vec<String>, expect: Option<usize>) -> Result<Formation, String> {
        let mut join = join;
        join.sort();
        join.dedup();
        match expect {
            None if join.is_empty() => Ok(Formation::Alone),
            None => Ok(Formation::Join(join)),
            Some(1) if join.len() <= 1 => Ok(Formation::Alone),
            Some(expect) if expect == join.len() => Ok(Formation::Together(join)),
            Some(expect) => Err(format!(
                "--expect {expect} needs --join with the addresses of all {expect} nodes, this one included; it has {}",
                join.len()
            )),
        }
    }
}

impl Default for NodeConfig {
    fn default() -> NodeConfig {
        let memory = MemoryPlan::new(None, None);
        NodeConfig {
            addresses: Addresses::default(),
            locality: Locality::default(),
            formation: Formation::Alone,
            join_timeout: Formation::Alone.default_timeout(),
            cache_bytes: memory.cache_bytes,
            sql_memory_bytes: memory.sql_bytes,
            pinned_memory_bytes: memory.lock_bytes,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            build: env!("CARGO_PKG_VERSION").to_owned(),
            measures_process: false,
            versions: VERSIONS,
            external_dir: None,
            directories: Directories::default(),
            runs_jobs: true,
            store_keys: None,
            like_postgres: None,
        }
    }
}

impl Addresses {
    pub(crate) fn info(&self, node: keyspace::NodeId) -> NodeInfo {
        NodeInfo {
            node,
            rpc_address: self.rpc.clone(),
            sql_address: self.sql.clone(),
            http_address: self.http.clone(),
            silent_ms: 0,
            live: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags() {
        let list = |text: &str| text.split(',').filter(|part| !part.is_empty()).map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(Formation::from_flags(list(""), None), Ok(Formation::Alone));
        assert_eq!(Formation::from_flags(list("a"), Some(1)), Ok(Formation::Alone));
        assert_eq!(Formation::from_flags(list("b,a,b"), None), Ok(Formation::Join(list("a,b"))));
        assert_eq!(Formation::from_flags(list("c,a,b"), Some(3)), Ok(Formation::Together(list("a,b,c"))));
        assert!(Formation::from_flags(list("a,b"), Some(3)).is_err());
    }
}
