//! Requests for the values of a SQL sequence, and the arithmetic that gateways and leaders share.

use bytes::Bytes;
use keyspace::Key;
use keyspace::encoding::{put_int, take_int};

use crate::{KvError, KvResult};

/// The first byte of a stored [`SequenceState`].
const FORMAT: u8 = 1;

/// Allocates consecutive values of the sequence whose state is stored at `key` (protocol.md, rule 37). A repeated request
/// leaves a gap.
#[derive(Clone, Debug)]
pub struct SequenceRequest {
    pub key: Key,
    pub options: SequenceOptions,
    /// Values to allocate at most. Zero only reads the state.
    pub count: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SequenceOptions {
    pub start: i64,
    /// Not zero.
    pub increment: i64,
    pub min: i64,
    pub max: i64,
    pub cycle: bool,
}

/// The columns `last_value` and `is_called` of a sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SequenceState {
    pub last_value: i64,
    /// True if `last_value` has been allocated; otherwise it is the next value.
    pub is_called: bool,
}

/// Consecutive values of a sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allocation {
    /// The state after the allocation. Its `last_value` is the last of the values.
    pub state: SequenceState,
    /// Fewer than requested only at the end of the sequence; zero if it is exhausted.
    pub count: u64,
}

impl SequenceState {
    /// The state of a sequence of which nothing is stored.
    pub fn initial(options: impl Into<SequenceOptions>) -> SequenceState {
        SequenceState { last_value: options.into().start, is_called: false }
    }

    /// The state of a sequence whose key holds `stored`.
    pub fn load(stored: Option<&[u8]>, options: &SequenceOptions) -> KvResult<SequenceState> {
        let Some(bytes) = stored else { return Ok(SequenceState::initial(*options)) };
        SequenceState::decode(bytes).ok_or_else(|| KvError::Corrupt { what: "malformed sequence state".to_owned() })
    }

    pub fn encode(self) -> Bytes {
        let mut out = vec![FORMAT, u8::from(self.is_called)];
        put_int(&mut out, self.last_value);
        out.into()
    }

    fn decode(bytes: &[u8]) -> Option<SequenceState> {
        let [FORMAT, is_called @ (0 | 1), rest @ ..] = bytes else { return None };
        let mut rest = rest;
        let last_value = take_int(&mut rest)?;
        rest.is_empty().then_some(SequenceState { last_value, is_called: *is_called == 1 })
    }

    /// The next `count` values, or as many as there are before the sequence ends or wraps around.
    pub fn allocate(self, options: &SequenceOptions, count: u64) -> Allocation {
        let Some(first) = self.next_value(options).filter(|_| count > 0) else {
            return Allocation { state: self, count: 0 };
        };
        let (first, increment) = (i128::from(first), i128::from(options.increment));
        let limit = i128::from(if increment > 0 { options.max } else { options.min });
        let steps = (limit - first).checked_div(increment).unwrap_or(0).clamp(0, i128::from(count - 1));
        let last_value = i64::try_from(first + steps * increment).expect("it lies between two 64-bit values");
        Allocation { state: SequenceState { last_value, is_called: true }, count: steps as u64 + 1 }
    }

    fn next_value(self, options: &SequenceOptions) -> Option<i64> {
        if !self.is_called {
            return Some(self.last_value);
        }
        let next = self.last_value.checked_add(options.increment);
        let wrapped = if options.increment > 0 { options.min } else { options.max };
        next.filter(|next| (options.min..=options.max).contains(next)).or(options.cycle.then_some(wrapped))
    }
}

impl Allocation {
    /// Removes the first value and returns it. `increment` is that of the sequence.
    pub fn pop_first(&mut self, increment: i64) -> Option<i64> {
        self.count = self.count.checked_sub(1)?;
        i64::try_from(i128::from(self.state.last_value) - i128::from(self.count) * i128::from(increment)).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(increment: i64, min: i64, max: i64, cycle: bool) -> SequenceOptions {
        SequenceOptions { start: if increment > 0 { min } else { max }, increment, min, max, cycle }
    }

    /// The values of successive allocations of these sizes.
    fn values(options: SequenceOptions, counts: &[u64]) -> Vec<Vec<i64>> {
        let mut state = SequenceState::initial(options);
        let allocate = |count: &u64| {
            let mut allocation = state.allocate(&options, *count);
            state = allocation.state;
            std::iter::from_fn(|| allocation.pop_first(options.increment)).collect()
        };
        counts.iter().map(allocate).collect()
    }

    #[test]
    fn allocation_stops_at_the_maximum() {
        assert_eq!(values(options(1, 1, 3, false), &[0, 1, 5, 1]), [vec![], vec![1], vec![2, 3], vec![]]);
    }

    #[test]
    fn a_descending_sequence_wraps_to_its_maximum() {
        assert_eq!(values(options(-2, 1, 6, true), &[2, 2, 2]), [vec![6, 4], vec![2], vec![6, 4]]);
    }

    #[test]
    fn extreme_options_do_not_overflow() {
        let options = options(i64::MAX, i64::MIN, i64::MAX, false);
        assert_eq!(values(options, &[u64::MAX, 1]), [vec![i64::MIN, -1, i64::MAX - 1], vec![]]);
    }

    #[test]
    fn stored_state_is_checked() {
        let (options, state) = (options(1, 1, 9, false), SequenceState { last_value: -7_000, is_called: true });
        assert_eq!(SequenceState::load(Some(&state.encode()), &options), Ok(state));
        assert!(SequenceState::load(Some(&state.encode()[..3]), &options).is_err());
    }
}
