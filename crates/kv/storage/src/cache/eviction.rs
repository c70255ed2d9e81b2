//! The memory limit of the span cache, and the order in which its shards lose leaves.
//!
//! Eviction follows S3-FIFO. A new leaf is on probation, and joins the main queue if it is read again before it reaches the
//! end of that queue. A scan of a table that does not fit therefore displaces little besides its own leaves.
//!
//! The queues are locked only to add or remove a leaf, never to read or update one.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use env::sync::Mutex;
use keyspace::Key;

use super::leaf::LEAF_BYTES;

/// The main queue loses leaves only while those on probation take less than this fraction of the capacity.
const PROBATION_DIVISOR: usize = 4;

pub(super) struct Eviction {
    queues: Mutex<Queues>,
    /// The size of each queue.
    bytes: [AtomicUsize; 2],
    capacity: usize,
}

#[derive(Default)]
struct Queues {
    /// The start of each leaf, oldest first.
    starts: BTreeMap<Ticket, Key>,
    last_number: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Queue {
    Probation,
    Main,
}

/// The position of a leaf in a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket {
    pub queue: Queue,
    number: u64,
}

impl Eviction {
    pub fn new(capacity: usize) -> Eviction {
        Eviction { queues: Mutex::default(), bytes: Default::default(), capacity }
    }

    pub fn bytes(&self) -> usize {
        self.bytes.iter().map(|bytes| bytes.load(Relaxed)).sum()
    }

    pub fn has_free_space(&self) -> bool {
        self.bytes() < self.capacity - self.capacity / 16
    }

    /// The most leaves to read ahead, so that none is evicted before its scan reaches it.
    pub fn ahead_max(&self) -> usize {
        self.capacity / PROBATION_DIVISOR / 4 / LEAF_BYTES
    }

    pub fn add(&self, start: Key, queue: Queue, bytes: usize) -> Ticket {
        let queues = &mut *self.queues.lock();
        queues.last_number += 1;
        let ticket = Ticket { queue, number: queues.last_number };
        queues.starts.insert(ticket, start);
        self.resize(queue, 0, bytes);
        ticket
    }

    pub fn remove(&self, ticket: Ticket, bytes: usize) {
        self.resize(ticket.queue, bytes, 0);
        self.queues.lock().starts.remove(&ticket).expect("every leaf is queued");
    }

    pub fn resize(&self, queue: Queue, old_bytes: usize, new_bytes: usize) {
        if old_bytes != new_bytes {
            self.bytes[queue as usize].fetch_add(new_bytes.wrapping_sub(old_bytes), Relaxed);
        }
    }

    /// The leaf to evict next, while the cache exceeds its capacity.
    pub fn victim(&self) -> Option<(Ticket, Key)> {
        if self.bytes() <= self.capacity {
            return None;
        }
        let queues = self.queues.lock();
        let spares_probation = self.bytes[Queue::Probation as usize].load(Relaxed) <= self.capacity / PROBATION_DIVISOR;
        let first = Ticket { queue: if spares_probation { Queue::Main } else { Queue::Probation }, number: 0 };
        queues.starts.range(first..).next().map(|(ticket, start)| (*ticket, start.clone()))
    }

    /// `leaves` are the ticket, the start and the memory of all leaves, which must not change meanwhile.
    pub fn check_invariants(&self, leaves: &[(Ticket, Key, usize)]) {
        let (queues, mut sums) = (self.queues.lock(), [0; 2]);
        for (ticket, start, bytes) in leaves {
            assert_eq!(queues.starts.get(ticket), Some(start), "every leaf can be evicted");
            sums[ticket.queue as usize] += *bytes;
        }
        assert_eq!(queues.starts.len(), leaves.len(), "only cached leaves are queued");
        assert_eq!(self.bytes.each_ref().map(|bytes| bytes.load(Relaxed)), sums, "the memory is accounted for");
    }
}
