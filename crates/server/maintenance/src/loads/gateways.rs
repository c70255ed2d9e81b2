//! Finds the parts of a range that different gateways use, so that each gateway can lead its own.

use std::collections::BTreeMap;

use keyspace::NodeId;
use ranges::replica::load::Window;

use crate::layout::{Layout, Position};
use crate::split_keys;

/// The fewest pairs of samples that show a pattern.
const PAIRS_MIN: usize = 32;
/// If two samples have the same gateway by a higher chance, one gateway uses the whole range.
const CHANCE_MAX: f64 = 0.56;
/// The fewest consecutive samples of one gateway that count as its part.
const RUN_MIN: usize = 5;
/// Only commits count if at least one in this many samples is one, because a slow transaction reads in several windows.
const SAMPLES_PER_COMMIT_MAX: usize = 4;

struct Request {
    position: Position,
    gateway: NodeId,
    /// Samples of the same window may belong to one transaction, and prove nothing together.
    window: usize,
    is_commit: bool,
}

/// The sampled requests in the order of the layout.
pub struct GatewayOrder(Vec<Request>);

impl GatewayOrder {
    pub fn new<'w>(layout: &Layout, windows: impl Iterator<Item = &'w Window>) -> GatewayOrder {
        let mut requests = Vec::new();
        for (window, Window { samples, .. }) in windows.enumerate() {
            for sample in samples.iter().filter(|sample| !layout.follows_other_writes(&sample.span.start)) {
                requests.push(Request {
                    position: layout.position(&sample.span.start),
                    gateway: sample.gateway,
                    window,
                    is_commit: sample.commit.is_some(),
                });
            }
        }
        if requests.iter().filter(|request| request.is_commit).count() * SAMPLES_PER_COMMIT_MAX >= requests.len() {
            requests.retain(|request| request.is_commit);
        }
        requests.sort_by(|a, b| a.position.cmp(&b.position));
        GatewayOrder(requests)
    }

    /// True if neighbouring keys come from the same gateway far more often than by chance.
    pub fn is_divided(&self) -> bool {
        let mut counts = BTreeMap::<NodeId, f64>::new();
        self.0.iter().for_each(|request| *counts.entry(request.gateway).or_default() += 1.0);
        let chance: f64 = counts.values().map(|count| (count / self.0.len() as f64).powi(2)).sum();
        let pairs = || self.0.windows(2).filter(|pair| pair[0].window != pair[1].window);
        let alike = pairs().filter(|pair| pair[0].gateway == pair[1].gateway).count() as f64 / pairs().count() as f64;
        pairs().count() >= PAIRS_MIN && chance < CHANCE_MAX && alike >= (1.0 + chance) / 2.0
    }

    /// The cuts between the parts that are large enough to be seen, in order.
    pub fn cuts(&self) -> Vec<Position> {
        let is_part = |run: &&[Request]| run.len() >= RUN_MIN && run.iter().any(|it| it.window != run[0].window);
        let parts: Vec<&[Request]> = self.0.chunk_by(|a, b| a.gateway == b.gateway).filter(is_part).collect();
        let neighbours = parts.windows(2).filter_map(|pair| Some((pair[0].last()?, pair[1].first()?)));
        let borders = neighbours.filter(|(before, at)| before.gateway != at.gateway);
        borders.filter_map(|(before, at)| split_keys::between_values(&before.position, &at.position)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use keyspace::Span;
    use ranges::replica::load::{Commit, Cost, Sample};

    use super::*;
    use crate::layout::fixture::{key, layout};

    /// Three windows with a request for each of 12 tenants in both tables of the group.
    fn order(gateway: impl Fn(i64, i64) -> i64) -> GatewayOrder {
        let window = |row: i64| {
            let sample = |(table, tenant): (u64, i64)| Sample {
                span: Span::point(key(table, &[tenant, row])),
                gateway: NodeId(gateway(tenant, row) as u64),
                cost: Cost::default(),
                commit: None,
                weight: 1.0,
            };
            let requests = [1001, 1003].into_iter().flat_map(|table| (0..12).map(move |tenant| (table, tenant)));
            Window { samples: requests.map(sample).collect(), ..Window::default() }
        };
        GatewayOrder::new(&layout(), [0, 1, 2].map(window).iter())
    }

    #[test]
    fn a_range_is_cut_wherever_the_gateway_changes() {
        let by_tenant = order(|tenant, _| tenant / 2 % 3);
        let labels: Vec<_> = by_tenant.cuts().iter().map(Position::label).collect();
        assert!(by_tenant.is_divided());
        assert_eq!(labels, [2, 4, 6, 8, 10].map(|tenant| key(1001, &[tenant])));
    }

    #[test]
    fn slow_transactions_of_different_tenants_are_no_pattern() {
        let window = |second: i64| {
            let sample = |tenant: i64| Sample {
                span: Span::point(key(1001, &[tenant, second])),
                gateway: NodeId(tenant as u64 / 2 % 3),
                cost: Cost::default(),
                commit: (tenant % 3 == second).then(|| Arc::new(Commit { keys: Default::default(), anchor: None })),
                weight: 1.0,
            };
            Window { samples: (0..60).map(sample).collect(), ..Window::default() }
        };
        assert!(!GatewayOrder::new(&layout(), [0, 1, 2].map(window).iter()).is_divided());
    }

    #[test]
    fn tenants_that_use_all_gateways_or_the_same_one_are_not_divided() {
        for order in [order(|tenant, row| (tenant + row) % 3), order(|_, _| 1)] {
            assert_eq!((order.is_divided(), order.cuts()), (false, Vec::new()));
        }
    }
}
