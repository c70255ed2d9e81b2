//! What a session remembers of sequences: values that it has allocated and not used yet, `currval` and `lastval`.

use std::collections::BTreeMap;

use catalog::SequenceDescriptor;
use txn::{Allocation, SequenceState};
use types::Oid;

use super::predictions::Predictions;
use crate::rewindable::Rewindable;

#[derive(Default)]
pub struct SessionSequences {
    /// Of sequences with a CACHE above 1.
    pub blocks: Blocks,
    pub predictions: Predictions,
    current: BTreeMap<Oid, i64>,
    /// The sequence of the last `nextval`.
    last: Rewindable<Option<Oid>>,
    /// The undo log of `current`, with one entry for each sequence and statement.
    undo: Vec<EarlierCurrval>,
    /// The position in `undo` at which the running statement began.
    statement: usize,
}

struct EarlierCurrval {
    sequence: Oid,
    current: Option<i64>,
}

impl SessionSequences {
    pub fn currval(&self, sequence: Oid) -> Option<i64> {
        self.current.get(&sequence).copied()
    }

    /// The sequence of the last `nextval`, and its `currval`.
    pub fn lastval(&self) -> Option<(Oid, i64)> {
        let sequence = self.last.value?;
        Some((sequence, self.currval(sequence)?))
    }

    /// Replaces the sequence that `lastval` reads, and returns the earlier one.
    pub fn replace_last(&mut self, sequence: Option<Oid>) -> Option<Oid> {
        std::mem::replace(&mut self.last.value, sequence)
    }

    pub fn note_nextval(&mut self, sequence: Oid, value: i64) {
        let earlier = self.current.insert(sequence, value);
        self.log(sequence, earlier);
        self.last.value = Some(sequence);
    }

    /// DISCARD SEQUENCES. A retry does not bring the unused values back, which only leaves a gap.
    pub fn discard(&mut self) {
        for (sequence, value) in std::mem::take(&mut self.current) {
            self.log(sequence, Some(value));
        }
        self.last.value = None;
        self.blocks = Blocks::default();
    }

    fn log(&mut self, sequence: Oid, current: Option<i64>) {
        if self.undo[self.statement..].iter().all(|before| before.sequence != sequence) {
            self.undo.push(EarlierCurrval { sequence, current });
        }
    }

    pub fn begin_attempt(&mut self) {
        self.statement = self.undo.len();
        self.last.begin_attempt();
    }

    /// Restores `currval` and `lastval`. The values that the attempt has used are not used again.
    pub fn undo_attempt(&mut self) {
        self.last.undo_attempt();
        for before in self.undo.drain(self.statement..).rev() {
            match before.current {
                Some(value) => self.current.insert(before.sequence, value),
                None => self.current.remove(&before.sequence),
            };
        }
    }

    pub fn begin_transaction_attempt(&mut self) {
        self.undo.clear();
        self.statement = 0;
        self.last.begin_transaction_attempt();
    }

    pub fn undo_transaction_attempt(&mut self) {
        self.statement = 0;
        self.last.undo_transaction_attempt();
        self.undo_attempt();
    }

    pub fn note_setval(&mut self, sequence: Oid, state: SequenceState) {
        self.blocks.discard(sequence);
        if state.is_called {
            self.current.insert(sequence, state.last_value);
        }
    }
}

/// Unused values, by sequence.
#[derive(Default)]
pub struct Blocks(BTreeMap<Oid, Block>);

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
