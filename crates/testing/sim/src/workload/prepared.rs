//! Prepared transactions beside ordinary ones and readers. Any client may decide any of them, on any node.
//!
//! A turn scans a row of cells, sets one of them to its number, and logs what it has seen. At the end the log is replayed in the
//! order of commit timestamps:
//!
//! * Each turn and each reader has seen exactly the state before its timestamp, however long the turn was prepared.
//! * A turn is in the log if its commit was acknowledged, and is not if it failed or its rollback was acknowledged.
//! * A prepared turn is found until a client tries to decide it, and at most one such attempt succeeds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::BoxFuture;
use env::sync::Mutex;
use keyspace::{Key, TableId, Timestamp};
use txn::{NotPrepared, Preparation, PreparedTxn, Transaction, TxnClient, TxnError, TxnOptions, TxnResult};

use super::errors::PermittedErrors;
use super::rows::{decode, decode_one, encode, row_key, rows_span, scan};
use super::{RETRY, Recorded, Shift};
use crate::gateway::{Gateway, Gateways};
use crate::{Random, World};

const ERRORS: PermittedErrors = PermittedErrors::new("prepared_errors", &[sqlstate::DEADLOCK_DETECTED]);

const CELLS: TableId = TableId(1060);
const LOG: TableId = TableId(1061);
const ROWS: u32 = 4;
const COLUMNS: u32 = 4;

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Prepared {
    world: World,
    ledger: Arc<Mutex<Ledger>>,
}

#[derive(Default)]
struct Ledger {
    turns: u32,
    /// The turns whose PREPARE was acknowledged.
    prepared: BTreeSet<u32>,
    /// The turns that a client has tried to decide.
    attempted: BTreeSet<u32>,
    /// The acknowledged decisions: true for a commit.
    decided: BTreeMap<u32, bool>,
    failed: BTreeSet<u32>,
    reads: Vec<Observation>,
}

#[derive(Clone, Debug)]
struct Observation {
    at: Timestamp,
    row: u32,
    cells: Vec<u32>,
    /// The column that a turn has written, and its number.
    write: Option<(u32, u32)>,
}

impl Prepared {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        Box::new(Prepared { world: world.clone(), ledger: Arc::default() })
    }

    async fn step(self, client: TxnClient, mut random: Random) {
        let row = random.below(ROWS.into()) as u32;
        let outcome = match random.below(10) {
            0..4 => self.take_turn(&client, row, &mut random).await,
            4..7 => self.decide_one(&client, &mut random).await.map(drop),
            _ => self.look(&client, row).await,
        };
        if let Err(error) = outcome {
            ERRORS.check(&self.world, &error);
        }
    }

    async fn take_turn(&self, client: &TxnClient, row: u32, random: &mut Random) -> TxnResult<()> {
        let number = {
            let mut ledger = self.ledger.lock();
            ledger.turns += 1;
            ledger.turns
        };
        let (txn, column) = (client.begin(TxnOptions::default()).await?, random.below(COLUMNS.into()) as u32);
        let entry = [vec![number, row, column], read_cells(&txn, row).await?].concat();
        txn.writes().put(row_key(CELLS, &[row.into(), column.into()]), Some(encode(&[number])), false)?;
        txn.writes().put(row_key(LOG, &[number.into()]), Some(encode(&entry)), false)?;
        let outcome = if random.chance(0.4) {
            txn.commit().await.map(|_| self.note_decision(number, true))
        } else {
            self.prepare(txn, number).await
        };
        if outcome.as_ref().is_err_and(|error| !matches!(error, TxnError::OutcomeUnknown { .. })) {
            self.ledger.lock().failed.insert(number);
        }
        outcome
    }

    async fn prepare(&self, txn: Transaction, number: u32) -> TxnResult<()> {
        let row = PreparedTxn { name: number.to_string(), ..PreparedTxn::default() };
        match txn.prepare(Preparation { row, locks: Vec::new(), count_max: usize::MAX }).await {
            Ok(_) => self.ledger.lock().prepared.extend([number]),
            Err(NotPrepared::Failed(error)) => return Err(error),
            Err(refusal) => self.world.violation("prepared_errors", format!("turn {number} was refused: {refusal:?}")),
        }
        Ok(())
    }

    /// Returns false if no transaction is prepared.
    async fn decide_one(&self, client: &TxnClient, random: &mut Random) -> TxnResult<bool> {
        let mut missing = self.ledger.lock().prepared.clone();
        let listed = client.list_prepared().await?;
        let number_of = |row: &PreparedTxn| row.name.parse::<u32>().expect("only this workload prepares");
        missing.retain(|turn| {
            !self.ledger.lock().attempted.contains(turn) && listed.iter().all(|row| number_of(row) != *turn)
        });
        if !missing.is_empty() {
            self.world.violation("prepared_lost", format!("the turns {missing:?} are no longer prepared"));
        }
        let Some(row) = random.pick(&listed) else { return Ok(false) };
        self.ledger.lock().attempted.insert(number_of(row));
        let commits = random.chance(0.7);
        if client.decide_prepared(row, commits).await?.is_some() {
            self.note_decision(number_of(row), commits);
        }
        Ok(true)
    }

    fn note_decision(&self, number: u32, commits: bool) {
        if self.ledger.lock().decided.insert(number, commits).is_some() {
            self.world.violation("prepared_decided_twice", format!("turn {number} was decided twice"));
        }
    }

    async fn look(&self, client: &TxnClient, row: u32) -> TxnResult<()> {
        let txn = client.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        let cells = read_cells(&txn, row).await?;
        self.ledger.lock().reads.push(Observation { at: txn.timestamp().at, row, cells, write: None });
        Ok(())
    }

    async fn audit(self, client: TxnClient, mut random: Random) -> TxnResult<()> {
        while self.decide_one(&client, &mut random).await? {}
        client.sweep_prepared().await?;
        for row in 0..ROWS {
            self.look(&client, row).await?;
        }
        let txn = client.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        let mut history = self.ledger.lock().reads.clone();
        for entry in scan(&txn, rows_span(LOG, &[])).await? {
            let fields = decode(&entry.value)?;
            history.push(Observation {
                at: entry.at,
                row: fields[1],
                cells: fields[3..].to_vec(),
                write: Some((fields[2], fields[0])),
            });
        }
        self.check(history);
        Ok(())
    }

    fn check(&self, mut history: Vec<Observation>) {
        history.sort_by_key(|observation| observation.at);
        let (mut rows, mut committed) = (vec![BTreeMap::<u32, u32>::new(); ROWS as usize], BTreeSet::new());
        for observation in history {
            let row = &mut rows[observation.row as usize];
            if !row.values().eq(&observation.cells) {
                self.world.violation("prepared_order", format!("{observation:?} should have seen {row:?}"));
            }
            row.extend(observation.write);
            committed.extend(observation.write.map(|(_, number)| number));
        }
        let ledger = self.ledger.lock();
        for (number, commits) in ledger.decided.iter().chain(ledger.failed.iter().map(|number| (number, &false))) {
            if committed.contains(number) != *commits {
                self.world.violation("prepared_outcome", format!("turn {number} should be committed: {commits}"));
            }
        }
    }
}

async fn read_cells(txn: &Transaction, row: u32) -> TxnResult<Vec<u32>> {
    txn.begin_statement().await?;
    scan(txn, rows_span(CELLS, &[row.into()])).await?.iter().map(|cell| decode_one(&cell.value)).collect()
}

impl Recorded for Prepared {
    fn name(&self) -> &'static str {
        "prepared"
    }

    fn split_keys(&self) -> Vec<Key> {
        vec![row_key(CELLS, &[0, 2]), row_key(LOG, &[])]
    }

    fn more_split_keys(&self) -> Vec<Key> {
        (0..ROWS * COLUMNS).map(|cell| row_key(CELLS, &[(cell / COLUMNS).into(), (cell % COLUMNS).into()])).collect()
    }

    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        let (workload, gateways, shift) = (self.clone(), gateways.clone(), shift.clone());
        let mut random = self.world.split_random();
        shift.clock_in().spawn(async move {
            while !shift.is_over() {
                match gateways.get(random.below(gateways.len() as u64) as usize) {
                    None => workload.world.sleep(RETRY).await,
                    Some(gateway) => {
                        gateway.run(workload.clone().step(gateway.txn.clone(), workload.world.split_random())).await;
                    }
                }
                shift.turn().await;
                workload.world.sleep(Duration::from_millis(1 + random.below(60))).await;
            }
        });
    }

    fn read_all<'a>(&'a self, gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        let audit = self.clone().audit(gateway.txn.clone(), self.world.split_random());
        Box::pin(async move {
            gateway
                .run(audit)
                .await
                .is_some_and(|audit| audit.inspect_err(|error| ERRORS.check(&self.world, error)).is_ok())
        })
    }

    fn acknowledged(&self) -> u64 {
        self.ledger.lock().decided.len() as u64
    }
}
