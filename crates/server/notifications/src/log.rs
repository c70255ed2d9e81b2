//! The notification log: a table of the system range (`catalog_store::rows`).
//!
//! A key cannot contain its commit timestamp, which is not known when the row is written. So each gateway appends under its
//! own prefix, `(node, epoch, sequence)`, and writers never conflict. Commits finish out of order, but each row names the
//! gateway's oldest row that was still in flight when it was written. Every row before that one has a lower commit
//! timestamp or is aborted, so a scan that finds the row has found all of them too, and the next scan can start after them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::try_join_all;
use keyspace::encoding::{put_uint, take_uint};
use keyspace::{IndexId, Key, NodeId, Span, TableId, Timestamp, index_span};
use peers::proto::{GatewayPosition, NotificationBatch, TrimmedPositions};
use prost::Message;
use txn::{Isolation, KeyValue, Transaction, TxnClient, TxnError, TxnOptions, TxnResult};

const TABLE: TableId = TableId(9);
/// Holds one row: the [`Cursor`] below which the log is trimmed.
const TRIMMED: IndexId = IndexId(2);

/// A row is deleted no sooner than this after its commit, by the oracle's clock.
pub(crate) const RETENTION: Duration = Duration::from_secs(10);

/// Rows that one transaction deletes, so that it commits with a single request.
const TRIM_BATCH_ROWS: usize = 2_000;

/// Where a row is among those of its gateway.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    /// A timestamp of the gateway's process: it grows with each restart.
    pub epoch: u64,
    pub sequence: u64,
}

/// A committed row.
pub(crate) struct Entry {
    node: NodeId,
    position: Position,
    pub committed_at: Timestamp,
    pub batch: NotificationBatch,
}

/// For each known gateway, the position below which all committed rows have been seen.
#[derive(Default)]
pub(crate) struct Cursor(BTreeMap<NodeId, Position>);

impl Cursor {
    /// The cursor just past the deleted rows, so that scans do not walk over their tombstones.
    pub async fn after_trimmed(txn: &Transaction) -> TxnResult<Cursor> {
        let key = trimmed_key();
        let mut values = txn.reads().get(txn.snapshot(), std::slice::from_ref(&key), None).await?;
        let value = values.pop().flatten().unwrap_or_default();
        let trimmed = TrimmedPositions::decode(value).map_err(|_| corrupt(&key))?;
        let position = |GatewayPosition { node, epoch, sequence }| (NodeId(node), Position { epoch, sequence });
        Ok(Cursor(trimmed.gateways.into_iter().map(position).collect()))
    }

    /// The rows at or after the cursor, in key order.
    pub async fn read(&self, txn: &Transaction) -> TxnResult<Vec<Entry>> {
        let pieces = try_join_all(self.spans().into_iter().map(|span| scan(txn, span))).await?;
        Ok(pieces.into_iter().flatten().collect())
    }

    /// Moves past `entries`, which are what [`Cursor::read`] returned, or its rows up to some commit timestamp.
    pub fn advance(&mut self, entries: &[Entry]) {
        for entry in entries {
            let next = self.0.entry(entry.node).or_default();
            *next = (*next).max(Position { sequence: entry.batch.oldest_in_flight, ..entry.position });
        }
        for entry in entries {
            if let Some(next) = self.0.get_mut(&entry.node).filter(|next| **next == entry.position) {
                next.sequence += 1;
            }
        }
    }

    /// All of the log except the part below the position of a known gateway.
    fn spans(&self) -> Vec<Span> {
        let Span { mut start, end } = index_span(TABLE, IndexId::PRIMARY);
        let mut spans = Vec::with_capacity(self.0.len() + 1);
        for (node, position) in &self.0 {
            spans.push(Span::new(start, key(*node, Position::default())));
            start = key(*node, *position);
        }
        spans.push(Span::new(start, end));
        spans
    }

    fn encode(&self) -> Vec<u8> {
        let gateway = |(node, position): (&NodeId, &Position)| GatewayPosition {
            node: node.0,
            epoch: position.epoch,
            sequence: position.sequence,
        };
        TrimmedPositions { gateways: self.0.iter().map(gateway).collect() }.encode_to_vec()
    }
}

pub(crate) fn append(txn: &Transaction, node: NodeId, position: Position, batch: &NotificationBatch) -> TxnResult<()> {
    txn.writes().put(key(node, position), Some(batch.encode_to_vec().into()), false)
}

/// Begins a transaction that only writes the log. It has no reads to refresh, so it does not fail for a conflict.
pub(crate) async fn begin_write(client: &TxnClient) -> TxnResult<Transaction> {
    client.begin(TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() }).await
}

/// The newest timestamp at which no row committed above `timestamp` has been deleted.
pub(crate) fn complete_until(timestamp: Timestamp) -> Timestamp {
    Timestamp::new(timestamp.unix_ms() + RETENTION.as_millis() as u64, 0)
}

/// Deletes the rows of all gateways that are older than [`RETENTION`]. Nodes that do so at once only repeat work.
pub(crate) async fn trim(client: &TxnClient) -> TxnResult<()> {
    let txn = begin_write(client).await?;
    let now = txn.timestamp().at;
    let mut cursor = Cursor::after_trimmed(&txn).await?;
    let mut expired = cursor.read(&txn).await?;
    expired.retain(|entry| complete_until(entry.committed_at).unix_ms() < now.unix_ms());
    for entries in expired.chunks(TRIM_BATCH_ROWS) {
        let deleting = begin_write(client).await?;
        entries.iter().try_for_each(|entry| deleting.writes().put(key(entry.node, entry.position), None, true))?;
        deleting.commit().await?;
    }
    if !expired.is_empty() {
        cursor.advance(&expired);
        txn.writes().put(trimmed_key(), Some(cursor.encode().into()), false)?;
    }
    txn.commit().await.map(drop)
}

async fn scan(txn: &Transaction, span: Span) -> TxnResult<Vec<Entry>> {
    txn.reads().scan_span(span).await?.iter().map(|row| decode(row).ok_or_else(|| corrupt(&row.key))).collect()
}

fn key(node: NodeId, position: Position) -> Key {
    key_of(&[TABLE.0, IndexId::PRIMARY.0, node.0, position.epoch, position.sequence])
}

fn trimmed_key() -> Key {
    key_of(&[TABLE.0, TRIMMED.0, 0])
}

fn key_of(parts: &[u64]) -> Key {
    let mut key = Vec::with_capacity(32);
    parts.iter().for_each(|part| put_uint(&mut key, *part));
    key.into()
}

fn decode(row: &KeyValue) -> Option<Entry> {
    let mut rest = &row.key[..];
    let mut next = || take_uint(&mut rest);
    let (_table, _index, node, epoch, sequence) = (next()?, next()?, next()?, next()?, next()?);
    let batch = NotificationBatch::decode(&row.value[..]).ok()?;
    Some(Entry { node: NodeId(node), position: Position { epoch, sequence }, committed_at: row.at, batch })
}

fn corrupt(key: &Key) -> TxnError {
    TxnError::Corrupt { what: format!("row {key} of the notification log cannot be decoded") }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The position after a scan has returned these `(epoch, sequence, oldest in flight)`.
    fn after(rows: &[(u64, u64, u64)]) -> (u64, u64) {
        let entry = |&(epoch, sequence, oldest_in_flight): &(u64, u64, u64)| Entry {
            node: NodeId(1),
            position: Position { epoch, sequence },
            committed_at: Timestamp(1),
            batch: NotificationBatch { oldest_in_flight, ..NotificationBatch::default() },
        };
        let mut cursor = Cursor::default();
        cursor.advance(&rows.iter().map(entry).collect::<Vec<_>>());
        let Position { epoch, sequence } = cursor.0[&NodeId(1)];
        (epoch, sequence)
    }

    #[test]
    fn a_cursor_stops_at_the_first_row_that_may_still_commit() {
        assert_eq!(after(&[(7, 0, 0), (7, 1, 0), (7, 2, 2)]), (7, 3));
        assert_eq!(after(&[(7, 0, 0), (7, 2, 0)]), (7, 1), "row 1 is in flight");
        assert_eq!(after(&[(7, 0, 0), (7, 2, 0), (7, 3, 2)]), (7, 4), "row 1 was aborted");
        assert_eq!(after(&[(7, 2, 0), (9, 1, 0)]), (9, 0), "the gateway has restarted");
    }
}
