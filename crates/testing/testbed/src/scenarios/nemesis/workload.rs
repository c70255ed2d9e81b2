//! The workloads of a nemesis run, and where their tables can be split.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use clap::ValueEnum;
use workloads::recorded::{self, Name};
use workloads::{bank, shop};

use crate::cluster::Cluster;
use crate::error::Result;
use crate::load::{self, Load};
use crate::scenarios::bed::Bed;

const ACCOUNTS: u32 = 100;
const SHOP: shop::Size = shop::Size { items: 20, stock: 5000, customers: 1000 };

#[derive(Clone, Copy)]
pub enum Workload {
    Bank,
    Shop,
    Recorded(Name),
}

impl FromStr for Workload {
    type Err = String;

    fn from_str(name: &str) -> std::result::Result<Workload, String> {
        match name {
            "bank" => Ok(Workload::Bank),
            "shop" => Ok(Workload::Shop),
            _ => Name::from_str(name, false).map(Workload::Recorded),
        }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Workload::Bank => f.pad("bank"),
            Workload::Shop => f.pad("shop"),
            Workload::Recorded(name) => name.fmt(f),
        }
    }
}

impl Workload {
    pub fn init(self, cluster: &Cluster) -> Result<()> {
        let servers = load::servers(cluster, &cluster.nodes())?;
        match self {
            Workload::Bank => load::init(bank::init(&servers, ACCOUNTS)),
            Workload::Shop => load::init(shop::init(&servers, SHOP)),
            Workload::Recorded(name) => load::init(recorded::init(&servers, name)),
        }
    }

    pub fn start(self, cluster: &Cluster, clients: u32, pause_ms: u32, seed: u64, history: PathBuf) -> Result<Load> {
        let servers = load::servers(cluster, &cluster.nodes())?;
        Load::start(async move |control| match self {
            Workload::Bank => {
                let rate = (clients * 1000).checked_div(pause_ms).map(|rate| rate + 1);
                bank::run(&servers, &bank::Options { clients, rate, log: None, seed }, control).await
            }
            Workload::Shop => shop::run(&servers, shop::Options { clients, seed }, control).await,
            Workload::Recorded(name) => {
                let options = recorded::Options { clients, seed, pause_ms: pause_ms.into(), history: Some(history) };
                recorded::run(&servers, name, &options, control).await
            }
        })
    }

    /// A table, and an earlier one whose key begins with the same type.
    pub fn tables_to_colocate(self) -> (String, String) {
        match self {
            Workload::Bank => ("bank_ledger".to_owned(), "bank_accounts".to_owned()),
            Workload::Shop => ("shop_orders".to_owned(), "shop_customers".to_owned()),
            Workload::Recorded(name) => (name.schema().tables().remove(1), name.schema().tables().remove(0)),
        }
    }

    /// A statement that splits a table among the rows in use.
    pub fn split(self, bed: &Bed) -> Option<String> {
        let below = |table, bound: u32| format!("ALTER TABLE {table} SPLIT AT VALUES ({})", bed.random(0..bound));
        match self {
            Workload::Bank => Some(below("bank_accounts", ACCOUNTS)),
            Workload::Shop => Some(below("shop_customers", SHOP.customers)),
            Workload::Recorded(name) => bed.pick(&mut name.schema().splits()),
        }
    }
}
