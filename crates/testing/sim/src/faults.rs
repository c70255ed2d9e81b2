//! Fault injection. Faults are chosen by the seed, several may be active at a time, and each one ends.
//!
//! * **Power.** Unsynced writes to the log are torn at any byte, and unflushed state is lost independently of the log.
//! * **Processes** are paused or seldom scheduled, and restart at new addresses.
//! * **Links** are cut in one or both directions. Messages are lost, duplicated, replayed and delayed.
//! * **Disks** sync slowly, stall, fail or fill up, and the engine stalls writes.
//! * **Clocks** drift by up to 0.5%. Wall clocks differ and step, alone or all at once, and one may be wrong by 30 days.
//! * **Ranges** move, split, merge and exchange spans while messages are late.
//! * **Targeted faults** hit a node when it passes an `env::moment!`.

mod elections;
mod operations;
mod spans;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use env::sync::Mutex;
use keyspace::{Key, NodeId};
use node::Node;
use rpc::cluster::{ClusterRequest, ManualMove, ReplicaStatus};
use rpc::range::{AdminRequest, RangeBody, RangeRequest};
use storage::memory::Faults as DiskFaults;
use tokio::sync::{oneshot, watch};

use crate::cluster::{DISK_BYTES, SimCluster};
use crate::host::{Ambush, DiskDelay};
use crate::rhythm::Rhythm;
use crate::workload::Shift;
use crate::world::spawn;
use crate::{Fault, LinkFaults, Random, SimHost, World};

impl Fault {
    /// True if the fault destroys data permanently.
    fn is_a_loss(self) -> bool {
        matches!(self, Fault::LostDisk | Fault::BadBlock | Fault::StrayRow)
    }

    /// How long clients work without pauses after the fault begins.
    fn burst_time(self) -> Duration {
        // This fault takes effect late, and only clients that are active then can see it.
        if self == Fault::DeafLeader { 8 * BURST_TIME } else { BURST_TIME }
    }
}

/// The nemesis, which injects faults until the run ends. Cheap to clone.
#[derive(Clone)]
pub struct Saboteur {
    world: World,
    cluster: SimCluster,
    /// Keys at which ranges may be split.
    split_keys: Vec<Key>,
    /// If set, only these faults are injected.
    only: Option<Arc<BTreeSet<FaultNumber>>>,
    done: Arc<Mutex<Vec<(FaultNumber, Fault)>>>,
    healed: Arc<watch::Sender<bool>>,
    /// True while a permanent loss is allowed: from when all ranges have three replicas until the first loss.
    may_lose: Arc<AtomicBool>,
}

/// How long clients work without pauses from just before a fault, and again from its end.
const BURST_TIME: Duration = Duration::from_millis(400);

/// The longest time between the starts of two faults. Most last as long, so they overlap.
const PAUSE_MS_MAX: u64 = 8_000;

/// The position of a fault in its run, from 1.
pub type FaultNumber = u64;

impl Saboteur {
    pub fn new(
        world: &World,
        cluster: &SimCluster,
        split_keys: Vec<Key>,
        only: Option<BTreeSet<FaultNumber>>,
        may_lose: bool,
    ) -> Saboteur {
        let (only, done, healed) = (only.map(Arc::new), Arc::default(), Arc::default());
        Saboteur {
            world: world.clone(),
            cluster: cluster.clone(),
            split_keys,
            only,
            done,
            healed,
            may_lose: Arc::new(may_lose.into()),
        }
    }

    /// Faults that have begun.
    pub fn done(&self) -> Vec<(FaultNumber, Fault)> {
        self.done.lock().clone()
    }

    /// Injects faults until the shift ends. They become rarer after the time `dense`.
    pub fn start(&self, faults: Vec<Fault>, dense: Duration, shift: &Shift, rhythm: &Rhythm) {
        let dense_until = self.world.elapsed() + dense;
        let (saboteur, shift, rhythm) = (self.clone(), shift.clone(), rhythm.clone());
        let mut random = self.world.split_random();
        spawn(async move {
            for number in 1.. {
                let pause_ms_max = if saboteur.world.elapsed() < dense_until { PAUSE_MS_MAX } else { 4 * PAUSE_MS_MAX };
                let pause = Duration::from_millis(random.between(200, pause_ms_max));
                saboteur.world.sleep(pause).await;
                let Some(fault) = random.pick(&faults).copied() else { return };
                if shift.is_over() {
                    return;
                }
                let (one, rhythm) = (saboteur.clone(), rhythm.clone());
                let mut dice = random.split();
                if saboteur.only.as_ref().is_some_and(|only| !only.contains(&number)) {
                    continue;
                }
                let fault = saboteur.in_place_of(fault, &mut dice);
                saboteur.world.note_fault(fault);
                saboteur.done.lock().push((number, fault));
                spawn(async move {
                    let breaking = async {
                        // Clients are active during the fault and after it.
                        rhythm.start_burst(fault.burst_time());
                        one.last(&mut dice, 0, 300).await;
                        one.carry_out(number, fault, &mut dice).await;
                        rhythm.start_burst(BURST_TIME);
                    };
                    // A fault that continued after healing would look like a failure of the cluster.
                    tokio::select! {
                        biased;
                        () = one.until_healed() => {}
                        () = breaking => {}
                    }
                });
            }
        });
    }

    /// The fault to inject for `drawn`.
    fn in_place_of(&self, drawn: Fault, random: &mut Random) -> Fault {
        if self.cluster.vacant().next().is_some() && random.chance(0.6) {
            return Fault::Join;
        }
        if drawn.is_a_loss() && !self.take_the_loss() { Fault::Crash } else { drawn }
    }

    /// Ends all faults: the network delivers, and every process runs.
    pub fn heal(&self) {
        self.healed.send_replace(true);
        self.cluster.network().heal();
        for node in 0..self.cluster.len() {
            self.cluster.set_disk_faults(node, DiskFaults::default());
            self.cluster.set_disk_delay(node, DiskDelay::default());
            self.cluster.set_ambush(node, None);
            self.cluster.set_long_steps(node, None);
            self.cluster.resume(node);
            self.cluster.revive(node);
            self.cluster.set_free_bytes(node, DISK_BYTES);
        }
        self.cluster.vacant().for_each(|node| self.cluster.start(node));
    }

    async fn until_healed(&self) {
        let mut healed = self.healed.subscribe();
        let _nobody_is_left_to_tell = healed.wait_for(|healed| *healed).await.is_err();
    }

    async fn carry_out(&self, number: FaultNumber, fault: Fault, random: &mut Random) {
        // The occupied seats are always the first ones.
        let taken = self.cluster.len() - self.cluster.vacant().count();
        let node = random.below(taken as u64) as usize;
        self.world.milestone(format!("fault {number}: {fault:?} at node {}", node + 1));
        match fault {
            Fault::Crash => self.crash(&[node], random).await,
            Fault::CrashAll => {
                let all: Vec<usize> = (0..self.cluster.len()).collect();
                self.crash(&all, random).await;
            }
            Fault::Pause => {
                self.cluster.pause(node);
                self.last(random, 100, 8_000).await;
                self.cluster.resume(node);
            }
            Fault::Isolate => {
                self.cluster.network().partition(&[self.cluster.address(node)], &self.others(node));
                self.last(random, 500, 8_000).await;
                self.cluster.network().heal();
            }
            Fault::IsolateLeader => {
                self.gather_leaders(node).await;
                self.last(random, 100, 1_000).await;
                self.cluster.network().partition(&[self.cluster.address(node)], &self.others(node));
                self.last(random, 500, 5_000).await;
                self.cluster.network().heal();
            }
            Fault::CutOneWay => {
                let other = (node + 1 + random.below(self.cluster.len() as u64 - 1) as usize) % self.cluster.len();
                self.cluster.network().cut(self.cluster.address(node), self.cluster.address(other));
                self.last(random, 500, 8_000).await;
                self.cluster.network().heal();
            }
            Fault::BadNetwork => self.bad_network(random).await,
            Fault::SlowDisk => {
                let slow = Duration::from_millis(random.between(20, 2_500));
                self.cluster.set_disk_delay(node, DiskDelay { min: Duration::ZERO, max: slow });
                self.last(random, 500, 6_000).await;
                self.cluster.set_disk_delay(node, DiskDelay::default());
            }
            Fault::StalledDisk => {
                let (min, max) = (Duration::from_secs(2), Duration::from_secs(random.between(3, 20)));
                self.cluster.set_disk_delay(node, DiskDelay { min, max });
                self.last(random, 500, 5_000).await;
                self.cluster.set_disk_delay(node, DiskDelay::default());
            }
            Fault::WriteStall => {
                self.cluster.set_disk_faults(node, DiskFaults { is_stalled: true, ..DiskFaults::default() });
                self.last(random, 1_000, 8_000).await;
                self.cluster.set_disk_faults(node, DiskFaults::default());
            }
            Fault::FailedSync => {
                let faults = DiskFaults { fail_sync: Some(random.between(1, 20)), ..DiskFaults::default() };
                self.cluster.set_disk_faults(node, faults);
            }
            Fault::FullDisk => {
                let faults = DiskFaults { full_at_write: Some(random.between(1, 50)), ..DiskFaults::default() };
                self.cluster.set_disk_faults(node, faults);
            }
            Fault::ClockStep => {
                let by_ms = random.between(0, 1_200_000) as i64 - 600_000;
                self.cluster.step_wall_clock(node, by_ms);
            }
            Fault::AllClocksStep => {
                let seconds = *random.pick(&[30, 3_600, 60 * 3_600, 60 * 3_600]).expect("there are steps");
                self.world.step_clocks(Duration::from_secs(seconds));
                if random.chance(0.3) {
                    self.crash(&Vec::from_iter(0..self.cluster.len()), random).await;
                }
            }
            Fault::MoveLeader => self.move_leader(node, random).await,
            Fault::MoveReplica => self.move_replica(node, random).await,
            Fault::Split => {
                if random.chance(0.7) {
                    // Delays keep the replicas from applying the split at the same time.
                    let delay_max = Duration::from_millis(random.between(20, 200));
                    self.cluster.network().set_faults(LinkFaults { delay_max, ..LinkFaults::default() });
                }
                for _ in 0..random.between(2, 6) {
                    self.split(node, random).await;
                    self.last(random, 0, 300).await;
                }
                self.cluster.network().set_faults(LinkFaults::default());
            }
            Fault::Merge => {
                if random.chance(0.5) {
                    let delay_max = Duration::from_millis(random.between(20, 200));
                    self.cluster.network().set_faults(LinkFaults { delay_max, ..LinkFaults::default() });
                }
                // A range with locks rejects a merge, so it takes many attempts. Each is slow while a node is down.
                let until = self.world.elapsed() + Duration::from_secs(10);
                for _ in 0..random.between(4, 12) {
                    if self.world.elapsed() < until {
                        self.merge(node, random).await;
                        self.last(random, 0, 200).await;
                    }
                }
                self.cluster.network().set_faults(LinkFaults::default());
            }
            Fault::SplitOff => self.split_off(node, random).await,
            Fault::MoveSpans => self.move_spans(node, random).await,
            Fault::Ambush => self.ambush(node, random).await,
            Fault::ElectionStorm => self.election_storm(node, random).await,
            Fault::DeafLeader => self.deaf_leader(node, random).await,
            Fault::LonelyReboot => self.lonely_reboot(node, random).await,
            Fault::ForgottenVote => self.forgotten_vote(node, random).await,
            Fault::Starve => self.starve(node, random).await,
            Fault::LongSteps => self.long_steps(node, random).await,
            Fault::NewAddress => self.new_address(node, random).await,
            Fault::LowDisk => self.low_disk(node, random).await,
            Fault::Restart => self.restart(node, random).await,
            Fault::Drain => self.drain(node, random).await,
            Fault::Decommission => self.decommission(node, random).await,
            Fault::Join => self.cluster.vacant().take(1).for_each(|node| self.cluster.start(node)),
            Fault::LostDisk => self.lose_disk(node, random).await,
            Fault::BadBlock => self.spoil_a_block(node, random),
            Fault::StrayRow => self.add_a_stray_row(node),
        }
    }

    fn others(&self, node: usize) -> Vec<&str> {
        (0..self.cluster.len()).filter(|other| *other != node).map(|other| self.cluster.address(other)).collect()
    }

    /// Injects a fault exactly when `node` passes a moment.
    async fn ambush(&self, node: usize, random: &mut Random) {
        let moment = *random.pick(env::MOMENTS).expect("there are moments");
        let (tell, struck) = oneshot::channel();
        let (how, network) = (random.below(4), self.cluster.network().clone());
        let deaf_for = Duration::from_millis(random.between(50, 1_000));
        let (address, others) = (self.cluster.address(node).to_owned(), self.others(node));
        let others: Vec<String> = others.into_iter().map(str::to_owned).collect();
        let strike = move |host: &SimHost| {
            match how {
                0 => host.crash(),
                1 => host.pause(),
                2 => network.deafen(&address, deaf_for),
                _ => {
                    let others: Vec<&str> = others.iter().map(String::as_str).collect();
                    network.partition(&[&address], &others);
                }
            }
            let _nobody_waits = tell.send(());
        };
        let spared = if random.chance(0.5) { 0 } else { random.below(20) };
        let ambush = Ambush { moment, spared, strike: Box::new(strike) };
        self.cluster.set_ambush(node, Some(ambush));
        let too_long = self.last(random, 10_000, 10_000);
        tokio::select! {
            biased;
            reached = struck => if reached.is_err() { return },
            () = too_long => return self.cluster.set_ambush(node, None),
        }
        match how {
            0 => self.crash(&[node], random).await,
            1 => {
                self.last(random, 100, 8_000).await;
                self.cluster.resume(node);
            }
            2 => {}
            _ => {
                self.last(random, 500, 8_000).await;
                self.cluster.network().heal();
            }
        }
    }

    async fn election_storm(&self, node: usize, random: &mut Random) {
        self.cluster.network().set_faults(LinkFaults {
            delay_min: Duration::ZERO,
            delay_max: Duration::from_millis(random.between(50, 300)),
            loss: 0.02,
            duplicate: 0.2,
            replay: 0.4,
        });
        let other = (node + 1) % self.cluster.len();
        if random.chance(0.7) {
            // The two cannot hear each other, so the third node's vote decides the election.
            let third = (node + 2) % self.cluster.len();
            self.cluster.network().partition(&[self.cluster.address(other)], &[self.cluster.address(third)]);
        }
        // A restarted replica does not vote for a while. Short intervals catch all nodes in that state, and long ones
        // do not.
        let rest_ms = if random.chance(0.5) { 250 } else { 1_500 };
        for turn in 0..random.between(4, 16) {
            let voter = (node + if turn == 0 { 0 } else { random.below(self.cluster.len() as u64) as usize })
                % self.cluster.len();
            self.cluster.crash(voter);
            self.cluster.revive(voter);
            self.last(random, 10, rest_ms).await;
        }
        self.cluster.network().heal();
    }

    async fn last(&self, random: &mut Random, ms_min: u64, ms_max: u64) {
        self.world.sleep(Duration::from_millis(random.between(ms_min, ms_max))).await;
    }

    async fn crash(&self, nodes: &[usize], random: &mut Random) {
        for node in nodes {
            self.cluster.crash(*node);
        }
        for node in nodes {
            self.last(random, 0, 3_000).await;
            self.cluster.revive(*node);
        }
    }

    async fn bad_network(&self, random: &mut Random) {
        let probability = |random: &mut Random| random.below(200) as f64 / 1000.0;
        let faults = LinkFaults {
            delay_min: Duration::ZERO,
            delay_max: Duration::from_millis(random.between(2, 300)),
            loss: probability(random),
            duplicate: probability(random),
            replay: probability(random),
        };
        self.cluster.network().set_faults(faults);
        self.last(random, 500, 6_000).await;
        self.cluster.network().set_faults(LinkFaults::default());
    }

    /// Tells a leader on `node` to transfer its leadership.
    async fn move_leader(&self, node: usize, random: &mut Random) {
        let Some(running) = self.cluster.node(node) else { return };
        let led: Vec<_> = running.store().statuses().into_iter().filter(|status| status.is_leader).collect();
        let Some(status) = random.pick(&led) else { return };
        let others: Vec<NodeId> = status
            .descriptor
            .replicas
            .iter()
            .map(|replica| replica.node)
            .filter(|other| *other != running.id())
            .collect();
        let Some(to) = random.pick(&others).copied() else { return };
        self.transfer(node, &running, status, to).await;
    }

    /// Requests a replica move, which takes a learner, a snapshot and a joint change.
    async fn move_replica(&self, node: usize, random: &mut Random) {
        let Some(running) = self.cluster.node(node) else { return };
        let statuses = running.store().statuses();
        let Some(status) = random.pick(&statuses) else { return };
        let range = status.descriptor.id;
        let holders: Vec<NodeId> = status.descriptor.replicas.iter().map(|replica| replica.node).collect();
        let free: Vec<NodeId> =
            self.cluster.nodes().map(|(_, node)| node.id()).filter(|node| !holders.contains(node)).collect();
        let (Some(from), Some(to)) = (random.pick(&holders).copied(), random.pick(&free).copied()) else { return };
        let leader = running.placement().leader().clone();
        let ask = async move {
            leader.ask(|| ClusterRequest::Move { range, manual_move: ManualMove::Replica { from, to } }).await.is_ok()
        };
        let _refused = self.cluster.run_on(node, ask).await;
    }

    /// Transfers all leaders to `node`.
    async fn gather_leaders(&self, node: usize) {
        let Some(to) = self.cluster.node(node).map(|node| node.id()) else { return };
        for (other, running) in self.cluster.nodes().filter(|(other, _)| *other != node) {
            for status in running.store().statuses().iter().filter(|status| status.is_leader) {
                self.transfer(other, &running, status, to).await;
            }
        }
    }

    async fn transfer(&self, node: usize, running: &Node, status: &ReplicaStatus, to: NodeId) {
        let body = RangeBody::Admin(AdminRequest::TransferLeader { to });
        let request = RangeRequest { range: status.descriptor.id, epoch: status.descriptor.epoch, body };
        let (store, from) = (running.store().clone(), running.id());
        let _refused = self.cluster.run_on(node, async move { store.handle(from, request).await.is_ok() }).await;
    }

    async fn merge(&self, node: usize, random: &mut Random) {
        let Some(running) = self.cluster.node(node) else { return };
        let statuses = running.store().statuses();
        let Some(status) = random.pick(&statuses) else { return };
        let (running, start) = (running.clone(), status.descriptor.spans.start().clone());
        let _refused = self.cluster.run_on(node, async move { running.merge(&start).await.is_ok() }).await;
    }

    async fn split(&self, node: usize, random: &mut Random) {
        let Some(at) = random.pick(&self.split_keys).cloned() else { return };
        let Some(gateway) = self.cluster.gateways().get(node) else { return };
        let client = gateway.txn.clone();
        let _refused = gateway.run(async move { client.split_at(at).await.is_ok() }).await;
    }
}
