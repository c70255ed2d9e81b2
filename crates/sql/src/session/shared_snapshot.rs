//! Snapshots that transactions share: `pg_export_snapshot()` and `SET TRANSACTION SNAPSHOT`.
//!
//! A snapshot is a number of the oracle, which means the same on every node. What the number does not say is whether the
//! transaction that gave it away is still open, and PostgreSQL lets others in only as long as it is. So the id names the
//! session, and who wants to read there asks the session's node:
//!
//! ```text
//! 00400007-068C2A4D5E800000-1      session, transaction, and a counter
//! ```

use std::fmt;

use expr::{Datum, Oid};
use keyspace::{NodeId, TxnId};
use txn::{Isolation, Stamp};

use super::block::{Block, Modes, warning};
use super::neighbours::{Answer, Question};
use super::run::{Limit, Place};
use super::{Server, Session, registry};
use crate::functions::Functions;
use catalog::SqlError;
use catalog::SqlResult;
use executor::Context;
use syntax::ast::IsolationLevel;

/// The name of a snapshot, as clients hand it around.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotId {
    pub session: u32,
    pub txn: TxnId,
    /// From 1.
    pub number: u32,
}

/// What whoever reads there has to know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SharedSnapshot {
    pub stamp: Stamp,
    pub database: Oid,
    pub is_serializable: bool,
    pub read_only: bool,
}

/// What of a transaction block decides whether its snapshot can be shared.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sharing {
    is_serializable: bool,
    read_only: bool,
    has_savepoints: bool,
}

impl Sharing {
    pub fn of(block: &Block) -> Sharing {
        Sharing {
            is_serializable: block.modes.isolation == IsolationLevel::Serializable,
            read_only: block.modes.read_only,
            has_savepoints: block.has_savepoints(),
        }
    }

    pub fn is_read_only(self) -> bool {
        self.read_only
    }
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08X}-{:016X}-{}", self.session, self.txn.0, self.number)
    }
}

impl SnapshotId {
    pub fn parse(text: &str) -> Option<SnapshotId> {
        // PostgreSQL's characters; and no sign that a number might have.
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

/// `pg_export_snapshot()`: what the running statement sees.
pub(crate) fn export(functions: &Functions, ctx: &Context) -> SqlResult<Datum> {
    let Sharing { is_serializable, read_only, has_savepoints } = functions.sharing;
    if has_savepoints {
        return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, "cannot export a snapshot from a subtransaction"));
    }
    let (state, stamp) = (&functions.state, ctx.txn().share_snapshot());
    let snapshot = SharedSnapshot { stamp, database: state.database.oid, is_serializable, read_only };
    match state.share(snapshot) {
        Some(number) => Ok(Datum::text(SnapshotId { session: state.id, txn: ctx.txn().id(), number }.to_string())),
        None => Err(SqlError::new(sqlstate::INTERNAL_ERROR, "a snapshot was exported outside of a transaction")),
    }
}

impl Session {
    /// `SET TRANSACTION SNAPSHOT`.
    pub(crate) async fn import_snapshot(&mut self, id: &str, place: Place, limit: &Limit) -> SqlResult<()> {
        if !self.is_in_block(place) {
            self.state.notice(warning(
                sqlstate::NO_ACTIVE_SQL_TRANSACTION,
                "SET TRANSACTION can only be used in transaction blocks",
            ));
        }
        self.ensure_block();
        let Some(block) = &self.block else { unreachable!("it was just made") };
        if block.has_read || block.has_savepoints() {
            return Err(SqlError::new(
                sqlstate::ACTIVE_SQL_TRANSACTION,
                "SET TRANSACTION SNAPSHOT must be called before any query",
            ));
        }
        let modes = block.modes;
        if modes.level() == Isolation::ReadCommitted {
            return Err(refused(
                "a snapshot-importing transaction must have isolation level SERIALIZABLE or REPEATABLE READ",
            ));
        }
        if modes.system_time.is_some() {
            return Err(refused("a transaction that reads AS OF SYSTEM TIME cannot import a snapshot"));
        }
        let invalid =
            || SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid snapshot identifier: \"{id}\""));
        let known = SnapshotId::parse(id).ok_or_else(invalid)?;
        let found = limit.run(self.server.find_snapshot(known)).await?;
        let snapshot = found.ok_or_else(invalid)?;
        check_import(&snapshot, modes, self.state.database.oid)?;
        let open = self.open_transaction(limit).await?;
        open.txn.adopt_snapshot(snapshot.stamp)?;
        if let Some(block) = &mut self.block {
            // It stands where it reads, as if it had.
            block.has_queried = true;
        }
        Ok(())
    }
}

fn refused(why: &str) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, why)
}

/// PostgreSQL's rules, in its order.
fn check_import(snapshot: &SharedSnapshot, modes: Modes, database: Oid) -> SqlResult<()> {
    let is_serializable = modes.isolation == IsolationLevel::Serializable;
    if is_serializable && !snapshot.is_serializable {
        let why = "a serializable transaction cannot import a snapshot from a non-serializable transaction";
        return Err(refused(why));
    }
    if is_serializable && snapshot.read_only && !modes.read_only {
        let why = "a non-read-only serializable transaction cannot import a snapshot from a read-only transaction";
        return Err(refused(why));
    }
    if snapshot.database != database {
        return Err(refused("cannot import a snapshot from a different database"));
    }
    if is_serializable && modes.read_only && modes.deferrable {
        return Err(refused("a snapshot-importing transaction must not be READ ONLY DEFERRABLE"));
    }
    Ok(())
}

impl Server {
    /// The snapshot, wherever it was exported, if that transaction is still open.
    async fn find_snapshot(&self, id: SnapshotId) -> SqlResult<Option<SharedSnapshot>> {
        if let Some(snapshot) = self.lend_snapshot(id) {
            return Ok(Some(snapshot));
        }
        let Some(cluster) = self.views().cluster.clone() else { return Ok(None) };
        let nodes = cluster.nodes().await?;
        let others = nodes.iter().filter(|row| row.live && row.node != self.config.node.0).map(|row| NodeId(row.node));
        for node in others.filter(|node| registry::may_be_of(*node, id.session)) {
            if let Answer::Snapshot(Some(snapshot)) = self.ask(node, &Question::Snapshot(id)).await? {
                return Ok(Some(snapshot));
            }
        }
        Ok(None)
    }

    /// Of a session of this node, for somebody who is going to read there. Until his own node has told the cluster of
    /// that, this one keeps garbage collection away, also when the transaction ends at once.
    pub(crate) fn lend_snapshot(&self, id: SnapshotId) -> Option<SharedSnapshot> {
        let snapshot = self.sessions.snapshot(id)?;
        let env = &self.config.env;
        self.sessions.keep(snapshot.stamp.at, env.now(), env.knobs().node_expiry);
        Some(snapshot)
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
