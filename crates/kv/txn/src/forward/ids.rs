//! A node's state for [forwarded writes](crate::forward): the ids that it can send, and those that it has received.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use env::Mono;
use env::sync::Mutex;
use keyspace::{Timestamp, TxnId};

use crate::unused_timestamp::UnusedId;

/// The age up to which an id is used. The estimate of the oracle's time gets worse with it.
const AGE_MAX: Duration = Duration::from_secs(10);

/// A timestamp that no transaction has as its id.
pub(crate) struct SpareId {
    pub id: UnusedId,
    /// The oracle issued it after this moment.
    pub requested: Mono,
}

/// In ascending order.
#[derive(Default)]
pub(crate) struct SpareIds(Mutex<VecDeque<SpareId>>);

/// Makes sure that a node runs an id at most once, however often the request arrives.
#[derive(Default)]
pub(crate) struct ReceivedIds(Mutex<Received>);

#[derive(Default)]
struct Received {
    /// An earlier process of this node may have run ids below this. `None` until the node takes sessions.
    incarnation: Option<Timestamp>,
    /// The latest known time of the oracle. Ids whose deadlines are below it are forgotten.
    now: Timestamp,
    by_deadline: BTreeSet<(Timestamp, TxnId)>,
}

impl SpareIds {
    /// The newest id, unless that is too old.
    pub fn take(&self, now: Mono) -> Option<SpareId> {
        self.0.lock().pop_back().filter(|spare| now.since(spare.requested) < AGE_MAX)
    }

    pub fn put(&self, spare: SpareId, now: Mono) {
        let mut ids = self.0.lock();
        while ids.pop_front_if(|oldest| now.since(oldest.requested) >= AGE_MAX).is_some() {}
        let position = ids.partition_point(|other| other.id.get() < spare.id.get());
        ids.insert(position, spare);
    }
}

impl ReceivedIds {
    pub fn open(&self, incarnation: Timestamp) {
        self.0.lock().incarnation = Some(incarnation);
    }

    /// True if the node takes sessions that begin at this timestamp.
    pub fn is_open_at(&self, at: Timestamp) -> bool {
        self.0.lock().incarnation.is_some_and(|incarnation| incarnation < at)
    }

    /// True if the id has certainly not been run here, and can still commit. `now` comes from the oracle.
    pub fn admit(&self, txn: TxnId, deadline: Timestamp, now: Timestamp) -> bool {
        let received = &mut *self.0.lock();
        received.now = received.now.max(now);
        while received.by_deadline.first().is_some_and(|(deadline, _)| *deadline < received.now) {
            received.by_deadline.pop_first();
        }
        received.incarnation.is_some_and(|incarnation| incarnation < txn.start())
            && received.now <= deadline
            && received.by_deadline.insert((deadline, txn))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_admitted_once_also_after_it_is_forgotten_and_after_a_restart() {
        let ids = ReceivedIds::default();
        let admit = |txn, deadline, now| ids.admit(TxnId(txn), Timestamp(deadline), Timestamp(now));
        assert!(!admit(20, 50, 30), "the node is starting");
        ids.open(Timestamp(10));
        assert_eq!([admit(5, 50, 30), admit(20, 50, 31), admit(20, 50, 32)], [false, true, false]);
        assert_eq!([admit(40, 90, 60), admit(20, 50, 33)], [true, false]);
        assert_eq!(ids.0.lock().by_deadline.len(), 1);
    }
}
