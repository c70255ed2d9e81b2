//! Clients whose history is checked at the end of the run.
//!
//! A load chooses the next operation, and a workload executes it. The recorder runs the clients, records their requests
//! and results, reads everything again at the end, and calls the checker.
//!
//! A read of bounded staleness is recorded as if it had been invoked earlier by its bound. The checkers then require of it
//! exactly what the bound promises.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use checker::{History, Load, Operation, Outcome, Process, Verdict};
use env::sync::Mutex;
use futures::future::BoxFuture;
use keyspace::Key;
use workloads::history::{Ended, RowKey, Workload};

use super::client::{Access, Client, Interface, Profile, key_of};
use super::errors::PermittedErrors;
use super::sql_client::reserve_raw_table_ids;
use super::tokens::Tokens;
use super::{RETRY, Shift};
use crate::gateway::{Gateway, Gateways};
use crate::{Random, World};

/// The share of the reads through SQL that accept a stale result.
const STALE_CHANCE: f64 = 0.15;
/// The chance that a SQL client splits its table after an operation. The faults know only the key-value interface's keys.
const SPLIT_CHANCE: f64 = 0.005;

/// A workload of any kind, as a run sees it. The defaults suit one that reports violations as it sees them, and keeps no history.
pub trait Recorded: Send + Sync {
    fn name(&self) -> &'static str;

    /// Creates what the clients need, before the faults begin. Returns false if that has failed.
    fn set_up<'a>(&'a self, _gateways: &'a Gateways) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(true))
    }

    fn start_client(&self, gateways: &Gateways, shift: &Shift);

    /// Reads everything but the tokens, once the faults have ended. Returns false if there was no response, and it must be retried.
    fn read_all<'a>(&'a self, _gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(true))
    }

    /// The tokens of its writes. They are counted after the faults, and again after each later failure.
    fn tokens(&self) -> Option<&Tokens> {
        None
    }

    /// Operations that were acknowledged so far.
    fn acknowledged(&self) -> u64;

    /// See [`Workload::split_keys`].
    fn split_keys(&self) -> Vec<Key> {
        Vec::new()
    }

    /// See [`Workload::more_split_keys`].
    fn more_split_keys(&self) -> Vec<Key> {
        Vec::new()
    }

    /// Checks the history, and reports its violations.
    fn check(&self) {}

    /// The operations that were acknowledged, and all that were checked.
    fn counts(&self) -> (u64, u64) {
        (self.acknowledged(), self.acknowledged())
    }

    /// The history in the checker's file format.
    fn history(&self) -> String {
        String::new()
    }
}

/// Cheap to clone.
pub(super) struct Recorder<W: Workload> {
    inner: Arc<Inner<W>>,
}

struct Inner<W: Workload> {
    name: &'static str,
    world: World,
    profile: Profile,
    workload: W,
    load: Mutex<W::Load>,
    history: Mutex<History<W::Op>>,
    /// The gateways of the clients, for the final reads.
    gateways: Mutex<Gateways>,
    /// The time from which the SQL table exists.
    created: Mutex<Option<Duration>>,
    /// Reads of the end that have not been answered; `None` before the end.
    open: Mutex<Option<Vec<W::Op>>>,
    verdict: Mutex<Option<Verdict>>,
    acknowledged: AtomicU64,
}

impl<W: Workload> Recorder<W> {
    pub fn boxed(
        world: &World,
        name: &'static str,
        interface: Interface,
        workload: W,
        load: W::Load,
    ) -> Box<dyn Recorded> {
        let (world, load) = (world.clone(), Mutex::new(load));
        let profile = Profile {
            world: world.clone(),
            interface,
            isolation: workload.isolation(),
            errors: PermittedErrors::new("workload_errors", W::ERRORS),
            table: format!("history_{}", W::Op::WORKLOAD),
        };
        let (history, gateways, created, open, verdict, acknowledged) = Default::default();
        let inner =
            Inner { name, world, profile, workload, load, history, gateways, created, open, verdict, acknowledged };
        Box::new(Recorder { inner: Arc::new(inner) })
    }
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).expect("a run ends within centuries")
}

impl<W: Workload> Inner<W> {
    fn uses_sql(&self) -> bool {
        self.profile.interface == Interface::Sql
    }

    /// The keys at which the run splits ranges. Those of a SQL table are not known in advance, so its clients split it.
    fn raw_keys(&self, keys: &[RowKey]) -> Vec<Key> {
        if self.uses_sql() { Vec::new() } else { keys.iter().map(key_of).collect() }
    }

    async fn create_table(&self, gateways: &Gateways) -> bool {
        let is_created = reserve_raw_table_ids(gateways, 0).await.is_some()
            && self.profile.create_table(gateways, 0).await
            && self.profile.split_table(gateways, 0, &W::split_keys()).await;
        *self.created.lock() = Some(self.world.elapsed());
        is_created
    }

    /// The earliest time whose state a read with this bound may return. The node's clock may be slow.
    fn horizon(&self, bound: Duration) -> Duration {
        self.world.elapsed().saturating_sub(bound + bound / 100)
    }

    fn choose_access(&self, op: &W::Op, random: &mut Random) -> Access {
        if !W::only_reads(op) {
            return Access::ReadWrite;
        }
        if self.uses_sql() && W::IS_ONE_TRANSACTION && random.chance(STALE_CHANCE) {
            let bound = Duration::from_secs(random.between(1, 3));
            if self.created.lock().is_some_and(|created| created < self.horizon(bound)) {
                return Access::Stale(bound);
            }
        }
        if random.chance(0.6) { Access::ReadOnly } else { Access::ReadWrite }
    }

    /// Records the invocation of an operation, and returns its process.
    fn invoke(&self, process: Process, op: W::Op, access: Access) -> Process {
        let mut history = self.history.lock();
        if let Access::Stale(bound) = access {
            return history.invoke_earlier(nanoseconds(self.horizon(bound)), op);
        }
        history.invoke(process, nanoseconds(self.world.elapsed()), op);
        process
    }

    /// Runs one operation of `own_process`, which gets a new id if the outcome is unknown.
    async fn run(&self, own_process: &mut Process, client: &mut Client, op: W::Op) -> bool {
        let (name, process) = (self.name, self.invoke(*own_process, op.clone(), client.access()));
        let (done, outcome) = match self.workload.perform(client, op.clone()).await {
            Ok(done) => (done, Outcome::Ok),
            Err(Ended::Failed(error)) => {
                self.world.note(format!("{name} {process} failed: {error}"));
                (op, Outcome::Fail)
            }
            Err(Ended::RolledBack) => (op, Outcome::Fail),
            Err(Ended::Unknown(_)) => (op, Outcome::Info),
        };
        self.world.note(format!("{name} {process} {outcome:?}: {}", done.text()));
        let mut history = self.history.lock();
        history.complete(process, nanoseconds(self.world.elapsed()), outcome, done);
        if outcome == Outcome::Info {
            *own_process = history.new_process();
        }
        self.acknowledged.fetch_add(u64::from(outcome == Outcome::Ok), Ordering::SeqCst);
        outcome == Outcome::Ok
    }

    async fn work(&self, gateways: &Gateways, shift: &Shift, mut random: Random) {
        let mut process = self.history.lock().new_process();
        let mut client = Client::new(self.profile.clone(), gateways.clone(), random.split());
        // An operation through SQL takes longer to simulate, so there are fewer.
        let pause_max_ms = if self.uses_sql() { 200 } else { 40 };
        while !shift.is_over() {
            let mut nodes: Vec<Gateway> = (0..gateways.len()).filter_map(|node| gateways.get(node)).collect();
            random.shuffle(&mut nodes);
            if nodes.is_empty() {
                self.world.sleep(RETRY).await;
                continue;
            }
            let op = self.load.lock().next_op(&mut |bound| random.below(bound));
            client.begin_operation(nodes, self.choose_access(&op, &mut random));
            self.run(&mut process, &mut client, op).await;
            if self.uses_sql() && random.chance(SPLIT_CHANCE) {
                let at = random.pick(&W::more_split_keys()).expect("there are split keys").clone();
                self.profile.split_table(gateways, random.below(gateways.len() as u64) as usize, &[at]).await;
            }
            shift.turn().await;
            self.world.sleep(Duration::from_millis(random.below(pause_max_ms))).await;
        }
    }

    async fn read_all(&self, gateway: &Gateway) -> bool {
        let mut open = self.open.lock().take().unwrap_or_else(|| self.load.lock().last_reads());
        let mut process = self.history.lock().new_process();
        let mut client = Client::new(self.profile.clone(), self.gateways.lock().clone(), self.world.split_random());
        client.begin_operation(vec![gateway.clone()], Access::ReadOnly);
        while let Some(op) = open.pop() {
            if !self.run(&mut process, &mut client, op.clone()).await {
                open.push(op);
                break;
            }
        }
        let is_done = open.is_empty();
        *self.open.lock() = Some(open);
        is_done
    }
}

impl<W: Workload> Recorded for Recorder<W> {
    fn name(&self) -> &'static str {
        self.inner.name
    }

    fn set_up<'a>(&'a self, gateways: &'a Gateways) -> BoxFuture<'a, bool> {
        Box::pin(async move { !self.inner.uses_sql() || self.inner.create_table(gateways).await })
    }

    fn split_keys(&self) -> Vec<Key> {
        self.inner.raw_keys(&W::split_keys())
    }

    fn more_split_keys(&self) -> Vec<Key> {
        self.inner.raw_keys(&W::more_split_keys())
    }

    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        *self.inner.gateways.lock() = gateways.clone();
        let (inner, gateways, shift) = (self.inner.clone(), gateways.clone(), shift.clone());
        let random = inner.world.split_random();
        shift.clock_in().spawn(async move { inner.work(&gateways, &shift, random).await });
    }

    fn read_all<'a>(&'a self, gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(self.inner.read_all(gateway))
    }

    fn acknowledged(&self) -> u64 {
        self.inner.acknowledged.load(Ordering::SeqCst)
    }

    fn check(&self) {
        let verdict = self.inner.history.lock().check();
        if !verdict.holds(self.inner.profile.isolation.guarantee()) {
            self.inner.world.violation(self.inner.name, verdict.to_string());
        }
        *self.inner.verdict.lock() = Some(verdict);
    }

    fn counts(&self) -> (u64, u64) {
        let verdict = self.inner.verdict.lock();
        verdict.as_ref().map_or((self.acknowledged(), 0), |verdict| (verdict.counts.ok, verdict.judged()))
    }

    fn history(&self) -> String {
        let mut text = Vec::new();
        self.inner.history.lock().write_to(&mut text).expect("writing to memory works");
        String::from_utf8(text).expect("histories are text")
    }
}
