//! The 22 queries of TPC-H, over data from `tpchgen-cli`. The results are not comparable with published TPC-H results.

use std::path::Path;
use std::process::Command;

use super::comparison::{Comparison, FIRST_RUN};
use super::server::Server;
use crate::error::{Context, Result};
use crate::load::psql;
use crate::report::{RATIO, geometric_mean};
use crate::system::job::{self, Job};

const TABLES: [&str; 8] = ["customer", "lineitem", "nation", "orders", "part", "partsupp", "region", "supplier"];

/// The statements of `tpch.sql` that begin with `prefix`.
pub(super) fn statements(prefix: &str) -> impl Iterator<Item = &'static str> {
    let paragraphs = include_str!("tpch.sql").split("\n\n");
    paragraphs.filter(move |paragraph| paragraph.starts_with(prefix))
}

pub fn run(comparison: &Comparison) -> Result<()> {
    let Comparison { bed, options, .. } = comparison;
    let data = bed.dir().join("tpch");
    generate(&options.tpch_scale.to_string(), &data)?;
    statements("create table").try_for_each(|statement| comparison.prepare(statement))?;
    if comparison.duration("tpch-load", 1, |server| load(server, &data))?.is_none() {
        return Ok(());
    }
    statements("create view").try_for_each(|statement| comparison.prepare(statement))?;

    let mut ratios = Vec::new();
    for (number, query) in (1..).zip(statements("select")) {
        ratios.push(comparison.duration(&format!("tpch-q{number}"), 2, |server| {
            let mut rows = server.run_within(query, options.timeout)?;
            rows.sort_unstable();
            Ok(rows)
        })?);
    }
    // A summary of only the queries that have succeeded would mislead.
    if let Some(ratios) = ratios.into_iter().collect::<Option<Vec<_>>>() {
        let (fastest, first): (Vec<f64>, Vec<f64>) =
            ratios.iter().map(|it| (it.of_fastest_runs, it.of_first_runs)).unzip();
        for (column, ratios) in [(RATIO, fastest), (FIRST_RUN, first)] {
            bed.record("tpch-geometric-mean", column, geometric_mean(&ratios), "");
            bed.record("tpch-worst", column, ratios.into_iter().fold(f64::INFINITY, f64::min), "");
        }
    }
    Ok(())
}

pub(super) fn generate(scale: &str, data: &Path) -> Result<()> {
    let mut generator = Command::new("tpchgen-cli");
    generator.args(["csv", "-s", scale, "--output-dir"]).arg(data);
    Job::start(&mut generator).or_unsupported("tpchgen-cli is missing (pip install tpchgen-cli)")?.finish().map(drop)
}

pub(super) fn load(server: &Server, data: &Path) -> Result<()> {
    for table in TABLES {
        let copy = format!("\\copy {table} from {table}.csv csv header");
        job::run(psql(&server.url()).args(["-c", &copy]).current_dir(data))?;
    }
    // Without these indexes PostgreSQL needs hours for Q17 and Q20, which would flatter Cairn.
    server.run("create index on lineitem (l_partkey, l_suppkey)")?;
    server.run("create index on orders (o_custkey)")?;
    server.run("vacuum analyze").map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_all_tables_and_queries() {
        assert_eq!(["create table", "create view", "select"].map(|it| statements(it).count()), [TABLES.len(), 1, 22]);
    }
}
