//! The long-fork workload. A group has one key in each of several ranges. Each key is written once and blindly, while
//! other clients read whole groups.

use checker::load::Forks;
use checker::long_fork::ForkOp;

use super::{Client, Ended, RowKey, Statement, Table, Uniqueness, Workload};

/// Key `n` of a group is in table `n`, and its value is `n`.
const TABLES: [Table; Forks::KEYS as usize] = [Table(1017), Table(1018), Table(1019), Table(1020)];

pub struct LongFork;

impl Workload for LongFork {
    type Op = ForkOp;
    type Load = Forks;

    const ERRORS: &'static [&'static str] = &[];

    fn split_keys() -> Vec<RowKey> {
        TABLES[1..].iter().map(|table| RowKey::new(*table, &[])).collect()
    }

    fn more_split_keys() -> Vec<RowKey> {
        TABLES.into_iter().flat_map(|table| (1..6).map(move |group| RowKey::new(table, &[100 * group]))).collect()
    }

    fn only_reads(op: &ForkOp) -> bool {
        matches!(op, ForkOp::Read { .. })
    }

    async fn perform(&self, client: &mut impl Client, op: ForkOp) -> Result<ForkOp, Ended> {
        match op {
            ForkOp::Write { group, key } => {
                let row = RowKey::new(TABLES[key as usize], &[group]);
                client.execute(Statement::Insert(row, vec![key], Uniqueness::Assumed)).await.map(|_| op)
            }
            ForkOp::Read { group, .. } => {
                let rows = TABLES.map(|table| RowKey::new(table, &[group]));
                Ok(ForkOp::Read { group, seen: Some(client.execute(Statement::GetAll(rows.into())).await?.concat()) })
            }
        }
    }
}
