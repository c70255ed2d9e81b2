//! Moving locks between the tables of two ranges on one node. Their waiters retry at the new range.

use std::sync::atomic::Ordering;

use keyspace::SpanSet;

use super::table_ids::TableIds;
use super::{Locks, another_table};

impl Locks {
    /// Moves the locks in `given` to `right`. The range keeps the keys in `kept`.
    pub fn split_into(&self, kept: &SpanSet, given: &SpanSet, right: &Locks) {
        let (waits, table, mut ids, ended) = {
            let state = &mut *self.state.lock();
            let ((table, waits), ids) = (state.table.split_off(given), state.ids.clone());
            state.table.intentions = state.table.intentions.within(kept);
            state.ids.retain(state.table.owners());
            state.charge();
            (waits, table, ids, state.ended.clone())
        };
        ids.retain(table.owners());
        let mut moved = right.state.lock();
        (moved.table, moved.ids, moved.ended) = (table, ids, ended);
        moved.charge();
        drop(moved);
        self.send_away(waits);
    }

    /// Adds the keys in `gained` to those in `own`. `right` is the table whose locks on them are still valid, if there is one.
    pub fn merge(&self, own: &SpanSet, gained: &SpanSet, right: Option<&Locks>) {
        self.revocations.fetch_add(1, Ordering::SeqCst);
        let mut ids = TableIds::new(another_table(&self.env));
        let right = right.map(|right| {
            let state = &mut *right.state.lock();
            let (table, waits) = state.table.split_off(gained);
            ids.inherit(&state.ids, gained, table.owners());
            (table, waits, state.ended.clone(), state.rounds.clone())
        });
        let mut guard = self.state.lock();
        let state = &mut *guard;
        // A request that overlapped an earlier split may have left locks on those keys, of which no client knows.
        let (_stray, mut waits) = state.table.split_off(gained);
        ids.inherit(&state.ids, own, state.table.owners());
        if let Some((table, right_waits, ended, rounds)) = right {
            state.grant_all(table.holders());
            waits.extend(right_waits);
            state.ended.absorb(ended);
            for (txn, round) in rounds {
                let last = state.rounds.entry(txn).or_default();
                *last = round.max(*last);
            }
        }
        ids.retain(state.table.owners());
        state.ids = ids;
        state.charge();
        drop(guard);
        self.send_away(waits);
    }
}
