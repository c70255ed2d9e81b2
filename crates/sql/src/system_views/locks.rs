//! `cairn.transactions`, `cairn.locks` and `pg_locks`: the open transactions on all nodes, with the locks that they hold
//! and wait for. A node that does not respond promptly is left out.

use std::collections::BTreeMap;

use catalog::SqlResult;
use catalog::rows::parse_table_lock_key;
use executor::write::NamedKey;
use expr::{Datum, EvalContext, Oid, Row};
use keyspace::{Key, TxnId};
use txn::LockMode;

use super::VirtualContext;
use super::row::{Equal, row};
use crate::services::advisory::LockName;
use crate::services::peers;
use crate::services::providers::{TransactionRow, WaitRow};

/// The object that a locked key stands for.
enum Locked {
    Table(Oid),
    Advisory(LockName),
    Row { table: Option<Oid>, text: String },
}

/// One lock.
struct Lock {
    locked: Locked,
    mode: LockMode,
    /// A weak table lock, which the transaction only records locally.
    by_use: bool,
}

pub(super) async fn transactions(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> SqlResult<Vec<Row>> {
    let make = |transaction: TransactionRow| {
        row! { equal.relation;
            node_id: transaction.node.0 as i64,
            session_id: transaction.session as i32,
            transaction_id: transaction.id.0 as i64,
            isolation: transaction.isolation,
            state: transaction.state,
            started: transaction.started.map(Datum::TimestampTz),
            statement: transaction.query,
            locks: transaction.locks.len() as i64,
            buffered_bytes: transaction.buffered_bytes as i64,
        }
    };
    Ok(peers::all_transactions(cx.views).await.into_iter().map(make).collect())
}

pub(super) async fn locks(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> SqlResult<Vec<Row>> {
    let (waits, transactions) = futures::join!(waits(cx), peers::all_transactions(cx.views));
    let waits = waits?;
    let mut rows = Vec::new();
    for transaction in transactions {
        let mut push = |locked: &Locked, mode: LockMode, granted: bool, blocked_by: Option<i64>| {
            let (table, key) = match locked {
                Locked::Table(table) => (Some(*table), None),
                Locked::Advisory(name) => (None, Some(format!("advisory lock {name}"))),
                Locked::Row { table, text } => (*table, Some(text.clone())),
            };
            let name = table.and_then(|table| cx.catalog.table(table)).map(|table| table.name.clone());
            rows.push(row! { equal.relation;
                node_id: transaction.node.0 as i64,
                session_id: transaction.session as i32,
                transaction_id: transaction.id.0 as i64,
                table_id: table,
                table_name: name,
                key: key,
                mode: mode_in_words(locked, mode),
                granted: granted,
                blocked_by: blocked_by,
            });
        };
        for lock in locks_of(cx, &transaction) {
            push(&lock.locked, lock.mode, true, None);
        }
        for wait in waits_of(&waits, &transaction) {
            push(&locked_at(cx, transaction.database, &wait.key), wait.mode, false, Some(wait.holder.0 as i64));
        }
    }
    Ok(rows)
}

/// PostgreSQL lists locks on tables and advisory locks; a row lock appears only as a wait for the holder's transaction.
pub(super) async fn pg_locks(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> SqlResult<Vec<Row>> {
    let (waits, transactions, advisory) =
        futures::join!(waits(cx), peers::all_transactions(cx.views), peers::all_advisory_locks(cx.views));
    let waits = waits?;
    let mut rows = Vec::new();
    for transaction in &transactions {
        let holder = (transaction.session, transaction.id);
        for lock in locks_of(cx, transaction).iter().filter(|lock| !matches!(lock.locked, Locked::Row { .. })) {
            rows.push(pg_lock(equal, holder, transaction.database, lock, true));
        }
        // A transaction that waits for several holders still waits for only one lock.
        let mut seen = Vec::new();
        for wait in waits_of(&waits, transaction) {
            if !seen.contains(&&wait.key) {
                seen.push(&wait.key);
                let lock =
                    Lock { locked: locked_at(cx, transaction.database, &wait.key), mode: wait.mode, by_use: false };
                rows.push(pg_lock(equal, holder, transaction.database, &lock, false));
            }
        }
    }
    let open: BTreeMap<u32, TxnId> =
        transactions.iter().map(|transaction| (transaction.session, transaction.id)).collect();
    for held in advisory {
        let Some(name) = LockName::of_queue_key(&held.key) else { continue };
        let mode = if held.is_shared { LockMode::Share } else { LockMode::Update };
        let holder = (held.session, open.get(&held.session).copied().unwrap_or(TxnId(0)));
        rows.push(pg_lock(
            equal,
            holder,
            name.database,
            &Lock { locked: Locked::Advisory(name), mode, by_use: false },
            true,
        ));
    }
    Ok(rows)
}

fn pg_lock(equal: &Equal<'_>, (session, txn): (u32, TxnId), database: Oid, lock: &Lock, granted: bool) -> Row {
    let mode = mode_in_words(&lock.locked, lock.mode);
    let (kind, mode, database, relation, advisory) = match &lock.locked {
        Locked::Table(table) => ("relation", mode, Some(database), Some(*table), None),
        Locked::Advisory(name) => ("advisory", mode, Some(database), None, Some(name)),
        Locked::Row { .. } => ("transactionid", "ShareLock", None, None, None),
    };
    row! { equal.relation;
        locktype: kind,
        database: database,
        relation: relation,
        classid: advisory.map(|name| Oid((name.number >> 32) as u32)),
        objid: advisory.map(|name| Oid(name.number as u32)),
        objsubid: advisory.map(|name| 1 + i16::from(name.is_pair)),
        virtualtransaction: format!("{session}/{}", txn.0),
        pid: session as i32,
        mode: mode,
        granted: granted,
        fastpath: lock.by_use,
    }
}

async fn waits(cx: &VirtualContext<'_>) -> SqlResult<Vec<WaitRow>> {
    match &cx.views.cluster {
        Some(cluster) => cluster.waits().await,
        None => Ok(Vec::new()),
    }
}

fn waits_of<'w>(waits: &'w [WaitRow], transaction: &TransactionRow) -> impl Iterator<Item = &'w WaitRow> + use<'w> {
    let (id, advisory) = (transaction.id, transaction.advisory);
    waits.iter().filter(move |wait| wait.waiter == id || wait.waiter == advisory)
}

fn locks_of(cx: &VirtualContext<'_>, transaction: &TransactionRow) -> Vec<Lock> {
    let by_use =
        transaction.uses.iter().map(|(table, mode)| Lock { locked: Locked::Table(*table), mode: *mode, by_use: true });
    let taken = transaction.locks.iter().map(|(key, mode)| Lock {
        locked: locked_at(cx, transaction.database, key),
        mode: *mode,
        by_use: false,
    });
    by_use.chain(taken).collect()
}

fn locked_at(cx: &VirtualContext<'_>, database: Oid, key: &Key) -> Locked {
    if let Some(table) = parse_table_lock_key(key) {
        return Locked::Table(table);
    }
    if let Some(name) = LockName::of_queue_key(key) {
        return Locked::Advisory(name);
    }
    let eval = EvalContext::detached();
    let named = NamedKey::of(cx.catalog.relations(database), key, &eval);
    let text = named.as_ref().and_then(NamedKey::text).unwrap_or_else(|| key.to_string());
    Locked::Row { table: named.map(|named| named.table.oid), text }
}

/// PostgreSQL's name of the mode. Advisory locks are queued in the modes of row locks.
fn mode_in_words(locked: &Locked, mode: LockMode) -> &'static str {
    match (locked, mode) {
        (Locked::Advisory(_), LockMode::Share) => "ShareLock",
        (Locked::Advisory(_), _) => "ExclusiveLock",
        (_, mode) => name_of(mode),
    }
}

fn name_of(mode: LockMode) -> &'static str {
    match mode {
        LockMode::KeyShare => "FOR KEY SHARE",
        LockMode::Share => "FOR SHARE",
        LockMode::NoKeyUpdate => "FOR NO KEY UPDATE",
        LockMode::Update => "FOR UPDATE",
        LockMode::AccessShare => "AccessShareLock",
        LockMode::RowShare => "RowShareLock",
        LockMode::RowExclusive => "RowExclusiveLock",
        LockMode::ShareUpdateExclusive => "ShareUpdateExclusiveLock",
        LockMode::TableShare => "ShareLock",
        LockMode::ShareRowExclusive => "ShareRowExclusiveLock",
        LockMode::Exclusive => "ExclusiveLock",
        LockMode::AccessExclusive => "AccessExclusiveLock",
    }
}
