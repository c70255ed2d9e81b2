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
            Workload::Recorded(name) => f.pad(name.to_possible_value().unwrap_or_default().get_name()),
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
    pub fn tables_to_colocate(self) -> Option<(&'static str, &'static str)> {
        Some(match self {
            Workload::Bank => ("bank_ledger", "bank_accounts"),
            Workload::Shop => ("shop_orders", "shop_customers"),
            Workload::Recorded(Name::Append) => ("append_1", "append_0"),
            Workload::Recorded(Name::Causal) => ("comments_1", "comments_0"),
            Workload::Recorded(Name::G2) => ("skew_1", "skew_0"),
            Workload::Recorded(_) => return None,
        })
    }

    /// A table and a key among the rows in use, for `SPLIT AT`.
    pub fn split_point(self, bed: &Bed) -> Option<(String, String)> {
        let below = |bound: u32| bed.random(0..bound);
        let in_some_group = |bound| (below(3) * 1_000_000 + below(bound)).to_string();
        Some(match self {
            Workload::Bank => ("bank_accounts".to_owned(), below(ACCOUNTS).to_string()),
            Workload::Shop => ("shop_customers".to_owned(), below(SHOP.customers).to_string()),
            Workload::Recorded(Name::Append) => (format!("append_{}", below(2)), in_some_group(1000)),
            Workload::Recorded(Name::DdlAppend) => (format!("ddl_append_{}", below(2)), in_some_group(1000)),
            Workload::Recorded(Name::Register) => ("registers".to_owned(), in_some_group(100)),
            Workload::Recorded(Name::Set) => ("set_elements".to_owned(), format!("{}, {}", below(3), below(100))),
            Workload::Recorded(Name::Causal) => (format!("comments_{}", below(2)), below(100).to_string()),
            Workload::Recorded(Name::G2) => (format!("skew_{}", below(2)), below(3000).to_string()),
            Workload::Recorded(_) => return None,
        })
    }
}
