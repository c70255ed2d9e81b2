//! Advances the recovery point of a node outside the primary region (protocol.md, rule 69). Its age is the node's lag.
//!
//! Closing a timestamp pushes the transactions below it. They must then refresh their reads, which fails if those have changed. So
//! the point waits for an open transaction, but only briefly and only once, because a recovery loses every later commit.

use std::collections::VecDeque;
use std::time::Duration;

use env::Mono;
use keyspace::Timestamp;

use super::Node;

/// The longest that the point waits for an open transaction.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The lag that a node starts with. It must not look current before its first point.
const INITIAL_LAG: Duration = Duration::from_secs(30);

/// The pause between two rounds is at least this for each replica, because the requests list them all.
const PAUSE_PER_REPLICA: Duration = Duration::from_millis(1);

/// A timestamp, and the time at which it was requested.
#[derive(Clone, Copy)]
struct Moment {
    at: Timestamp,
    time: Mono,
}

/// The timestamps that may become the point. They age by the node's clock, because timestamps can jump or stand still.
#[derive(Default)]
struct Candidates {
    /// One for each round, in order. The first is the last one chosen, if any was.
    issued: VecDeque<Moment>,
    /// The oldest open transaction above the last choice, as of a round that followed all of `issued`. Zero before the first.
    oldest_writer: Timestamp,
}

impl Candidates {
    /// Returns the latest candidate that pushes no transaction or has waited long enough, and adds `now` for later rounds.
    fn choose(&mut self, now: Moment) -> Option<Moment> {
        let wait = if env::sabotage("recovery_point_waits_for_idle_transactions") { 10 * WAIT_MAX } else { WAIT_MAX };
        let is_due = |candidate: &Moment| candidate.at < self.oldest_writer || now.time.since(candidate.time) >= wait;
        let due = self.issued.iter().rposition(is_due);
        self.issued.push_back(now);
        self.issued.drain(..due?);
        self.issued.front().copied()
    }
}

impl Node {
    pub(super) async fn keep_recovery_point(self) {
        let (env, mut stopping) = (&self.0.env, self.0.stopping.subscribe());
        let keep = async {
            let (mut candidates, mut complete_at) = (Candidates::default(), None);
            loop {
                env.sleep(env.knobs().node_heartbeat.max(PAUSE_PER_REPLICA * self.0.store.replica_count() as u32))
                    .await;
                if self.is_outside_primary_region() {
                    let at_first = Mono(env.now().0.saturating_sub(INITIAL_LAG.as_nanos() as u64));
                    complete_at = self.advance_recovery_point(&mut candidates).await.or(complete_at).or(Some(at_first));
                } else {
                    (candidates, complete_at) = (Candidates::default(), None);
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
        self.0.sql.settings.primary_region().is_some_and(|primary| own != Some(&primary))
    }

    /// Closes one of the candidates, and adds another. Returns the time of the new point.
    async fn advance_recovery_point(&self, candidates: &mut Candidates) -> Option<Mono> {
        let (env, time) = (&self.0.env, self.0.env.now());
        let now = Moment { at: env.timeout(env.knobs().node_expiry, self.0.txn.timestamp()).await?.ok()?.at, time };
        let point = candidates.choose(now)?;
        let round = self.0.store.advance_recovery_point(point.at, &self.0.timeline.live_nodes()).await;
        candidates.oldest_writer = round.oldest_writer;
        round.has_advanced.then_some(point.time)
    }
}
