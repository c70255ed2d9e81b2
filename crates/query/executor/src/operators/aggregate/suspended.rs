//! Groups that wait in memory while the rest of their rows are sorted, so that their states then grow one at a time.

use env::Reservation;
use types::Datum;
use types::key_index::KeyIndex;

use super::state::AggregateState;
use crate::Batch;

pub struct Suspended {
    index: KeyIndex,
    keys: Batch,
    /// One for each call, group after group. `None` for a group that has been resumed.
    states: Vec<Option<AggregateState>>,
    calls: usize,
    held: Reservation,
}

impl Suspended {
    /// There must be a group and a call. `held` is the charge for what the states have allocated.
    pub fn new(index: KeyIndex, keys: Batch, states: Vec<AggregateState>, held: Reservation) -> Suspended {
        Suspended {
            calls: states.len() / keys.len(),
            states: states.into_iter().map(Some).collect(),
            index,
            keys,
            held,
        }
    }

    pub fn find(&mut self, key: &[Datum]) -> Option<usize> {
        self.index.find(key)
    }

    /// Moves the states of the group with this key to `states`, and releases their charge. Returns the key of the group's first
    /// row, which is equal but may be written differently.
    pub fn resume(&mut self, key: &[Datum], states: &mut Vec<AggregateState>) -> Option<&[Datum]> {
        let group = self.find(key)?;
        let own = self.states[group * self.calls..][..self.calls].iter_mut();
        let own = own.map(|state| state.take().expect("the rows of a group are adjacent"));
        states.extend(own.inspect(|state| self.held.shrink(state.bytes())));
        Some(self.keys.row(group))
    }

    /// The keys and states of the groups that have had no further rows.
    pub fn into_rest(mut self) -> (Batch, Vec<AggregateState>) {
        self.keys.retain(&self.states.iter().step_by(self.calls).map(Option::is_some).collect::<Vec<_>>());
        (self.keys, self.states.into_iter().flatten().collect())
    }
}
