//! The sizes and the durations of the benchmarks.

use std::path::PathBuf;

use clap::value_parser;

use crate::cluster::Node;
use crate::error::Result;
use crate::system::wait;

#[derive(clap::Args)]
#[group(skip)]
pub struct Options {
    /// Directory of PostgreSQL's programs
    #[arg(long, env = "PG_BIN", default_value = "/usr/lib/postgresql/15/bin", value_name = "DIR")]
    pub postgres: PathBuf,
    /// Compare with this binary of Cairn, and not with PostgreSQL
    #[arg(long, value_name = "BINARY")]
    pub against: Option<PathBuf>,
    #[arg(long, default_value_t = 1, value_parser = value_parser!(Node).range(1..=9))]
    pub nodes: Node,
    /// The cache of each Cairn node
    #[arg(long, default_value = "1GiB")]
    pub cache: String,
    /// Length of one round
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u32).range(1..))]
    pub seconds: u32,
    /// Runs of each measurement on each server, in turn
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    pub rounds: u32,
    /// pgbench's scale
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..=100_000))]
    pub scale: u32,
    /// The size of tpcc, which has a client for each
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    pub warehouses: u32,
    /// pgbench's scale for backup; 70 is 1 GiB
    #[arg(long, default_value_t = 70, value_parser = value_parser!(u32).range(1..))]
    pub backup_scale: u32,
    #[arg(long, default_value_t = 1.0)]
    pub tpch_scale: f64,
    /// Seconds for one TPC-H query
    #[arg(long, default_value_t = 120)]
    pub timeout: u32,
    /// This and the next 99 ports are used [default: --base-port]
    #[arg(long, value_parser = value_parser!(u16).range(1024..65_400))]
    pub port: Option<u16>,
    /// Divide the pauses, and the sizes that have no flag, by this. It is for trying the benchmarks, not for figures
    #[arg(long, default_value_t = 1, value_name = "FACTOR", value_parser = value_parser!(u64).range(1..=1000))]
    pub shrink: u64,
}

impl Options {
    /// The size of a table that has `full` rows in a real run.
    pub fn rows(&self, full: u64) -> u64 {
        (full / self.shrink).max(10)
    }

    pub fn pause(&self, seconds: f64) -> Result<()> {
        wait::seconds(seconds / self.shrink as f64)
    }
}
