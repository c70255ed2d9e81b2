//! The G2 workload. For each key, two transactions look for rows in two tables. If there are none, each inserts one
//! into a different table.

use checker::g2::G2Op;
use checker::load::Skews;

use super::{Client, Ended, Numbers, RowKey, Statement, Table, Uniqueness, Workload};

const TABLES: [Table; 2] = [Table(1025), Table(1026)];
/// The predicate matches the multiples of this.
const DIVISOR: u32 = 3;

pub struct G2;

impl Workload for G2 {
    type Op = G2Op;
    type Load = Skews;

    const ERRORS: &'static [&'static str] = &[];

    fn split_keys() -> Vec<RowKey> {
        vec![RowKey::new(TABLES[0], &[200]), RowKey::new(TABLES[1], &[])]
    }

    fn more_split_keys() -> Vec<RowKey> {
        TABLES.into_iter().flat_map(|table| (1..8).map(move |key| RowKey::new(table, &[50 * key]))).collect()
    }

    fn only_reads(op: &G2Op) -> bool {
        matches!(op, G2Op::Read { .. })
    }

    async fn perform(&self, client: &mut impl Client, op: G2Op) -> Result<G2Op, Ended> {
        match op {
            G2Op::Insert { key, row } => {
                let insert = client.transact(Box::new(move |txn| {
                    Box::pin(async move {
                        if !matching(&txn.execute_all(scans(key)).await?).is_empty() {
                            return Err(Ended::RolledBack);
                        }
                        let new = RowKey::new(TABLES[row as usize % TABLES.len()], &[key, row]);
                        txn.execute(Statement::Insert(new, vec![row * DIVISOR], Uniqueness::CheckedAtCommit)).await
                    })
                }));
                insert.await.map(|_| op)
            }
            G2Op::Read { key, .. } => {
                Ok(G2Op::Read { key, rows: Some(matching(&client.execute_all(scans(key)).await?)) })
            }
        }
    }
}

fn scans(key: u32) -> Vec<Statement> {
    TABLES.map(|table| Statement::Scan(RowKey::new(table, &[key]))).into()
}

/// The scanned rows that match the predicate.
fn matching(scanned: &[Vec<Numbers>]) -> Vec<u32> {
    scanned
        .iter()
        .flatten()
        .flatten()
        .filter(|value| value.is_multiple_of(DIVISOR))
        .map(|value| value / DIVISOR)
        .collect()
}
