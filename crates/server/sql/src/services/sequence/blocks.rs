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
    /// The undo log of `nextval`, with one entry for each sequence and statement.
    undo: Vec<BeforeNextval>,
    /// The position in `undo` at which the running statement began.
    statement: usize,
}

struct BeforeNextval {
    sequence: Oid,
    current: Option<i64>,
    last: Option<Oid>,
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

    /// Replaces the sequence that `lastval` reads, and returns the earlier one.
    pub(crate) fn replace_last(&mut self, sequence: Option<Oid>) -> Option<Oid> {
        std::mem::replace(&mut self.last, sequence)
    }

    pub(crate) fn note_nextval(&mut self, sequence: Oid, value: i64) {
        let (current, last) = (self.current.insert(sequence, value), self.last.replace(sequence));
        if self.undo[self.statement..].iter().all(|before| before.sequence != sequence) {
            self.undo.push(BeforeNextval { sequence, current, last });
        }
    }

    pub(crate) fn begin_attempt(&mut self) {
        self.statement = self.undo.len();
    }

    /// Restores `currval` and `lastval`. The values that the attempt has used are not used again.
    pub(crate) fn undo_attempt(&mut self) {
        for before in self.undo.drain(self.statement..).rev() {
            self.last = before.last;
            match before.current {
                Some(value) => self.current.insert(before.sequence, value),
                None => self.current.remove(&before.sequence),
            };
        }
    }

    pub(crate) fn begin_transaction_attempt(&mut self) {
        self.undo.clear();
        self.statement = 0;
    }

    pub(crate) fn undo_transaction_attempt(&mut self) {
        self.statement = 0;
        self.undo_attempt();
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
