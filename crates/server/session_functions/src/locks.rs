//! The functions of advisory locks, and those that tell which sessions block another.

use gateway::Effect;
use session_locks::advisory::Scope::{self, Session, Transaction};
use session_locks::advisory::{LockName, Wanted};
use sqlstate::{Notice, SqlResult};
use types::{ArrayValue, Datum, SqlType};

use crate::table::{Call, Entry, Waiting, void};
use crate::{Functions, bind_arguments, waiting};

const SHARED: bool = true;
const EXCLUSIVE: bool = false;

pub(crate) const WAITING: &[Entry<Waiting<Functions>>] = &[
    waiting!("pg_advisory_lock_int*", |call| lock(call, Session, EXCLUSIVE).await),
    waiting!("pg_advisory_lock_shared_int*", |call| lock(call, Session, SHARED).await),
    waiting!("pg_advisory_xact_lock_int*", |call| lock(call, Transaction, EXCLUSIVE).await),
    waiting!("pg_advisory_xact_lock_shared_int*", |call| lock(call, Transaction, SHARED).await),
    waiting!("pg_try_advisory_lock_int*", |call| try_lock(call, Session, EXCLUSIVE).await),
    waiting!("pg_try_advisory_lock_shared_int*", |call| try_lock(call, Session, SHARED).await),
    waiting!("pg_try_advisory_xact_lock_int*", |call| try_lock(call, Transaction, EXCLUSIVE).await),
    waiting!("pg_try_advisory_xact_lock_shared_int*", |call| try_lock(call, Transaction, SHARED).await),
    waiting!("pg_advisory_unlock_int*", |call| unlock(call, EXCLUSIVE).await),
    waiting!("pg_advisory_unlock_shared_int*", |call| unlock(call, SHARED).await),
    waiting!("pg_advisory_unlock_all", |call| {
        let Functions { server, state, .. } = call.session;
        state.note_effect(Effect::Irreversible);
        state.advisory.unlock_all(&server.locks, &state.cancel).await;
        void(())
    }),
    waiting!("pg_blocking_pids", |call; process: i32| {
        Datum::array(SqlType::INT4, blockers(call.session, process).await?.into_iter().map(Datum::Int4).collect())
    }),
    waiting!("pg_isolation_test_session_is_blocked", |call; process: i32, others: &ArrayValue| {
        let blockers = blockers(call.session, process).await?;
        others.elements.iter().any(|other| matches!(other, Datum::Int4(other) if blockers.contains(other)))
    }),
];

/// The process ids of the sessions that block one.
async fn blockers(session: &Functions, process: i32) -> SqlResult<Vec<i32>> {
    let blockers = gateway::requests::blockers(session.server.views(), u32::try_from(process).unwrap_or(0)).await?;
    Ok(blockers.into_iter().map(|id| id as i32).collect())
}

/// The key is one `bigint`, or two `integer`s.
fn lock_name(call: &Call<'_, Functions>) -> SqlResult<LockName> {
    bind_arguments!(call.args.iter(); first: i64, low: Option<i32>);
    let number = low.map_or(first as u64, |low| u64::from(first as u32) << 32 | u64::from(low as u32));
    Ok(LockName { database: call.session.state.database.oid, is_pair: low.is_some(), number })
}

async fn lock(call: Call<'_, Functions>, scope: Scope, is_shared: bool) -> SqlResult<Datum> {
    acquire(call.session, Wanted { name: lock_name(&call)?, is_shared, scope, wait: true }).await.map(|_| void(()))
}

async fn try_lock(call: Call<'_, Functions>, scope: Scope, is_shared: bool) -> SqlResult<bool> {
    acquire(call.session, Wanted { name: lock_name(&call)?, is_shared, scope, wait: false }).await
}

async fn acquire(session: &Functions, wanted: Wanted) -> SqlResult<bool> {
    let Functions { server, state, .. } = session;
    state.note_effect(Effect::AdvisoryLock);
    state.advisory.lock(&server.locks, wanted, state.active().lock_timeout, state.txn()).await
}

async fn unlock(call: Call<'_, Functions>, is_shared: bool) -> SqlResult<bool> {
    let Functions { server, state, .. } = call.session;
    state.note_effect(Effect::Irreversible);
    let was_held = state.advisory.unlock(&server.locks, lock_name(&call)?, is_shared).await;
    if !was_held {
        let mode = if is_shared { "ShareLock" } else { "ExclusiveLock" };
        state.notice(Notice::warning(sqlstate::WARNING, format!("you don't own a lock of type {mode}")));
    }
    Ok(was_held)
}
