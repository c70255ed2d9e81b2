//! Asks a running cluster about its state, and runs the operator's commands on it.

use std::process::Command;
use std::time::Duration;

use super::session::parse;
use super::{Cluster, Node, Port, Session};
use crate::error::{Error, Result};
use crate::system::daemon::State;
use crate::system::{job, wait};

/// The time in which a healthy node responds.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

const RECOVERY_TIMEOUT_SECONDS: u64 = 60;

impl Cluster {
    pub fn session(&self, node: Node) -> Result<Session> {
        Session::connect(&self.shape.url(node))
    }

    /// Runs statements at the first node where they succeed promptly. `None` if there is no such node.
    pub fn try_anywhere(&self, sql: &str) -> Option<Vec<Vec<String>>> {
        let mut running = self.shape.nodes().filter(|node| self.process(*node).state() == State::Running);
        running.find_map(|node| Session::with_timeout(&self.shape.url(node), PROBE_TIMEOUT).ok()?.rows(sql).ok())
    }

    /// The binary under test with arguments, none of which contains a space.
    pub fn cairn(&self, arguments: &str) -> Command {
        let mut command = Command::new(&self.shape.binary);
        command.args(arguments.split(' ')).env_clear();
        command
    }

    /// Waits until every range has its voters.
    pub fn until_replicated(&self) -> Result<()> {
        let query = format!("SELECT 1 FROM cairn.ranges WHERE cardinality(voters) < {}", self.shape.voters());
        wait::until("every range to have its replicas", RECOVERY_TIMEOUT_SECONDS, || {
            Ok(self.try_anywhere(&query).is_some_and(|short| short.is_empty()))
        })
    }

    /// Waits until a node has a quorum and has caught up, so that another one may be stopped.
    pub fn until_healthy(&self, node: Node) -> Result<()> {
        wait::until(format_args!("/health/ready of node {node}"), RECOVERY_TIMEOUT_SECONDS, || {
            Ok(self.http_get(node, "/health/ready").is_ok())
        })
    }

    /// The body of a successful response.
    fn http_get(&self, node: Node, path: &str) -> Result<String> {
        wait::block_on(&wait::runtime()?, async {
            let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).timeout(PROBE_TIMEOUT).build()?;
            let url = format!("http://{}{path}", self.shape.address(node, Port::Http));
            client.get(url).send().await?.error_for_status()?.text().await
        })
    }

    /// The sum of a counter over all nodes.
    pub fn counter(&self, name: &str) -> Result<f64> {
        self.metric(&format!("{name}_total"))
    }

    /// The sum of a series without labels over all nodes.
    pub fn metric(&self, name: &str) -> Result<f64> {
        let prefix = format!("cairn_{name} ");
        let at = |node| match self.http_get(node, "/metrics")?.lines().find_map(|line| line.strip_prefix(&prefix)) {
            Some(value) => parse::<f64>(value),
            None => Err(Error::Failed(format!("node {node} has no metric {prefix}"))),
        };
        self.shape.nodes().map(at).sum()
    }

    /// The id of a node's latest incarnation.
    pub fn id_of(&self, node: Node) -> Result<u64> {
        let address = self.shape.address(node, Port::Sql);
        self.session(1)?.value(&format!("SELECT max(node_id) FROM cairn.nodes WHERE sql_address = '{address}'"))
    }

    /// Returns when the node has no replica left.
    pub fn decommission(&self, id: u64) -> Result<()> {
        job::run(&mut self.cairn(&format!("node decommission {id} {}", self.shape.url(1)))).map(drop)
    }

    /// Makes the node with `id` lead the ranges that match a condition. Placement leaves them there for ten minutes,
    /// unless the leader of range 1 changes.
    pub fn pin_leaders(&self, condition: &str, id: u64) -> Result<()> {
        for range in self.session(1)?.column::<u64>(&format!("SELECT range_id FROM cairn.ranges WHERE {condition}"))? {
            wait::until(format_args!("node {id} to lead range {range}"), RECOVERY_TIMEOUT_SECONDS, || {
                Ok(self.try_anywhere(&format!("CALL cairn.move_leader({range}, {id})")).is_some())
            })?;
        }
        Ok(())
    }

    /// True if every range has three replicas that can be read and hold the same data.
    pub fn replicas_agree(&self) -> Result<bool> {
        let check = job::Job::start(&mut self.cairn(&format!("range check {}", self.shape.url(1))))?;
        let (has_succeeded, report) = check.outcome()?;
        let agrees = |line: &str| line.split_once(" is the same on ").is_some_and(|(_, on)| on.split(' ').count() == 3);
        Ok(has_succeeded && !report.is_empty() && report.lines().all(agrees))
    }
}
