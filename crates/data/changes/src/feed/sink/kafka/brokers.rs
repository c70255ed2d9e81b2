//! The addresses at which a sink looks for its Kafka cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use env::Env;
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::connection::Address;

/// If a broker has not accepted within this time, the next one is tried too, while the first attempt continues.
const ATTEMPT_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Brokers {
    /// The brokers of the URL. They are never forgotten.
    configured: Vec<Address>,
    /// Those, and the leaders that are still in the cluster. The first one is tried next.
    candidates: Vec<Address>,
    /// It grows with each connection that delivers nothing. Otherwise a fast broker that is cut off could always beat the others.
    attempt_delay: Duration,
}

impl Brokers {
    pub fn new(configured: Vec<Address>) -> Brokers {
        Brokers { candidates: configured.clone(), configured, attempt_delay: ATTEMPT_DELAY }
    }

    /// Notes that the cluster has responded as its metadata said.
    pub fn reset_backoff(&mut self) {
        self.attempt_delay = ATTEMPT_DELAY;
    }

    /// Learns the leaders, and forgets the former ones that are no longer `members` of the cluster.
    pub fn update(&mut self, members: &BTreeSet<Address>, mut leaders: BTreeSet<Address>) {
        self.candidates.retain(|broker| members.contains(broker) || self.configured.contains(broker));
        for known in &self.candidates {
            leaders.remove(known);
        }
        self.candidates.extend(leaders);
    }

    /// Returns the first broker that accepts, or the errors of all. The next call begins with another one, because a broker that
    /// is cut off from its cluster keeps naming the old leaders.
    pub async fn connect_to_any<T, F>(&mut self, env: &Env, open: impl Fn(Address) -> F) -> Result<(Address, T), String>
    where
        F: Future<Output = Result<T, String>>,
    {
        let (mut untried, mut failures) = (self.candidates.clone().into_iter(), BTreeSet::new());
        let mut attempts = FuturesUnordered::new();
        loop {
            if let Some(broker) = untried.next() {
                // The next call goes on from here if this one is cancelled.
                self.candidates.rotate_left(1);
                attempts.push(labelled(broker.clone(), open(broker)));
            }
            match env.timeout(self.attempt_delay, attempts.next()).await {
                Some(Some((broker, Ok(connection)))) => {
                    let position = self.candidates.iter().position(|it| *it == broker);
                    self.candidates.rotate_left(position.map_or(0, |position| position + 1));
                    self.attempt_delay += ATTEMPT_DELAY;
                    return Ok((broker, connection));
                }
                Some(Some((_, Err(why)))) => {
                    failures.insert(why);
                }
                Some(None) => return Err(Vec::from_iter(failures).join("; ")),
                None => {}
            }
        }
    }
}

pub(super) async fn labelled<F: Future>(broker: Address, attempt: F) -> (Address, F::Output) {
    (broker, attempt.await)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn at<T: FromIterator<Address>>(ports: &[u16]) -> T {
        ports.iter().map(|port| (Arc::<str>::from("broker"), *port)).collect()
    }

    #[test]
    fn a_leader_is_forgotten_when_it_leaves_the_cluster() {
        let mut brokers = Brokers::new(at(&[1]));
        brokers.update(&at(&[1, 2, 3, 4]), at(&[1, 2, 3]));
        brokers.update(&at(&[3, 4, 5]), at(&[5]));
        assert_eq!(brokers.candidates, at::<Vec<Address>>(&[1, 3, 5]));
    }
}
