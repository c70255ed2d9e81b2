//! Protected timestamps: durable holds on the GC threshold, each with an owner and an expiry (protocol.md, rule 42).
//!
//! A hold is granted only above every threshold that any leader has published, or within another hold. It takes effect in
//! memory before it is persisted, and is weakened or released only after that change is persisted.

use keyspace::Timestamp;
use rpc::retention::{Hold, Jumps, Retention};
use rpc::{KvError, KvResult};

/// The metadata key of the protections.
pub const HOLDS: &str = "holds";

#[derive(Debug, Default)]
pub struct Protections {
    /// An owner has more than one hold only while it is unknown which of them is persisted.
    holds: Vec<Hold>,
    /// An upper bound of the GC thresholds that this leader and earlier ones have published.
    published: Timestamp,
}

impl Protections {
    pub fn new(persisted: Vec<Hold>) -> Protections {
        Protections { holds: persisted, published: Timestamp::ZERO }
    }

    /// Postpones the expiries by the oracle's jumps. That need not be persisted, because the next leader repeats it.
    pub fn allow_for(&mut self, jumps: &Jumps) -> &mut Protections {
        self.holds.iter_mut().for_each(|hold| jumps.extend(hold));
        self
    }

    /// Limits the threshold `wanted` by the holds, and records that the result may be in use from now on.
    pub fn publish(&mut self, wanted: Timestamp, now: Timestamp) -> Retention {
        self.holds.retain(|hold| now.0 < hold.expires);
        let unscoped = self.holds.iter().filter(|hold| hold.scope.is_none());
        let threshold = unscoped.map(|hold| Timestamp(hold.at).before()).fold(wanted, Timestamp::min);
        self.published = self.published.max(threshold);
        let holds = self.list(now);
        Retention { threshold: threshold.0, published: self.published.0, now: now.0, holds, ..Retention::default() }
    }

    pub fn published(&self) -> Timestamp {
        self.published
    }

    /// Starts to honour `wanted`, together with the owner's earlier hold. Returns the list to persist, which has only `wanted`.
    pub fn begin_hold(&mut self, mut wanted: Hold) -> KvResult<Vec<Hold>> {
        // A renewal need not repeat the scope.
        if let Some(earlier) = self.holds.iter().find(|hold| hold.owner == wanted.owner && wanted.scope.is_none()) {
            wanted = Hold { at: wanted.at, expires: wanted.expires, as_of_ms: wanted.as_of_ms, ..earlier.clone() };
        }
        if !self.is_intact(&wanted) {
            return Err(KvError::BelowGcThreshold { at: Timestamp(wanted.at), threshold: self.published });
        }
        match self.holds.iter_mut().find(|hold| hold.owner == wanted.owner && hold.covers(&wanted)) {
            Some(hold) => hold.expires = hold.expires.max(wanted.expires),
            None => self.holds.push(wanted.clone()),
        }
        let mut list = self.without(&wanted.owner);
        list.push(wanted);
        Ok(list)
    }

    /// The list to persist in order to release the hold of `owner`.
    pub fn without(&self, owner: &str) -> Vec<Hold> {
        self.holds.iter().filter(|hold| hold.owner != owner).cloned().collect()
    }

    /// Adopts a list that is persisted.
    pub fn replace(&mut self, mut persisted: Vec<Hold>) {
        // A hold may have expired while the list was being written.
        persisted.retain(|hold| self.is_intact(hold));
        self.holds = persisted;
    }

    /// The holds that have not expired, oldest first.
    pub fn list(&self, now: Timestamp) -> Vec<Hold> {
        let mut holds: Vec<Hold> = self.holds.iter().filter(|hold| now.0 < hold.expires).cloned().collect();
        holds.sort_by_key(|hold| hold.at);
        holds
    }

    /// True if no range can have removed any history that `wanted` needs.
    fn is_intact(&self, wanted: &Hold) -> bool {
        wanted.at > self.published.0 || self.holds.iter().any(|hold| hold.covers(wanted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hold(owner: &str, at: u64, expires: u64) -> Hold {
        Hold { owner: owner.to_owned(), at, expires, ..Hold::default() }
    }

    #[test]
    fn a_scoped_hold_keeps_and_lends_only_the_history_of_its_tables() {
        let scoped = |at, database, tables: &[u32]| Hold {
            scope: Some(rpc::retention::Scope { database, tables: tables.to_vec() }),
            ..hold("a", at, 100)
        };
        let mut protections = Protections::new(vec![scoped(20, 1, &[]), scoped(30, 2, &[7])]);
        let retention = protections.publish(Timestamp(50), Timestamp(60));
        let thresholds =
            [(1, 5), (2, 7), (2, 8), (3, 9)].map(|(database, table)| retention.table_threshold(database, table).0);
        assert_eq!((retention.common_threshold().0, thresholds), (19, [19, 29, 50, 50]));
        for late in [hold("b", 40, 100), scoped(19, 1, &[]), scoped(40, 2, &[]), scoped(40, 2, &[7, 8])] {
            assert!(protections.begin_hold(late).is_err());
        }
        for covered in [scoped(20, 1, &[5]), scoped(40, 2, &[7]), scoped(51, 3, &[])] {
            assert!(protections.begin_hold(covered).is_ok());
        }
    }

    #[test]
    fn a_hold_limits_the_threshold_until_it_expires() {
        let mut protections = Protections::new(vec![hold("a", 20, 100), hold("b", 30, 200)]);
        let thresholds = [50, 100, 200].map(|now| protections.publish(Timestamp(now - 5), Timestamp(now)).threshold);
        assert_eq!(thresholds, [19, 29, 195]);
        assert!(matches!(protections.begin_hold(hold("a", 195, 300)), Err(KvError::BelowGcThreshold { .. })));
    }

    #[test]
    fn a_hold_advances_only_once_that_is_persisted() {
        let mut protections = Protections::new(vec![hold("a", 20, 100)]);
        let list = protections.begin_hold(hold("a", 40, 100)).unwrap();
        assert_eq!(protections.publish(Timestamp(50), Timestamp(60)).threshold, 19);
        protections.replace(list);
        assert_eq!(protections.publish(Timestamp(50), Timestamp(60)).threshold, 39);
    }
}
