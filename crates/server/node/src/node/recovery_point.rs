//! Advances the recovery point of a node outside the primary region (protocol.md, rule 69). Its age is the node's lag.
//!
//! Closing a timestamp pushes the transactions below it, so the point waits for open ones, within a limit.

use std::time::Duration;

use env::Mono;
use keyspace::Timestamp;
use keyspace::cluster_version::V9;

use super::Node;

/// The longest that the point waits for an open transaction.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The pause between two rounds is at least this for each replica, because the requests list them all.
const PAUSE_PER_REPLICA: Duration = Duration::from_millis(1);

/// A timestamp, with the time at which it was issued or an estimate of that.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Moment {
    at: Timestamp,
    time: Mono,
}

impl Moment {
    fn earlier_by(self, duration: Duration) -> Moment {
        let at = Timestamp::new(self.at.unix_ms().saturating_sub(duration.as_millis() as u64), 0);
        Moment { at, time: Mono(self.time.0.saturating_sub(duration.as_nanos() as u64)) }
    }

    fn no_later_than(self, at: Timestamp) -> Moment {
        let back = Duration::from_millis(self.at.unix_ms().saturating_sub(at.unix_ms()));
        Moment { at: self.at.min(at), ..self.earlier_by(back) }
    }
}

impl Node {
    pub(super) async fn keep_recovery_point(self) {
        let (env, mut stopping) = (&self.0.env, self.0.stopping.subscribe());
        let keep = async {
            let (mut next, mut complete_at) = (Moment::default(), None);
            loop {
                env.sleep(env.knobs().node_heartbeat.max(PAUSE_PER_REPLICA * self.0.store.replica_count() as u32))
                    .await;
                if self.is_outside_primary_region() && self.0.txn.cluster_version() >= V9 {
                    let at_first = Moment { time: env.now(), ..next }.earlier_by(WAIT_MAX).time;
                    complete_at = self.advance_recovery_point(&mut next).await.or(complete_at).or(Some(at_first));
                } else {
                    (next, complete_at) = (Moment::default(), None);
                }
                self.0.timeline.own.set_complete_at(complete_at);
            }
        };
        tokio::select! {
            biased;
            _stopped = stopping.wait_for(|stopping| *stopping) => {}
            () = keep => {}
        }
    }

    fn is_outside_primary_region(&self) -> bool {
        let localities = self.0.contact.localities();
        let own = localities.iter().find(|(node, _)| *node == self.id()).and_then(|(_, locality)| locality.region());
        self.0.sql.primary_region().is_some_and(|primary| own != Some(&primary))
    }

    /// Closes `next`, and chooses the following timestamp. Returns the time of the new point.
    async fn advance_recovery_point(&self, next: &mut Moment) -> Option<Mono> {
        let (env, time) = (&self.0.env, self.0.env.now());
        let now = Moment { at: env.timeout(env.knobs().node_expiry, self.0.txn.timestamp()).await?.ok()?.at, time };
        let point = now.earlier_by(WAIT_MAX).max(*next);
        let round = self.0.store.advance_recovery_point(point.at, &self.0.timeline.live_nodes()).await;
        *next = now.no_later_than(round.oldest_writer.before()).max(point);
        round.has_advanced.then_some(point.time)
    }
}
