//! The sequence of a transaction's commands, and the points in it to which the transaction can return.

use crate::CommandId;
use crate::snapshot::Boundaries;

pub(crate) struct Commands {
    /// The command that new writes and locks are tagged with.
    current: CommandId,
    boundaries: Boundaries,
}

impl Commands {
    pub fn new() -> Commands {
        Commands { current: CommandId::FIRST, boundaries: Boundaries::new() }
    }

    pub fn current(&self) -> CommandId {
        self.current
    }

    pub fn boundaries(&self) -> &Boundaries {
        &self.boundaries
    }

    /// Starts a new command, and returns it.
    pub fn advance(&mut self) -> CommandId {
        self.current = CommandId(self.current.0 + 1);
        self.current
    }

    pub fn set_restart_point(&mut self) {
        self.boundaries.statement = self.advance();
    }

    /// Discards the savepoints since the restart point, and sets a new one. Returns the first and last command to undo.
    pub fn restart(&mut self) -> (CommandId, CommandId) {
        let (from, to) = (self.boundaries.statement, self.current);
        self.release_savepoint(from);
        self.set_restart_point();
        (from, to)
    }

    pub fn add_savepoint(&mut self) -> CommandId {
        let savepoint = self.advance();
        self.boundaries.savepoints.insert(savepoint);
        savepoint
    }

    /// Releases the later savepoints too.
    pub fn release_savepoint(&mut self, savepoint: CommandId) {
        if let Some(savepoints) = self.boundaries.savepoints.if_used() {
            savepoints.split_off(&savepoint);
        }
    }

    /// Releases the later savepoints, and starts a new command. Returns the last command to undo.
    pub fn roll_back_to(&mut self, savepoint: CommandId) -> CommandId {
        let last = self.current;
        self.release_savepoint(savepoint);
        self.boundaries.savepoints.insert(savepoint);
        self.advance();
        last
    }

    pub fn register_snapshot(&mut self, command: CommandId) {
        self.boundaries.snapshots.push(command);
    }

    pub fn release_snapshot(&mut self, command: CommandId) {
        let snapshots = &mut self.boundaries.snapshots;
        let position = snapshots.iter().rposition(|other| *other == command);
        snapshots.swap_remove(position.expect("the snapshot was registered when it was created"));
    }

    pub fn check_invariants(&self) {
        assert!(self.boundaries.statement <= self.current, "a restart goes back");
        assert!(self.boundaries.savepoints.last() <= Some(&self.current), "a rollback goes back");
    }
}
