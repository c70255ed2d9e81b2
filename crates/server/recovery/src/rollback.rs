//! Chooses the recovery point to which the surviving replicas return, so that no transaction is partial (protocol.md, rule 69).

use std::cmp::Reverse;
use std::collections::BTreeSet;

use keyspace::{SpanSet, Timestamp};

use super::file::{Report, Rollback};

/// The most history that a plan discards by itself. An older point belongs to a node that had fallen behind.
const LOSS_MS_MAX: u64 = 5 * 60 * 1000;

/// The latest timestamp up to which the survivors have every commit in `lost`, if it is recent. `lost` are the keys whose ranges
/// have no quorum. The other ranges have all their commits anyway.
pub fn choose(reports: &[Report], lost: &SpanSet) -> Option<Rollback> {
    let mut points: Vec<(u64, SpanSet)> = reports.iter().filter_map(point_of).collect();
    points.sort_by_key(|(at, _)| Reverse(*at));
    let mut uncovered = lost.clone();
    let at = points.into_iter().find_map(|(at, keys)| {
        uncovered = uncovered.difference(&keys);
        uncovered.is_empty().then_some(at)
    })?;
    let last_write_ms = reports.iter().flat_map(|report| &report.replicas).map(|it| it.last_write_ms).max()?;
    let has_history = reports.iter().all(|report| report.gc_threshold < at);
    let sequences: BTreeSet<u64> = reports.iter().flat_map(|report| &report.sequences).copied().collect();
    (has_history && last_write_ms <= Timestamp(at).unix_ms() + LOSS_MS_MAX)
        .then(|| Rollback { at, sequences: sequences.into_iter().collect() })
}

/// A node's point, and the keys for which it holds. The node may have lost replicas since it stored the point.
fn point_of(report: &Report) -> Option<(u64, SpanSet)> {
    let point = report.point.as_ref()?;
    let sound = report.replicas.iter().filter(|replica| replica.is_sound());
    let keys: SpanSet = sound.flat_map(|replica| replica.spans().as_slice().to_vec()).collect();
    Some((point.at, keys.difference(&point.without.to_set())))
}

pub fn describe(rollback: &Rollback) -> String {
    let time = jiff::Timestamp::from_millisecond(Timestamp(rollback.at).unix_ms().cast_signed()).unwrap_or_default();
    format!(
        "These ranges return to their state at {time}, up to which they have every commit. Later transactions WILL BE LOST \
         as a whole, even if they were acknowledged, and prepared ones are rolled back. --keep-latest-writes keeps what has \
         survived of them instead."
    )
}

#[cfg(test)]
mod tests {
    use keyspace::{Key, Span};

    use super::super::file::{Hex, Point, Replica, Spans};
    use super::*;

    #[test]
    fn a_point_must_cover_the_lost_keys_and_be_recent() {
        let at = |minute: u64| Timestamp::new(minute * 60_000, 0).0;
        let keys = |start: &str, end: &str| SpanSet::from(Span::new(start.into(), end.into()));
        let replica = Replica { end: Hex(Key::MAX), voters: vec![1], last_write_ms: 10 * 60_000, ..Replica::default() };
        let report = |minute, without: &SpanSet| Report {
            point: Some(Point { at: at(minute), without: Spans::of(without) }),
            replicas: vec![replica.clone()],
            ..Report::default()
        };
        let chosen = |reports: &[Report]| choose(reports, &keys("a", "m")).map(|rollback| rollback.at);
        let (complete, partial) = (keys("x", "y"), keys("c", "d"));
        assert_eq!(chosen(&[report(7, &complete), report(8, &complete), report(9, &partial)]), Some(at(8)));
        assert_eq!(chosen(&[report(7, &keys("e", "f")), report(9, &partial)]), Some(at(7)), "together they cover all");
        assert_eq!(chosen(&[report(7, &complete), Report { replicas: vec![], ..report(8, &complete) }]), Some(at(7)));
        assert_eq!(chosen(&[report(9, &partial)]), None);
        assert_eq!(chosen(&[report(4, &complete)]), None);
        assert_eq!(chosen(&[Report { gc_threshold: at(8), ..report(8, &complete) }]), None);
    }
}
