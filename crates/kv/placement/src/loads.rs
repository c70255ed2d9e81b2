//! The recent load of each range, from the reports of its leaders.
//!
//! Counts decay exponentially, so a short burst weighs little and an unreported range falls to zero. The load belongs
//! to the range and follows its leader. Nothing is persisted.
//!
//! Load counts keys and not processor time, because all ranges of a node share its threads, and the simulator has none.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Mono;
use keyspace::{NodeId, RangeId, SYSTEM_RANGE};
use rpc::cluster::Demand;

/// The age at which a count has decayed to 1/e.
const DECAY_TIME: Duration = Duration::from_secs(15);
/// The keys per second below which a range is forgotten.
const RATE_MIN: f64 = 0.01;

/// The keys per second from which a gateway attracts a leader.
pub const FOLLOWED_RATE_MIN: u64 = 20;
/// The keys per second below which a gateway does not keep a leader. A transfer loses a second or two of counts, so with one
/// threshold for both, a leader near it would move to its gateway and away again indefinitely.
const KEPT_RATE_MIN: u64 = FOLLOWED_RATE_MIN / 2;

#[derive(Debug, Default)]
pub struct Loads {
    ranges: BTreeMap<RangeId, Rate>,
    /// By range and gateway. Every request needs the oracle, so the system range has the sums over all ranges.
    demand: BTreeMap<(RangeId, NodeId), Rate>,
}

/// The gateway that sends more than half of a range's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MainGateway {
    pub node: NodeId,
    pub percent: u64,
    pub keys_per_second: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Rate {
    per_second: f64,
    as_of: Mono,
}

impl Loads {
    /// Adds the keys that were requested from each range since its last report.
    pub fn add(&mut self, counted: &[(RangeId, u64)], now: Mono) {
        for (range, keys) in counted {
            self.ranges.entry(*range).or_default().add(*keys, now);
        }
    }

    pub fn add_demand(&mut self, counted: &[Demand], now: Mono) {
        for Demand { range, gateway, keys } in counted {
            for range in [*range, SYSTEM_RANGE] {
                self.demand.entry((range, *gateway)).or_default().add(*keys, now);
            }
        }
    }

    pub fn main_gateways(&self, now: Mono) -> BTreeMap<RangeId, MainGateway> {
        let mut totals = BTreeMap::<RangeId, f64>::new();
        self.demand.iter().for_each(|((range, _), rate)| *totals.entry(*range).or_default() += rate.at(now));
        let main = |((range, node), rate): (&(RangeId, NodeId), &Rate)| {
            let percent = (100.0 * rate.at(now) / totals[range]).round() as u64;
            let gateway = MainGateway { node: *node, percent, keys_per_second: rate.at(now) as u64 };
            (percent > 50 && gateway.keys_per_second >= KEPT_RATE_MIN).then_some((*range, gateway))
        };
        self.demand.iter().filter_map(main).collect()
    }

    pub fn forget_the_idle(&mut self, now: Mono) {
        self.ranges.retain(|_, rate| rate.at(now) >= RATE_MIN);
        self.demand.retain(|_, rate| rate.at(now) >= RATE_MIN);
    }

    /// The keys per second of the ranges in use.
    pub fn rates(&self, now: Mono) -> BTreeMap<RangeId, u64> {
        self.ranges.iter().map(|(range, rate)| (*range, rate.at(now) as u64)).collect()
    }
}

impl Rate {
    fn add(&mut self, keys: u64, now: Mono) {
        *self = Rate { per_second: self.at(now) + keys as f64 / DECAY_TIME.as_secs_f64(), as_of: now };
    }

    fn at(self, now: Mono) -> f64 {
        self.per_second * (-now.since(self.as_of).div_duration_f64(DECAY_TIME)).exp()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oracle_has_the_main_gateway_of_all_ranges_together() {
        let (mut loads, now) = (Loads::default(), Mono::default());
        let counted = [(2, 1, 9_000), (2, 2, 1_000), (3, 1, 5_000), (3, 2, 5_000), (4, 3, 10)];
        let demand = |(range, gateway, keys)| Demand { range: RangeId(range), gateway: NodeId(gateway), keys };
        loads.add_demand(&counted.map(demand), now);
        let main = |percent, keys_per_second| MainGateway { node: NodeId(1), percent, keys_per_second };
        let expected = [(SYSTEM_RANGE, main(70, 933)), (RangeId(2), main(90, 600))];
        assert_eq!(loads.main_gateways(now), BTreeMap::from(expected));
    }

    #[test]
    fn a_steady_load_is_seen_as_it_is_and_fades_when_it_ends() {
        let (mut loads, range) = (Loads::default(), RangeId(2));
        let second = |second| Mono::default() + Duration::from_secs(second);
        loads.add(&[(range, 1_000)], second(1));
        assert_eq!(loads.rates(second(1))[&range], 66, "a burst");
        (2..=100).for_each(|at| loads.add(&[(range, 1_000)], second(at)));
        assert!((950..1_050).contains(&loads.rates(second(100))[&range]));
        loads.forget_the_idle(second(160));
        assert_eq!(loads.rates(second(160))[&range], 18);
        loads.forget_the_idle(second(300));
        assert!(loads.rates(second(300)).is_empty());
    }
}
