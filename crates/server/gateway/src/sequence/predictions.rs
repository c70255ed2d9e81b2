//! The sequences whose next value a session can foresee, because no other session has taken one lately.
//!
//! A speculative transaction uses such a value without a request, and its validation allocates it (protocol.md, rule 71).

use std::collections::BTreeSet;

use types::Oid;

#[derive(Default)]
pub struct Predictions {
    /// The sequences whose last value did not follow the one before.
    unpredictable: BTreeSet<Oid>,
    /// Those whose values the last speculative transaction has predicted, until it is validated.
    unconfirmed: BTreeSet<Oid>,
}

impl Predictions {
    /// Returns false if the next value must be allocated.
    pub fn begin(&mut self, sequence: Oid) -> bool {
        let may = !self.unpredictable.contains(&sequence);
        self.unconfirmed.extend(may.then_some(sequence));
        may
    }

    /// Records whether a prediction would have given the value that was just allocated.
    pub fn learn(&mut self, sequence: Oid, was_predictable: bool) {
        match was_predictable {
            true => self.unpredictable.remove(&sequence),
            false => self.unpredictable.insert(sequence),
        };
    }

    pub fn are_unconfirmed(&self) -> bool {
        !self.unconfirmed.is_empty()
    }

    pub fn confirm(&mut self) {
        self.unconfirmed.clear();
    }

    /// Takes those for wrong that were never confirmed.
    pub fn abandon(&mut self) {
        self.unpredictable.append(&mut self.unconfirmed);
    }
}
