//! Rows with a unique key that is in another range than the row. A client inserts a row if it finds none, and otherwise
//! increments it.

use checker::load::Upserts;
use checker::upsert::{Row, UpsertOp};

use super::{Client, Ended, RowKey, Statement, Table, Transaction, Uniqueness, Workload};

/// Key to the row's id, without duplicates.
const UNIQUE: Table = Table(1033);
/// Key and id to the id and the count.
const ROWS: Table = Table(1034);

pub struct Upsert;

impl Workload for Upsert {
    type Op = UpsertOp;
    type Load = Upserts;

    const ERRORS: &'static [&'static str] = &[sqlstate::UNIQUE_VIOLATION, sqlstate::DEADLOCK_DETECTED];

    fn split_keys() -> Vec<RowKey> {
        vec![RowKey::new(UNIQUE, &[30]), RowKey::new(ROWS, &[])]
    }

    fn more_split_keys() -> Vec<RowKey> {
        [UNIQUE, ROWS].into_iter().flat_map(|table| (1..10).map(move |key| RowKey::new(table, &[10 * key]))).collect()
    }

    fn only_reads(op: &UpsertOp) -> bool {
        matches!(op, UpsertOp::Read { .. })
    }

    async fn perform(&self, client: &mut impl Client, op: UpsertOp) -> Result<UpsertOp, Ended> {
        match op {
            UpsertOp::Upsert { key, id, .. } => {
                let locks = client.chance(0.5);
                let (created, _) = client.transact(Box::new(move |txn| Box::pin(upsert(txn, key, id, locks)))).await?;
                Ok(UpsertOp::Upsert { key, id, created: Some(created) })
            }
            UpsertOp::Read { key, .. } => {
                let found = client.execute(Statement::Scan(RowKey::new(ROWS, &[key]))).await?;
                Ok(UpsertOp::Read {
                    key,
                    rows: Some(found.iter().map(|row| Row { id: row[0], count: row[1] }).collect()),
                })
            }
        }
    }
}

/// Returns true if it has created the row.
async fn upsert(txn: &dyn Transaction, key: u32, id: u32, locks: bool) -> Result<bool, Ended> {
    let unique = RowKey::new(UNIQUE, &[key]);
    if let Some(found) = txn.execute(Statement::Get { row: unique.clone(), locks }).await?.concat().pop() {
        let row = RowKey::new(ROWS, &[key, found]);
        let count = txn.execute(Statement::Get { row: row.clone(), locks: false }).await?.concat().pop().unwrap_or(0);
        txn.execute(Statement::Put(row, vec![found, count + 1])).await?;
        return Ok(false);
    }
    // Half of the inserts without an explicit lock take an implicit one.
    let uniqueness = if !locks && id.is_multiple_of(2) { Uniqueness::Locked } else { Uniqueness::CheckedAtCommit };
    txn.execute(Statement::Insert(unique, vec![id], uniqueness)).await?;
    txn.execute(Statement::Insert(RowKey::new(ROWS, &[key, id]), vec![id, 1], Uniqueness::CheckedAtCommit)).await?;
    Ok(true)
}
