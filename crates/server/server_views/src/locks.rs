//! `cairn.transactions`, `cairn.locks` and `pg_locks`: the open transactions on all nodes, with the locks that they hold
//! and wait for. A node that does not respond promptly is left out.

use std::collections::{BTreeMap, BTreeSet};

use catalog_store::rows::parse_table_lock_key;
use executor::write::NamedKey;
use gateway::waits::WaitGraph;
use gateway::{Server, requests, waits};
use keyspace::{Key, TxnId};
use monitor::KeyNames;
use peers::{OwnerRow, TransactionRow};
use session_locks::advisory::LockName;
use sqlstate::SqlResult;
use system_views::Selection;
use system_views::row::row;
use txn::{LockMode, PreparedTxn};
use types::{Datum, EvalContext, Oid, Row};

use crate::ViewContext;

/// `pg_locks` does not show which row is locked.
static ANY_ROW: Key = Key::MIN;

/// The object that a locked key stands for.
#[derive(Clone, Copy)]
pub(crate) enum Locked<'k> {
    Table(Oid),
    Advisory(LockName),
    Row(&'k Key),
}

impl Locked<'_> {
    pub fn at(key: &Key) -> Locked<'_> {
        let other = parse_table_lock_key(key).map(Locked::Table);
        other.or_else(|| LockName::of_queue_key(key).map(Locked::Advisory)).unwrap_or(Locked::Row(key))
    }

    /// `pg_locks.locktype`. In PostgreSQL a wait for a row is a wait for its holder's transaction.
    pub fn kind(self) -> &'static str {
        match self {
            Locked::Table(_) => "relation",
            Locked::Advisory(_) => "advisory",
            Locked::Row(_) => "transactionid",
        }
    }
}

/// A lock that is held or awaited.
#[derive(Clone, Copy)]
struct Lock<'k> {
    locked: Locked<'k>,
    mode: LockMode,
    /// A weak table lock, which the transaction only records locally.
    by_use: bool,
    /// The transaction ahead in the queue; `None` if the lock is held.
    blocked_by: Option<TxnId>,
}

impl Lock<'_> {
    fn held(locked: Locked<'_>, mode: LockMode) -> Lock<'_> {
        Lock { locked, mode, by_use: false, blocked_by: None }
    }

    /// PostgreSQL's name of the mode. Advisory locks are queued in the modes of row locks.
    fn mode_name(&self) -> &'static str {
        match (self.locked, self.mode) {
            (Locked::Advisory(_), LockMode::Share) => "ShareLock",
            (Locked::Advisory(_), _) => "ExclusiveLock",
            (_, mode) => name_of(mode),
        }
    }
}

fn held_by(transaction: &TransactionRow) -> impl Iterator<Item = Lock<'_>> {
    let by_use =
        transaction.uses.iter().map(|(table, mode)| Lock { by_use: true, ..Lock::held(Locked::Table(*table), *mode) });
    by_use.chain(transaction.locks.iter().map(|(key, mode)| Lock::held(Locked::at(key), *mode)))
}

/// One for each transaction that it waits for.
fn awaited_by<'w>(graph: &WaitGraph<'w>, transaction: &TransactionRow) -> Vec<Lock<'w>> {
    let owner = OwnerRow { session: transaction.session, txn: transaction.id, advisory: transaction.advisory };
    let waits = graph.waits_of(owner);
    waits.map(|wait| Lock { blocked_by: Some(wait.holder), ..Lock::held(Locked::at(&wait.key), wait.mode) }).collect()
}

pub(crate) async fn transactions(cx: &ViewContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let make = |transaction: TransactionRow| {
        row! { selection.relation;
            node_id: transaction.node.0,
            session_id: transaction.session as i32,
            transaction_id: transaction.id.0,
            isolation: transaction.isolation,
            state: transaction.state,
            started: transaction.started.map(Datum::TimestampTz),
            statement: transaction.query,
            locks: transaction.locks.len() as i64 + transaction.unlisted_locks as i64,
            buffered_bytes: transaction.buffered_bytes,
        }
    };
    Ok(requests::all_transactions(cx.views).await.into_iter().map(make).collect())
}

pub(crate) async fn locks(cx: &ViewContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let (waits, transactions) = futures::join!(waits::all(cx.views), requests::all_transactions_with_keys(cx.views));
    let (waits, transactions) = (waits?, transactions?);
    let (graph, names, path) = (WaitGraph::new(&waits, []), KeyNames::new(cx.catalog), catalog::SearchPath::default());
    let definitions = cx.catalog.definitions(&path);
    let eval = EvalContext { environment: &types::WithDefinitions(&definitions), ..EvalContext::detached() };
    let make = |transaction: &TransactionRow, lock: Lock<'_>| {
        let (table, key, key_name) = match lock.locked {
            Locked::Table(table) => (Some(table), None, None),
            Locked::Advisory(name) => (None, Some(format!("advisory lock {name}")), None),
            Locked::Row(key) => {
                let name = names.name(key);
                let text = NamedKey::of(name.table, key, &eval).and_then(|named| named.text());
                let table = name.table.map(|table| table.oid);
                let is_shown = may_see_keys(cx, table);
                (table, is_shown.then(|| text.unwrap_or_else(|| key.to_string())), is_shown.then_some(name))
            }
        };
        row! { selection.relation;
            node_id: transaction.node.0,
            session_id: transaction.session as i32,
            transaction_id: transaction.id.0,
            table_id: table,
            table_name: table.and_then(|table| cx.catalog.table(table)).map(|table| &table.name),
            key: key,
            mode: lock.mode_name(),
            granted: lock.blocked_by.is_none(),
            blocked_by: lock.blocked_by.map(|holder| holder.0),
            key_name: key_name.map(|name| name.to_string()),
        }
    };
    let mut rows = Vec::new();
    for transaction in &transactions {
        rows.extend(held_by(transaction).chain(awaited_by(&graph, transaction)).map(|lock| make(transaction, lock)));
    }
    Ok(rows)
}

/// A key may hold any column of its table. If the table is unknown, only superusers see the key.
fn may_see_keys(cx: &ViewContext<'_>, table: Option<Oid>) -> bool {
    let Some(table) = table.and_then(|oid| cx.catalog.table(oid)) else { return cx.catalog.is_superuser(cx.user) };
    let columns: Vec<_> = table.visible_columns().map(|column| column.id).collect();
    cx.catalog.principal(table.database, cx.user).may_see_values(table, &columns)
}

/// As in PostgreSQL, a transaction's row locks appear as one lock on its own id, for which the waiters for its rows wait.
pub(crate) async fn pg_locks(
    cx: &ViewContext<'_>,
    selection: &Selection<'_>,
    server: Option<&Server>,
) -> SqlResult<Vec<Row>> {
    let (waits, transactions, advisory) = futures::join!(
        waits::all(cx.views),
        requests::all_transactions(cx.views),
        requests::all_advisory_locks(cx.views)
    );
    let waits = waits?;
    let graph = WaitGraph::new(&waits, []);
    let for_rows = waits.iter().filter(|wait| matches!(Locked::at(&wait.key), Locked::Row(_)));
    let awaited: BTreeSet<TxnId> = for_rows.map(|wait| wait.holder).collect();
    let mut rows = Vec::new();
    for transaction in &transactions {
        let (of_rows, others): (Vec<_>, Vec<_>) =
            held_by(transaction).partition(|lock| matches!(lock.locked, Locked::Row(_)));
        let has_row_locks = !of_rows.is_empty() || transaction.unlisted_locks > 0;
        let has_id = has_row_locks || transaction.buffered_bytes > 0 || awaited.contains(&transaction.id);
        let own_id = has_id.then(|| Lock::held(Locked::Row(&ANY_ROW), LockMode::Update));
        // A transaction that waits for several holders still waits for only one lock.
        let locks = others.into_iter().chain(own_id).chain(awaited_by(&graph, transaction).first().copied());
        rows.extend(
            locks.map(|lock| {
                pg_lock(selection, (Some(transaction.session), transaction.id), transaction.database, lock)
            }),
        );
    }
    let open: BTreeMap<u32, TxnId> =
        transactions.iter().map(|transaction| (transaction.session, transaction.id)).collect();
    for held in advisory {
        let Some(name) = LockName::of_queue_key(&held.key) else { continue };
        let mode = if held.is_shared { LockMode::Share } else { LockMode::Update };
        let holder = (Some(held.session), open.get(&held.session).copied().unwrap_or(TxnId(0)));
        rows.push(pg_lock(selection, holder, name.database, Lock::held(Locked::Advisory(name), mode)));
    }
    if let Some(server) = server {
        for prepared in server.config.txn.list_prepared().await? {
            let (holder, database) = ((None, prepared.id()), Oid(prepared.database));
            rows.extend(held_by_prepared(&prepared).into_iter().map(|lock| pg_lock(selection, holder, database, lock)));
        }
    }
    Ok(rows)
}

fn held_by_prepared(prepared: &PreparedTxn) -> Vec<Lock<'static>> {
    let mut locks = vec![Lock::held(Locked::Row(&ANY_ROW), LockMode::Update)];
    for lock in &prepared.tables {
        let mode = LockMode::ALL.get(lock.mode as usize).copied();
        locks.extend(mode.map(|mode| Lock::held(Locked::Table(Oid(lock.table)), mode)));
    }
    for lock in &prepared.advisory_locks {
        let mode = if lock.is_shared { LockMode::Share } else { LockMode::Update };
        let name = LockName::of_queue_key(&lock.key);
        locks.extend(name.map(|name| Lock::held(Locked::Advisory(name), mode)));
    }
    locks
}

/// A prepared transaction has no session.
fn pg_lock(selection: &Selection<'_>, (session, txn): (Option<u32>, TxnId), database: Oid, lock: Lock<'_>) -> Row {
    let (mode, relation, advisory, of_transaction) = match (lock.locked, lock.blocked_by) {
        (Locked::Table(table), _) => (lock.mode_name(), Some(table), None, None),
        (Locked::Advisory(name), _) => (lock.mode_name(), None, Some(name), None),
        (Locked::Row(_), Some(holder)) => ("ShareLock", None, None, Some(holder)),
        (Locked::Row(_), None) => ("ExclusiveLock", None, None, Some(txn)),
    };
    row! { selection.relation;
        locktype: lock.locked.kind(),
        database: of_transaction.is_none().then_some(database),
        relation: relation,
        transactionid: of_transaction.map(|txn| Oid(txn.0 as u32)),
        classid: advisory.map(|name| Oid((name.number >> 32) as u32)),
        objid: advisory.map(|name| Oid(name.number as u32)),
        objsubid: advisory.map(|name| 1 + i16::from(name.is_pair)),
        virtualtransaction: format!("{}/{}", session.map_or(-1, i64::from), txn.0),
        pid: session.map(|session| session as i32),
        mode: mode,
        granted: lock.blocked_by.is_none(),
        fastpath: lock.by_use,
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
