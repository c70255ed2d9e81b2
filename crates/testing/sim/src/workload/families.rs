//! Foreign keys: no child is ever visible without its parent (rule 21). Children are inserted at READ COMMITTED, as SQL
//! does: the parent's latest row is locked and read, and the child is written blindly. Parents are created constantly,
//! and children pick the one being created. A child whose check found its parent at a fresh timestamp must not commit
//! below that timestamp. Readers fetch their timestamps early and read late.
//!
//! Every other parent is deleted again if it has no child, as by a DELETE under a foreign key. The check for children
//! holds at commit only because the parent's row stays locked (rule 19). The other parents are inserted by two clients
//! at once. Only the lock shows that the row is absent, and one of the two must fail.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use futures::future::{BoxFuture, join_all};
use keyspace::{Key, TableId, encoding};
use txn::{Isolation, LockMode, LockSpec, LockWait, Transaction, TxnOptions, TxnResult};

use super::errors::PermittedErrors;
use super::recorder::Recorded;
use super::rows::{check, get, row_key, rows_span, scan};
use super::{RETRY, Shift};
use crate::World;
use crate::gateway::{Gateway, Gateways, Outcome};

const ERRORS: PermittedErrors = PermittedErrors::new("families_errors", &[sqlstate::DEADLOCK_DETECTED]);

const CHILDREN: TableId = TableId(1042);
const PARENTS: TableId = TableId(1043);

/// The count of concurrent reads of one client.
const LOOKS: u64 = 3;

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Families {
    world: World,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    clients: u64,
    /// The parent that is being created.
    founding: i64,
    /// The count of children whose inserts have begun.
    children: i64,
    adopted: BTreeSet<(i64, i64)>,
    acknowledged: u64,
}

impl Families {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        Box::new(Families { world: world.clone(), state: Arc::default() })
    }

    async fn found(&self, gateways: [&Gateway; 2], takes: [Duration; 3]) {
        self.world.sleep(takes[0]).await;
        let parent = self.state.lock().founding;
        let [first, second] = gateways;
        let outcomes = match is_contested(parent) {
            true => {
                let both = futures::join!(
                    self.found_alone(first, parent, takes[1]),
                    self.found_alone(second, parent, takes[2])
                );
                vec![both.0, both.1]
            }
            false => vec![self.found_alone(first, parent, takes[1]).await],
        };
        if outcomes.iter().filter(|outcome| **outcome == Outcome::Committed(true)).count() > 1 {
            self.world.violation("families", format!("{parent} was founded twice"));
        }
        if outcomes.iter().any(|outcome| !matches!(outcome, Outcome::Failed(_))) {
            let mut state = self.state.lock();
            state.acknowledged += 1;
            state.founding = state.founding.max(parent + 1);
        }
    }

    async fn found_alone(&self, gateway: &Gateway, parent: i64, thinks: Duration) -> Outcome<bool> {
        let world = self.world.clone();
        let outcome = gateway.transact(TxnOptions::default(), move |txn| {
            let world = world.clone();
            async move {
                let key = row_key(PARENTS, &[parent]);
                let is_there = look_under_lock(&txn, &key, LockMode::Update).await?;
                world.sleep(thinks).await;
                if !is_there {
                    txn.writes().put(key, Some(Bytes::from_static(b"parent")), false)?;
                }
                Ok(!is_there)
            }
        });
        let outcome = outcome.await;
        if let Outcome::Failed(error) = &outcome {
            ERRORS.check(&self.world, error);
        }
        outcome
    }

    /// Deletes the last created parent if it has no child, while other clients try to add one.
    async fn bury(&self, gateway: &Gateway, thinks: Duration) {
        let parent = self.state.lock().founding - 1;
        if is_contested(parent) {
            return;
        }
        let options = TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
        let world = self.world.clone();
        let outcome = gateway.transact(options, move |txn| {
            let world = world.clone();
            async move {
                let key = row_key(PARENTS, &[parent]);
                if !look_under_lock(&txn, &key, LockMode::Update).await? {
                    return Ok(());
                }
                if !check(&txn, rows_span(CHILDREN, &[parent])).await?.is_empty() {
                    return Ok(());
                }
                world.sleep(thinks).await;
                txn.writes().put(key, None, true)
            }
        });
        match outcome.await {
            Outcome::Committed(()) => self.state.lock().acknowledged += 1,
            Outcome::Failed(error) => ERRORS.check(&self.world, &error),
            Outcome::Unknown => {}
        }
    }

    async fn adopt(&self, gateway: &Gateway, thinks: Duration) {
        let (parent, child) = {
            let mut state = self.state.lock();
            state.children += 1;
            (state.founding, state.children)
        };
        let options = TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
        let world = self.world.clone();
        let outcome = gateway.transact(options, move |txn| {
            let world = world.clone();
            async move {
                world.sleep(thinks).await;
                adopt(&txn, parent, child).await
            }
        });
        match outcome.await {
            Outcome::Committed(is_adopted) => {
                let mut state = self.state.lock();
                state.acknowledged += 1;
                if is_adopted {
                    state.adopted.insert((parent, child));
                }
            }
            Outcome::Failed(error) => ERRORS.check(&self.world, &error),
            Outcome::Unknown => {}
        }
    }

    async fn look(&self, gateway: &Gateway, later: Duration) {
        let parent = self.state.lock().founding;
        let options = TxnOptions { read_only: true, ..TxnOptions::default() };
        let world = self.world.clone();
        let outcome = gateway.transact(options, move |txn| {
            let world = world.clone();
            async move {
                world.sleep(later).await;
                let children = scan(&txn, rows_span(CHILDREN, &[parent])).await?.len();
                Ok((children, get(&txn, &row_key(PARENTS, &[parent]), None).await?.is_some()))
            }
        });
        if let Some((children, is_there)) = ERRORS.committed(&self.world, outcome.await) {
            self.state.lock().acknowledged += 1;
            if children > 0 && !is_there {
                self.world.violation("families", format!("{children} children of {parent}, and no parent"));
            }
        }
    }

    /// Checks everything at the end of the run.
    async fn audit(&self, gateway: &Gateway) -> bool {
        let outcome = gateway.transact(TxnOptions::default(), |txn| async move {
            Ok((scan(&txn, rows_span(CHILDREN, &[])).await?, scan(&txn, rows_span(PARENTS, &[])).await?))
        });
        let Some((children, parents)) = ERRORS.committed(&self.world, outcome.await) else { return false };
        let parents: BTreeSet<Key> = parents.into_iter().map(|row| row.key).collect();
        let children: BTreeSet<(i64, i64)> = children.iter().filter_map(|row| numbers(&row.key)).collect();
        for orphan in children.iter().filter(|(parent, _)| !parents.contains(&row_key(PARENTS, &[*parent]))) {
            self.world.violation("families", format!("at the end {orphan:?} has no parent"));
        }
        for lost in self.state.lock().adopted.difference(&children) {
            self.world.violation("families", format!("{lost:?} was acknowledged and is missing"));
        }
        true
    }
}

/// True for a parent that two clients insert at once, and that is never deleted.
fn is_contested(parent: i64) -> bool {
    parent % 2 == 0
}

/// True if the row exists *now*. Its key is locked either way.
async fn look_under_lock(txn: &Transaction, key: &Key, mode: LockMode) -> TxnResult<bool> {
    let wait = LockWait::Block { timeout: None };
    let lock = LockSpec { mode, wait, absent_too: mode != LockMode::KeyShare };
    let found = txn.reads().get_latest(txn.snapshot().with_own_writes(), std::slice::from_ref(key), Some(lock)).await?;
    Ok(found.into_iter().flatten().next().is_some())
}

/// Inserts a child. Returns false if its parent does not exist.
async fn adopt(txn: &Transaction, parent: i64, child: i64) -> TxnResult<bool> {
    let is_there = look_under_lock(txn, &row_key(PARENTS, &[parent]), LockMode::KeyShare).await?;
    if is_there {
        txn.writes().put(row_key(CHILDREN, &[parent, child]), Some(Bytes::from_static(b"child")), false)?;
    }
    Ok(is_there)
}

fn numbers(key: &Key) -> Option<(i64, i64)> {
    let mut columns = key.strip_prefix(&row_key(CHILDREN, &[])[..])?;
    Some((encoding::take_int(&mut columns)?, encoding::take_int(&mut columns)?))
}

impl Recorded for Families {
    fn name(&self) -> &'static str {
        "families"
    }

    fn split_keys(&self) -> Vec<Key> {
        vec![row_key(CHILDREN, &[]), row_key(PARENTS, &[])]
    }

    fn more_split_keys(&self) -> Vec<Key> {
        [CHILDREN, PARENTS].into_iter().flat_map(|table| (1..6).map(move |part| row_key(table, &[60 * part]))).collect()
    }

    /// Of four clients, one adds parents, two add children, and one reads. One of the two also deletes parents.
    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        let (families, gateways, shift) = (self.clone(), gateways.clone(), shift.clone());
        let mut random = self.world.split_random();
        let role = {
            let mut state = self.state.lock();
            state.clients += 1;
            state.clients % 4
        };
        shift.clock_in().spawn(async move {
            while !shift.is_over() {
                let Some(gateway) = gateways.get(random.below(gateways.len() as u64) as usize) else {
                    families.world.sleep(RETRY).await;
                    continue;
                };
                let other = random.below(gateways.len() as u64) as usize;
                let other = gateways.get(other).unwrap_or_else(|| gateway.clone());
                let mut millis = |max| Duration::from_millis(random.below(max));
                let buries = millis(3).is_zero();
                match role {
                    0 => {
                        let looks: Vec<Duration> = (0..LOOKS).map(|_| millis(250)).collect();
                        join_all(looks.into_iter().map(|later| families.look(&gateway, later))).await;
                    }
                    1 => families.found([&gateway, &other], [150, 60, 60].map(&mut millis)).await,
                    2 if buries => families.bury(&gateway, millis(100)).await,
                    _ => families.adopt(&gateway, millis(150)).await,
                }
                shift.turn().await;
                // An attempt that fails at once must not spin without simulated time passing.
                families.world.sleep(Duration::from_millis(random.between(1, 20))).await;
            }
        });
    }

    fn read_all<'a>(&'a self, gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(self.audit(gateway))
    }

    fn acknowledged(&self) -> u64 {
        self.state.lock().acknowledged
    }

    fn counts(&self) -> (u64, u64) {
        let acknowledged = self.state.lock().acknowledged;
        (acknowledged, acknowledged)
    }
}
