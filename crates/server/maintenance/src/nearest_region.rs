//! Finds the region that is nearest to the primary one, from the round trips that the nodes measure.

use std::collections::BTreeMap;

use keyspace::{Locality, NodeId};

/// Another region replaces the nearest one only if it is this much nearer, in percent and in microseconds. Voters move with it.
const GAIN_PERCENT_MIN: u64 = 25;
const GAIN_MICROS_MIN: u64 = 5_000;

/// `round_trips` has pairs of nodes, each with its time in microseconds. The `current` choice stays while its region is down.
pub fn nearest_region(
    primary: &str,
    current: Option<String>,
    localities: &[(NodeId, Locality)],
    round_trips: impl Iterator<Item = (NodeId, NodeId, u64)>,
) -> Option<String> {
    let region_of: BTreeMap<NodeId, &str> =
        localities.iter().filter_map(|(node, it)| Some((*node, it.region()?))).collect();
    let mut shortest = BTreeMap::<&str, u64>::new();
    for (_, to, micros) in round_trips.filter(|(from, ..)| region_of.get(from) == Some(&primary)) {
        if let Some(region) = region_of.get(&to).filter(|region| **region != primary) {
            shortest.entry(region).and_modify(|known| *known = micros.min(*known)).or_insert(micros);
        }
    }
    let best =
        shortest.iter().min_by_key(|(_, micros)| **micros).map(|(region, micros)| ((*region).to_owned(), *micros));
    let Some(current) = current.filter(|current| current != primary) else { return Some(best?.0) };
    let is_much_nearer = |(_, micros): &(String, u64)| {
        let now = shortest.get(&current[..]);
        now.is_some_and(|now| now - micros >= GAIN_MICROS_MIN.max(now * GAIN_PERCENT_MIN / 100))
    };
    Some(best.filter(is_much_nearer).map_or_else(|| current.clone(), |(region, _)| region))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_much_nearer_region_replaces_the_nearest() {
        let located =
            [(1, "eu"), (2, "us"), (3, "ap")].map(|(node, it)| (NodeId(node), format!("region={it}").parse().unwrap()));
        let nearest = |current: Option<&str>, millis: &[(u64, u64)]| {
            let round_trips = millis.iter().map(|(to, millis)| (NodeId(1), NodeId(*to), millis * 1000));
            nearest_region("eu", current.map(str::to_owned), &located, round_trips).unwrap_or_default()
        };
        assert_eq!([nearest(None, &[]), nearest(None, &[(2, 80), (3, 90)])], ["", "us"]);
        assert_eq!([nearest(Some("ap"), &[(2, 80), (3, 90)]), nearest(Some("ap"), &[(2, 80), (3, 160)])], ["ap", "us"]);
        assert_eq!([nearest(Some("us"), &[(3, 160)]), nearest(Some("eu"), &[(3, 160)])], ["us", "ap"]);
    }
}
