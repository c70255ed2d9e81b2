//! Each transaction reads the highest value in three tables and inserts the next value into one of them. Its commit
//! timestamp is recorded in the history if the client learns it.

use checker::load::Numbers;
use checker::monotonic::{MonotonicOp, Row};

use super::{Client, Ended, RowKey, Statement, Table, Uniqueness, Workload};

const TABLES: [Table; 3] = [Table(1027), Table(1028), Table(1029)];

pub struct Monotonic;

impl Workload for Monotonic {
    type Op = MonotonicOp;
    type Load = Numbers;

    /// Concurrent transactions insert the same value.
    const ERRORS: &'static [&'static str] = &[sqlstate::UNIQUE_VIOLATION];

    fn split_keys() -> Vec<RowKey> {
        TABLES[1..].iter().map(|table| RowKey::new(*table, &[])).collect()
    }

    fn more_split_keys() -> Vec<RowKey> {
        TABLES.into_iter().flat_map(|table| (1..10).map(move |value| RowKey::new(table, &[50 * value]))).collect()
    }

    fn only_reads(op: &MonotonicOp) -> bool {
        !matches!(op, MonotonicOp::Add(_))
    }

    async fn perform(&self, client: &mut impl Client, op: MonotonicOp) -> Result<MonotonicOp, Ended> {
        let last_rows = Vec::from(TABLES.map(Statement::Last));
        match op {
            MonotonicOp::Add(_) => {
                let add = client.transact(Box::new(move |txn| {
                    Box::pin(async move {
                        let value = highest(&txn.execute_all(last_rows).await?.concat()) + 1;
                        let row = RowKey::new(TABLES[value as usize % TABLES.len()], &[value]);
                        txn.execute(Statement::Insert(row, vec![value], Uniqueness::Assumed)).await.map(|_| value)
                    })
                }));
                let (value, timestamp) = add.await?;
                Ok(MonotonicOp::Add(Some(Row { value, timestamp })))
            }
            MonotonicOp::Highest(_) => {
                Ok(MonotonicOp::Highest(Some(highest(&client.execute_all(last_rows).await?.concat()))))
            }
            MonotonicOp::Read(_) => {
                let scans = TABLES.map(|table| Statement::Scan(RowKey::new(table, &[])));
                let mut values = client.execute_all(scans.into()).await?.concat().concat();
                values.sort_unstable();
                Ok(MonotonicOp::Read(Some(values)))
            }
        }
    }
}

fn highest(rows: &[Vec<u32>]) -> u32 {
    rows.iter().flatten().copied().max().unwrap_or(0)
}
