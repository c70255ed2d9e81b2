//! The clusters on which the scripts run.

use std::error::Error;
use std::process::Stdio;
use std::time::Duration;

use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use crate::runner;

pub struct Configuration {
    /// The group of its tests.
    pub name: &'static str,
    pub fast_paths: &'static str,
    /// Flags of `cairn start`, which runs in an empty folder.
    flags: &'static str,
    gateway: Gateway,
}

/// The node to which a script connects.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Gateway {
    Alone,
    /// The second node of two. It is no voter, so it leads nothing.
    Follower,
    /// The same, outside the primary region.
    Far,
}

/// A node in memory starts in half the time.
const SPLIT_IN_MEMORY: &str = "--in-memory --split-new-tables 4";

/// Each mode of the fast paths, one range and many, and both storage engines.
pub static SINGLE_NODES: [Configuration; 3] = [
    Configuration { name: "on", fast_paths: "on", flags: SPLIT_IN_MEMORY, gateway: Gateway::Alone },
    Configuration { name: "eager", fast_paths: "eager", flags: "--data data", gateway: Gateway::Alone },
    Configuration { name: "off", fast_paths: "off", flags: "--in-memory --cache 0", gateway: Gateway::Alone },
];

/// These reach the fast paths that save requests between nodes.
pub static CLUSTERS: [Configuration; 2] = [
    Configuration { name: "follower", fast_paths: "on", flags: SPLIT_IN_MEMORY, gateway: Gateway::Follower },
    Configuration { name: "far", fast_paths: "on", flags: "--in-memory", gateway: Gateway::Far },
];

pub static DEFAULTS: Configuration =
    Configuration { name: "defaults", fast_paths: "on", flags: "--data data", gateway: Gateway::Alone };

/// For the scripts that have foreign keys.
pub static TENANTS: Configuration =
    Configuration { name: "tenants", fast_paths: "on", flags: "--in-memory", gateway: Gateway::Alone };

/// How often a far node is asked whether it is ready, a tenth of a second apart.
const PROBES_MAX: usize = 1200;

/// Running nodes, which end when this is dropped.
pub struct Cluster {
    /// The gateway is the last one.
    nodes: Vec<Node>,
}

struct Node {
    url: String,
    process: Child,
    _folder: TempDir,
}

impl Configuration {
    /// The label by which records name it, as in `skipif cluster`.
    pub fn topology(&self) -> &'static str {
        if self.gateway == Gateway::Alone { "single-node" } else { "cluster" }
    }

    pub async fn start(&self) -> Result<Cluster, Box<dyn Error>> {
        let is_far = self.gateway == Gateway::Far;
        let first = self.start_node(if is_far { &["--locality", "region=near"] } else { &[] }).await?;
        if self.gateway == Gateway::Alone {
            return Ok(Cluster { nodes: vec![first] });
        }
        let admin = runner::connect(&first.url).await?;
        let address: String = admin.query_one("SELECT rpc_address FROM cairn.nodes", &[]).await?.get(0);
        let mut flags = vec!["--join", &address];
        if is_far {
            admin.batch_execute("ALTER SYSTEM SET cairn.primary_region = 'near'").await?;
            flags.extend(["--locality", "region=far"]);
        }
        let second = self.start_node(&flags).await?;
        if is_far {
            until_it_speculates(&second.url).await?;
        }
        Ok(Cluster { nodes: vec![first, second] })
    }

    async fn start_node(&self, flags: &[&str]) -> Result<Node, Box<dyn Error>> {
        let folder = tempfile::tempdir()?;
        let binary = std::env::var_os("CAIRN_UNDER_TEST").unwrap_or_else(|| env!("CARGO_BIN_EXE_cairn").into());
        let mut process = Command::new(binary)
            .args(["start", "--sql-addr", "127.0.0.1:0", "--rpc-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"])
            .args(self.flags.split(' '))
            .args(flags)
            .env("CAIRN_LOG", std::env::var_os("CAIRN_LOG").unwrap_or_else(|| "error".into()))
            .current_dir(&folder)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let mut line = String::new();
        BufReader::new(process.stdout.as_mut().expect("it is piped")).read_line(&mut line).await?;
        let url = line.trim().strip_prefix("ready: ").ok_or("the node did not start")?.to_owned();
        Ok(Node { url, process, _folder: folder })
    }
}

impl Cluster {
    pub fn url(&self) -> &str {
        &self.nodes.last().expect("a cluster has a node").url
    }

    pub async fn stop(self) -> std::io::Result<()> {
        for mut node in self.nodes.into_iter().rev() {
            node.process.kill().await?;
        }
        Ok(())
    }
}

/// Waits until the node has its replicas, and knows that it is far.
async fn until_it_speculates(url: &str) -> Result<(), Box<dyn Error>> {
    let client = runner::connect(url).await?;
    client.batch_execute("CREATE TABLE probe (id int PRIMARY KEY)").await?;
    for _ in 0..PROBES_MAX {
        client.batch_execute("SELECT count(*) FROM probe").await?;
        let uses = client.query_one("SELECT uses FROM cairn.fast_paths WHERE name = 'validated commit'", &[]).await?;
        if uses.get::<_, i64>(0) > 0 {
            return Ok(client.batch_execute("DROP TABLE probe").await?);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Err("the far node runs no transaction on its own replicas".into())
}
