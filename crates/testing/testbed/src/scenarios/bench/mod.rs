//! Benchmarks that run the same work on Cairn and on PostgreSQL, in alternation.

mod backup;
mod bulk;
pub mod capacity;
mod comparison;
mod cost;
pub mod groups;
mod growth;
pub mod join;
mod large;
mod options;
mod server;
mod spread;
mod tpcc;
mod tpch;
mod transactions;

use self::comparison::Comparison;
use self::options::Options;
pub use self::server::{Server, create_database};
use super::bed::Bed;
use crate::cluster::Shape;
use crate::error::Result;
use crate::report::Role;

/// Run the same workloads on Cairn and on PostgreSQL, in alternation. A ratio above 1 means that Cairn is faster
///
/// With three nodes the clients are spread over all of them, and PostgreSQL is a primary with two standbys (ANY 1
/// synchronous). Cairn runs at its default level, SERIALIZABLE, and PostgreSQL at READ COMMITTED. Both have 1 GiB of
/// cache and sync their logs. The clients are an ordinary role that owns its tables. Below each rate stands what a
/// transaction costs Cairn. The exit code is 1 if a workload failed.
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    #[arg(value_enum, value_name = "GROUP", default_values = ["pgbench", "scan", "bulk", "sysbench", "orm", "queue", "spread"])]
    groups: Vec<Group>,
    #[command(flatten)]
    options: Options,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Group {
    Pgbench,
    Scan,
    Bulk,
    Sysbench,
    Orm,
    Queue,
    QueueEndurance,
    Tpcc,
    Tpch,
    Backup,
    GrowthTransactions,
    GrowthQueries,
    BulkScattered,
    Spill,
    LargeCopy,
    Distribution,
    /// Tables in ranges of their own, meant for --nodes 3. It runs last, because its splits stay
    Spread,
}

impl Group {
    fn run(self, comparison: &Comparison) -> Result<()> {
        match self {
            Group::Pgbench => transactions::pgbench(comparison),
            Group::Scan => bulk::scan(comparison),
            Group::Bulk => bulk::writes(comparison),
            Group::Sysbench => transactions::sysbench(comparison),
            Group::Orm => transactions::orm(comparison),
            Group::Queue => transactions::queue(comparison),
            Group::QueueEndurance => transactions::queue_endurance(comparison),
            Group::Tpcc => transactions::tpcc(comparison),
            Group::Tpch => tpch::run(comparison),
            Group::Backup => backup::run(comparison),
            Group::GrowthTransactions => growth::transactions(comparison),
            Group::GrowthQueries => growth::queries(comparison),
            Group::BulkScattered => bulk::scattered(comparison),
            Group::Spill => large::spill(comparison),
            Group::LargeCopy => large::copy(comparison),
            Group::Distribution => large::distribution(comparison),
            Group::Spread => spread::run(comparison),
        }
    }
}

pub fn run(bed: &Bed, Arguments { groups, options }: &Arguments) -> Result<()> {
    let shape = bed.shape(options.nodes);
    let base_port = options.port.unwrap_or(shape.base_port);
    let postgres = bed.start_postgres(&options.postgres, base_port, options.nodes)?;
    let cluster =
        bed.start(Shape { flags: vec![format!("--cache={}", options.cache)], base_port, port_step: 10, ..shape })?;
    create_database(&postgres.url())?;
    create_database(&cluster.shape.url(1))?;
    bed.record_role(Role::Ordinary);
    let comparison =
        Comparison::new(bed, options, &cluster, Server::of_postgres(&postgres), Server::of_cairn(&cluster));
    let mut groups = groups.clone();
    groups.sort_by_key(|group| *group == Group::Spread);
    comparison.print_heading();
    for (position, group) in groups.iter().enumerate() {
        if !groups[..position].contains(group) {
            group.run(&comparison)?;
        }
    }
    comparison.print_summary();
    Ok(())
}
