//! Write skew: at least one of two doctors must be on call. Each goes off call only after reading that the other is on.
//! Under SERIALIZABLE, and under nothing weaker, one of the two is always on.
//!
//! The doctors of a pair are in different ranges, so the invariant holds only if every check between reads and writes
//! works. Under READ COMMITTED it is kept by locking both rows, one of which is only read, or by a constraint check of
//! the other row at a fresh timestamp.
//!
//! Each turn writes its id, and the id of a failed turn is never seen.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use futures::future::join;
use keyspace::{Key, TableId};
use rpc::range::{RangeBody, ReleaseLocksRequest};
use txn::{Isolation, LockMode, LockSpec, LockWait, Transaction, TxnClient, TxnError, TxnOptions, TxnResult};

use super::errors::PermittedErrors;
use super::rows::{get, row_key};
use super::{RETRY, Shift};
use crate::gateway::{Gateway, Gateways, Outcome};
use crate::{Random, World};

const ERRORS: PermittedErrors = PermittedErrors::new("on_call_errors", &[sqlstate::DEADLOCK_DETECTED]);

/// How long a turn that has lost its lock waits for the other doctor, who begins after a third of that.
const OVERTAKING_TIME: Duration = Duration::from_millis(240);

const DOCTORS: TableId = TableId(1002);

/// Cheap to clone.
#[derive(Clone)]
pub struct OnCall {
    world: World,
    pairs: i64,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// Turns that were begun.
    begun: u64,
    acknowledged: u64,
    failed: BTreeSet<u64>,
    /// The turns that some reader has seen.
    seen: BTreeSet<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Doctor {
    is_on: bool,
    /// The turn that wrote this state, or zero for the initial one.
    turn: u64,
}

/// The mechanism that makes a change safe at its isolation level.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Safeguard {
    /// SERIALIZABLE, without locks.
    Plain,
    /// READ COMMITTED: both rows are read with a lock.
    Locked,
    /// READ COMMITTED: the other row is locked and read as a constraint check, at a fresh timestamp.
    Checked,
    /// Like `Locked`, but the lock on the other row is lost, so the commit must fail if that row changes.
    LostLock,
}

#[derive(Clone, Copy)]
struct Turn {
    number: u64,
    pair: i64,
    side: i64,
    safeguard: Safeguard,
    /// The pause before a check.
    thinks: Duration,
}

impl OnCall {
    pub fn new(world: &World, pairs: i64) -> OnCall {
        OnCall { world: world.clone(), pairs, state: Arc::default() }
    }

    /// The count of turns, including those that changed nothing.
    pub fn turns(&self) -> u64 {
        self.state.lock().acknowledged
    }

    pub fn split_keys(&self) -> Vec<Key> {
        vec![row_key(DOCTORS, &[1])]
    }

    /// Further split keys, for splits during the run.
    pub fn more_split_keys(&self) -> Vec<Key> {
        (0..self.pairs).flat_map(|pair| [doctor(pair, 0), doctor(pair, 1)]).collect()
    }

    /// Puts all doctors on call. It may be repeated until it succeeds.
    pub async fn open(&self, gateway: &Gateway) -> bool {
        let pairs = self.pairs;
        let outcome = gateway.transact(TxnOptions::default(), move |txn| async move {
            for pair in 0..pairs {
                for side in [0, 1] {
                    txn.writes().put(doctor(pair, side), Some(Doctor { is_on: true, turn: 0 }.encode()), false)?;
                }
            }
            Ok(())
        });
        ERRORS.committed(&self.world, outcome.await).is_some()
    }

    pub fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        let (workload, gateways, shift) = (self.clone(), gateways.clone(), shift.clone());
        let mut random = self.world.split_random();
        shift.clock_in().spawn(async move {
            while !shift.is_over() {
                let (pair, side) = (random.below(workload.pairs as u64) as i64, random.below(2) as i64);
                match gateways.get(random.below(gateways.len() as u64) as usize) {
                    None => workload.world.sleep(RETRY).await,
                    Some(gateway) if random.chance(0.2) => {
                        workload.look(&gateway, pair, Duration::from_millis(random.below(200))).await;
                    }
                    Some(gateway) if random.chance(0.04) => workload.overtake(&gateway, pair, side).await,
                    Some(gateway) => {
                        let safeguard = Safeguard::draw(&mut random);
                        let thinks = Duration::from_millis(random.below(100));
                        workload.change(&gateway, pair, side, safeguard, thinks).await;
                    }
                }
                shift.turn().await;
                workload.world.sleep(Duration::from_millis(random.below(30))).await;
            }
        });
    }

    /// The other doctor takes a turn while this one's has lost its lock.
    async fn overtake(&self, gateway: &Gateway, pair: i64, side: i64) {
        let other = async {
            self.world.sleep(OVERTAKING_TIME / 3).await;
            self.change(gateway, pair, 1 - side, Safeguard::Plain, Duration::ZERO).await;
        };
        join(self.change(gateway, pair, side, Safeguard::LostLock, OVERTAKING_TIME), other).await;
    }

    async fn change(&self, gateway: &Gateway, pair: i64, side: i64, safeguard: Safeguard, thinks: Duration) {
        let number = {
            let mut state = self.state.lock();
            state.begun += 1;
            state.begun
        };
        let turn = Turn { number, pair, side, safeguard, thinks };
        let (world, client) = (self.world.clone(), gateway.txn.clone());
        let options = TxnOptions { isolation: safeguard.isolation(), ..TxnOptions::default() };
        let outcome = gateway.transact(options, move |txn| {
            let (world, client) = (world.clone(), client.clone());
            async move { take_turn(&world, &client, &txn, turn).await }
        });
        match outcome.await {
            // Only what a committed transaction saw counts.
            Outcome::Committed(seen) => {
                self.state.lock().acknowledged += 1;
                self.check_turns(&seen);
                // A check reads the two rows at different timestamps.
                if safeguard != Safeguard::Checked {
                    self.check(pair, seen);
                }
            }
            Outcome::Failed(error) => {
                ERRORS.check(&self.world, &error);
                let mut state = self.state.lock();
                state.failed.insert(number);
                if state.seen.contains(&number) {
                    self.world.violation("on_call_ghost", format!("turn {number} was seen, and failed: {error}"));
                }
            }
            Outcome::Unknown => {}
        }
    }

    /// Reads at a slightly old timestamp.
    async fn look(&self, gateway: &Gateway, pair: i64, later: Duration) {
        let options = TxnOptions { read_only: true, ..TxnOptions::default() };
        let world = self.world.clone();
        let outcome = gateway.transact(options, move |txn| {
            let world = world.clone();
            async move {
                world.sleep(later).await;
                read(&txn, pair, None).await
            }
        });
        if let Some(seen) = ERRORS.committed(&self.world, outcome.await) {
            self.check(pair, seen);
        }
    }

    /// Returns false if there was no response, and it must be retried.
    pub async fn audit(&self, gateway: &Gateway) -> bool {
        for pair in 0..self.pairs {
            let options = TxnOptions { read_only: true, ..TxnOptions::default() };
            let outcome = gateway.transact(options, move |txn| async move { read(&txn, pair, None).await });
            let Some(seen) = ERRORS.committed(&self.world, outcome.await) else { return false };
            self.check(pair, seen);
        }
        true
    }

    /// Checks what was read at one timestamp.
    fn check(&self, pair: i64, seen: [Doctor; 2]) {
        if seen.iter().all(|doctor| !doctor.is_on) {
            self.world.violation("on_call", format!("no doctor of pair {pair} is on call"));
        }
        self.check_turns(&seen);
    }

    fn check_turns(&self, seen: &[Doctor]) {
        let mut state = self.state.lock();
        for Doctor { turn, .. } in seen {
            state.seen.insert(*turn);
            if state.failed.contains(turn) {
                self.world.violation("on_call_ghost", format!("turn {turn} failed, and is seen"));
            }
        }
    }
}

impl Safeguard {
    fn draw(random: &mut Random) -> Safeguard {
        match random.below(6) {
            0 => Safeguard::Locked,
            1 | 2 => Safeguard::Checked,
            _ => Safeguard::Plain,
        }
    }

    fn isolation(self) -> Isolation {
        if self == Safeguard::Plain { Isolation::Serializable } else { Isolation::ReadCommitted }
    }
}

/// Goes off call if the other doctor is on call, or on call if this one is off. Returns the rows that it read.
async fn take_turn(world: &World, client: &TxnClient, txn: &Transaction, turn: Turn) -> TxnResult<[Doctor; 2]> {
    let Turn { number, pair, side, safeguard, thinks } = turn;
    let wait = LockWait::Block { timeout: None };
    let lock = LockSpec { mode: LockMode::Update, wait, absent_too: false };
    let seen = match safeguard {
        Safeguard::Plain => read(txn, pair, None).await?,
        Safeguard::Locked => read(txn, pair, Some(lock)).await?,
        Safeguard::LostLock => {
            let (seen, other) = (read(txn, pair, Some(lock)).await?, doctor(pair, 1 - side));
            let release = ReleaseLocksRequest { txn: txn.id(), keys: Some(vec![other.clone()]), weaken: Vec::new() };
            let _may_stay_locked = client.ask(&other, RangeBody::ReleaseLocks(release)).await;
            world.sleep(thinks).await;
            // This moves the commit above the other doctor's reads, so that only the validation of the lock can stop it.
            txn.reads().get_latest(txn.snapshot().with_own_writes(), &[doctor(pair, side)], Some(lock)).await?;
            seen
        }
        Safeguard::Checked => {
            let mine = decode(get(txn, &doctor(pair, side), None).await?)?;
            world.sleep(thinks).await;
            let key = doctor(pair, 1 - side);
            let found = txn.reads().get_latest(txn.snapshot().with_own_writes(), &[key], Some(lock)).await?;
            let other = decode(found.into_iter().next().flatten())?;
            if side == 0 { [mine, other] } else { [other, mine] }
        }
    };
    let (mine, other) = (seen[side as usize], seen[1 - side as usize]);
    if !mine.is_on || other.is_on {
        let changed = Doctor { is_on: !mine.is_on, turn: number };
        txn.writes().put(doctor(pair, side), Some(changed.encode()), false)?;
    }
    Ok(seen)
}

async fn read(txn: &Transaction, pair: i64, lock: Option<LockSpec>) -> TxnResult<[Doctor; 2]> {
    let keys = [doctor(pair, 0), doctor(pair, 1)];
    let mut found = txn.reads().get(txn.snapshot(), &keys, lock).await?.into_iter();
    Ok([decode(found.next().flatten())?, decode(found.next().flatten())?])
}

fn doctor(pair: i64, side: i64) -> Key {
    row_key(DOCTORS, &[side, pair])
}

impl Doctor {
    fn encode(self) -> Bytes {
        [&[u8::from(self.is_on)][..], &self.turn.to_be_bytes()].concat().into()
    }
}

fn decode(row: Option<Bytes>) -> TxnResult<Doctor> {
    let corrupt = || TxnError::Corrupt { what: format!("a doctor is {row:?}") };
    let (is_on, turn) = row.as_deref().and_then(|row| row.split_first()).ok_or_else(corrupt)?;
    let turn = u64::from_be_bytes(turn.try_into().map_err(|_| corrupt())?);
    Ok(Doctor { is_on: *is_on == 1, turn })
}
