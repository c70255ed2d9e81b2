//! The throughput and latencies of a TPC-C run.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use super::input::Kind;
use crate::percentile;

/// Completed transactions. A latency includes the retries.
#[derive(Default)]
pub struct Samples {
    by_kind: BTreeMap<Kind, (Vec<Duration>, u64)>,
}

#[derive(Serialize)]
pub struct Report {
    seconds: f64,
    new_orders_per_minute: f64,
    transactions: Vec<Line>,
}

#[derive(Serialize)]
struct Line {
    name: &'static str,
    count: usize,
    retries: u64,
    p50_ms: f64,
    p95_ms: f64,
    p99_ms: f64,
    max_ms: f64,
}

impl Samples {
    pub fn add(&mut self, kind: Kind, latency: Duration, retries: u64) {
        let (latencies, all_retries) = self.by_kind.entry(kind).or_default();
        latencies.push(latency);
        *all_retries += retries;
    }

    pub fn report(self, elapsed: Duration) -> Report {
        let seconds = elapsed.as_secs_f64();
        let new_orders = self.by_kind.get(&Kind::NewOrder).map_or(0, |(latencies, _)| latencies.len());
        let transactions = self.by_kind.into_iter().map(|(kind, samples)| Line::new(kind, samples)).collect();
        Report { seconds, new_orders_per_minute: new_orders as f64 * 60.0 / seconds, transactions }
    }
}

impl Line {
    fn new(kind: Kind, (mut latencies, retries): (Vec<Duration>, u64)) -> Line {
        latencies.sort_unstable();
        let count = latencies.len();
        let [p50_ms, p95_ms, p99_ms, max_ms] =
            [50, 95, 99, 100].map(|percent| percentile(&latencies, percent).as_secs_f64() * 1000.0);
        Line { name: kind.name(), count, retries, p50_ms, p95_ms, p99_ms, max_ms }
    }
}

impl std::fmt::Display for Report {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(f, "transaction       count  retries   p50 ms   p95 ms   p99 ms   max ms")?;
        for Line { name, count, retries, p50_ms, p95_ms, p99_ms, max_ms } in &self.transactions {
            writeln!(f, "{name:14}{count:9}{retries:9}{p50_ms:9.1}{p95_ms:9.1}{p99_ms:9.1}{max_ms:9.1}")?;
        }
        write!(f, "tpcc: {:.0} new orders per minute over {:.0} s", self.new_orders_per_minute, self.seconds)
    }
}
