//! A TPC-C database with many small warehouses, for measuring how a cluster spreads its work.

use clap::value_parser;
use workloads::tpcc::{self, Options, Report, Size};

use super::server::Server;
use crate::cluster::Cluster;
use crate::error::Result;
use crate::load::{self, Load};
use crate::system::wait;

const CUSTOMERS: i32 = 30;
const ITEMS: i32 = 1000;

#[derive(clap::Args)]
#[group(skip)]
pub struct Tpcc {
    /// The warehouses of TPC-C, which has a client for each
    #[arg(long, default_value_t = 45, value_parser = value_parser!(i32).range(1..=1000))]
    warehouses: i32,
}

impl Tpcc {
    pub fn init(&self, cluster: &Cluster) -> Result<()> {
        let size = Size { warehouses: self.warehouses, customers: CUSTOMERS, items: ITEMS };
        load::init(tpcc::init(&Server::of_cairn(cluster).for_workloads()?, size, || ()))
    }

    /// The clients are spread over all nodes. They retry after conflicts, and any other error ends the run.
    pub fn start(&self, cluster: &Cluster) -> Result<Load<Report>> {
        let servers = Server::of_cairn(cluster).for_workloads()?;
        let options = Options { clients: self.warehouses, seed: rand::random() };
        Load::start(async move |control| tpcc::run(&servers, options, control).await)
    }

    /// Returns what was checked.
    pub fn check(cluster: &Cluster) -> Result<String> {
        wait::block_on(&wait::runtime()?, tpcc::check(&Server::of_cairn(cluster).for_workloads()?))
    }
}
