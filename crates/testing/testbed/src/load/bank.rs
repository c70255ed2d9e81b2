//! The bank workload over several rounds, whose transfers are all checked again at the end.

use std::path::PathBuf;

use workloads::bank;

use super::workload::{Load, init, servers};
use crate::cluster::{Cluster, Node};
use crate::error::Result;
use crate::system::wait;

pub struct Bank {
    log: PathBuf,
}

impl Bank {
    /// Creates the tables, with the accounts spread over so many ranges.
    pub fn create(cluster: &Cluster, accounts: u32, ranges: u32) -> Result<Bank> {
        init(bank::init(&servers(cluster, &[1])?, accounts))?;
        let keys: Vec<String> = (1..ranges).map(|range| format!("({})", range * accounts / ranges)).collect();
        if !keys.is_empty() {
            cluster.session(1)?.execute(&format!("ALTER TABLE bank_accounts SPLIT AT VALUES {}", keys.join(", ")))?;
        }
        let log = cluster.dir().join("transfers");
        std::fs::write(&log, "")?;
        Ok(Bank { log })
    }

    /// `rate` is the limit of transfers per second.
    pub fn start(&self, cluster: &Cluster, gateways: &[Node], clients: u32, rate: Option<u32>) -> Result<Load> {
        let servers = servers(cluster, gateways)?;
        let options = bank::Options { clients, rate, log: Some(self.log.clone()), seed: rand::random() };
        Load::start(async move |control| bank::run(&servers, &options, control).await)
    }

    /// Checks the transfers of all rounds. Returns what was checked.
    pub fn audit(&self, cluster: &Cluster) -> Result<String> {
        wait::block_on(&wait::runtime()?, bank::check(&servers(cluster, &[1])?, Some(&self.log)))
    }
}
