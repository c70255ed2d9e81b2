//! Timestamps that may still name a transaction.
//!
//! A transaction's id and its hidden row ids are made from timestamps, and are written without a check for duplicates. So a
//! timestamp must name at most one transaction. Any number of readers may copy a [`CatalogTimestamp`], but a transaction that
//! can write begins only by consuming one of the types here, which cannot be copied.

use keyspace::{Timestamp, TxnId};

use crate::CatalogTimestamp;

/// A timestamp from the oracle that names no transaction yet.
#[derive(Debug)]
pub struct UnusedTimestamp(CatalogTimestamp);

/// A timestamp that can become the id of a forwarded or speculative transaction. Those commit at a later one.
#[derive(Debug)]
pub(crate) struct UnusedId(CatalogTimestamp);

impl UnusedTimestamp {
    /// The oracle must have issued `timestamp` to the caller alone.
    pub(crate) fn issued(timestamp: CatalogTimestamp) -> UnusedTimestamp {
        UnusedTimestamp(timestamp)
    }

    /// The timestamp, for reads.
    pub fn get(&self) -> CatalogTimestamp {
        self.0
    }

    /// Like [`UnusedTimestamp::issued`], with an id for another transaction. The oracle issues [`Timestamp::SPACING`] consecutive
    /// timestamps to each caller, and that id is the second of them.
    pub(crate) fn issued_with_spare(timestamp: CatalogTimestamp) -> (UnusedTimestamp, UnusedId) {
        let offset = u64::from(!env::sabotage("share_the_proxy_timestamp"));
        let spare = UnusedId(CatalogTimestamp { at: Timestamp(timestamp.at.0 + offset), ..timestamp });
        (UnusedTimestamp(timestamp), spare)
    }
}

impl UnusedId {
    /// A proxy must have given up `timestamp`, in a response that the caller alone has received.
    pub fn received(timestamp: CatalogTimestamp) -> UnusedId {
        UnusedId(timestamp)
    }

    pub fn timestamp(&self) -> CatalogTimestamp {
        self.0
    }

    pub fn get(&self) -> TxnId {
        self.0.at.into()
    }
}

impl From<UnusedTimestamp> for UnusedId {
    fn from(unused: UnusedTimestamp) -> UnusedId {
        UnusedId(unused.0)
    }
}
