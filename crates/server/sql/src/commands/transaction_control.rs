//! BEGIN, COMMIT, ROLLBACK, SAVEPOINT and SET TRANSACTION.

use keyspace::Timestamp;
use settings::{Modes, SettingId, Value};
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::{SourceExpr, TransactionMode, Utility};

use crate::statement::{StatementContext, commit, history, transaction, two_phase};

/// Returns the command tag; `None` for any other statement.
pub async fn run(cx: &StatementContext, utility: &Utility) -> SqlResult<Option<&'static str>> {
    let session = cx.session();
    let controls_block = matches!(
        utility,
        Utility::Begin { .. }
            | Utility::Commit { .. }
            | Utility::Rollback { .. }
            | Utility::Savepoint(_)
            | Utility::Release(_)
            | Utility::RollbackTo(_)
            | Utility::PrepareTransaction(_)
    );
    if controls_block && cx.is_nested() {
        let message = "transaction control statements are not allowed in a function";
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(Some(match utility {
        Utility::Begin { modes, system_time, is_start } => {
            let at = timestamp_of(cx, modes, system_time.as_ref()).await?;
            begin(cx, modes)?;
            history::read_at(cx, at)?;
            if *is_start { "START TRANSACTION" } else { "BEGIN" }
        }
        Utility::Commit { chain } => end(cx, true, *chain).await?,
        Utility::Rollback { chain } => end(cx, false, *chain).await?,
        Utility::PrepareTransaction(name) => Box::pin(two_phase::prepare(cx, name)).await?,
        Utility::CommitPrepared(name) => Box::pin(two_phase::finish(cx, name, true)).await?,
        Utility::RollbackPrepared(name) => Box::pin(two_phase::finish(cx, name, false)).await?,
        Utility::Savepoint(name) => {
            require_explicit(cx, "SAVEPOINT")?;
            transaction::savepoint(cx, Some(name.as_str())).await?;
            "SAVEPOINT"
        }
        Utility::Release(name) => {
            transaction::release(session, find_savepoint(cx, "RELEASE SAVEPOINT", name.as_str())?);
            "RELEASE"
        }
        Utility::RollbackTo(name) => {
            let position = find_savepoint(cx, "ROLLBACK TO SAVEPOINT", name.as_str())?;
            Box::pin(transaction::rollback_to(session, position)).await?;
            session.block(|block| block.failed = false);
            "ROLLBACK"
        }
        Utility::SetTransaction { modes, system_time } => {
            let at = timestamp_of(cx, modes, system_time.as_ref()).await?;
            transaction::warn_outside_block(cx, "SET TRANSACTION");
            transaction::set_modes(session, modes)?;
            history::read_at(cx, at)?;
            "SET"
        }
        Utility::SetSessionCharacteristics { modes, local } => {
            transaction::ensure_block(session);
            modes.iter().for_each(|mode| set_default(cx, *mode, *local));
            "SET"
        }
        _ => return Ok(None),
    }))
}

fn begin(cx: &StatementContext, modes: &[TransactionMode]) -> SqlResult<()> {
    let session = cx.session();
    if session.block_is(|block| block.explicit) {
        cx.notice(Notice::warning(sqlstate::ACTIVE_SQL_TRANSACTION, "there is already a transaction in progress"));
    }
    // Statements before BEGIN in the same message become part of the block.
    let joined = session.block(|block| {
        block.explicit = true;
        block.set_modes(modes)
    });
    joined.unwrap_or_else(|| {
        let mut all = Modes::of(&cx.state().active());
        all.apply(modes);
        transaction::begin(session, true, Some(all));
        Ok(())
    })
}

/// Returns the tag. COMMIT of a failed block rolls it back, and reports that.
async fn end(cx: &StatementContext, commits: bool, chain: bool) -> SqlResult<&'static str> {
    let session = cx.session();
    let explicit = session.block(|block| block.explicit.then_some((block.chained_modes(), block.failed))).flatten();
    if explicit.is_none() {
        if chain {
            return Err(transaction::outside_block(if commits { "COMMIT AND CHAIN" } else { "ROLLBACK AND CHAIN" }));
        }
        cx.notice(Notice::warning(sqlstate::NO_ACTIVE_SQL_TRANSACTION, "there is no transaction in progress"));
    }
    let commits = commits && !explicit.is_some_and(|(_, failed)| failed);
    if commits {
        commit::commit(cx).await?;
    } else {
        transaction::abort(session).await;
    }
    // Bind opens no block, so its portals may belong to none.
    session.portals.close_in_block();
    if chain {
        transaction::begin(session, true, explicit.map(|(modes, _)| modes));
    }
    Ok(if commits { "COMMIT" } else { "ROLLBACK" })
}

fn require_explicit(cx: &StatementContext, what: &str) -> SqlResult<()> {
    if cx.session().block_is(|block| block.explicit) { Ok(()) } else { Err(transaction::outside_block(what)) }
}

fn find_savepoint(cx: &StatementContext, what: &str, name: &str) -> SqlResult<usize> {
    require_explicit(cx, what)?;
    cx.session().block(|block| block.find_savepoint(name)).unwrap_or_else(|| Err(transaction::outside_block(what)))
}

/// SET SESSION CHARACTERISTICS changes the defaults of later transactions.
fn set_default(cx: &StatementContext, mode: TransactionMode, local: bool) {
    let (name, value) = match mode {
        TransactionMode::Isolation(level) => ("default_transaction_isolation", Value::Text(level.sql().into())),
        TransactionMode::ReadOnly(read_only) => ("default_transaction_read_only", Value::Bool(read_only)),
        TransactionMode::Deferrable(deferrable) => ("default_transaction_deferrable", Value::Bool(deferrable)),
    };
    cx.state().settings(|settings| settings.put(SettingId::of(name), Some(value), local));
}

/// The timestamp of an AS OF SYSTEM TIME clause.
async fn timestamp_of(
    cx: &StatementContext,
    modes: &[TransactionMode],
    clause: Option<&SourceExpr>,
) -> SqlResult<Option<Timestamp>> {
    if clause.is_some() && modes.contains(&TransactionMode::ReadOnly(false)) {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "AS OF SYSTEM TIME specified with READ WRITE mode"));
    }
    history::timestamp_of(cx, clause).await
}
