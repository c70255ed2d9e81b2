//! What a session remembers of sequences: values that it has allocated and not used yet, `currval` and `lastval`.

use std::collections::BTreeMap;

use txn::{Allocation, SequenceState};
use types::Oid;

use catalog::SequenceDescriptor;

#[derive(Default)]
pub(crate) struct SessionSequences {
    /// Of sequences with a CACHE above 1.
    pub(crate) blocks: Blocks,
    current: BTreeMap<Oid, i64>,
    /// The sequence of the last `nextval`.
    last: Option<Oid>,
    /// The earlier `currval` of each sequence that the running attempt of a statement has advanced.
    current_before: Vec<(Oid, Option<i64>)>,
    /// `last` before the first of those.
    last_before: Option<Oid>,
}

impl SessionSequences {
    pub fn currval(&self, sequence: Oid) -> Option<i64> {
        self.current.get(&sequence).copied()
    }

    /// The sequence of the last `nextval`, and its `currval`.
    pub fn lastval(&self) -> Option<(Oid, i64)> {
        let sequence = self.last?;
        Some((sequence, self.currval(sequence)?))
    }

    pub(crate) fn note_nextval(&mut self, sequence: Oid, value: i64) {
        if self.current_before.is_empty() {
            self.last_before = self.last;
        }
        let before = self.current.insert(sequence, value);
        if self.current_before.iter().all(|(advanced, _)| *advanced != sequence) {
            self.current_before.push((sequence, before));
        }
        self.last = Some(sequence);
    }

    pub(crate) fn begin_attempt(&mut self) {
        self.current_before.clear();
    }

    /// Restores `currval` and `lastval`. The values that the attempt has used are not used again.
    pub(crate) fn undo_attempt(&mut self) {
        for (sequence, before) in self.current_before.drain(..) {
            self.last = self.last_before;
            match before {
                Some(value) => self.current.insert(sequence, value),
                None => self.current.remove(&sequence),
            };
        }
    }

    pub(crate) fn note_setval(&mut self, sequence: Oid, state: SequenceState) {
        self.blocks.discard(sequence);
        if state.is_called {
            self.current.insert(sequence, state.last_value);
        }
    }
}

/// Unused values, by sequence.
#[derive(Default)]
pub(crate) struct Blocks(BTreeMap<Oid, Block>);

struct Block {
    /// The values are discarded when the sequence is altered or restarted.
    descriptor: SequenceDescriptor,
    values: Allocation,
    increment: i64,
}

impl Blocks {
    pub fn pop(&mut self, sequence: Oid, descriptor: &SequenceDescriptor) -> Option<i64> {
        let block = self.0.get_mut(&sequence)?;
        let value = (block.descriptor == *descriptor).then(|| block.values.pop_first(block.increment)).flatten();
        if value.is_none() {
            self.discard(sequence);
        }
        value
    }

    pub fn put(&mut self, sequence: Oid, descriptor: &SequenceDescriptor, values: Allocation, increment: i64) {
        if values.count > 0 {
            self.0.insert(sequence, Block { descriptor: descriptor.clone(), values, increment });
        }
    }

    pub fn discard(&mut self, sequence: Oid) {
        self.0.remove(&sequence);
    }
}
