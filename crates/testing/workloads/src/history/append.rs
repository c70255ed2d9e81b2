//! The list-append workload, over several ranges. Each transaction has up to four statements that read a list or append
//! to it. A run uses one isolation level, and is checked against that level's guarantees.

use checker::append::{Generator, Step, Txn};

use super::{Client, Ended, Isolation, Numbers, RowKey, Spread, Statement, Table, Workload};

const LISTS: Spread = Spread { tables: [Table(1010), Table(1011)] };

pub struct Append {
    pub isolation: Isolation,
}

impl Workload for Append {
    type Op = Txn;
    type Load = Generator;

    const ERRORS: &'static [&'static str] = &[sqlstate::DEADLOCK_DETECTED];

    fn split_keys() -> Vec<RowKey> {
        LISTS.split_keys()
    }

    fn more_split_keys() -> Vec<RowKey> {
        LISTS.more_split_keys()
    }

    fn only_reads(op: &Txn) -> bool {
        op.0.iter().all(|step| matches!(step, Step::Read { .. }))
    }

    async fn perform(&self, client: &mut impl Client, op: Txn) -> Result<Txn, Ended> {
        // READ COMMITTED always locks, because it is allowed to lose an unlocked append.
        let locks = client.chance(0.3) || self.isolation == Isolation::ReadCommitted;
        let scans = client.chance(0.2);
        let statement_of = move |step: &Step| match *step {
            Step::Read { key, .. } if scans => Statement::Scan(LISTS.key(key)),
            Step::Read { key, .. } => Statement::Get { row: LISTS.key(key), locks: false },
            Step::Append { key, value } => Statement::Append { row: LISTS.key(key), number: value, locks },
        };
        let statements: Vec<Statement> = op.0.iter().map(statement_of).collect();
        let results = client.execute_all(statements).await?;
        Ok(Txn(op.0.into_iter().zip(results).map(|(step, found)| with_result(step, &found)).collect()))
    }

    fn isolation(&self) -> Isolation {
        self.isolation
    }
}

fn with_result(step: Step, found: &[Numbers]) -> Step {
    match step {
        Step::Read { key, .. } => Step::Read { key, seen: Some(found.concat()) },
        Step::Append { .. } => step,
    }
}
