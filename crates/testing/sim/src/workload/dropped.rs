//! Tables that are dropped during a write (rule 35). Clients fill one table after another, begin one more write, note
//! the table as dropped, and only then commit that write. Once the note is gone, no row may remain or return.
//!
//! SQL sessions would not commit into a dropped table. Below them, only the GC threshold stops late writers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog_store::rows::{dropped_key, dropped_span, dropped_value, parse_dropped_key};
use env::sync::Mutex;
use keyspace::{TableId, table_span};
use txn::{TxnClient, TxnError, TxnOptions, TxnResult};

use super::errors::PermittedErrors;
use super::rows::{row_key, scan};
use super::{RETRY, Shift};
use crate::World;
use crate::gateway::{Gateway, Gateways};

const ERRORS: PermittedErrors = PermittedErrors::new("dropped_errors", &[]);

/// Storage ids from here on are this workload's.
const FIRST: u64 = 100_000;

/// Cheap to clone.
#[derive(Clone)]
pub struct Dropped {
    world: World,
    /// The tables whose notes are known to be committed.
    tables: Arc<Mutex<BTreeSet<TableId>>>,
    begun: Arc<Mutex<u64>>,
}

impl Dropped {
    pub fn new(world: &World) -> Dropped {
        Dropped { world: world.clone(), tables: Arc::default(), begun: Arc::default() }
    }

    /// Starts one client, which begins a new table every few seconds.
    pub fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        let (dropped, gateways, shift) = (self.clone(), gateways.clone(), shift.clone());
        let mut random = self.world.split_random();
        shift.clock_in().spawn(async move {
            while !shift.is_over() {
                match gateways.get(random.below(gateways.len() as u64) as usize) {
                    None => dropped.world.sleep(RETRY).await,
                    Some(gateway) => {
                        dropped.make_and_drop(&gateway, random.between(1, 40) as i64).await;
                        dropped.world.sleep(Duration::from_millis(random.between(500, 5_000))).await;
                    }
                }
                shift.turn().await;
            }
        });
    }

    async fn make_and_drop(&self, gateway: &Gateway, rows: i64) {
        let table = {
            let mut begun = self.begun.lock();
            *begun += 1;
            TableId(FIRST + *begun)
        };
        let client = gateway.txn.clone();
        match gateway.run(async move { make_and_drop(&client, table, rows).await }).await {
            Some(Ok(())) => drop(self.tables.lock().insert(table)),
            Some(Err(TxnError::OutcomeUnknown { .. })) | None => {}
            Some(Err(error)) => ERRORS.check(&self.world, &error),
        }
    }

    /// The count of tables still to be cleared, or `None` without a response. All others must be empty.
    pub async fn audit(&self, gateway: &Gateway) -> Option<usize> {
        let (client, tables) = (gateway.txn.clone(), self.tables.lock().clone());
        let looked = gateway.run(async move { look(&client, tables).await }).await?;
        let (left, remains) = looked.inspect_err(|error| ERRORS.check(&self.world, error)).ok()?;
        for (table, rows) in remains {
            self.world.violation("dropped_is_gone", format!("{rows} rows are left of the dropped table {table}"));
        }
        Some(left)
    }
}

async fn make_and_drop(client: &TxnClient, table: TableId, rows: i64) -> TxnResult<()> {
    let value = Bytes::from_static(b"a row of a dropped table");
    let filling = client.begin(TxnOptions::default()).await?;
    for row in 0..rows {
        filling.writes().put(row_key(table, &[row]), Some(value.clone()), false)?;
    }
    filling.commit().await?;
    let late = client.begin(TxnOptions::default()).await?.without_protection();
    for row in 0..rows {
        late.writes().put(row_key(table, &[row * 2]), Some(value.clone()), false)?;
    }
    let dropping = client.begin(TxnOptions::default()).await?;
    dropping.writes().put(dropped_key(table, None), Some(dropped_value()), false)?;
    dropping.commit().await?;
    // Either outcome is allowed.
    let _outcome = late.commit().await;
    Ok(())
}

async fn look(client: &TxnClient, tables: BTreeSet<TableId>) -> TxnResult<(usize, Vec<(TableId, usize)>)> {
    let txn = client.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
    let notes = scan(&txn, dropped_span()).await?;
    let noted: BTreeSet<TableId> = notes.iter().filter_map(|row| Some(parse_dropped_key(&row.key)?.0)).collect();
    let mut remains = Vec::new();
    for table in tables.difference(&noted) {
        let rows = scan(&txn, table_span(*table)).await?.len();
        if rows > 0 {
            remains.push((*table, rows));
        }
    }
    txn.rollback().await;
    Ok((noted.len(), remains))
}
