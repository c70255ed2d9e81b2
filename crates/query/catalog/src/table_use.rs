//! How a statement uses a table. It decides which concurrent schema changes conflict with its transaction.

/// How a table was used, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TableUse {
    Read,
    /// Rows are locked, or a foreign key check reads their latest versions.
    Lock,
    Write,
    /// Its descriptor row was changed by this transaction under a lock, which the commit validates.
    Define,
}
