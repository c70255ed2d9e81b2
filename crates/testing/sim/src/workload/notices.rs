//! Notes, and a board that names the newest. One transaction writes both blindly, in two ranges, while all clients keep
//! reading the board. So the writer's first timestamp is usually accepted by the note's range and pushed at the board.
//! That causes many second attempts over the intents and records of a first one (rule 4), with delayed copies of the
//! first arriving while the second is decided.
//!
//! A note that is on the board exists. A failed note never appears there, and an acknowledged one exists at the end.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use futures::future::BoxFuture;
use keyspace::{Key, TableId, encoding};
use txn::{TxnError, TxnOptions, TxnResult};

use super::errors::PermittedErrors;
use super::recorder::Recorded;
use super::rows::{get, row_key, rows_span, scan};
use super::{RETRY, Shift};
use crate::gateway::{Gateway, Gateways, Outcome};
use crate::{Random, World};

const ERRORS: PermittedErrors = PermittedErrors::new("notices_errors", &[sqlstate::DEADLOCK_DETECTED]);

/// The notes sort below the board, so that the anchor of every transaction is its note.
const NOTES: TableId = TableId(1040);
const BOARD: TableId = TableId(1041);

const PLACES: i64 = 3;

/// A client and its sequence number.
type Note = (i64, i64);

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Notices {
    world: World,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    clients: i64,
    written: BTreeSet<Note>,
    failed: BTreeSet<Note>,
    looks: u64,
}

impl Notices {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        Box::new(Notices { world: world.clone(), state: Arc::default() })
    }

    async fn write(&self, gateway: &Gateway, note: Note, place: i64, thinks: Duration) {
        let world = self.world.clone();
        let outcome = gateway.transact(TxnOptions::default(), move |txn| {
            let world = world.clone();
            async move {
                world.sleep(thinks).await;
                txn.writes().put(row_key(NOTES, &[note.0, note.1]), Some(Bytes::from_static(b"note")), false)?;
                txn.writes().put(row_key(BOARD, &[place]), Some(encode(note)), false)
            }
        });
        match outcome.await {
            Outcome::Committed(()) => {
                self.state.lock().written.insert(note);
            }
            Outcome::Failed(error) => {
                ERRORS.check(&self.world, &error);
                self.state.lock().failed.insert(note);
            }
            Outcome::Unknown => {}
        }
    }

    /// Sometimes also checks that the notices on the board exist.
    async fn look(&self, gateway: &Gateway, finds: bool) {
        let options = TxnOptions { read_only: true, ..TxnOptions::default() };
        let outcome = gateway.transact(options, move |txn| async move {
            let places: Vec<Key> = (0..PLACES).map(|place| row_key(BOARD, &[place])).collect();
            let board = txn.reads().get(txn.snapshot(), &places, None).await?;
            let mut seen = Vec::new();
            for row in board.into_iter().flatten() {
                let note = decode(&row)?;
                let is_there = !finds || get(&txn, &row_key(NOTES, &[note.0, note.1]), None).await?.is_some();
                seen.push((note, is_there));
            }
            Ok(seen)
        });
        let Some(seen) = ERRORS.committed(&self.world, outcome.await) else { return };
        let mut state = self.state.lock();
        state.looks += 1;
        for (note, is_there) in seen {
            if !is_there {
                self.world.violation("notices", format!("{note:?} is on the board and nowhere else"));
            }
            if state.failed.contains(&note) {
                self.world.violation("notices", format!("{note:?} failed, and is on the board"));
            }
        }
    }

    /// Checks everything at the end of the run.
    async fn audit(&self, gateway: &Gateway) -> bool {
        let outcome =
            gateway.transact(TxnOptions::default(), |txn| async move { scan(&txn, rows_span(NOTES, &[])).await });
        let Some(rows) = ERRORS.committed(&self.world, outcome.await) else { return false };
        let found: BTreeSet<Note> = rows.iter().filter_map(|row| note_of(&row.key)).collect();
        let state = self.state.lock();
        for lost in state.written.difference(&found) {
            self.world.violation("notices", format!("{lost:?} was acknowledged and is missing"));
        }
        for ghost in state.failed.intersection(&found) {
            self.world.violation("notices", format!("{ghost:?} failed and is there"));
        }
        true
    }

    async fn work(&self, client: i64, gateways: &Gateways, shift: &Shift, mut random: Random) {
        for sequence in 0.. {
            if shift.is_over() {
                return;
            }
            let Some(gateway) = gateways.get(random.below(gateways.len() as u64) as usize) else {
                self.world.sleep(RETRY).await;
                continue;
            };
            if client == 0 {
                self.look(&gateway, random.chance(0.2)).await;
            } else {
                let place = random.below(PLACES as u64) as i64;
                let thinks = Duration::from_millis(random.below(40));
                self.write(&gateway, (client, sequence), place, thinks).await;
            }
            shift.turn().await;
            // An attempt that fails at once must not spin without simulated time passing.
            self.world.sleep(Duration::from_millis(random.between(1, 20))).await;
        }
    }
}

fn encode((client, sequence): Note) -> Bytes {
    [client.to_be_bytes(), sequence.to_be_bytes()].concat().into()
}

fn decode(row: &Bytes) -> TxnResult<Note> {
    let (numbers, rest) = row.as_chunks();
    match (numbers, rest) {
        ([client, sequence], []) => Ok((i64::from_be_bytes(*client), i64::from_be_bytes(*sequence))),
        _ => Err(TxnError::Corrupt { what: format!("the board says {row:?}") }),
    }
}

fn note_of(key: &Key) -> Option<Note> {
    let mut columns = key.strip_prefix(&row_key(NOTES, &[])[..])?;
    Some((encoding::take_int(&mut columns)?, encoding::take_int(&mut columns)?))
}

impl Recorded for Notices {
    fn name(&self) -> &'static str {
        "notices"
    }

    fn split_keys(&self) -> Vec<Key> {
        vec![row_key(NOTES, &[]), row_key(BOARD, &[]), rows_span(BOARD, &[]).end]
    }

    fn more_split_keys(&self) -> Vec<Key> {
        (1..4).flat_map(|client| (0..4).map(move |part| row_key(NOTES, &[client, 100 * part]))).collect()
    }

    /// Of four clients, one reads and three write.
    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        let (notices, gateways, shift) = (self.clone(), gateways.clone(), shift.clone());
        let random = self.world.split_random();
        let client = {
            let mut state = self.state.lock();
            state.clients += 1;
            state.clients - 1
        };
        shift.clock_in().spawn(async move { notices.work(client, &gateways, &shift, random).await });
    }

    fn read_all<'a>(&'a self, gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(self.audit(gateway))
    }

    fn acknowledged(&self) -> u64 {
        self.counts().0
    }

    fn counts(&self) -> (u64, u64) {
        let state = self.state.lock();
        let acknowledged = state.written.len() as u64 + state.looks;
        (acknowledged, acknowledged)
    }
}
