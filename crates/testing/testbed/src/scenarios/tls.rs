//! The procedures of docs/operations/security.md under pgbench: moving a cluster to TLS, and replacing its CA.

use std::cell::Cell;
use std::path::{Path, PathBuf};

use super::bed::Bed;
use crate::cluster::{Cluster, Node};
use crate::error::{Result, ensure};
use crate::load::Pgbench;
use crate::system::job::{self, Job};
use crate::system::wait;

/// A node reloads its files within two seconds of a change.
const RELOAD_SECONDS: f64 = 3.0;

/// libpq's variables of a client.
type Login = Vec<(&'static str, PathBuf)>;

struct Site<'a> {
    bed: &'a Bed,
    cluster: Cluster,
    /// The transactions of all steps so far.
    done: Cell<u64>,
    failed: Cell<u64>,
}

pub fn run(bed: &Bed) -> Result<()> {
    let site = Site { bed, cluster: bed.start_nodes(3)?, done: Cell::new(0), failed: Cell::new(0) };
    Pgbench::initialize(&site.cluster.shape.url(1), 1)?;
    let login = site.move_to_tls()?;
    let login = site.replace_ca(&login)?;
    let sums = "SELECT 'sums agree' WHERE (SELECT sum(abalance) FROM pgbench_accounts) = (SELECT sum(delta) FROM pgbench_history)";
    let (_, output) = site.query(1, &login, sums)?;
    bed.claim(output.contains("sums agree"), "pgbench's accounts agree with its history");
    bed.figure("transactions", site.done.get() as f64, "");
    bed.figure("failed transactions", site.failed.get() as f64, "");
    Ok(())
}

impl Site<'_> {
    /// Returns how clients log in afterwards.
    fn move_to_tls(&self) -> Result<Login> {
        self.cert("init --host 127.0.0.1", None)?;
        for node in [2, 3] {
            self.cert("node --host 127.0.0.1", Some(&self.certs(node)))?;
        }
        let (plain, login) = (vec![("PGSSLMODE", "disable".into())], self.issue_login("first")?);
        self.restart_each("with certificates and --insecure", &["--insecure"], &plain)?;
        self.restart_each("without --insecure", &[], &login)?;
        self.expect_refusal("a client without TLS", &plain)?;
        Ok(login)
    }

    /// Returns how clients log in afterwards.
    fn replace_ca(&self, old_login: &Login) -> Result<Login> {
        let (nodes, bundle) = (self.cluster.nodes(), self.certs(1).join("ca.crt"));
        let old_ca = std::fs::read_to_string(&bundle)?;
        self.under_load("added a new CA on all nodes", &nodes, old_login, || {
            self.cert("ca", None)?;
            self.distribute_ca(&std::fs::read_to_string(&bundle)?)
        })?;

        let both_cas = self.bed.dir().join("both.crt");
        std::fs::copy(&bundle, &both_cas)?;
        let trusting_both = with_ca(old_login, &both_cas);
        self.under_load("renewed all node certificates", &nodes, &trusting_both, || {
            self.cert("node", None)?;
            [2, 3].into_iter().try_for_each(|node| self.cert("node", Some(&self.certs(node))))?;
            wait::seconds(RELOAD_SECONDS)
        })?;

        let new_ca = std::fs::read_to_string(&bundle)?.replace(&old_ca, "");
        ensure(new_ca.matches("BEGIN CERTIFICATE").count() == 1, "ca.crt does not hold the new CA and the old one")?;
        std::fs::write(self.bed.dir().join("new.crt"), &new_ca)?;
        let login = with_ca(&self.issue_login("second")?, &self.bed.dir().join("new.crt"));
        self.under_load("removed the old CA from all nodes", &nodes, &login, || self.distribute_ca(&new_ca))?;
        self.expect_refusal("a client certificate of the old CA", &trusting_both)?;
        // Only new connections between the nodes prove that they accept each other's new certificates.
        self.restart_each("under the new CA", &[], &login)?;
        Ok(login)
    }

    fn certs(&self, node: Node) -> PathBuf {
        self.cluster.path("certs", node)
    }

    /// Runs `cairn cert` at node 1, which has the CA's key.
    fn cert(&self, arguments: &str, out: Option<&Path>) -> Result<()> {
        let mut command = self.cluster.cairn(&format!("cert {arguments}"));
        command.arg("--certs-dir").arg(self.certs(1));
        if let Some(out) = out {
            command.arg("--out").arg(out);
        }
        job::run(&mut command).map(drop)
    }

    fn issue_login(&self, name: &str) -> Result<Login> {
        let dir = self.bed.dir().join(name);
        self.cert("client root", Some(&dir))?;
        let files = [("PGSSLROOTCERT", "ca.crt"), ("PGSSLCERT", "client.root.crt"), ("PGSSLKEY", "client.root.key")];
        Ok([("PGSSLMODE", "verify-full".into())]
            .into_iter()
            .chain(files.map(|(name, file)| (name, dir.join(file))))
            .collect())
    }

    fn distribute_ca(&self, certificates: &str) -> Result<()> {
        self.cluster
            .shape
            .nodes()
            .try_for_each(|node| std::fs::write(self.certs(node).join("ca.crt"), certificates))?;
        wait::seconds(RELOAD_SECONDS)
    }

    fn restart_each(&self, how: &str, flags: &[&str], login: &Login) -> Result<()> {
        let cluster = &self.cluster;
        cluster.shape.nodes().try_for_each(|node| {
            self.under_load(&format!("restarted node {node} {how}"), &cluster.shape.others(node), login, || {
                cluster.stop(&[node])?;
                cluster.launch(node, |command| {
                    command.arg("--certs-dir").arg(self.certs(node)).args(flags);
                })?;
                cluster.until_started(node)?;
                cluster.until_healthy(node)
            })
        })
    }

    /// Each gateway has two clients that write over lasting connections, and one that connects for each read.
    fn under_load(
        &self,
        what: &str,
        gateways: &[Node],
        login: &Login,
        step: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let clients = |node: &Node| {
            let url = self.cluster.shape.url(*node);
            ["-b tpcb-like -c 2 -R 30", "-b select-only -C -R 10"]
                .map(|flags| Pgbench::new(&url, flags).variables(login.clone()))
        };
        let running = Pgbench::start_all(gateways.iter().flat_map(clients))?;
        step()?;
        let summaries = running.into_iter().map(|pgbench| pgbench.stop()).collect::<Result<Vec<_>>>()?;
        summaries.iter().filter(|summary| !summary.is_clean()).for_each(|summary| self.bed.fail(summary));
        let done: u64 = summaries.iter().map(|summary| summary.transactions).sum();
        let failed: u64 = summaries.iter().map(|summary| summary.failed).sum();
        self.bed.say(format_args!("{what}: {done} transactions at nodes {gateways:?}, {failed} failed"));
        self.done.update(|sum| sum + done);
        self.failed.update(|sum| sum + failed);
        Ok(())
    }

    fn query(&self, node: Node, login: &Login, sql: &str) -> Result<(bool, String)> {
        let mut shell = self.cluster.cairn(&format!("sql {} -c", self.cluster.shape.url(node)));
        Job::start(shell.arg(sql).envs(login.clone()))?.outcome()
    }

    fn expect_refusal(&self, whom: &str, login: &Login) -> Result<()> {
        for node in self.cluster.shape.nodes() {
            let (is_admitted, output) = self.query(node, login, "SELECT 'admitted'")?;
            self.bed.expect(!is_admitted, format_args!("{whom} at node {node}: {}", output.trim_end()));
        }
        Ok(())
    }
}

fn with_ca(login: &Login, file: &Path) -> Login {
    login.iter().cloned().chain([("PGSSLROOTCERT", file.to_owned())]).collect()
}
