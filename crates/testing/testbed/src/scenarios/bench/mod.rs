//! Benchmarks that run the same work on two sides, in alternation.
//!
//! Most are SQL files, which `file.rs` runs. Those that need other programs than psql and pgbench are functions.

mod backup;
mod comparison;
mod cost;
mod distribution;
mod file;
pub mod groups;
mod options;
mod server;
mod sides;
mod spread;
pub mod throughput;
mod tpch;
mod transactions;

use std::path::{Path, PathBuf};

use self::comparison::{Comparison, Totals};
use self::file::Case;
use self::options::Options;
use self::sides::Setup;
use super::bed::Bed;
use crate::error::{Context, Error, Result};

/// The SQL files, relative to the root of the repository.
const FOLDER: &str = "sql-tests/benchmarks";

type Function = fn(&Comparison) -> Result<()>;

const FUNCTIONS: [(&str, Function); 7] = [
    ("pgbench", transactions::pgbench),
    ("sysbench", transactions::sysbench),
    ("tpcc", transactions::tpcc),
    ("tpch", tpch::run),
    ("spread", spread::run),
    ("backup", backup::run),
    ("distribution", distribution::run),
];

/// Run the same workloads on Cairn and on PostgreSQL, in alternation. A ratio above 1 means that Cairn is faster
///
/// With three nodes the clients are spread over all of them, and PostgreSQL is a primary with two standbys (ANY 1
/// synchronous). Cairn runs at its default level, SERIALIZABLE, and PostgreSQL at READ COMMITTED. Both have 1 GiB of
/// cache and sync their logs. The clients are an ordinary role that owns its tables. Below each rate stands what a
/// transaction costs Cairn. The exit code is 1 if a workload failed.
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// pgbench, sysbench, tpcc, tpch, spread, backup, distribution, the name of a file in sql-tests/benchmarks,
    /// or a path that ends in .sql. Each gets new servers
    #[arg(value_name = "BENCHMARK", default_values = ["pgbench", "scan", "bulk", "sysbench", "orm", "queue", "spread"])]
    benchmarks: Vec<String>,
    /// Run only this case of the files. It may be repeated
    #[arg(long, value_name = "CASE")]
    only: Vec<String>,
    #[command(flatten)]
    options: Options,
}

enum Benchmark {
    Function(Function),
    Case(Case),
}

pub fn run(bed: &Bed, Arguments { benchmarks, only, options }: &Arguments) -> Result<()> {
    let totals = Totals::default();
    for benchmark in choose(benchmarks, only)? {
        let comparison = match benchmark {
            Benchmark::Function(function) => {
                let comparison = Comparison::start(bed, options, &Setup::default(), &totals)?;
                function(&comparison)?;
                comparison
            }
            Benchmark::Case(case) => {
                let mut comparison = Comparison::start(bed, options, &case.setup, &totals)?;
                let outcome = case.run(&mut comparison);
                comparison.unless_failed(&case.name, outcome)?;
                comparison
            }
        };
        comparison.sides.discard()?;
    }
    println!("{totals}");
    Ok(())
}

/// Reads all files first, so that a mistake in one is reported at once.
fn choose(names: &[String], only: &[String]) -> Result<Vec<Benchmark>> {
    let (mut chosen, mut unknown) = (Vec::new(), only.to_vec());
    for name in names {
        if let Some((_, function)) = FUNCTIONS.iter().find(|(known, _)| known == name) {
            chosen.push(Benchmark::Function(*function));
            continue;
        }
        let is_path = Path::new(name).extension().is_some_and(|extension| extension == "sql");
        let path = PathBuf::from(if is_path { name.clone() } else { format!("{FOLDER}/{name}.sql") });
        let text = std::fs::read_to_string(&path).context(path.display())?;
        let cases = file::parse(&path.file_stem().unwrap_or_default().to_string_lossy(), &text);
        for case in cases.context(path.display())? {
            unknown.retain(|name| *name != case.name);
            chosen.extend((only.is_empty() || only.contains(&case.name)).then_some(Benchmark::Case(case)));
        }
    }
    unknown.first().map_or(Ok(chosen), |name| Err(Error::Usage(format!("there is no case {name:?}"))))
}
