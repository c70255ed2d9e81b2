//! A job queue: clients insert jobs, and take them with `SKIP LOCKED` from either end. Taking a job deletes its row.
//!
//! No job is taken twice, and none whose insert failed. Every scan shows each acknowledged job that no client can have
//! taken, so a leader that wrongly remembers a span as empty is noticed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use futures::future::BoxFuture;
use keyspace::{Key, Span, TableId};
use txn::{LockMode, ScanOp, Transaction, TxnOptions, TxnResult};

use super::errors::PermittedErrors;
use super::recorder::Recorded;
use super::rows::{row_key, rows_span, scan};
use super::{RETRY, Shift};
use crate::gateway::{Gateway, Gateways, Outcome};
use crate::{Random, World};

const ERRORS: PermittedErrors = PermittedErrors::new("queue_errors", &[sqlstate::DEADLOCK_DETECTED]);

const JOBS: TableId = TableId(1044);
/// Some transactions also write here, so that they commit over two ranges, with intents.
const LOG: TableId = TableId(1045);

/// Jobs that one transaction inserts or takes at most.
const BATCH_MAX: u64 = 4;

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Queue {
    world: World,
    state: Arc<Mutex<State>>,
}

/// Jobs by their keys.
#[derive(Default)]
struct State {
    created: i64,
    /// The jobs whose insert was acknowledged.
    inserted: BTreeSet<Key>,
    failed: BTreeSet<Key>,
    /// The jobs whose deletion was acknowledged.
    taken: BTreeSet<Key>,
    /// Once for each transaction that has deleted the job and is not known to have failed.
    claimed: Vec<Key>,
}

/// How a transaction takes jobs.
#[derive(Clone, Copy)]
struct Take {
    rows_max: u64,
    reverse: bool,
    /// It reads candidates first and locks them by key, as a query over a secondary index does.
    by_keys: bool,
}

impl Queue {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        Box::new(Queue { world: world.clone(), state: Arc::default() })
    }

    async fn insert(&self, gateway: &Gateway, random: &mut Random) {
        let count = random.between(1, BATCH_MAX);
        let new_job = |_| {
            let mut state = self.state.lock();
            state.created += 1;
            // Some jobs are inserted among keys that were deleted long ago.
            let priority = if random.chance(0.1) { random.below(state.created as u64) as i64 } else { state.created };
            row_key(JOBS, &[priority, state.created])
        };
        let jobs: Vec<Key> = (0..count).map(new_job).collect();
        let (keys, log) = (jobs.clone(), log_key(random));
        let outcome = gateway.work(TxnOptions::default(), move |txn| async move {
            keys.into_iter()
                .chain(log)
                .try_for_each(|key| txn.writes().put(key, Some(Bytes::from_static(b"job")), false))
        });
        match outcome.await {
            Outcome::Committed(_) => self.state.lock().inserted.extend(jobs),
            Outcome::Failed(error) => {
                ERRORS.check(&self.world, &error);
                self.state.lock().failed.extend(jobs);
            }
            Outcome::Unknown => {}
        }
    }

    async fn take(&self, gateway: &Gateway, random: &mut Random) {
        let (rows_max, reverse, by_keys) = (random.between(1, BATCH_MAX), random.chance(0.2), random.chance(0.3));
        let (log, claims) = (log_key(random), Arc::new(Mutex::new(Vec::new())));
        let (state, own_claims) = (self.state.clone(), claims.clone());
        let outcome = gateway.work(TxnOptions::default(), move |txn| async move {
            txn.begin_statement().await?;
            let jobs = lock_jobs(&txn, Take { rows_max, reverse, by_keys }).await?;
            state.lock().claimed.extend(jobs.iter().cloned());
            own_claims.lock().clone_from(&jobs);
            jobs.into_iter().chain(log).try_for_each(|key| txn.writes().put(key, None, true))
        });
        let outcome = outcome.await;
        let (mut state, jobs) = (self.state.lock(), std::mem::take(&mut *claims.lock()));
        match outcome {
            Outcome::Committed(_) => {
                for job in jobs {
                    if !state.taken.insert(job.clone()) {
                        self.world.violation("queue", format!("{job} was taken twice"));
                    }
                }
            }
            Outcome::Failed(error) => {
                ERRORS.check(&self.world, &error);
                for job in jobs {
                    let position = state.claimed.iter().rposition(|claimed| *claimed == job);
                    state.claimed.swap_remove(position.expect("the transaction has claimed it"));
                }
            }
            Outcome::Unknown => {}
        }
    }

    /// Compares the table with what clients were told. Returns false if it could not be read.
    async fn audit(&self, gateway: &Gateway) -> bool {
        let (inserted, taken) = {
            let state = self.state.lock();
            (state.inserted.clone(), state.taken.clone())
        };
        let options = TxnOptions { read_only: true, ..TxnOptions::default() };
        let outcome = gateway.transact(options, |txn| async move { scan(&txn, all_jobs()).await });
        let Some(rows) = ERRORS.committed(&self.world, outcome.await) else { return false };
        let queued: BTreeSet<Key> = rows.into_iter().map(|row| row.key).collect();
        let state = self.state.lock();
        let claimed: BTreeSet<&Key> = state.claimed.iter().collect();
        for lost in inserted.difference(&queued).filter(|job| !claimed.contains(job)) {
            self.world.violation("queue", format!("{lost} was inserted, is not queued and was not taken"));
        }
        for job in taken.intersection(&queued) {
            self.world.violation("queue", format!("{job} was taken and is still queued"));
        }
        for job in state.failed.iter().filter(|job| queued.contains(*job) || state.taken.contains(*job)) {
            self.world.violation("queue", format!("the insert of {job} failed, and it exists"));
        }
        true
    }

    async fn work(&self, gateways: &Gateways, shift: &Shift, mut random: Random) {
        while !shift.is_over() {
            let Some(gateway) = gateways.get(random.below(gateways.len() as u64) as usize) else {
                self.world.sleep(RETRY).await;
                continue;
            };
            match random.below(20) {
                0 => {
                    self.audit(&gateway).await;
                }
                1..=8 => self.insert(&gateway, &mut random).await,
                _ => self.take(&gateway, &mut random).await,
            }
            shift.turn().await;
            self.world.sleep(Duration::from_millis(random.between(1, 80))).await;
        }
    }
}

fn all_jobs() -> Span {
    rows_span(JOBS, &[])
}

fn log_key(random: &mut Random) -> Option<Key> {
    random.chance(0.3).then(|| row_key(LOG, &[random.below(1 << 30) as i64]))
}

async fn lock_jobs(txn: &Transaction, Take { rows_max, reverse, by_keys }: Take) -> TxnResult<Vec<Key>> {
    if by_keys {
        let untracked = txn.reads().untracked(&[all_jobs()]);
        let keys: Vec<Key> = scan(txn, all_jobs()).await?.into_iter().map(|row| row.key).collect();
        drop(untracked);
        let locked = txn.locks().lock_skip_locked(txn.snapshot(), &keys, LockMode::Update, rows_max as usize).await?;
        return Ok(keys.into_iter().zip(locked).filter_map(|(key, is_locked)| is_locked.then_some(key)).collect());
    }
    let mut left = Some(all_jobs());
    while let Some(span) = left {
        let page = txn
            .locks()
            .scan_skip_locked(txn.snapshot(), &ScanOp { span, reverse, rows_max, program: None }, LockMode::Update)
            .await?;
        if !page.rows.is_empty() {
            return Ok(page.rows.into_iter().map(|row| row.key).collect());
        }
        left = page.resume;
    }
    Ok(Vec::new())
}

impl Recorded for Queue {
    fn name(&self) -> &'static str {
        "queue"
    }

    fn split_keys(&self) -> Vec<Key> {
        vec![row_key(LOG, &[])]
    }

    fn more_split_keys(&self) -> Vec<Key> {
        (0..6).map(|part| row_key(JOBS, &[150 * part])).collect()
    }

    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        let (queue, gateways, shift) = (self.clone(), gateways.clone(), shift.clone());
        let random = self.world.split_random();
        shift.clock_in().spawn(async move { queue.work(&gateways, &shift, random).await });
    }

    fn read_all<'a>(&'a self, gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(self.audit(gateway))
    }

    fn acknowledged(&self) -> u64 {
        let state = self.state.lock();
        (state.inserted.len() + state.taken.len()) as u64
    }
}
