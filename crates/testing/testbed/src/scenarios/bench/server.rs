//! One side of a comparison, and the load generators that run against it.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use rustix::process::RawPid;
use tokio_postgres::Config;
use workloads::Servers;

use crate::cluster::{Cluster, Port, Postgres, Session};
use crate::error::{Context, Error, Result, ensure};
use crate::load::{Pgbench, Summary, client};
use crate::report::{CAIRN, POSTGRES};
use crate::system::job::Job;

pub const DATABASE: &str = "bench";

/// The ordinary role that owns the database.
const OWNER: &str = "app";

const SUPERUSER: &str = "root";

/// The number of clients, unless a benchmark chooses another.
pub const CLIENTS: usize = 8;

const STATEMENT_TIMEOUT_SECONDS: u32 = 600;

/// Only a guard against a server that hangs.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

pub type Rows = Vec<Vec<String>>;

/// Creates the database of the benchmarks and its owner, in a superuser's session at `url`.
pub fn create_database(url: &str) -> Result<()> {
    let session = Session::connect(url)?;
    session.execute(&format!("CREATE ROLE {OWNER} LOGIN"))?;
    session.execute(&format!("CREATE DATABASE {DATABASE} OWNER {OWNER}"))
}

#[derive(Clone)]
pub struct Server {
    pub name: &'static str,
    /// The role of all clients.
    role: &'static str,
    /// The processes whose processor time counts.
    pub pids: Vec<RawPid>,
    /// One address for each node. All of PostgreSQL's are the primary's, so that both sides have as many load generators.
    addresses: Vec<SocketAddr>,
}

impl Server {
    pub fn of_cairn(cluster: &Cluster) -> Server {
        let addresses = cluster.shape.nodes().map(|node| cluster.shape.address(node, Port::Sql)).collect();
        Server { name: CAIRN, role: OWNER, pids: cluster.pids(), addresses }
    }

    pub fn of_postgres(postgres: &Postgres) -> Server {
        let pids = postgres.pids();
        Server { name: POSTGRES, role: OWNER, addresses: vec![postgres.address; pids.len()], pids }
    }

    /// The same server, for work that an ordinary role may not do.
    pub fn with_superuser(&self) -> Server {
        Server { role: SUPERUSER, ..self.clone() }
    }

    pub fn is_cairn(&self) -> bool {
        self.name == CAIRN
    }

    /// The URL of the first node.
    pub fn url(&self) -> String {
        self.url_of(DATABASE)
    }

    pub fn url_of(&self, database: &str) -> String {
        self.url_at(self.addresses[0], database)
    }

    fn url_at(&self, address: SocketAddr, database: &str) -> String {
        format!("postgresql://{}@{address}/{database}", self.role)
    }

    pub fn for_workloads(&self) -> Result<Servers> {
        let config = |address: &SocketAddr| Ok(self.url_at(*address, DATABASE).parse::<Config>()?);
        Ok(Servers::new(self.addresses.iter().map(config).collect::<Result<Vec<Config>>>()?))
    }

    pub fn session(&self) -> Result<Session> {
        Session::with_timeout(&self.url(), RESPONSE_TIMEOUT)
    }

    /// Runs a statement in a new session.
    pub fn run(&self, statement: &str) -> Result<Rows> {
        self.run_within(statement, STATEMENT_TIMEOUT_SECONDS)
    }

    pub fn run_within(&self, statement: &str, seconds: u32) -> Result<Rows> {
        let session = self.session()?;
        session.execute(&format!("set statement_timeout = '{seconds}s'"))?;
        session.rows(statement)
    }

    /// Returns the transactions per second. Without a `script`, the `flags` choose a built-in one.
    pub fn pgbench(&self, seconds: u32, clients: usize, flags: &str, script: Option<&str>) -> Result<f64> {
        Ok(self.pgbench_summaries(seconds, clients, flags, script)?.iter().map(|summary| summary.tps).sum())
    }

    /// Runs one pgbench for each node. Fails if a transaction does.
    pub fn pgbench_summaries(
        &self,
        seconds: u32,
        clients: usize,
        flags: &str,
        script: Option<&str>,
    ) -> Result<Vec<Summary>> {
        let all = self.shares(clients).map(|(address, share)| {
            let threads = if self.addresses.len() == 1 { share.min(2) } else { 1 };
            let pgbench =
                Pgbench::new(&self.url_at(address, DATABASE), &format!("-c {share} -j {threads} -T {seconds} {flags}"));
            match script {
                Some(script) => pgbench.script(script),
                None => pgbench,
            }
        });
        let summaries = Pgbench::run_all(all)?;
        summaries.iter().try_for_each(|summary| ensure(summary.is_clean(), summary))?;
        Ok(summaries)
    }

    /// Creates sysbench's tables, with so many rows each.
    pub fn prepare_sysbench(&self, rows: u64) -> Result<()> {
        let job = Job::start(sysbench(self.addresses[0], self.role, rows).args(["oltp_read_write", "prepare"]));
        job.or_unsupported("sysbench is missing (apt-get install sysbench)")?.finish().map(drop)
    }

    /// Returns the transactions per second.
    pub fn sysbench(&self, seconds: u32, rows: u64, test: &str) -> Result<f64> {
        let start = |(address, share)| {
            let arguments = format!("--threads={share} --time={seconds} oltp_{test} run");
            Job::start(sysbench(address, self.role, rows).args(arguments.split(' ')))
        };
        let jobs: Vec<Job> = self.shares(CLIENTS).map(start).collect::<Result<_>>()?;
        let rate = |job: Job| {
            let output = job.finish()?;
            sysbench_rate(&output).ok_or_else(|| Error::Failed(format!("sysbench failed: {output}")))
        };
        jobs.into_iter().map(rate).sum()
    }

    /// Spreads the clients over the nodes. Returns each address that has clients, with their number.
    fn shares(&self, clients: usize) -> impl Iterator<Item = (SocketAddr, usize)> {
        let share =
            move |(node, address): (usize, &SocketAddr)| (*address, (clients - node).div_ceil(self.addresses.len()));
        self.addresses.iter().take(clients).enumerate().map(share)
    }
}

fn sysbench(address: SocketAddr, role: &str, rows: u64) -> Command {
    let mut command = client("sysbench");
    command.args(["--db-driver=pgsql", &format!("--pgsql-user={role}"), &format!("--pgsql-db={DATABASE}")]);
    command.args([format!("--pgsql-host={}", address.ip()), format!("--pgsql-port={}", address.port())]);
    command.args(["--tables=4", &format!("--table-size={rows}")]);
    command
}

/// Reads a line such as `transactions: 4862 (971.53 per sec.)`.
fn sysbench_rate(output: &str) -> Option<f64> {
    let line = output.lines().find_map(|line| line.trim_start().strip_prefix("transactions:"))?;
    line.split_once('(')?.1.split(' ').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clients_are_spread_evenly_and_no_load_generator_is_left_without_one() {
        let server =
            Server { name: CAIRN, role: OWNER, pids: Vec::new(), addresses: vec![([127, 0, 0, 1], 1).into(); 3] };
        let shares = |clients| server.shares(clients).map(|(_, share)| share).collect::<Vec<_>>();
        assert_eq!([shares(1), shares(8), shares(64)], [vec![1], vec![3, 3, 2], vec![22, 21, 21]]);
    }
}
