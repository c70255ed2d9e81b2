//! Chooses the recovery point to which the surviving replicas return, so that no transaction is partial (protocol.md, rule 69).

use std::collections::BTreeSet;

use keyspace::{Span, SpanSet, Timestamp};

use super::file::{Point, Report, Rollback};

/// The most history that a plan discards by itself. An older point belongs to a node that had fallen behind.
const LOSS_MS_MAX: u64 = 5 * 60 * 1000;

/// The latest point that is recent and covers `lost`, the keys whose ranges have lost their quorum.
pub fn choose(reports: &[Report], lost: &SpanSet) -> Option<Rollback> {
    let covers = |point: &&Point| lost.difference(&point.without.removed_from(Span::all())).is_empty();
    let at = reports.iter().filter_map(|report| report.point.as_ref().filter(covers)).map(|point| point.at).max()?;
    let last_write_ms = reports.iter().flat_map(|report| &report.replicas).map(|it| it.last_write_ms).max()?;
    let has_history = reports.iter().all(|report| report.gc_threshold < at);
    let sequences: BTreeSet<u64> = reports.iter().flat_map(|report| &report.sequences).copied().collect();
    (has_history && last_write_ms <= Timestamp(at).unix_ms() + LOSS_MS_MAX)
        .then(|| Rollback { at, sequences: sequences.into_iter().collect() })
}

pub fn describe(rollback: &Rollback) -> String {
    let time = jiff::Timestamp::from_millisecond(Timestamp(rollback.at).unix_ms().cast_signed()).unwrap_or_default();
    format!(
        "These ranges return to their state at {time}, up to which they have every commit. Later transactions WILL BE LOST \
         as a whole, even if they were acknowledged. --keep-latest-writes keeps what has survived of them instead."
    )
}

#[cfg(test)]
mod tests {
    use super::super::file::{Replica, Spans};
    use super::*;

    #[test]
    fn a_point_must_cover_the_lost_keys_and_be_recent() {
        let at = |minute: u64| Timestamp::new(minute * 60_000, 0).0;
        let keys = |start: &str, end: &str| SpanSet::from(Span::new(start.into(), end.into()));
        let report = |minute, without: &SpanSet| Report {
            point: Some(Point { at: at(minute), without: Spans::of(without) }),
            replicas: vec![Replica { last_write_ms: 10 * 60_000, ..Replica::default() }],
            ..Report::default()
        };
        let chosen = |reports: &[Report]| choose(reports, &keys("a", "m")).map(|rollback| rollback.at);
        let (complete, partial) = (keys("x", "y"), keys("c", "d"));
        assert_eq!(chosen(&[report(7, &complete), report(8, &complete), report(9, &partial)]), Some(at(8)));
        assert_eq!(chosen(&[report(4, &complete)]), None);
        assert_eq!(chosen(&[Report { gc_threshold: at(8), ..report(8, &complete) }]), None);
    }
}
