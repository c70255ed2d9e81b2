//! The groups that a table has given up, to be merged into another or to be finished.

use std::ops::Range;
use std::sync::Arc;

use sqlstate::SqlResult;
use types::Datum;

use super::grouping::Grouping;
use super::state::State;
use crate::chunk::Chunk;
use crate::hash::Keys;

/// Groups whose states are not finished yet.
pub struct Partial {
    pub(super) grouping: Arc<Grouping>,
    pub keys: Chunk,
    pub(super) encoded: Option<Keys>,
    pub(super) states: Vec<State>,
}

impl Partial {
    /// See [`Grouping::step_rows`].
    pub fn step_rows(&self) -> usize {
        self.grouping.step_rows()
    }

    pub fn bytes(&self) -> usize {
        self.keys.bytes() + self.states.iter().map(State::bytes).sum::<usize>()
    }

    /// The keys of some groups, followed by the results of the calls.
    pub fn finish(&self, groups: Range<usize>) -> SqlResult<Chunk> {
        let mut chunk = self.keys.slice(groups.clone());
        for (call, state) in self.grouping.calls.iter().zip(&self.states) {
            chunk.columns.push(state.finish(call, groups.clone())?);
        }
        Ok(chunk)
    }

    /// The state of each call for one group, in the wire format.
    pub(crate) fn encoded_states(&self, group: usize) -> impl Iterator<Item = SqlResult<Datum>> {
        self.grouping
            .calls
            .iter()
            .zip(&self.states)
            .map(move |(call, state)| state.accumulator(call, group)?.into_partial())
    }
}
