//! The modes in which a key is locked, what a request does about a conflicting lock, and the isolation levels.

use std::time::Duration;

/// PostgreSQL's four row lock modes, weakest first, then its eight table lock modes in their order. A key is locked in modes
/// of one kind only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LockMode {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
    AccessShare,
    RowShare,
    RowExclusive,
    ShareUpdateExclusive,
    TableShare,
    ShareRowExclusive,
    Exclusive,
    AccessExclusive,
}

impl LockMode {
    pub const ALL: [LockMode; 12] = [
        LockMode::KeyShare,
        LockMode::Share,
        LockMode::NoKeyUpdate,
        LockMode::Update,
        LockMode::AccessShare,
        LockMode::RowShare,
        LockMode::RowExclusive,
        LockMode::ShareUpdateExclusive,
        LockMode::TableShare,
        LockMode::ShareRowExclusive,
        LockMode::Exclusive,
        LockMode::AccessExclusive,
    ];

    /// True if two transactions may hold these modes at once.
    pub fn is_compatible_with(self, other: LockMode) -> bool {
        use LockMode::{
            AccessExclusive, AccessShare, Exclusive, KeyShare, NoKeyUpdate, RowExclusive, RowShare, Share,
            ShareUpdateExclusive, TableShare, Update,
        };
        // The conflicts of the stronger mode, from PostgreSQL's tables ("Explicit Locking").
        let (weaker, stronger) = (self.min(other), self.max(other));
        match stronger {
            KeyShare | Share => true,
            NoKeyUpdate => weaker == KeyShare,
            Update => false,
            AccessShare | RowShare | RowExclusive => true,
            ShareUpdateExclusive => weaker <= RowExclusive,
            TableShare => matches!(weaker, AccessShare | RowShare | TableShare),
            LockMode::ShareRowExclusive => matches!(weaker, AccessShare | RowShare),
            Exclusive => weaker == AccessShare,
            AccessExclusive => false,
        }
    }

    /// The weakest mode that includes both.
    pub fn with(self, other: LockMode) -> LockMode {
        use LockMode::{RowExclusive, ShareRowExclusive, ShareUpdateExclusive, TableShare};
        match (self.min(other), self.max(other)) {
            // The only pair in which neither mode includes the other.
            (RowExclusive | ShareUpdateExclusive, TableShare) => ShareRowExclusive,
            (_, stronger) => stronger,
        }
    }

    pub fn includes(self, other: LockMode) -> bool {
        self.with(other) == self
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockWait {
    /// Wait in the key's queue, at most this long if a limit is given.
    Block {
        timeout: Option<Duration>,
    },
    NoWait,
    SkipLocked,
}

/// The isolation level of a transaction, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Isolation {
    ReadCommitted,
    RepeatableRead,
    Serializable,
}
