//! One seed from start to end: form a cluster, run clients under faults, heal, check, survive an outage, and perhaps lose a region.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keyspace::Timestamp;
use txn::TxnOptions;

use crate::cluster::SimCluster;
use crate::faults::{FaultNumber, Saboteur};
use crate::invariant::{
    Agreement, LogMatching, OneLeader, OneLease, check_majority_serves, check_oracle_follows, check_residency,
    check_tiling, compare_replicas, gap,
};
use crate::outage::Outage;
use crate::region_loss::RegionLoss;
use crate::report::Counts;
use crate::reshaping::check_reshaping;
use crate::rhythm::Rhythm;
use crate::setting::{draw_clocks, draw_knobs, draw_machines, fit_knobs, has_exact_clocks};
use crate::workload::{
    Bank, Catalog, Dropped, Interface, Kind, OnCall, OracleWatch, Recorded, Shift, audit_jobs, until_jobs_resume,
};
use crate::{Fault, Gateway, Outcome, Random, SimReport, Violation, World};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SimOptions {
    pub seed: u64,
    /// The simulated time with faults.
    pub duration: Duration,
    pub nodes: usize,
    /// How many nodes start before the faults. The others join during the faults.
    pub first_nodes: usize,
    pub faults: Vec<Fault>,
    /// Only these faults of the seed are injected; all if `None`.
    pub only_faults: Option<BTreeSet<FaultNumber>>,
    /// True if the points of [`env::buggify!`] are enabled.
    pub wild: bool,
    /// The workloads with checked histories, beside those that always run. `None` leaves the choice to the seed.
    pub workloads: Option<Vec<Kind>>,
    /// The mutation to apply (docs/internals/sabotage.md). Only in builds with the feature `sabotage`.
    pub sabotage: Option<&'static str>,
}

impl SimOptions {
    pub fn new(seed: u64) -> SimOptions {
        let (duration, mut faults) = (Duration::from_secs(60), Fault::ALL.to_vec());
        let (first_nodes, nodes) = match seed % 16 {
            0 | 8 => (4, 4),
            4 | 12 => (3, 5),
            6 => (1, 1),
            10 => (1, 3),
            _ => (3, 3),
        };
        if nodes == 1 {
            faults.retain(|fault| fault.fits_one_node());
        }
        if has_exact_clocks(seed) {
            faults.retain(|fault| *fault != Fault::ClockStep);
        }
        // Replicas can move only if there are more nodes than a range has replicas.
        if nodes > 3 {
            faults.extend([Fault::MoveReplica; 5]);
            faults.extend([Fault::Decommission; 3]);
        }
        SimOptions {
            seed,
            duration,
            nodes,
            first_nodes,
            faults,
            only_faults: None,
            wild: true,
            workloads: None,
            sabotage: None,
        }
    }

    /// The workloads of the run. One seed in seven adds [`Kind::Replicas`] and another [`Kind::Residency`], except with a
    /// mutation, whose detection may need the permanent losses that they rule out. One seed in three records its histories through SQL, again
    /// except with a mutation, whose row in the table can name such workloads.
    fn choose_workloads(&self, random: &mut Random) -> Vec<Kind> {
        let uses_sql = self.seed % 3 == 1 && self.sabotage.is_none();
        let interface = if uses_sql { Interface::Sql } else { Interface::KeyValue };
        let mut drawn = Kind::draw(random, interface);
        match self.seed % 7 {
            _ if self.nodes == 1 || self.sabotage.is_some() => {}
            4 => drawn.push(Kind::Replicas),
            5 => drawn.push(Kind::Residency),
            _ => {}
        }
        self.workloads.clone().unwrap_or(drawn)
    }
}

/// Runs one seed on the calling thread.
pub fn simulate(options: &SimOptions) -> SimReport {
    set_sabotage(options.sabotage);
    World::run(options.seed, |world| async move {
        let run = Run::new(&world, options);
        run.play().await;
        let report = run.report();
        run.cluster.end();
        report
    })
}

/// Runs one seed twice. If the runs differ, some code bypasses `env` and no seed is reproducible, which is a violation.
pub fn simulate_twice(options: &SimOptions) -> SimReport {
    let (mut first, second) = (simulate(options), simulate(options));
    if first != second {
        let what = format!("the first run has hash {}, the second {}", first.hash, second.hash);
        first.violations.push(Violation { invariant: "same_story_twice", what });
    }
    first
}

#[cfg(feature = "sabotage")]
fn set_sabotage(name: Option<&'static str>) {
    env::set_sabotage(name);
}

#[cfg(not(feature = "sabotage"))]
fn set_sabotage(name: Option<&'static str>) {
    assert!(name.is_none(), "guards can be taken away only in builds with the feature `sabotage`");
}

/// The time limits after which a cluster that has not recovered counts as a violation.
const FORMATION_TIMEOUT: Duration = Duration::from_secs(120);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);
/// A sync that began under the faults may stall for 20 s, and an interrupted merge keeps a range frozen until it times out.
const AVAILABILITY_TIMEOUT: Duration = Duration::from_secs(60);

/// A run with too little progress goes on for up to this many times its duration.
const DURATIONS_MAX: u32 = 8;
/// After this many, faults become rarer, because dense ones can rightly keep a cluster down for most of the time. A workload
/// that still does too little then shows a cluster that does not recover.
const DENSE_DURATIONS: u32 = 4;

/// Leases are short, so they are checked this many times as often.
const LOOKS_AT_LEASES: u32 = 20;

/// Clients of each workload that is recorded.
const RECORDED_CLIENTS: u32 = 4;

/// The interval between two checks of the invariants.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// While a workload has done fewer operations per minute, its clients do not pause. It is well above what a seed needs
/// in order to count.
const DONE_PER_MINUTE: f64 = 130.0;

struct Run {
    world: World,
    options: SimOptions,
    cluster: SimCluster,
    saboteur: Saboteur,
    bank: Bank,
    on_call: OnCall,
    oracle: OracleWatch,
    catalog: Catalog,
    dropped: Dropped,
    recorded: Vec<Box<dyn Recorded>>,
    one_leader: OneLeader,
    one_lease: OneLease,
    log_matching: LogMatching,
    under_faults: Cell<Duration>,
    /// True while a table may ask for a single replica.
    changes_replicas: Cell<bool>,
    /// True if tables have constraints. Their dropped storage keeps a single replica to the end of the run.
    has_constraints: bool,
}

impl Run {
    fn new(world: &World, options: &SimOptions) -> Run {
        let mut random = world.split_random();
        let clocks = draw_clocks(options.seed, options.nodes, &mut random);
        let (knobs, kinds) = (draw_knobs(&mut random), options.choose_workloads(&mut random));
        let has_constraints = kinds.contains(&Kind::Residency);
        let changes_replicas = kinds.contains(&Kind::Replicas) || has_constraints;
        let may_lose = options.first_nodes >= 3 && !changes_replicas;
        let cluster = SimCluster::new(world, fit_knobs(knobs, &kinds), &clocks);
        if kinds.contains(&Kind::Regions) || has_constraints {
            cluster.divide_into_regions();
        }
        draw_machines(options.seed, &cluster, &mut random);
        let (bank, on_call) = (Bank::new(world, 9), OnCall::new(world, 3));
        let recorded: Vec<_> = kinds.iter().map(|kind| kind.prepare(world, &mut random)).collect();
        let mut split_keys = [bank.more_split_keys(), on_call.more_split_keys()].concat();
        split_keys.extend(recorded.iter().flat_map(|recorded| recorded.more_split_keys()));
        Run {
            world: world.clone(),
            options: options.clone(),
            saboteur: Saboteur::new(world, &cluster, split_keys, options.only_faults.clone(), may_lose),
            cluster,
            bank,
            on_call,
            oracle: OracleWatch::new(world, has_exact_clocks(options.seed)),
            catalog: Catalog::new(world),
            dropped: Dropped::new(world),
            recorded,
            one_leader: OneLeader::default(),
            one_lease: OneLease,
            log_matching: LogMatching::default(),
            under_faults: Cell::default(),
            changes_replicas: Cell::new(changes_replicas),
            has_constraints,
        }
    }

    async fn play(&self) {
        if !self.form().await {
            return;
        }
        let (clients, breaking) = (Shift::default(), Shift::default());
        let rhythm = Rhythm::new(&self.world, &clients);
        let gateways = self.cluster.gateways();
        for node in 0..self.cluster.len() {
            self.oracle.start_client(node, gateways, &clients);
            self.catalog.start_clients(node, gateways, &clients);
        }
        self.dropped.start_client(gateways, &clients);
        for client in 0..4 {
            self.bank.start_client(client, gateways, &clients);
            self.on_call.start_client(gateways, &clients);
        }
        let groups: Vec<_> = self.recorded.iter().map(|recorded| (recorded, clients.group())).collect();
        for (recorded, group) in &groups {
            (0..RECORDED_CLIENTS).for_each(|_| recorded.start_client(gateways, group));
        }
        rhythm.start();
        self.saboteur.start(self.options.faults.clone(), DENSE_DURATIONS * self.options.duration, &breaking, &rhythm);
        self.cluster.supervise(breaking.clone());
        self.world.set_wild(self.options.wild);
        let begin = self.world.elapsed();
        while self.goes_on(self.world.elapsed() - begin) {
            for _ in 0..LOOKS_AT_LEASES {
                self.world.sleep(CHECK_INTERVAL / LOOKS_AT_LEASES).await;
                self.one_lease.check(&self.world, &self.cluster);
            }
            self.look();
            let expected = (DONE_PER_MINUTE * (self.world.elapsed() - begin).as_secs_f64() / 60.0) as u64;
            groups.iter().for_each(|(recorded, group)| group.set_behind(recorded.acknowledged() < expected));
            if self.world.elapsed() - begin >= self.options.duration {
                self.catalog.make_changes_rare();
            }
            if self.bank.acknowledged() < expected {
                rhythm.start_burst(2 * CHECK_INTERVAL);
            }
        }
        groups.iter().for_each(|(_, group)| group.set_behind(false));
        breaking.end();
        self.world.set_wild(false);
        self.heal(&clients).await;
        if self.has_constraints {
            check_residency(&self.world, &self.cluster);
        } else {
            self.survive_an_outage().await;
            self.recover_from_a_lost_region().await;
        }
        // The histories are checked even after another violation, because they may explain it.
        self.recorded.iter().for_each(|recorded| recorded.check());
    }

    /// Starts the nodes one after the other and lets the tables be split.
    async fn form(&self) -> bool {
        for node in 0..self.options.first_nodes {
            self.cluster.start(node);
            if !self.until(FORMATION_TIMEOUT, || self.cluster.gateways().get(node).is_some()).await {
                self.world.violation("formation", format!("node {} does not become ready", node + 1));
                return false;
            }
        }
        if !self.cluster.until_whole(self.options.first_nodes.min(3), FORMATION_TIMEOUT).await {
            self.world.violation("formation", format!("the ranges are not replicated: {}", self.cluster.describe()));
            return false;
        }
        let Some(gateway) = self.cluster.gateways().get(0) else { return false };
        if !self.bank.open(&gateway).await || !self.on_call.open(&gateway).await {
            self.world.violation("formation", "the tables could not be filled");
            return false;
        }
        let recorded = self.recorded.iter().flat_map(|recorded| recorded.split_keys());
        for at in self.bank.split_keys().into_iter().chain(self.on_call.split_keys()).chain(recorded) {
            let client = gateway.txn.clone();
            let split = gateway.run(async move { client.split_at(at).await }).await;
            if split != Some(Ok(())) {
                self.world.violation("formation", format!("a range could not be split: {split:?}"));
                return false;
            }
        }
        for recorded in &self.recorded {
            if !recorded.set_up(self.cluster.gateways()).await {
                self.world.violation("formation", format!("{} could not be set up", recorded.name()));
                return false;
            }
        }
        self.cluster.until_whole(self.options.first_nodes.min(3), FORMATION_TIMEOUT).await
    }

    /// A run with too little progress is extended.
    fn goes_on(&self, passed: Duration) -> bool {
        self.under_faults.set(passed);
        let is_thin = || self.options.only_faults.is_none() && self.report().would_count_if_longer();
        let is_over =
            passed >= self.options.duration && (passed >= DURATIONS_MAX * self.options.duration || !is_thin());
        !is_over && self.world.violations().is_empty()
    }

    /// Checks the invariants that must hold at all times.
    fn look(&self) {
        self.one_leader.check(&self.world, &self.cluster);
        self.one_lease.check(&self.world, &self.cluster);
        if self.world.elapsed().as_millis() % 2_000 < CHECK_INTERVAL.as_millis() {
            self.log_matching.check(&self.world, &self.cluster, &self.ranges());
            if self.has_constraints {
                check_residency(&self.world, &self.cluster);
            }
        }
        // Otherwise it would be replaced, which would hide the bug.
        if ![Fault::BadBlock, Fault::StrayRow, Fault::FailedSync, Fault::FullDisk]
            .into_iter()
            .any(|it| self.world.had(it))
        {
            self.check_defects();
        }
    }

    fn ranges(&self) -> Vec<u64> {
        let mut ranges: Vec<u64> = self
            .cluster
            .nodes()
            .flat_map(|(_, node)| node.store().statuses())
            .map(|status| status.descriptor.id.0)
            .collect();
        ranges.sort_unstable();
        ranges.dedup();
        ranges
    }

    /// Ends the faults. The cluster must recover and then pass all checks.
    async fn heal(&self, clients: &Shift) {
        if !self.world.violations().is_empty() {
            return;
        }
        self.world.milestone("faults end");
        let failed = (0..self.options.first_nodes).find(|node| !self.cluster.is_running(*node));
        self.saboteur.heal();
        self.cluster.supervise(clients.clone());
        self.serve_without(failed.unwrap_or(self.options.seed as usize % self.options.first_nodes)).await;
        if !self.until_repaired().await {
            return self
                .world
                .violation("healing", format!("the cluster is not whole again: {}", self.cluster.describe()));
        }
        self.world.sleep(Duration::from_secs(5)).await;
        if !self.catalog.can_change(self.cluster.gateways()).await {
            let what = format!("the catalog cannot be changed, and nothing is broken: {}", self.cluster.describe());
            self.world.violation("catalog_changes", what);
        }
        clients.end();
        if !self.until(RECOVERY_TIMEOUT, || clients.working() == 0).await {
            let what = format!("{} clients never come to an end: {}", clients.working(), self.cluster.describe());
            return self.world.violation("healing", what);
        }
        check_oracle_follows(&self.world, &self.cluster).await;
        self.audit().await;
        self.until_default_replicas().await;
        self.until_cleared().await;
        self.look();
        self.until_damage_is_mended().await;
        self.check_defects();
        check_reshaping(&self.world, &self.cluster).await;
        // Ranges may still be split, one after the other, until none is too large.
        self.until(SETTLE_TIMEOUT, || {
            self.cluster.cluster_state().is_some_and(|cluster_state| gap(&cluster_state).is_none())
        })
        .await;
        if let Some(cluster_state) = self.cluster.cluster_state() {
            check_tiling(&self.world, &cluster_state);
        }
        self.compare().await;
    }

    /// Waits until the tables whose `replicas` the audit has reset are replicated like all others.
    async fn until_default_replicas(&self) {
        if self.has_constraints || !self.changes_replicas.replace(false) {
            return;
        }
        // Until placement has the new rules, a range may still shrink.
        self.world.sleep(SETTLE_TIMEOUT).await;
        if !self.until_repaired().await {
            self.world
                .violation("healing", format!("ranges do not regain their replicas: {}", self.cluster.describe()));
        }
    }

    /// A node that does not return is replaced if there is a spare one. No row may be lost either way.
    async fn survive_an_outage(&self) {
        if self.options.nodes < 3 || !self.world.violations().is_empty() {
            return;
        }
        let Run { world, cluster, saboteur, oracle, .. } = self;
        let mut outage = Outage { world, cluster, saboteur, oracle, random: world.split_random() };
        if outage.slow_down().await.is_none() || outage.congest(&self.bank).await.is_none() {
            return;
        }
        if !self.until_repaired().await {
            return world.violation("healing", format!("the slow node does not recover: {}", cluster.describe()));
        }
        self.compare().await;
        if !world.violations().is_empty() || outage.run().await.is_none() {
            return;
        }
        if cluster.nodes().count() >= 3 && !self.until_repaired().await {
            return world.violation("healing", format!("the outage is not repaired: {}", cluster.describe()));
        }
        self.read_everything(async |node, gateway| self.count_rows(node, gateway).await).await;
        self.look();
        self.check_defects();
        self.compare().await;
    }

    /// One seed in three ends with this. The other workloads have stopped long before the loss, so they must lose nothing.
    async fn recover_from_a_lost_region(&self) {
        let Run { world, cluster, options, .. } = self;
        if options.seed % 3 != 2 || options.nodes < 3 || !world.violations().is_empty() {
            return;
        }
        cluster.network().heal();
        cluster.vacant().for_each(|node| cluster.start(node));
        if !self.until_repaired().await {
            return world.violation("healing", format!("the failed node is not replaced: {}", cluster.describe()));
        }
        if RegionLoss::new(world, cluster).run().await.is_none() {
            return;
        }
        if !self.until_repaired().await {
            return world.violation("healing", format!("the lost region is not replaced: {}", cluster.describe()));
        }
        self.read_everything(async |node, gateway| self.count_rows(node, gateway).await).await;
        self.check_defects();
        self.compare().await;
    }

    /// Keeps one node down until the others have served every range. If a replica is lost or damaged, that is the failure.
    /// No node stays down while a range may have a single replica.
    async fn serve_without(&self, node: usize) {
        let has_lost_data =
            !self.cluster.lost().is_empty() || self.world.had(Fault::BadBlock) || self.world.had(Fault::StrayRow);
        let has_defects = self.cluster.nodes().any(|(_, node)| !node.store().defects().is_empty());
        if self.options.first_nodes >= 3 && !has_lost_data && !has_defects && !self.changes_replicas.get() {
            self.cluster.crash(node);
        }
        check_majority_serves(&self.world, &self.cluster, AVAILABILITY_TIMEOUT).await;
        self.cluster.revive(node);
    }

    /// Waits for repair, and does the operator's part of it.
    async fn until_repaired(&self) -> bool {
        let voters = if self.changes_replicas.get() { 1 } else { self.options.nodes.min(3) };
        let deadline = self.world.elapsed() + RECOVERY_TIMEOUT;
        while self.world.elapsed() < deadline {
            self.saboteur.expire_drains().await;
            if self.cluster.until_whole(voters, Duration::from_secs(1)).await {
                return true;
            }
        }
        false
    }

    /// Waits until divergent replicas are found by the next consistency check, and damaged ones are replaced.
    async fn until_damage_is_mended(&self) {
        if !self.world.had(Fault::BadBlock) && !self.world.had(Fault::StrayRow) {
            return;
        }
        let deadline = self.world.elapsed() + 2 * RECOVERY_TIMEOUT;
        let is_mended = || {
            self.cluster.nodes().all(|(_, node)| node.store().defects().is_empty())
                && self.cluster.is_whole(3)
                && compare_replicas(&self.cluster) == Ok(Agreement::Reached)
        };
        while !is_mended() && self.world.elapsed() < deadline {
            self.world.sleep(Duration::from_secs(2)).await;
        }
    }

    async fn audit(&self) {
        self.read_everything(async |node, gateway| {
            self.count_rows(node, gateway).await
                && until_jobs_resume(&self.world, self.cluster.gateways(), node).await
                && self.read_all(gateway).await
                && audit_jobs(&self.world, self.cluster.gateways(), node).await
        })
        .await;
    }

    /// The audits that change nothing, and can therefore be repeated. Returns false if there was no response.
    async fn count_rows(&self, node: usize, gateway: &Gateway) -> bool {
        for tokens in self.recorded.iter().filter_map(|recorded| recorded.tokens()) {
            if !tokens.audit(self.cluster.gateways(), node).await {
                return false;
            }
        }
        self.bank.audit(gateway).await && self.on_call.audit(gateway).await
    }

    /// Tries the nodes in turn until `read` succeeds.
    async fn read_everything(&self, read: impl AsyncFn(usize, &Gateway) -> bool) {
        for node in (0..self.cluster.len()).cycle().take(30) {
            let Some(gateway) = self.cluster.gateways().get(node) else { continue };
            if read(node, &gateway).await {
                return;
            }
            self.world.sleep(Duration::from_secs(1)).await;
        }
        self.world.violation("healing", "no client can read everything");
    }

    /// Waits until dropped tables are cleared, if the GC TTL is short enough for that.
    async fn until_cleared(&self) {
        let Some(ttl) = self.cluster.nodes().next().map(|(_, node)| node.env().knobs().gc_ttl) else { return };
        let (mut left, begin) = (None, self.world.elapsed());
        // After a clock steps back, the oracle's time and the GC threshold stand still until the clock catches up.
        let mut numbers: Option<(Timestamp, Timestamp)> = None;
        for node in (0..self.cluster.len()).cycle() {
            if let Some(gateway) = self.cluster.gateways().get(node) {
                left = self.dropped.audit(&gateway).await.or(left);
                if let Outcome::Committed(now) =
                    gateway.transact(TxnOptions::default(), |txn| async move { Ok(txn.timestamp().at) }).await
                {
                    numbers = Some((numbers.map_or(now, |(first, _)| first), now));
                }
            }
            if left == Some(0) || left.is_some() && ttl > RECOVERY_TIMEOUT / 4 {
                return;
            }
            if self.world.elapsed() - begin > RECOVERY_TIMEOUT {
                if let Some((first, now)) = numbers
                    && Duration::from_millis(now.unix_ms() - first.unix_ms()) < RECOVERY_TIMEOUT / 2
                {
                    return;
                }
                return self.world.violation("healing", format!("{left:?} dropped tables are never cleared"));
            }
            self.world.sleep(Duration::from_secs(1)).await;
        }
    }

    /// The final reads of the recorded workloads.
    async fn read_all(&self, gateway: &Gateway) -> bool {
        for recorded in &self.recorded {
            if !recorded.read_all(gateway).await {
                return false;
            }
        }
        true
    }

    /// A replica may be quarantined only after disk damage, and only until it is replaced.
    fn check_defects(&self) {
        for (number, node) in self.cluster.nodes() {
            for (range, replica, why) in node.store().defects() {
                let what = format!("{range} {replica} on node {} is quarantined: {why}", number + 1);
                self.world.violation("no_defect", what);
            }
        }
    }

    async fn compare(&self) {
        let mut last = Agreement::Reached;
        for _ in 0..100 {
            match compare_replicas(&self.cluster) {
                Ok(Agreement::Reached) => return,
                Ok(other) => last = other,
                Err(error) => return self.world.violation("replicas_equal", error.to_string()),
            }
            self.world.sleep(Duration::from_millis(200)).await;
        }
        self.world.violation("replicas_equal", format!("{last:?}{}", self.cluster.describe()));
    }

    async fn until(&self, limit: Duration, done: impl Fn() -> bool) -> bool {
        let begin = self.world.elapsed();
        while !done() {
            if self.world.elapsed() - begin > limit {
                return false;
            }
            self.world.sleep(Duration::from_millis(50)).await;
        }
        true
    }

    fn report(&self) -> SimReport {
        SimReport {
            options: self.options.clone(),
            hash: self.world.trace_hash(),
            events: self.world.event_count(),
            simulated: self.world.elapsed(),
            under_faults: self.under_faults.get(),
            faults: self.saboteur.done(),
            counts: self.counts(),
            recorded: self.recorded.iter().map(|recorded| (recorded.name(), recorded.counts())).collect(),
            histories: self.histories(),
            violations: self.world.violations(),
            milestones: self.world.milestones(),
            last_events: self.world.last_events(),
        }
    }

    /// The histories in their text form. They are long, so they are included only after a violation.
    fn histories(&self) -> BTreeMap<&'static str, String> {
        if self.world.violations().is_empty() {
            return BTreeMap::new();
        }
        let histories = self.recorded.iter().map(|recorded| (recorded.name(), recorded.history()));
        histories.filter(|(_, history)| !history.is_empty()).collect()
    }

    fn counts(&self) -> Counts {
        let counted = |name| self.cluster.counted(name);
        Counts {
            transfers: self.bank.acknowledged(),
            transfers_failed: self.bank.failed(),
            transfers_unknown: self.bank.unknown(),
            reads: self.bank.reads(),
            turns: self.on_call.turns(),
            catalog_changes: self.catalog.changes(),
            numbers: self.oracle.numbers(),
            commits_one_range: counted("txn_commits_one_range"),
            commits_over_ranges: counted("txn_commits_colocated")
                + counted("txn_commits_one_round")
                + counted("txn_commits_two_rounds"),
            refreshes: counted("txn_refreshes"),
            pushes: counted("txn_retries_pushed") + counted("txn_retries_newer_version"),
        }
    }
}
