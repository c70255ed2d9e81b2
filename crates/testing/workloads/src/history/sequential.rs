//! The sequential workload. Each part of a key is in another range, and is written by a separate transaction at any
//! node. Other clients read the parts in the opposite order.

use checker::load::Parts;
use checker::sequential::SequentialOp;

use super::{Client, Ended, RowKey, Statement, Table, Uniqueness, Workload};

/// Part `n` is in table `n`.
const TABLES: [Table; Parts::PARTS as usize] = [Table(1030), Table(1031), Table(1032)];

pub struct Sequential;

impl Workload for Sequential {
    type Op = SequentialOp;
    type Load = Parts;

    const ERRORS: &'static [&'static str] = &[];
    const IS_ONE_TRANSACTION: bool = false;

    fn split_keys() -> Vec<RowKey> {
        TABLES[1..].iter().map(|table| RowKey::new(*table, &[])).collect()
    }

    fn more_split_keys() -> Vec<RowKey> {
        TABLES.into_iter().flat_map(|table| (1..8).map(move |key| RowKey::new(table, &[50 * key]))).collect()
    }

    fn only_reads(op: &SequentialOp) -> bool {
        matches!(op, SequentialOp::Read { .. })
    }

    async fn perform(&self, client: &mut impl Client, op: SequentialOp) -> Result<SequentialOp, Ended> {
        match op {
            SequentialOp::Write { key, parts } => {
                for part in 0..parts {
                    let written =
                        client.execute(Statement::Insert(part_key(key, part), vec![part], Uniqueness::Assumed)).await;
                    // The earlier parts are written, so the operation has not failed as a whole.
                    written.map_err(|ended| match ended {
                        Ended::Failed(why) if part > 0 => Ended::Unknown(why),
                        ended => ended,
                    })?;
                }
                Ok(op)
            }
            SequentialOp::Read { key, parts, .. } => {
                let mut seen = Vec::new();
                for part in (0..parts).rev() {
                    seen.extend(
                        client.execute(Statement::Get { row: part_key(key, part), locks: false }).await?.concat(),
                    );
                }
                Ok(SequentialOp::Read { key, parts, seen: Some(seen) })
            }
        }
    }
}

fn part_key(key: u32, part: u32) -> RowKey {
    RowKey::new(TABLES[part as usize], &[key])
}
