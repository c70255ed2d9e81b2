//! The bytes of peer requests and responses. Both begin with a version, and a node rejects a request that it does not know.

use bytes::Bytes;
use keyspace::encoding::{put_bytes, put_uint, take_bytes, take_uint};
use keyspace::{Key, NodeId, TableId, Timestamp, TxnId};
use txn::{CatalogTimestamp, LockMode};
use types::Oid;

use crate::messages::{
    AdvisoryLockRow, Announcement, IdleView, OwnerRow, PeerRequest, PeerResponse, SessionCounts, Signal,
    TransactionRow, Writers,
};
use crate::shared_snapshot::{SharedSnapshot, SnapshotId};

const VERSION: u8 = 1;

impl PeerRequest {
    pub fn encode(&self) -> Bytes {
        let mut out = vec![VERSION];
        match self {
            PeerRequest::Announce(announcement) => {
                out.push(1);
                put_announcement(&mut out, announcement);
            }
            PeerRequest::EnterBarrier(lock) => {
                out.push(22);
                put_announcement(&mut out, lock);
            }
            PeerRequest::Withdraw { owner, tables } => {
                out.push(2);
                put_uint(&mut out, owner.0);
                put_uint(&mut out, tables.len() as u64);
                tables.iter().for_each(|table| put_uint(&mut out, u64::from(table.0)));
            }
            PeerRequest::Announced => out.push(3),
            PeerRequest::Transactions => out.push(4),
            PeerRequest::TransactionSummaries => out.extend_from_slice(&[4, 1]),
            PeerRequest::Owners => out.push(5),
            PeerRequest::AdvisoryLocks => out.push(20),
            PeerRequest::CountSessions { role, database } => {
                out.push(21);
                [role, database].iter().for_each(|oid| put_uint(&mut out, u64::from(oid.0)));
            }
            PeerRequest::CatalogRoom => out.push(23),
            PeerRequest::OldestWriter(Writers { database, since, tables }) => {
                out.push(31);
                [u64::from(database.0), since.0, tables.len() as u64].iter().for_each(|part| put_uint(&mut out, *part));
                tables.iter().for_each(|table| put_uint(&mut out, table.0));
            }
            PeerRequest::IdleViews => out.push(30),
            PeerRequest::UserOf(session) => {
                out.push(6);
                put_uint(&mut out, u64::from(*session));
            }
            PeerRequest::Signal { session, signal } => {
                out.push(if *signal == Signal::Cancel { 7 } else { 8 });
                put_uint(&mut out, u64::from(*session));
            }
            PeerRequest::Snapshot(SnapshotId { session, txn, number }) => {
                out.push(9);
                [u64::from(*session), txn.0, u64::from(*number)].iter().for_each(|part| put_uint(&mut out, *part));
            }
        }
        out.into()
    }

    pub fn decode(bytes: &[u8]) -> Option<PeerRequest> {
        let [VERSION, kind, rest @ ..] = bytes else { return None };
        let mut rest = rest;
        Some(match kind {
            1 => PeerRequest::Announce(take_announcement(&mut rest)?),
            2 => {
                let owner = TxnId(take_uint(&mut rest)?);
                let count = take_uint(&mut rest)?;
                PeerRequest::Withdraw { owner, tables: (0..count).map(|_| take_oid(&mut rest)).collect::<Option<_>>()? }
            }
            22 => PeerRequest::EnterBarrier(take_announcement(&mut rest)?),
            3 => PeerRequest::Announced,
            4 if rest.is_empty() => PeerRequest::Transactions,
            4 => PeerRequest::TransactionSummaries,
            5 => PeerRequest::Owners,
            20 => PeerRequest::AdvisoryLocks,
            21 => PeerRequest::CountSessions { role: take_oid(&mut rest)?, database: take_oid(&mut rest)? },
            23 => PeerRequest::CatalogRoom,
            31 => {
                let (database, since) = (take_oid(&mut rest)?, Timestamp(take_uint(&mut rest)?));
                let count = take_uint(&mut rest)?;
                let tables = (0..count).map(|_| take_uint(&mut rest).map(TableId)).collect::<Option<_>>()?;
                PeerRequest::OldestWriter(Writers { database, since, tables })
            }
            30 => PeerRequest::IdleViews,
            6 => PeerRequest::UserOf(take_session(&mut rest)?),
            7 => PeerRequest::Signal { session: take_session(&mut rest)?, signal: Signal::Cancel },
            8 => PeerRequest::Signal { session: take_session(&mut rest)?, signal: Signal::Terminate },
            9 => PeerRequest::Snapshot(SnapshotId {
                session: take_session(&mut rest)?,
                txn: TxnId(take_uint(&mut rest)?),
                number: take_uint(&mut rest)?.try_into().ok()?,
            }),
            _ => return None,
        })
    }
}

impl PeerResponse {
    pub fn encode(&self) -> Bytes {
        let mut out = vec![VERSION];
        match self {
            PeerResponse::Done => out.push(1),
            PeerResponse::Failed => out.push(2),
            PeerResponse::Announced(list) => {
                out.push(3);
                put_uint(&mut out, list.len() as u64);
                list.iter().for_each(|announcement| put_announcement(&mut out, announcement));
            }
            PeerResponse::Transactions(list) => {
                out.push(4);
                put_uint(&mut out, list.len() as u64);
                list.iter().for_each(|transaction| put_transaction(&mut out, transaction));
                list.iter().for_each(|transaction| put_uint(&mut out, transaction.unlisted_locks));
            }
            PeerResponse::Owners(list) => {
                out.push(5);
                put_uint(&mut out, list.len() as u64);
                for OwnerRow { session, txn, advisory } in list {
                    [u64::from(*session), txn.0, advisory.0].iter().for_each(|number| put_uint(&mut out, *number));
                }
            }
            PeerResponse::AdvisoryLocks(list) => {
                out.push(20);
                put_uint(&mut out, list.len() as u64);
                for AdvisoryLockRow { session, key, is_shared } in list {
                    put_uint(&mut out, u64::from(*session));
                    put_bytes(&mut out, key);
                    put_uint(&mut out, u64::from(*is_shared));
                }
            }
            PeerResponse::SessionCounts(SessionCounts { of_role, of_database }) => {
                out.push(21);
                put_uint(&mut out, *of_role);
                put_uint(&mut out, *of_database);
            }
            PeerResponse::CatalogFull(node) => {
                out.push(23);
                put_uint(&mut out, node.0);
            }
            PeerResponse::IdleViews(list) => {
                out.push(30);
                put_uint(&mut out, list.len() as u64);
                for IdleView { view, stored, unchanged_until } in list {
                    [u64::from(view.0), stored.0, unchanged_until.0].iter().for_each(|it| put_uint(&mut out, *it));
                }
            }
            PeerResponse::OldestWriter(at) => {
                out.push(31);
                put_uint(&mut out, at.0);
            }
            PeerResponse::User(user) => {
                out.push(6);
                put_uint(&mut out, user.map_or(0, |user| u64::from(user.0) + 1));
            }
            PeerResponse::Snapshot(snapshot) => {
                out.push(7);
                snapshot.iter().for_each(|snapshot| put_snapshot(&mut out, snapshot));
            }
        }
        out.into()
    }

    pub fn decode(bytes: &[u8]) -> Option<PeerResponse> {
        let [VERSION, kind, rest @ ..] = bytes else { return None };
        let mut rest = rest;
        Some(match kind {
            1 => PeerResponse::Done,
            2 => PeerResponse::Failed,
            3 => {
                let count = take_uint(&mut rest)?;
                PeerResponse::Announced((0..count).map(|_| take_announcement(&mut rest)).collect::<Option<_>>()?)
            }
            4 => {
                let count = take_uint(&mut rest)?;
                let mut list: Vec<TransactionRow> =
                    (0..count).map(|_| take_transaction(&mut rest)).collect::<Option<_>>()?;
                for transaction in &mut list {
                    transaction.unlisted_locks = take_uint(&mut rest)?;
                }
                PeerResponse::Transactions(list)
            }
            5 => {
                let count = take_uint(&mut rest)?;
                let mut owner = || {
                    let session = take_uint(&mut rest)?.try_into().ok()?;
                    let (txn, advisory) = (TxnId(take_uint(&mut rest)?), TxnId(take_uint(&mut rest)?));
                    Some(OwnerRow { session, txn, advisory })
                };
                PeerResponse::Owners((0..count).map(|_| owner()).collect::<Option<_>>()?)
            }
            20 => {
                let count = take_uint(&mut rest)?;
                let mut lock = || {
                    let (session, key) = (take_session(&mut rest)?, Key::from(take_bytes(&mut rest)?));
                    Some(AdvisoryLockRow { session, key, is_shared: take_uint(&mut rest)? != 0 })
                };
                PeerResponse::AdvisoryLocks((0..count).map(|_| lock()).collect::<Option<_>>()?)
            }
            21 => PeerResponse::SessionCounts(SessionCounts {
                of_role: take_uint(&mut rest)?,
                of_database: take_uint(&mut rest)?,
            }),
            23 => PeerResponse::CatalogFull(NodeId(take_uint(&mut rest)?)),
            30 => {
                let count = take_uint(&mut rest)?;
                let mut idle = || {
                    let (view, stored) = (take_oid(&mut rest)?, Timestamp(take_uint(&mut rest)?));
                    Some(IdleView { view, stored, unchanged_until: Timestamp(take_uint(&mut rest)?) })
                };
                PeerResponse::IdleViews((0..count).map(|_| idle()).collect::<Option<_>>()?)
            }
            31 => PeerResponse::OldestWriter(Timestamp(take_uint(&mut rest)?)),
            6 => match take_uint(&mut rest)? {
                0 => PeerResponse::User(None),
                user => PeerResponse::User(Some(Oid((user - 1).try_into().ok()?))),
            },
            7 if rest.is_empty() => PeerResponse::Snapshot(None),
            7 => PeerResponse::Snapshot(Some(take_snapshot(&mut rest)?)),
            _ => return None,
        })
    }
}

fn put_transaction(out: &mut Vec<u8>, transaction: &TransactionRow) {
    let TransactionRow { node, session, database, id, advisory, started, buffered_bytes, .. } = transaction;
    let numbers = [node.0, u64::from(*session), u64::from(database.0), id.0, advisory.0, *buffered_bytes];
    numbers.iter().for_each(|number| put_uint(out, *number));
    // No transaction starts before the year 2000.
    put_uint(out, started.map_or(0, |started| started as u64 + 1));
    for text in [&transaction.isolation, &transaction.state, &transaction.query] {
        put_bytes(out, text.as_bytes());
    }
    put_uint(out, transaction.locks.len() as u64);
    for (key, mode) in &transaction.locks {
        put_bytes(out, key);
        put_mode(out, *mode);
    }
    put_uint(out, transaction.uses.len() as u64);
    for (table, mode) in &transaction.uses {
        put_uint(out, u64::from(table.0));
        put_mode(out, *mode);
    }
}

fn take_transaction(rest: &mut &[u8]) -> Option<TransactionRow> {
    let node = NodeId(take_uint(rest)?);
    let session = take_uint(rest)?.try_into().ok()?;
    let database = take_oid(rest)?;
    let (id, advisory) = (TxnId(take_uint(rest)?), TxnId(take_uint(rest)?));
    let buffered_bytes = take_uint(rest)?;
    let started = take_uint(rest)?.checked_sub(1).map(|started| started as i64);
    let mut text = || String::from_utf8(take_bytes(rest)?).ok();
    let (isolation, state, query) = (text()?, text()?, text()?);
    let count = take_uint(rest)?;
    let mut lock = || Some((Key::from(take_bytes(rest)?), take_mode(rest)?));
    let locks = (0..count).map(|_| lock()).collect::<Option<_>>()?;
    let count = take_uint(rest)?;
    let mut used = || Some((take_oid(rest)?, take_mode(rest)?));
    let uses = (0..count).map(|_| used()).collect::<Option<_>>()?;
    Some(TransactionRow {
        node,
        session,
        database,
        id,
        advisory,
        isolation,
        state,
        started,
        query,
        buffered_bytes,
        locks,
        unlisted_locks: 0,
        uses,
    })
}

fn put_mode(out: &mut Vec<u8>, mode: LockMode) {
    put_uint(out, LockMode::ALL.iter().position(|known| *known == mode).unwrap_or(0) as u64);
}

fn take_mode(rest: &mut &[u8]) -> Option<LockMode> {
    LockMode::ALL.get(usize::try_from(take_uint(rest)?).ok()?).copied()
}

fn put_announcement(out: &mut Vec<u8>, announcement: &Announcement) {
    let Announcement { table, owner, node, mode } = announcement;
    for number in [u64::from(table.0), owner.0, node.0] {
        put_uint(out, number);
    }
    put_mode(out, *mode);
}

fn take_announcement(rest: &mut &[u8]) -> Option<Announcement> {
    let (table, owner, node) = (take_oid(rest)?, TxnId(take_uint(rest)?), NodeId(take_uint(rest)?));
    Some(Announcement { table, owner, node, mode: take_mode(rest)? })
}

fn put_snapshot(out: &mut Vec<u8>, snapshot: &SharedSnapshot) {
    let SharedSnapshot { timestamp, database, is_serializable, read_only, is_historic } = snapshot;
    let CatalogTimestamp { at, catalog, unsettled } = timestamp;
    [at.0, catalog.0, u64::from(database.0)].iter().for_each(|number| put_uint(out, *number));
    [unsettled, is_serializable, read_only, is_historic].iter().for_each(|flag| put_uint(out, u64::from(**flag)));
}

fn take_snapshot(rest: &mut &[u8]) -> Option<SharedSnapshot> {
    let (at, catalog) = (Timestamp(take_uint(rest)?), Timestamp(take_uint(rest)?));
    let database = take_oid(rest)?;
    let mut flag = || Some(take_uint(rest)? != 0);
    let (unsettled, is_serializable, read_only) = (flag()?, flag()?, flag()?);
    Some(SharedSnapshot {
        timestamp: CatalogTimestamp { at, catalog, unsettled },
        database,
        is_serializable,
        read_only,
        is_historic: flag()?,
    })
}

fn take_session(rest: &mut &[u8]) -> Option<u32> {
    take_uint(rest)?.try_into().ok()
}

fn take_oid(rest: &mut &[u8]) -> Option<Oid> {
    take_uint(rest)?.try_into().ok().map(Oid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_responses_round_trip() {
        let lock =
            Announcement { table: Oid(70_000), owner: TxnId(1 << 60), node: NodeId(3), mode: LockMode::Exclusive };
        let withdraw = PeerRequest::Withdraw { owner: TxnId(9), tables: vec![Oid(1), Oid(u32::MAX)] };
        let queries = [PeerRequest::Announced, PeerRequest::Transactions, PeerRequest::Owners, PeerRequest::UserOf(7)];
        let signals =
            [Signal::Cancel, Signal::Terminate].map(|signal| PeerRequest::Signal { session: 1 << 23, signal });
        let snapshot = PeerRequest::Snapshot(SnapshotId { session: 1 << 22 | 1, txn: TxnId(1 << 60), number: 2 });
        let count = PeerRequest::CountSessions { role: Oid(10), database: Oid(70_000) };
        let others = [
            PeerRequest::Announce(lock),
            PeerRequest::EnterBarrier(lock),
            withdraw,
            snapshot,
            count,
            PeerRequest::AdvisoryLocks,
            PeerRequest::CatalogRoom,
            PeerRequest::IdleViews,
            PeerRequest::OldestWriter(Writers { database: Oid(5), since: Timestamp(7), tables: vec![TableId(300)] }),
        ];
        for request in others.into_iter().chain(queries).chain(signals) {
            let bytes = request.encode();
            assert_eq!(PeerRequest::decode(&bytes), Some(request));
            assert!((0..bytes.len()).all(|end| PeerRequest::decode(&bytes[..end]).is_none()), "truncated");
        }
        let summaries = PeerRequest::TransactionSummaries.encode();
        assert!(summaries.starts_with(&PeerRequest::Transactions.encode()), "it extends the other request");
        assert_eq!(PeerRequest::decode(&summaries), Some(PeerRequest::TransactionSummaries));
        let transaction = TransactionRow {
            node: NodeId(2),
            session: 2 << 22 | 7,
            database: Oid(5),
            id: TxnId(1 << 60),
            advisory: TxnId(0),
            isolation: "serializable".into(),
            state: "idle in transaction".into(),
            started: Some(0),
            query: "select 'ü'".into(),
            buffered_bytes: 1 << 40,
            locks: vec![(Key::from("k\0"), LockMode::KeyShare), (Key::MIN, LockMode::AccessExclusive)],
            unlisted_locks: 300,
            uses: vec![(Oid(16_384), LockMode::RowExclusive)],
        };
        let other = TransactionRow { started: None, locks: Vec::new(), uses: Vec::new(), ..transaction.clone() };
        let owner = OwnerRow { session: 9, txn: TxnId(1 << 60), advisory: TxnId(3) };
        let advisory = AdvisoryLockRow { session: 9, key: Key::from("k\0"), is_shared: true };
        let lists = [
            PeerResponse::Transactions(vec![transaction, other]),
            PeerResponse::Owners(vec![owner, owner]),
            PeerResponse::AdvisoryLocks(vec![advisory]),
            PeerResponse::SessionCounts(SessionCounts { of_role: 3, of_database: 300 }),
            PeerResponse::CatalogFull(NodeId(4)),
            PeerResponse::OldestWriter(Timestamp::MAX),
            PeerResponse::IdleViews(vec![IdleView {
                view: Oid(7),
                stored: Timestamp(8),
                unchanged_until: Timestamp(9),
            }]),
        ];
        let users = [PeerResponse::User(None), PeerResponse::User(Some(Oid(u32::MAX)))];
        let timestamp = CatalogTimestamp { at: Timestamp(1 << 60), catalog: Timestamp(7), unsettled: false };
        let shared =
            SharedSnapshot { timestamp, database: Oid(5), is_serializable: true, read_only: false, is_historic: true };
        let snapshots = [PeerResponse::Snapshot(None), PeerResponse::Snapshot(Some(shared))];
        let short = [PeerResponse::Done, PeerResponse::Failed, PeerResponse::Announced(vec![lock, lock])];
        for response in short.into_iter().chain(lists).chain(users).chain(snapshots) {
            assert_eq!(PeerResponse::decode(&response.encode()), Some(response));
        }
        assert_eq!(PeerRequest::decode(&[VERSION, 200]), None);
    }
}
