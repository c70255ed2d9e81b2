//! The set workload: inserts into sets that span several ranges, and constant reads of whole sets. A full set is
//! replaced by an empty one.

use checker::load::Sets;
use checker::set::SetOp;

use super::{Client, Ended, RowKey, Statement, Table, Uniqueness, Workload};

/// Each set has a part in each of these tables.
const TABLES: [Table; 3] = [Table(1014), Table(1015), Table(1016)];

pub struct Set;

impl Workload for Set {
    type Op = SetOp;
    type Load = Sets;

    /// Each element is inserted once, so a duplicate key would show an insert that has run twice.
    const ERRORS: &'static [&'static str] = &[];

    fn split_keys() -> Vec<RowKey> {
        TABLES[1..].iter().map(|table| RowKey::new(*table, &[])).collect()
    }

    fn more_split_keys() -> Vec<RowKey> {
        TABLES.into_iter().flat_map(|table| (0..6).map(move |set| RowKey::new(table, &[set]))).collect()
    }

    fn only_reads(op: &SetOp) -> bool {
        matches!(op, SetOp::Read { .. })
    }

    async fn perform(&self, client: &mut impl Client, op: SetOp) -> Result<SetOp, Ended> {
        match op {
            SetOp::Add { set, value } => {
                let row = RowKey::new(TABLES[value as usize % TABLES.len()], &[set, value]);
                client.execute(Statement::Insert(row, vec![value], Uniqueness::CheckedAtCommit)).await.map(|_| op)
            }
            SetOp::Read { set, .. } => {
                let scans = TABLES.map(|table| Statement::Scan(RowKey::new(table, &[set])));
                Ok(SetOp::Read { set, seen: Some(client.execute_all(scans.into()).await?.concat().concat()) })
            }
        }
    }
}
