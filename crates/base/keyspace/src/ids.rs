//! Typed ids, so that one kind cannot be passed as another.

use std::fmt;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident, $letter:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($letter, "{}"), self.0)
            }
        }
    };
}

id!(
    /// Identifies a data directory. An empty directory gets a new id, and ids are never reused.
    NodeId, "n"
);
id!(
    /// A raft group. Never reused.
    RangeId, "r"
);
id!(
    /// Identifies one replica of one range, which the `raft` crate calls a peer. A replica that is removed and added
    /// again gets a new id, so that old messages are recognised.
    ReplicaId, "p"
);
id!(
    /// A storage id: the first part of every key. Never reused; not PostgreSQL's OID.
    TableId, "t"
);
id!(
    /// An index within a table; 1 is the primary index.
    IndexId, "i"
);

impl IndexId {
    pub const PRIMARY: IndexId = IndexId(1);
    /// While an online rewrite fills this storage: for each row that it has copied, the old key and the new one.
    pub const REWRITE_LINKS: IndexId = IndexId((1 << 31) - 1);
    /// The chunks of the values that are stored outside their rows. They follow all indexes of the table.
    pub const LARGE_VALUES: IndexId = IndexId(1 << 31);
    /// What an incremental materialized view stores beside its rows. Backups and copies leave it out; branches inherit it.
    pub const VIEW_STATE: IndexId = IndexId((1 << 31) + 16);
}

/// The version of a range's descriptor. A request carries the epoch that its sender knows, and is rejected under any
/// other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch {
    /// Raised by each change of membership.
    pub config: u64,
    /// Raised by each change of the span (split, merge).
    pub span: u64,
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.config, self.span)
    }
}
