//! The permanent loss of the primary region, and the operator's `cairn recover` (protocol.md, rule 69).
//!
//! 1. The nodes restart in two regions. The primary one, `a`, gets most voters, and some tables are pinned to `b`.
//! 2. [Clients](crate::workload::Ledger) commit over both kinds of table, beside an idle transaction.
//! 3. In most runs the log stops reaching the nodes in `b`, while their requests still pass.
//! 4. Region `a` is lost with its disks. The survivors lose power, apply one plan, and start again.
//! 5. They must have whole transactions, and all but the last few seconds of them. New nodes then replace the lost ones.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use env::Knobs;
use keyspace::{NodeId, Span, SpanSet};
use recovery::{PlanOptions, RecoveryError, Stopped};
use rpc::range::{RangeDescriptor, ReplicaRole};
use storage::{Identity, MemoryEngine};

use crate::workload::{Ledger, Shift};
use crate::{ClockFaults, Random, SimCluster, SimHost, World};

/// How long the clients work in a healthy cluster.
const HEALTHY_TIME: Duration = Duration::from_secs(16);
/// A commit must survive if the survivors' logs were current for this long after it.
const LOSS_MAX: Duration = Duration::from_secs(10);
const CLIENTS: usize = 3;
/// The limit of each step that waits for the cluster.
const TIMEOUT: Duration = Duration::from_secs(240);
const POLL: Duration = Duration::from_millis(200);

pub struct RegionLoss<'r> {
    world: &'r World,
    cluster: &'r SimCluster,
    random: Random,
    primary: Range<usize>,
    survivors: Range<usize>,
}

impl<'r> RegionLoss<'r> {
    /// The cluster must be whole, and have three nodes or more.
    pub fn new(world: &'r World, cluster: &'r SimCluster) -> RegionLoss<'r> {
        let mut random = world.split_random();
        // With two nodes in the primary region, one survivor is a voter. With three, all are learners.
        let count = if cluster.len() > 3 && random.chance(0.5) { 3 } else { 2 };
        RegionLoss { world, cluster, random, primary: 0..count, survivors: count..cluster.len() }
    }

    /// Returns `None` if it ends early, at a violation.
    pub async fn run(mut self) -> Option<()> {
        let ledger = self.set_up().await?;
        let (clients, idle_at) = (Shift::default(), self.random.below(self.cluster.len() as u64) as usize);
        ledger.start_idle_client(idle_at, self.random.chance(0.5));
        (0..CLIENTS).for_each(|_| ledger.start_client(&clients));
        self.world.sleep(HEALTHY_TIME).await;
        let horizon = self.world.elapsed() - LOSS_MAX;
        self.lag().await;
        self.lose_region().await;
        clients.end();

        if let Err(error) = self.recover() {
            self.world.violation("recovery", error.to_string());
            return None;
        }
        self.survivors.clone().for_each(|node| self.cluster.revive(node));
        let node = self.survivors.start;
        self.until("the survivors serve no reads", async || ledger.audit(node, horizon).await).await?;
        self.until("the survivors take no writes", async || ledger.fill(node).await).await?;
        self.until("the tables stay pinned", async || ledger.unpin(node).await).await?;
        self.primary.clone().for_each(|node| self.cluster.start(node));
        Some(())
    }

    async fn set_up(&self) -> Option<Ledger> {
        let nodes = 0..self.cluster.len();
        self.world.milestone(format!("the first {} nodes move to region a, and the others to b", self.primary.len()));
        self.cluster
            .set_regions(nodes.clone().map(|node| if self.primary.contains(&node) { "a" } else { "b" }).collect());
        for node in nodes {
            self.cluster.crash(node);
            self.cluster.revive(node);
        }
        self.until("the nodes do not restart", async || self.cluster.is_whole(3).then_some(())).await?;
        let ledger = Ledger::new(self.world, self.cluster.gateways());
        let pinned_replicas = if self.survivors.len() >= 3 { 3 } else { 1 };
        self.until("the tables are not created", async || ledger.set_up(pinned_replicas).await).await?;
        self.until("the replicas are not placed", async || self.is_placed(pinned_replicas).then_some(())).await?;
        self.until("the survivors stay behind", async || ledger.are_current(self.survivors.len()).await).await?;
        Some(ledger)
    }

    /// True if some ranges are pinned to the survivors, and all others have a replica on each of them but no quorum there.
    fn is_placed(&self, pinned_replicas: usize) -> bool {
        let survivors: Vec<NodeId> = self.survivors.clone().filter_map(|node| self.cluster.id(node)).collect();
        let is_pinned = |range: &RangeDescriptor| {
            let mut replicas = range.replicas.iter();
            replicas.len() == pinned_replicas
                && replicas.all(|it| it.role == ReplicaRole::Voter && survivors.contains(&it.node))
        };
        let is_copied = |range: &RangeDescriptor| {
            let voters = range.replicas.iter().filter(|it| it.role == ReplicaRole::Voter);
            2 * voters.clone().filter(|it| survivors.contains(&it.node)).count() < voters.count()
                && survivors.iter().all(|node| range.replicas.iter().any(|it| it.node == *node))
        };
        let ranges = self.cluster.cluster_state().unwrap_or_default().ranges;
        let mut ranges = ranges.iter().map(|range| &range.descriptor);
        ranges.clone().any(is_pinned)
            && ranges.all(|range| is_pinned(range) || is_copied(range))
            && self.have_all_keys()
    }

    /// False while the survivors wait for the first snapshot of some range.
    fn have_all_keys(&self) -> bool {
        let nodes = self.survivors.clone().filter_map(|node| self.cluster.node(node));
        let replicas = nodes.flat_map(|node| node.store().statuses()).filter(|status| status.applied > 0);
        let keys: SpanSet = replicas.flat_map(|status| status.descriptor.spans.as_slice().to_vec()).collect();
        keys.contains_span(&Span::all())
    }

    /// Each survivor falls behind at a moment of its own, and stays so until the loss.
    async fn lag(&mut self) {
        if self.random.chance(0.25) {
            return;
        }
        let until = self.world.elapsed() + Duration::from_millis(self.random.between(2_000, 5_000));
        for node in self.survivors.clone() {
            self.cluster.network().deafen(self.cluster.address(node), until - self.world.elapsed());
            self.world.sleep(Duration::from_millis(self.random.between(0, 500))).await;
        }
        self.world.sleep(until - self.world.elapsed()).await;
    }

    async fn lose_region(&mut self) {
        self.world.milestone("region a is lost");
        self.primary.clone().for_each(|node| self.cluster.scrap(node));
        if self.random.chance(0.5) {
            self.world.sleep(Duration::from_millis(self.random.between(0, 3_000))).await;
        }
        self.survivors.clone().for_each(|node| self.cluster.crash(node));
    }

    /// Takes the steps of `cairn recover`.
    fn recover(&self) -> Result<(), RecoveryError> {
        let host = SimHost::start(self.world, "operator", ClockFaults::default());
        let env = host.env(Knobs::default());
        let open = |node: usize| {
            let Some(Identity { token, member: Some(member) }) = self.cluster.identity(node) else {
                panic!("node {} has been a member", node + 1);
            };
            Stopped::new(Arc::new(MemoryEngine::open(self.cluster.disk(node))), token, member, &env)
        };
        let stores = self.survivors.clone().map(open).collect::<Result<Vec<_>, _>>()?;
        let reports = stores.iter().map(Stopped::look).collect::<Result<Vec<_>, _>>()?;
        let plan = recovery::plan(&reports, env.wall_ms(), PlanOptions::default()).map_err(RecoveryError::Refused)?;
        if plan.rollback.is_none() {
            return Err(RecoveryError::Refused(format!("the plan has no recovery point: {}", plan.notes.join("\n"))));
        }
        stores.iter().try_for_each(|store| store.apply(&plan).map(drop))?;
        self.world.milestone(format!("the survivors have applied a plan of {} steps", plan.steps.len()));
        host.crash();
        Ok(())
    }

    /// Repeats `attempt` until it succeeds. Returns `None` after a violation, which says `what` if time has run out.
    async fn until(&self, what: &str, attempt: impl AsyncFn() -> Option<()>) -> Option<()> {
        let repeat = async {
            while attempt().await.is_none() && self.world.violations().is_empty() {
                self.world.sleep(POLL).await;
            }
        };
        tokio::select! {
            biased;
            () = repeat => {}
            () = self.world.sleep(TIMEOUT) => self.world.violation("recovery", format!("{what}: {}", self.cluster.describe())),
        }
        self.world.violations().is_empty().then_some(())
    }
}
