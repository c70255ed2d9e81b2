//! A small value of a session that a rollback keeps, and a retry restores.

/// A value, with what it was at the start of the running statement and of its transaction.
#[derive(Default)]
pub(crate) struct Rewindable<T> {
    pub value: T,
    at_statement: T,
    at_transaction: T,
}

impl<T: Copy> Rewindable<T> {
    pub fn begin_attempt(&mut self) {
        self.at_statement = self.value;
    }

    pub fn undo_attempt(&mut self) {
        self.value = self.at_statement;
    }

    pub fn begin_transaction_attempt(&mut self) {
        self.at_statement = self.value;
        self.at_transaction = self.value;
    }

    pub fn undo_transaction_attempt(&mut self) {
        self.at_statement = self.at_transaction;
        self.undo_attempt();
    }
}
