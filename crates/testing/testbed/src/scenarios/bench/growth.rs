//! Cairn against itself with ten times the data. A ratio of 1 means the same time for a transaction, or for a row.

use std::time::Instant;

use super::comparison::Comparison;
use super::server::{CLIENTS, Server};
use super::transactions::SCRIPTS;
use crate::error::{Result, ensure};
use crate::load::Pgbench;
use crate::report::quantity;

const FACTOR: u32 = 10;

/// The column of the figures with the smaller tables.
const SMALLER: &str = "with a tenth of the data";

/// Both sizes exceed it, so that both spill.
const STATEMENT_MEMORY: &str = "16MB";

/// A name, a query of the table `$t`, and the count that it returns first for a table of so many rows.
const QUERIES: [(&str, &str, fn(u64) -> u64); 4] = [
    ("scan", "select count(*), sum(k) from $t where id % 7 = 3", |rows| (rows + 4) / 7),
    ("sort", "select count(*) from (select payload from $t order by payload offset 1) sorted", |rows| rows - 1),
    ("join", "select count(a.payload), count(b.payload) from $t a join $t b on a.k = b.k + 1", |rows| rows - 1),
    ("group", "select count(*) from (select payload, sum(k) from $t group by payload) groups", |rows| rows),
];

/// Runs pgbench at `--scale` and at ten times that. Reads warm the caches for half a second per unit of scale.
pub fn transactions(comparison: &Comparison) -> Result<()> {
    let Comparison { bed, options, cairn, .. } = comparison;
    let rates_at = |scale: u32| -> Result<_> {
        Pgbench::initialize(&cairn.url(), scale)?;
        cairn.pgbench(scale / 2 + 1, CLIENTS, "-S -M prepared", None)?;
        Ok(SCRIPTS.map(|(_, flags)| cairn.pgbench(options.seconds * options.rounds, CLIENTS, flags, None)))
    };
    let (small, large) = (rates_at(options.scale)?, rates_at(FACTOR * options.scale)?);
    for ((name, _), (small, large)) in SCRIPTS.into_iter().zip(small.into_iter().zip(large)) {
        let name = format!("growth-{name}");
        if let Some((small, large)) = comparison.unless_failed(&name, small.and_then(|small| Ok((small, large?))))? {
            comparison.row(
                &name,
                None,
                large,
                "/s",
                large / small,
                &format!("with a tenth: {}", quantity(small, "/s")),
            );
            bed.record(&name, SMALLER, small, "/s");
        }
    }
    Ok(())
}

pub fn queries(comparison: &Comparison) -> Result<()> {
    let Comparison { bed, options, cairn, .. } = comparison;
    let times_of = |table: &str, rows: u64| -> Result<Vec<f64>> {
        let columns = format!("i as id, i * 7919::bigint % {rows} as k, repeat(md5(i::text), 2) as payload");
        cairn.run(&format!("create table {table} as select {columns} from generate_series(1, {rows}) i"))?;
        cairn.run(&format!("analyze {table}"))?;
        QUERIES.iter().map(|(_, query, count)| fastest_ms(cairn, &query.replace("$t", table), count(rows))).collect()
    };
    let rows = options.rows(500_000);
    let (small, large) = (times_of("smaller", rows)?, times_of("larger", u64::from(FACTOR) * rows)?);
    for ((name, ..), (small, large)) in QUERIES.into_iter().zip(small.into_iter().zip(large)) {
        let (name, multiple) = (format!("growth-{name}"), large / small);
        let remark = format!("{multiple:.1} times the {} of a tenth", quantity(small, "ms"));
        comparison.row(&name, None, large, "ms", f64::from(FACTOR) / multiple, &remark);
        bed.record(&name, SMALLER, small, "ms");
        bed.record(&name, "times as long", multiple, "");
    }
    Ok(())
}

/// Runs a query three times, since the first runs overlap the work that the load leaves.
fn fastest_ms(server: &Server, query: &str, expected: u64) -> Result<f64> {
    (0..3).try_fold(f64::INFINITY, |fastest, _| {
        let session = server.session()?;
        session.execute(&format!("set statement_memory = '{STATEMENT_MEMORY}'"))?;
        let began = Instant::now();
        let count: u64 = session.value(query)?;
        ensure(count == expected, format_args!("{query} returns {count} instead of {expected}"))?;
        Ok(fastest.min(began.elapsed().as_secs_f64() * 1000.0))
    })
}
