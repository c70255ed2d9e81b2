//! Takes the table locks of a schema change in the ways of [`Locking`] (docs/internals/decisions/0070-ddl-beside-writers.md).

use std::time::Duration;

use catalog::{Catalog, DescriptorKind, Table};
use catalog_store::rows::{barrier_key, descriptor_key};
use ddl::{DdlOutcome, Locking};
use keyspace::Key;
use sqlstate::SqlResult;
use txn::{Isolation, Keep, LockMode, LockWait, TxnError};

use crate::statement::StatementContext;
use crate::statement::block::{Block, Open};
use crate::statement::locks::{self, BLOCK};
use crate::statement::retry::sleep;
use crate::statement::snapshot::{StatementSnapshot, reload};
use crate::statement::two_phase;

type Lock = (Table, LockMode);

/// How long a concurrent change blocks new writers at its first attempt. The time doubles until the lock is granted.
const FIRST_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(50);

/// The pauses between the requests for a lock while others are held. They outlast a writer that is about to step back.
const PAUSES: [Duration; 3] = [Duration::from_millis(2), Duration::from_millis(8), Duration::from_millis(32)];

/// The attempts after which a statement queues for a lock while it holds others. Otherwise two tables that are never idle
/// would starve it.
const ATTEMPTS_MAX: u32 = 8;

/// The attempts of [`Locking::BetweenTransactions`] that also exclude readers. They are few, because a reader may be a dump.
const ATTEMPTS_WITHOUT_READERS: u32 = 3;

/// Takes the locks that `needed` lists, and moves `snapshot` past the writers that they have excluded.
/// If the change `redefines` the tables whose writers it blocks, it also locks their descriptors.
pub async fn acquire(
    cx: &StatementContext,
    snapshot: &mut StatementSnapshot,
    locking: Locking,
    redefines: bool,
    needed: impl Fn(&Catalog) -> Vec<Lock>,
) -> SqlResult<()> {
    // A nested statement has a snapshot of its own, but the rows that it validates are pinned at the transaction's timestamp.
    let is_ahead = cx.is_nested() && snapshot.open.txn.isolation() == Isolation::ReadCommitted;
    let mut must_advance = is_ahead;
    loop {
        let (open, mut missing) = (&snapshot.open, needed(&snapshot.catalog));
        let freezes = |(table, mode): &Lock| locks::frozen_rows(open, table, *mode).is_some();
        must_advance &= missing.iter().any(freezes);
        missing.iter().for_each(|(table, mode)| locks::require_current_copies(open, table, *mode));
        missing.retain(|(table, mode)| !open.used.lock_held(table.oid).is_some_and(|held| held.includes(*mode)));
        if missing.is_empty() {
            if std::mem::take(&mut must_advance) && cx.guard(open.txn.try_advance()).await? {
                reload(cx, snapshot).await?;
                continue;
            }
            break;
        }
        let has_waited = match redefines {
            true => with_descriptors(cx, open, &missing, locking).await?,
            false => lock_tables(cx, open, &missing, locking).await?,
        };
        // Even without a wait, a writer may have committed between the snapshot and the lock.
        let stops_writers = missing.iter().any(freezes);
        must_advance = is_ahead;
        // After the queries of an event trigger, a wait would restart the transaction, which would have to wait again.
        let follows_trigger = matches!(locking, Locking::Concurrently | Locking::BetweenTransactions)
            && cx.is_nested()
            && open.txn.isolation() == Isolation::Serializable
            && !cx.session().block_is(Block::may_advance);
        if follows_trigger && cx.guard(open.txn.try_advance()).await? {
            reload(cx, snapshot).await?;
        } else if has_waited || !cx.is_nested() && cx.session().block_is(Block::may_advance) {
            locks::after_wait(cx, snapshot).await?;
        } else if is_ahead {
            continue;
        } else if stops_writers && cx.guard(open.txn.try_advance()).await? {
            reload(cx, snapshot).await?;
        } else {
            break;
        }
    }
    cx.session().block(|block| block.has_queried = true);
    Ok(())
}

/// Waits for the open writers that a finished change would fail, and makes the change known to older transactions.
pub async fn complete(cx: &StatementContext, open: &Open, outcome: &DdlOutcome) -> SqlResult<()> {
    in_order(cx, open, &outcome.locks).await?;
    if outcome.replaces_definitions {
        locks::within_lock_timeout(cx, open.announcer.announce_definitions()).await?;
    }
    Ok(())
}

/// Waits for the end of the transactions whose present use of a table conflicts with its mode, and blocks none.
pub async fn wait_for_users(cx: &StatementContext, open: &Open, wanted: &[Lock]) -> SqlResult<()> {
    for (table, mode) in wanted {
        locks::within_lock_timeout(cx, open.announcer.enter_barrier(table.oid, *mode)).await?;
    }
    let key = barrier_key(open.txn.id());
    cx.guard(open.txn.locks().hold(&key, LockMode::AccessExclusive, BLOCK, Keep::ToTheEnd)).await?;
    cx.guard(open.txn.locks().release(&key)).await?;
    Box::pin(two_phase::wait_for_users(cx, wanted)).await
}

/// Takes the table locks, and then the descriptors of the tables whose writers they block. A transaction that has created a
/// dependent of a table holds its descriptor, and may go on to write its rows. So the table locks are released during a wait for
/// a descriptor. Returns true if it had to wait for a table.
async fn with_descriptors(cx: &StatementContext, open: &Open, wanted: &[Lock], locking: Locking) -> SqlResult<bool> {
    let blocking = wanted.iter().filter(|(_, mode)| !mode.is_compatible_with(LockMode::RowExclusive));
    let descriptors: Vec<Key> =
        blocking.map(|(table, _)| descriptor_key(DescriptorKind::Relation, table.oid)).collect();
    if descriptors.is_empty() {
        return lock_tables(cx, open, wanted, locking).await;
    }
    let (savepoint, modes) = (open.txn.savepoint(), open.used.modes_at_savepoint());
    let mut has_waited = lock_tables(cx, open, wanted, locking).await?;
    // After these attempts the change itself waits for the descriptors, so that it cannot starve.
    for _ in 0..ATTEMPTS_MAX {
        let Some(busy) = cx.guard(first_busy(open, &descriptors)).await? else { break };
        open.used.rollback_modes_to(modes.clone());
        cx.guard(open.txn.rollback_keeping(savepoint, open.announcer.weak_locks(&open.used))).await?;
        cx.guard(open.txn.locks().reserve(&[busy], BLOCK)).await?;
        // The descriptor is released again, because a writer that blocks the table lock may need it too.
        cx.guard(open.txn.rollback_to(savepoint)).await?;
        has_waited |= lock_tables(cx, open, wanted, locking).await?;
    }
    open.txn.release_savepoint(savepoint);
    Ok(has_waited)
}

/// Locks `descriptors`, up to the first that another transaction holds.
async fn first_busy(open: &Open, descriptors: &[Key]) -> Result<Option<Key>, TxnError> {
    match open.txn.locks().reserve(descriptors, LockWait::NoWait).await {
        Err(TxnError::LockNotAvailable { key, .. }) => Ok(Some(key)),
        reserved => reserved.map(|()| None),
    }
}

/// Returns true if it had to wait.
async fn lock_tables(cx: &StatementContext, open: &Open, wanted: &[Lock], locking: Locking) -> SqlResult<bool> {
    match locking {
        Locking::InOrder => in_order(cx, open, wanted).await,
        Locking::Together | Locking::Concurrently | Locking::BetweenTransactions => {
            together(cx, open, wanted, locking).await
        }
    }
}

/// Returns true if it had to wait.
async fn in_order(cx: &StatementContext, open: &Open, wanted: &[Lock]) -> SqlResult<bool> {
    let mut has_waited = false;
    for (table, mode) in wanted {
        has_waited |= locks::lock_table(cx, open, table, *mode, false).await?;
    }
    Ok(has_waited)
}

/// Queues for one lock, and takes the others if they are free. Otherwise it releases all, and begins with the one that was
/// not. Returns true if it had to wait.
async fn together(cx: &StatementContext, open: &Open, wanted: &[Lock], locking: Locking) -> SqlResult<bool> {
    let is_concurrent = locking != Locking::Together;
    if is_concurrent {
        // This waits for other schema changes, and lets writers pass.
        for (table, _) in wanted {
            locks::lock_table(cx, open, table, LockMode::ShareUpdateExclusive, false).await?;
        }
    }
    let (savepoint, modes) = (open.txn.savepoint(), open.used.modes_at_savepoint());
    let (mut order, mut turn) = (wanted.to_vec(), is_concurrent.then_some(FIRST_ATTEMPT_TIMEOUT));
    let mut has_waited = is_concurrent;
    for attempt in 0.. {
        if is_concurrent {
            wait_for_users(cx, open, wanted).await?;
        }
        let queued = if attempt < ATTEMPTS_MAX { 1 } else { order.len() };
        let mut asked = order.clone();
        if locking == Locking::BetweenTransactions && attempt < ATTEMPTS_WITHOUT_READERS {
            asked.iter_mut().for_each(|(_, mode)| *mode = LockMode::AccessExclusive);
        }
        let Some(refused) = first_refused(cx, open, &asked, queued, turn, &mut has_waited).await? else { break };
        open.used.rollback_modes_to(modes.clone());
        cx.guard(open.txn.rollback_keeping(savepoint, open.announcer.weak_locks(&open.used))).await?;
        order[..=refused].rotate_right(1);
        if let Some(turn) = turn.as_mut().filter(|_| refused < queued) {
            sleep(cx, *turn * 4).await?;
            *turn *= 2;
        }
    }
    open.txn.release_savepoint(savepoint);
    Ok(has_waited)
}

/// One attempt, which queues for the first `queued` locks, each for at most `turn`. Returns the position of the lock that
/// was not granted.
async fn first_refused(
    cx: &StatementContext,
    open: &Open,
    order: &[Lock],
    queued: usize,
    turn: Option<Duration>,
    has_waited: &mut bool,
) -> SqlResult<Option<usize>> {
    for (position, (table, mode)) in order.iter().enumerate() {
        let mode = open.used.lock_held(table.oid).map_or(*mode, |held| held.with(*mode));
        locks::announce(cx, open, table.oid, mode).await?;
        let (wait, mut pauses) = match turn {
            _ if position >= queued => (LockWait::NoWait, PAUSES.iter()),
            Some(_) => (LockWait::Block { timeout: turn }, [].iter()),
            None => {
                *has_waited |= locks::take(cx, open, table.oid, mode, BLOCK).await?;
                continue;
            }
        };
        while !locks::is_granted(locks::take(cx, open, table.oid, mode, wait).await)? {
            *has_waited = true;
            let Some(pause) = pauses.next() else { return Ok(Some(position)) };
            sleep(cx, *pause).await?;
        }
    }
    Ok(None)
}
