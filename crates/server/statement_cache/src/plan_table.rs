//! The tables in which statements keep their plans, and the memory budget that all tables of a node share.
//!
//! A table owns its plans, so they are freed with their statement. The budget only knows in which order to evict them. It follows
//! the clock algorithm, whose order depends only on the calls, as the simulator requires.

use std::collections::VecDeque;
use std::hash::Hash;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use env::sync::{Mutex, RwLock};
use env::{Budget, Reservation};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, hash_map};

/// The least that a plan is charged, also where the allocator does not measure it.
const PLAN_BYTES_MIN: usize = 4 << 10;

/// A larger plan mostly consists of a folded constant, and is not kept.
pub(crate) const PLAN_BYTES_MAX: usize = 32 << 20;

pub(crate) type SharedTable<K, P> = Arc<RwLock<PlanTable<K, P>>>;

pub(crate) struct PlanTable<K, P> {
    entries: HashMap<K, Entry<P>, FixedState>,
}

struct Entry<P> {
    plan: Arc<P>,
    ticket: Arc<Ticket>,
}

/// A plan's share of the budget.
struct Ticket {
    was_used: AtomicBool,
    /// Removes the entry with this ticket from its table.
    evict: Box<dyn Fn(&Arc<Ticket>) + Send + Sync>,
    _memory: Reservation,
}

impl<K, P> Default for PlanTable<K, P> {
    fn default() -> Self {
        PlanTable { entries: HashMap::default() }
    }
}

impl<K: Hash + Eq, P> PlanTable<K, P> {
    /// Finds a plan, and marks it as used.
    #[inline]
    pub fn get(&self, key: &K) -> Option<&Arc<P>> {
        let Entry { plan, ticket } = self.entries.get(key)?;
        // A store would move the cache line between the cores that run a hot statement.
        if !ticket.was_used.load(Ordering::Relaxed) {
            ticket.was_used.store(true, Ordering::Relaxed);
        }
        Some(plan)
    }

    /// Returns the entry that it replaces.
    fn insert(&mut self, key: K, entry: Entry<P>) -> Option<Entry<P>> {
        self.entries.insert(key, entry)
    }

    /// Removes the entry of `key`, unless it has been replaced.
    fn remove(&mut self, key: K, ticket: &Arc<Ticket>) -> Option<Entry<P>> {
        let removed = match self.entries.entry(key) {
            hash_map::Entry::Occupied(found) if Arc::ptr_eq(&found.get().ticket, ticket) => found.remove(),
            _ => return None,
        };
        if self.entries.len() < self.entries.capacity() / 8 {
            self.entries.shrink_to_fit();
        }
        Some(removed)
    }
}

pub(crate) struct PlanBudget {
    memory: Budget,
    /// No table is locked while this is.
    clock: Mutex<Clock>,
}

#[derive(Default)]
struct Clock {
    /// The next to be evicted is first. The tickets of freed plans remain until the next purge.
    tickets: VecDeque<Weak<Ticket>>,
    length_after_purge: usize,
}

impl PlanBudget {
    pub fn new(bytes: usize) -> PlanBudget {
        PlanBudget { memory: Budget::new(bytes), clock: Mutex::default() }
    }

    /// Keeps a plan in place of the one with the same key, unless it is huge. Evicts others until it fits.
    pub fn keep<K, P>(&self, table: &SharedTable<K, P>, key: K, plan: Arc<P>, bytes: usize)
    where
        K: Clone + Hash + Eq + Send + Sync + 'static,
        P: Send + Sync + 'static,
    {
        let Some(memory) = self.reserve(bytes.max(PLAN_BYTES_MIN)) else { return };
        let (owner, own_key) = (Arc::downgrade(table), key.clone());
        let evict = Box::new(move |ticket: &Arc<Ticket>| {
            if let Some(table) = owner.upgrade() {
                let _dropped_without_the_lock = table.write().remove(own_key.clone(), ticket);
            }
        });
        let ticket = Arc::new(Ticket { was_used: AtomicBool::new(false), evict, _memory: memory });
        let queued = Arc::downgrade(&ticket);
        let _dropped_without_the_lock = table.write().insert(key, Entry { plan, ticket });
        self.clock.lock().push(queued);
    }

    fn reserve(&self, bytes: usize) -> Option<Reservation> {
        if bytes > PLAN_BYTES_MAX.min(self.memory.limit_bytes()) {
            return None;
        }
        let mut memory = self.memory.reservation();
        while memory.grow(bytes).is_err() {
            let victim = self.clock.lock().pop_unused()?;
            (victim.evict)(&victim);
        }
        Some(memory)
    }
}

impl Clock {
    fn push(&mut self, ticket: Weak<Ticket>) {
        if self.tickets.len() > 2 * self.length_after_purge {
            self.tickets.retain(|ticket| ticket.strong_count() > 0);
            self.length_after_purge = self.tickets.len();
        }
        self.tickets.push_back(ticket);
    }

    /// The first plan that was not used since its last turn, or any after a whole round.
    fn pop_unused(&mut self) -> Option<Arc<Ticket>> {
        let mut chances = self.tickets.len();
        loop {
            let Some(ticket) = self.tickets.pop_front()?.upgrade() else { continue };
            if chances == 0 || !ticket.was_used.swap(false, Ordering::Relaxed) {
                return Some(ticket);
            }
            chances -= 1;
            self.tickets.push_back(Arc::downgrade(&ticket));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Table = SharedTable<usize, usize>;

    fn keep(budget: &PlanBudget, table: &Table, key: usize, size: usize) {
        budget.keep(table, key, Arc::new(key), size * PLAN_BYTES_MIN);
    }

    fn keys(table: &Table) -> Vec<usize> {
        let mut keys: Vec<usize> = table.read().entries.keys().copied().collect();
        keys.sort_unstable();
        keys
    }

    #[test]
    fn a_large_plan_evicts_the_unused_ones_of_any_statement() {
        let (budget, first, second) = (PlanBudget::new(4 * PLAN_BYTES_MIN), Table::default(), Table::default());
        (0..4).for_each(|key| keep(&budget, &first, key, 1));
        assert!(first.read().get(&0).is_some());
        keep(&budget, &second, 7, 3);
        assert_eq!((keys(&first), keys(&second)), (vec![0], vec![7]));
        keep(&budget, &second, 8, 5);
        assert_eq!((keys(&first), keys(&second)), (vec![0], vec![7]), "a plan that cannot fit evicts none");
    }

    #[test]
    fn a_used_plan_outlives_any_number_of_unused_ones() {
        let (budget, table) = (PlanBudget::new(10 * PLAN_BYTES_MIN), Table::default());
        for key in 0..1000 {
            keep(&budget, &table, key, 1);
            assert!(table.read().get(&0).is_some(), "after {key}");
        }
        assert_eq!(keys(&table).len(), 10);
    }

    #[test]
    fn replaced_plans_and_dropped_statements_leave_nothing_behind() {
        let (budget, table) = (PlanBudget::new(PLAN_BYTES_MAX), Table::default());
        for _ in 0..1000 {
            keep(&budget, &table, 0, 1);
            keep(&budget, &Table::default(), 0, 1);
        }
        assert_eq!(budget.memory.used_bytes(), PLAN_BYTES_MIN);
        assert!(budget.clock.lock().tickets.len() < 10);
    }
}
