//! The causal workload: blind inserts of comments into several ranges, and reads of a whole group. No read may see a
//! comment without those that were acknowledged before it began.

use checker::causal::CausalOp;
use checker::load::Comments;

use super::{Client, Ended, RowKey, Statement, Table, Uniqueness, Workload};

const TABLES: [Table; 4] = [Table(1021), Table(1022), Table(1023), Table(1024)];

pub struct Causal;

impl Workload for Causal {
    type Op = CausalOp;
    type Load = Comments;

    const ERRORS: &'static [&'static str] = &[];

    fn split_keys() -> Vec<RowKey> {
        TABLES[1..].iter().map(|table| RowKey::new(*table, &[])).collect()
    }

    fn more_split_keys() -> Vec<RowKey> {
        TABLES.into_iter().flat_map(|table| (1..6).map(move |group| RowKey::new(table, &[10 * group]))).collect()
    }

    fn only_reads(op: &CausalOp) -> bool {
        matches!(op, CausalOp::Read { .. })
    }

    async fn perform(&self, client: &mut impl Client, op: CausalOp) -> Result<CausalOp, Ended> {
        match op {
            CausalOp::Insert { group, id } => {
                let row = RowKey::new(TABLES[id as usize % TABLES.len()], &[group, id]);
                client.execute(Statement::Insert(row, vec![id], Uniqueness::Assumed)).await.map(|_| op)
            }
            CausalOp::Read { group, .. } => {
                let scans = TABLES.map(|table| Statement::Scan(RowKey::new(table, &[group])));
                Ok(CausalOp::Read { group, seen: Some(client.execute_all(scans.into()).await?.concat().concat()) })
            }
        }
    }
}
