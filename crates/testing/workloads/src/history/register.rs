//! Registers with read, write, delete and compare-and-set. Each is replaced by a fresh one after some operations, because the
//! cost of checking grows quickly with their count.

use checker::load::Registers;
use checker::register::RegisterOp;

use super::{Client, Ended, RowKey, Spread, Statement, Table, Workload};

const REGISTERS: Spread = Spread { tables: [Table(1012), Table(1013)] };

pub struct Register;

impl Workload for Register {
    type Op = RegisterOp;
    type Load = Registers;

    const ERRORS: &'static [&'static str] = &[];

    fn split_keys() -> Vec<RowKey> {
        REGISTERS.split_keys()
    }

    fn more_split_keys() -> Vec<RowKey> {
        REGISTERS.more_split_keys()
    }

    fn only_reads(op: &RegisterOp) -> bool {
        matches!(op, RegisterOp::Read { .. })
    }

    async fn perform(&self, client: &mut impl Client, op: RegisterOp) -> Result<RegisterOp, Ended> {
        match op {
            RegisterOp::Read { key, .. } => {
                let found = client.execute(Statement::Get { row: REGISTERS.key(key), locks: false }).await?;
                Ok(RegisterOp::Read { key, value: Some(found.concat().pop()) })
            }
            RegisterOp::Write { key, value } => {
                client.execute(Statement::Put(REGISTERS.key(key), vec![value])).await.map(|_| op)
            }
            RegisterOp::Delete { key } => client.execute(Statement::Delete(REGISTERS.key(key))).await.map(|_| op),
            RegisterOp::Cas { key, from, to, .. } => {
                let swap = Statement::Swap { row: REGISTERS.key(key), from, to, locks: client.chance(0.5) };
                Ok(RegisterOp::Cas { key, from, to, swapped: Some(!client.execute(swap).await?.is_empty()) })
            }
        }
    }
}
