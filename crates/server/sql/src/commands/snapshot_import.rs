//! SET TRANSACTION SNAPSHOT.

use peers::{SharedSnapshot, SnapshotId};
use settings::Modes;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::IsolationLevel;
use txn::Isolation;
use types::Oid;

use crate::statement::{Execution, StatementContext, history, snapshot, transaction};

pub async fn run(cx: &StatementContext, id: &str) -> SqlResult<Execution> {
    transaction::warn_outside_block(cx, "SET TRANSACTION");
    transaction::ensure_block(cx.session());
    let unused = cx.session().block(|block| (!block.has_begun && !block.has_savepoints()).then_some(block.modes));
    let Some(modes) = unused.flatten() else {
        let message = "SET TRANSACTION SNAPSHOT must be called before any query";
        return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, message));
    };
    if modes.level() == Isolation::ReadCommitted {
        return Err(unsupported(
            "a snapshot-importing transaction must have isolation level SERIALIZABLE or REPEATABLE READ",
        ));
    }
    if modes.system_time.is_some() {
        return Err(unsupported("a transaction that reads AS OF SYSTEM TIME cannot import a snapshot"));
    }
    let invalid = || SqlError::invalid_parameter(format!("invalid snapshot identifier: \"{id}\""));
    let found = cx.guard(cx.server().find_snapshot(SnapshotId::parse(id).ok_or_else(invalid)?)).await?;
    let shared = found.ok_or_else(invalid)?;
    check_import(&shared, modes, cx.state().database.oid)?;
    cx.session().block(|block| block.declared_modes = shared.is_historic.then_some(modes));
    // The past needs the privileges of its time, whichever way a transaction gets there.
    history::read_at(cx, shared.is_historic.then_some(shared.timestamp.at))?;
    let open = snapshot::open_transaction(cx).await?;
    if !shared.is_historic {
        open.txn.adopt_snapshot(shared.timestamp)?;
    }
    // The snapshot is fixed, as after a query.
    cx.session().block(|block| block.has_queried = true);
    cx.session().catalog.note_snapshot(None);
    Ok(Execution::done("SET"))
}

fn unsupported(message: &str) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
}

/// PostgreSQL's rules, in its order.
fn check_import(snapshot: &SharedSnapshot, modes: Modes, database: Oid) -> SqlResult<()> {
    let is_serializable = modes.isolation == IsolationLevel::Serializable;
    if is_serializable && !snapshot.is_serializable {
        let message = "a serializable transaction cannot import a snapshot from a non-serializable transaction";
        return Err(unsupported(message));
    }
    if is_serializable && snapshot.read_only && !modes.read_only {
        let message = "a non-read-only serializable transaction cannot import a snapshot from a read-only transaction";
        return Err(unsupported(message));
    }
    if snapshot.database != database {
        return Err(unsupported("cannot import a snapshot from a different database"));
    }
    if is_serializable && modes.read_only && modes.deferrable {
        return Err(unsupported("a snapshot-importing transaction must not be READ ONLY DEFERRABLE"));
    }
    Ok(())
}
