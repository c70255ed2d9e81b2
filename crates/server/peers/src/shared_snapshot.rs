//! Snapshots that transactions share: `pg_export_snapshot()` and `SET TRANSACTION SNAPSHOT`.
//!
//! A snapshot is a timestamp, which means the same on every node. PostgreSQL allows an import only while the exporting
//! transaction is open, so the id names its session, and the importer checks with that session's node:
//!
//! ```text
//! 00400007-068C2A4D5E800000-1      session, transaction, and a counter
//! ```

use std::fmt;

use keyspace::TxnId;
use txn::CatalogTimestamp;
use types::Oid;

/// The identifier of an exported snapshot, as clients pass it around.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotId {
    pub session: u32,
    pub txn: TxnId,
    /// From 1.
    pub number: u32,
}

/// The properties of a snapshot that an importer checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharedSnapshot {
    pub timestamp: CatalogTimestamp,
    pub database: Oid,
    pub is_serializable: bool,
    pub read_only: bool,
    /// The exporter reads AS OF SYSTEM TIME.
    pub is_historic: bool,
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08X}-{:016X}-{}", self.session, self.txn.0, self.number)
    }
}

impl SnapshotId {
    pub fn parse(text: &str) -> Option<SnapshotId> {
        // Only PostgreSQL's characters, which also excludes a plus sign.
        if !text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'A'..=b'F' | b'-')) {
            return None;
        }
        let mut parts = text.split('-');
        let session = u32::from_str_radix(parts.next()?, 16).ok()?;
        let txn = TxnId(u64::from_str_radix(parts.next()?, 16).ok()?);
        let number = parts.next()?.parse().ok()?;
        parts.next().is_none().then_some(SnapshotId { session, txn, number })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_come_back_as_they_were_given() {
        let id = SnapshotId { session: 1 << 22 | 7, txn: TxnId(0x0068_C2A4_D5E8_0000), number: 12 };
        assert_eq!(id.to_string(), "00400007-0068C2A4D5E80000-12");
        assert_eq!(SnapshotId::parse(&id.to_string()), Some(id));
        for text in ["", "-", "00400007", "00400007-0068C2A4D5E80000", "7-7-7-7", "7-7-+7", "a-7-1", "7-7-", "../x"] {
            assert_eq!(SnapshotId::parse(text), None, "{text}");
        }
        assert_eq!(SnapshotId::parse("100000000-1-1"), None, "a session has 32 bits");
    }
}
