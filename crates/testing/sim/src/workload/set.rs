//! The set workload: inserts into sets that span several ranges, and constant reads of whole sets. A full set is
//! replaced by an empty one.

use checker::load::Sets;
use checker::set::SetOp;
use keyspace::TableId;

use super::client::{Client, Failure, RowKey, Statement, Uniqueness};
use super::recorder::Workload;
use crate::Random;

/// Each set has a part in each of these tables.
const TABLES: [TableId; 3] = [TableId(1014), TableId(1015), TableId(1016)];

pub(super) struct Set;

impl Workload for Set {
    type Op = SetOp;
    type Load = Sets;

    /// Each element is inserted once, so a duplicate key would show an insert that has run twice.
    const ERRORS: &'static [&'static str] = &[];

    fn split_keys(&self) -> Vec<RowKey> {
        TABLES[1..].iter().map(|table| RowKey::new(*table, &[])).collect()
    }

    fn more_split_keys(&self) -> Vec<RowKey> {
        TABLES.into_iter().flat_map(|table| (0..6).map(move |set| RowKey::new(table, &[set]))).collect()
    }

    fn only_reads(op: &SetOp) -> bool {
        matches!(op, SetOp::Read { .. })
    }

    async fn perform(&self, client: &mut Client, op: SetOp, _random: &mut Random) -> Result<SetOp, Failure> {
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
