//! Delays the repetition of a leader transfer that has failed or has not lasted. Each attempt may pause its range.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Mono;
use keyspace::{NodeId, RangeId};

use crate::{Action, Decision};

/// The pause after the first attempt, which doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(8);

#[derive(Debug, Default)]
pub struct TransferBackoff {
    /// By range and target: the last attempt, and the pause after it.
    attempts: BTreeMap<(RangeId, NodeId), (Mono, Duration)>,
}

impl TransferBackoff {
    /// Removes the transfers that are not due yet, and counts the others as attempts.
    pub fn admit(&mut self, mut decisions: Vec<Decision>, now: Mono) -> Vec<Decision> {
        self.attempts.retain(|_, (at, pause)| now.since(*at) < *pause + PAUSE_MAX);
        decisions.retain(|decision| {
            let Action::TransferLeader { to } = decision.action else { return true };
            let pause = match self.attempts.get(&(decision.range, to)) {
                None => PAUSE_MIN,
                Some((at, pause)) if now.since(*at) < *pause => return false,
                Some((_, pause)) => (2 * *pause).min(PAUSE_MAX),
            };
            self.attempts.insert((decision.range, to), (now, pause));
            true
        });
        decisions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_transfer_waits_longer_each_time() {
        let mut backoff = TransferBackoff::default();
        let mut is_admitted = |to: u64, second: u64| {
            let action = Action::TransferLeader { to: NodeId(to) };
            let decision = Decision { range: RangeId(2), leader: NodeId(1), action, why: String::new() };
            !backoff.admit(vec![decision], Mono(0) + Duration::from_secs(second)).is_empty()
        };
        let attempts: Vec<u64> = (0..30).filter(|second| is_admitted(2, *second)).collect();
        assert_eq!(attempts, [0, 1, 2, 3, 5, 9, 17, 25]);
        assert!(is_admitted(3, 30), "another target");
        assert!(is_admitted(2, 60) && is_admitted(2, 61), "old attempts are forgotten");
    }
}
