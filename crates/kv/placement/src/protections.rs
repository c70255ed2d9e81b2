//! Protected timestamps: durable holds on the GC threshold, each with an owner and an expiry (protocol.md, rule 42).
//!
//! A hold is granted only above every threshold that any leader has published, and takes effect in memory before it is
//! persisted. It is weakened or released only after that change is persisted.

use std::collections::BTreeMap;

use keyspace::Timestamp;
use rpc::cluster::Protection;
use rpc::{KvError, KvResult};

/// The metadata key of the protected timestamps.
pub const PROTECTIONS: &str = "protections";

#[derive(Debug, Default)]
pub struct Protections {
    by_owner: BTreeMap<String, Protection>,
    /// An upper bound of the GC thresholds that this leader and earlier ones have published.
    published: Timestamp,
}

impl Protections {
    pub fn new(persisted: Vec<Protection>) -> Protections {
        let mut protections = Protections::default();
        protections.replace(persisted);
        protections
    }

    /// Limits the threshold `wanted` by the holds, and records that the result may be in use from now on.
    pub fn publish(&mut self, wanted: Timestamp, now: Timestamp) -> Timestamp {
        self.by_owner.retain(|_, hold| now < hold.expires);
        let threshold = self.by_owner.values().map(|hold| hold.at.before()).fold(wanted, Timestamp::min);
        self.published = self.published.max(threshold);
        threshold
    }

    /// Starts to honour `wanted`, together with the owner's earlier hold. Returns the list to persist, which has only `wanted`.
    pub fn begin_hold(&mut self, wanted: Protection) -> KvResult<Vec<Protection>> {
        if wanted.at <= self.published {
            return Err(KvError::BelowGcThreshold { at: wanted.at, threshold: self.published });
        }
        let hold = self.by_owner.entry(wanted.owner.clone()).or_insert_with(|| wanted.clone());
        (hold.at, hold.expires) = (hold.at.min(wanted.at), hold.expires.max(wanted.expires));
        let mut list = self.without(&wanted.owner);
        list.push(wanted);
        Ok(list)
    }

    /// The list to persist in order to release the hold of `owner`.
    pub fn without(&self, owner: &str) -> Vec<Protection> {
        self.by_owner.values().filter(|hold| hold.owner != owner).cloned().collect()
    }

    /// Adopts a list that is persisted.
    pub fn replace(&mut self, persisted: Vec<Protection>) {
        // A hold may have expired while the list was being written.
        let valid = persisted.into_iter().filter(|hold| hold.at > self.published);
        self.by_owner = valid.map(|hold| (hold.owner.clone(), hold)).collect();
    }

    /// The holds that have not expired, in the order of their owners.
    pub fn list(&self, now: Timestamp) -> Vec<Protection> {
        self.by_owner.values().filter(|hold| now < hold.expires).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(owner: &str, at: u64, expires: u64) -> Protection {
        Protection { owner: owner.to_owned(), at: Timestamp(at), expires: Timestamp(expires) }
    }

    #[test]
    fn a_hold_limits_the_threshold_until_it_expires() {
        let mut protections = Protections::new(vec![hold("a", 20, 100), hold("b", 30, 200)]);
        let thresholds = [50, 100, 200].map(|now| protections.publish(Timestamp(now - 5), Timestamp(now)).0);
        assert_eq!(thresholds, [19, 29, 195]);
        assert!(matches!(protections.begin_hold(hold("a", 195, 300)), Err(KvError::BelowGcThreshold { .. })));
    }

    #[test]
    fn a_hold_advances_only_once_that_is_persisted() {
        let mut protections = Protections::new(vec![hold("a", 20, 100)]);
        let list = protections.begin_hold(hold("a", 40, 100)).unwrap();
        assert_eq!(protections.publish(Timestamp(50), Timestamp(60)), Timestamp(19));
        protections.replace(list);
        assert_eq!(protections.publish(Timestamp(50), Timestamp(60)), Timestamp(39));
    }
}
