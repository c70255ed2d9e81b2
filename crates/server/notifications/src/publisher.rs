//! The state of a node's sending side: the positions that it has reserved in the log, and its background tasks.

use std::collections::BTreeSet;

use env::sync::Mutex;
use keyspace::Timestamp;

use crate::log::Position;

#[derive(Default)]
pub(crate) struct Publisher(Mutex<State>);

#[derive(Default)]
struct State {
    /// The position of the node's next row; `None` until it has reserved one.
    next: Option<Position>,
    /// The first sequence number of each commit in flight.
    in_flight: BTreeSet<u64>,
    /// The newest commit of which the other nodes have not been told.
    unannounced: Option<Timestamp>,
    is_announcing: bool,
    /// Zero if no task is trimming.
    trim_rounds: u32,
}

/// Consecutive positions of the log, in flight until this is dropped.
pub struct Reservation<'a> {
    publisher: &'a Publisher,
    pub(crate) first: Position,
    pub(crate) oldest_in_flight: u64,
}

impl Publisher {
    /// `timestamp` is any that this process has fetched.
    pub(crate) fn reserve(&self, rows: u64, timestamp: Timestamp) -> Reservation<'_> {
        let mut state = self.0.lock();
        let first = state.next.unwrap_or(Position { epoch: timestamp.0, sequence: 0 });
        state.next = Some(Position { sequence: first.sequence + rows, ..first });
        let oldest_in_flight = state.in_flight.first().copied().unwrap_or(first.sequence);
        state.in_flight.insert(first.sequence);
        Reservation { publisher: self, first, oldest_in_flight }
    }

    /// Records a commit of which the other nodes must be told. If this returns true the announcing task must start.
    pub(crate) fn add_unannounced(&self, committed_at: Timestamp) -> bool {
        let mut state = self.0.lock();
        state.unannounced = state.unannounced.max(Some(committed_at));
        !std::mem::replace(&mut state.is_announcing, true)
    }

    /// If this returns true the trimming task must start.
    pub(crate) fn set_trim_rounds(&self, rounds: u32) -> bool {
        std::mem::replace(&mut self.0.lock().trim_rounds, rounds) == 0
    }

    /// If this returns `None` the announcing task must end.
    pub(crate) fn take_unannounced(&self) -> Option<Timestamp> {
        let mut state = self.0.lock();
        state.is_announcing = state.unannounced.is_some();
        state.unannounced.take()
    }

    /// If this returns false the trimming task must end.
    pub(crate) fn finish_trim_round(&self) -> bool {
        let mut state = self.0.lock();
        state.trim_rounds -= 1;
        state.trim_rounds > 0
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.publisher.0.lock().in_flight.remove(&self.first.sequence);
    }
}
