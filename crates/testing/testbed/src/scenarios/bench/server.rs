//! One side of a comparison, and the load generators that run against it.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use rustix::process::RawPid;

use crate::cluster::{Cluster, Node, Port, Postgres, Session};
use crate::error::{Context, Error, Result, ensure};
use crate::load::{Pgbench, client, psql};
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

/// What a load generator has done.
pub struct Rate {
    pub per_second: f64,
    pub transactions: f64,
}

impl Rate {
    pub fn lasting(seconds: u32, per_second: f64) -> Rate {
        Rate { per_second, transactions: per_second * f64::from(seconds) }
    }
}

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
    /// The query of its URLs.
    parameters: String,
}

impl Server {
    pub fn of_cairn(cluster: &Cluster) -> Server {
        let addresses = cluster.shape.nodes().map(|node| cluster.shape.address(node, Port::Sql)).collect();
        Server { name: CAIRN, role: OWNER, pids: cluster.pids(), addresses, parameters: String::new() }
    }

    pub fn of_postgres(postgres: &Postgres) -> Server {
        let pids = postgres.pids();
        Server {
            name: POSTGRES,
            role: OWNER,
            addresses: vec![postgres.address; pids.len()],
            pids,
            parameters: String::new(),
        }
    }

    /// The same server, for work that an ordinary role may not do.
    pub fn with_superuser(&self) -> Server {
        Server { role: SUPERUSER, ..self.clone() }
    }

    /// The same server, with sessions that start with `name=value`.
    pub fn with_setting(&self, setting: &str) -> Server {
        let option = format!("-c {}", setting.replace('\\', "\\\\").replace(' ', "\\ "));
        let parameters = option.bytes().fold("?options=".to_owned(), |text, byte| format!("{text}%{byte:02X}"));
        Server { parameters, ..self.clone() }
    }

    pub fn named(self, name: &'static str) -> Server {
        Server { name, ..self }
    }

    /// Sends all clients to one node, if there is a `gateway`.
    pub fn through(self, gateway: Option<Node>) -> Server {
        let Some(node) = gateway else { return self };
        Server { addresses: vec![self.addresses[usize::from(node) - 1]], ..self }
    }

    pub fn is_cairn(&self) -> bool {
        self.name != POSTGRES
    }

    /// The URL of the first node.
    pub fn url(&self) -> String {
        self.url_of(DATABASE)
    }

    pub fn url_of(&self, database: &str) -> String {
        self.url_at(self.addresses[0], database)
    }

    fn url_at(&self, address: SocketAddr, database: &str) -> String {
        format!("postgresql://{}@{address}/{database}{}", self.role, self.parameters)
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

    /// Runs a script with `variables` of the form `name=value`. Returns the milliseconds of the statements for which `\timing`
    /// was on, as it is at first, and the lines of their results.
    pub fn psql(&self, script: &str, variables: &[String]) -> Result<(f64, Vec<String>)> {
        let (mut command, results) = (psql(&self.url()), tempfile::NamedTempFile::new()?);
        command.args(["-At", "-f", "-", "-v", &format!("cairn={}", self.is_cairn()), "-o"]).arg(results.path());
        command.args(variables.iter().flat_map(|variable| ["-v", variable]));
        let output = Job::with_input(&mut command, &format!("\\timing on\n{script}"))?.finish()?;
        let milliseconds = |line: &str| line.strip_prefix("Time: ")?.split(' ').next()?.parse::<f64>().ok();
        let lines = std::fs::read_to_string(results.path())?.lines().map(str::to_owned).collect();
        Ok((output.lines().filter_map(milliseconds).sum(), lines))
    }

    /// Runs one pgbench for each node, for `seconds` unless the `flags` give a length. Without a `script` they choose a
    /// built-in one. Fails if a transaction does.
    pub fn pgbench(&self, seconds: u32, clients: usize, flags: &str, script: Option<&str>) -> Result<Rate> {
        let has_length = flags.split(' ').any(|flag| flag.starts_with("-t") || flag.starts_with("-T"));
        let flags = if has_length { flags.to_owned() } else { format!("{flags} -T {seconds}") };
        let all = self.shares(clients).map(|(address, share)| {
            let threads = if self.addresses.len() == 1 { share.min(2) } else { 1 };
            let pgbench = Pgbench::new(&self.url_at(address, DATABASE), &format!("-c {share} -j {threads} {flags}"));
            match script {
                Some(script) => pgbench.script(script),
                None => pgbench,
            }
        });
        let summaries = Pgbench::run_all(all)?;
        summaries.iter().try_for_each(|summary| ensure(summary.is_clean(), summary))?;
        Ok(Rate {
            per_second: summaries.iter().map(|summary| summary.tps).sum(),
            transactions: summaries.iter().map(|summary| summary.transactions as f64).sum(),
        })
    }

    /// Creates sysbench's tables, with so many rows each.
    pub fn prepare_sysbench(&self, rows: u64) -> Result<()> {
        let job = Job::start(sysbench(self.addresses[0], self.role, rows).args(["oltp_read_write", "prepare"]));
        job.or_unsupported("sysbench is missing (apt-get install sysbench)")?.finish().map(drop)
    }

    pub fn sysbench(&self, seconds: u32, rows: u64, test: &str) -> Result<Rate> {
        let start = |(address, share)| {
            let arguments = format!("--threads={share} --time={seconds} oltp_{test} run");
            Job::start(sysbench(address, self.role, rows).args(arguments.split(' ')))
        };
        let jobs: Vec<Job> = self.shares(CLIENTS).map(start).collect::<Result<_>>()?;
        let rate = |job: Job| {
            let output = job.finish()?;
            sysbench_rate(&output).ok_or_else(|| Error::Failed(format!("sysbench failed: {output}")))
        };
        Ok(Rate::lasting(seconds, jobs.into_iter().map(rate).sum::<Result<f64>>()?))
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
        let addresses = vec![([127, 0, 0, 1], 1).into(); 3];
        let server = Server { name: CAIRN, role: OWNER, pids: Vec::new(), addresses, parameters: String::new() };
        let shares = |clients| server.shares(clients).map(|(_, share)| share).collect::<Vec<_>>();
        assert_eq!([shares(1), shares(8), shares(64)], [vec![1], vec![3, 3, 2], vec![22, 21, 21]]);
    }
}
