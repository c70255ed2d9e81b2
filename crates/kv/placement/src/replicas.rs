//! Replica placement: a pure function from the cluster's state to a list of actions.
//!
//! * A range has three replicas, the system range five where there are five nodes. A new one is a learner until its log
//!   has caught up.
//! * The count of voters is odd, except while a sole voter is replaced. One voter stays alone until two learners can be
//!   promoted in one joint change, because two voters are less available than one.
//! * A voter on a dead or decommissioning node is replaced in one change by a learner that has caught up. A leader
//!   there is transferred first.
//! * A node with a low disk transfers its leaders to nodes with space, if there are any, and gets neither leaders nor
//!   replicas. So does a slow node, except that it may get the replicas of a repair.
//! * Damaged replicas are removed first if all other voters are healthy, so that they can be replaced on the same nodes.
//! * A manual move (`ManualMove`) takes precedence over balancing.
//! * Replicas are placed where their table's rules allow, and as far apart as possible (`topology`), for example in
//!   different zones.
//! * A primary region holds the leaders, and all voters unless the cluster must survive its loss (`regions`). The nodes
//!   elsewhere have a replica of every range, and all nodes have one of a global table (`non_voters`).
//! * Leaders and replicas move for load (`load_model`, `load_moves`), and are otherwise balanced by count and size
//!   (`leaders`, `spread`), as long as no range's placement gets worse.
//!
//! Every action has a reason, for the placement log. A range gets at most one action at a time, and each is derived
//! from the current reports, so a lost or repeated action is harmless. The planner keeps no state. Its caller records the
//! moves that have begun (`moves`).

mod colocation;
mod copysets;
mod decision;
mod leaders;
mod load_model;
mod load_moves;
mod move_steps;
mod moves;
mod node_model;
mod non_voters;
mod regions;
mod spread;
mod topology;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keyspace::{Locality, NodeId, PlacementRules, RangeId, SYSTEM_RANGE, Span};
use rpc::cluster::{NodeInfo, NodeMode};
use rpc::disks::Slowness;
use rpc::range::{ReplicaDescriptor, ReplicaRole};

use crate::directory::{Directory, Entry};
use crate::knobs;
use crate::loads::{Load, NodeLoads};
use crate::usage::Usages;
pub(crate) use colocation::Alignments;
pub use colocation::{can_colocate, colocating_move};
pub use decision::{Action, Decision, Replaced};
pub use moves::Moves;
use node_model::NodeModel;
use non_voters::without_non_voters;
pub use regions::Regions;
use topology::{PlacementPenalty, after_move};
pub(crate) use topology::{first_rules, rules_for};

/// The default count of voters.
pub const REPLICAS: usize = 3;
/// The voters of the system range, if there are enough nodes.
pub const SYSTEM_REPLICAS: usize = 5;

/// The inputs of a plan.
pub struct Situation<'a> {
    pub nodes: &'a [NodeInfo],
    /// The nodes that are draining or decommissioning.
    pub modes: &'a BTreeMap<NodeId, NodeMode>,
    /// The localities of the nodes that have one.
    pub localities: &'a BTreeMap<NodeId, Locality>,
    /// Nodes that have not reported to this leader yet.
    pub unheard: &'a BTreeSet<NodeId>,
    /// Nodes whose disks are nearly full.
    pub low_disks: &'a BTreeSet<NodeId>,
    /// Nodes that are much slower than their peers.
    pub slow: &'a BTreeMap<NodeId, Slowness>,
    /// These and the nodes that do not count as slow only because a majority needs them.
    pub penalised: &'a BTreeSet<NodeId>,
    /// The placement rules of tables, in key order. They apply to ranges that are entirely within one table.
    pub rules: &'a [(Span, PlacementRules)],
    pub regions: &'a Regions,
    pub directory: &'a Directory,
    /// The recent loads of the ranges in use.
    pub loads: &'a BTreeMap<RangeId, Load>,
    pub usages: &'a Usages,
    /// The silence after which a node's replicas are replaced.
    pub repair_after: Duration,
    pub moves: &'a Moves,
    /// Manual replica moves, from the first node to the second.
    pub manual_moves: &'a BTreeMap<RangeId, (NodeId, NodeId)>,
    /// Manually placed ranges, which are repaired but not balanced.
    pub pinned: &'a BTreeSet<RangeId>,
    /// True once every live node has reported. Before that, the first nodes to report would look overloaded.
    pub may_balance: bool,
    pub limits: Limits,
}

impl Situation<'_> {
    /// True if the node's replicas must move, because it is dead or decommissioning.
    fn must_drain(&self, node: &NodeInfo) -> bool {
        // A silence from before this leader may be stale, so it counts only once the node has had time to report.
        !node.live && Duration::from_millis(node.silent_ms) >= self.repair_after
            || self.modes.get(&node.node) == Some(&NodeMode::Decommissioning)
    }
}

/// Limits that keep rebalancing from crowding out foreground work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The most large replicas that move to one node at a time.
    pub arrivals: usize,
    /// How many small replicas count as one large one.
    pub small_per_arrival: usize,
    /// The most leader transfers for balancing in one plan.
    pub leader_moves: usize,
    /// The most leader transfers for draining in one plan. It is higher because an operator is waiting.
    pub drain_moves: usize,
    /// The load, in microseconds per second, below which no node counts as overloaded.
    pub load_floor: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            arrivals: knobs::ARRIVALS_MAX.get(),
            small_per_arrival: 32,
            leader_moves: knobs::LEADER_MOVES_MAX.get(),
            drain_moves: 256,
            load_floor: 20_000,
        }
    }
}

/// A replica weighs as much as one small replica for each this many bytes.
const SMALL_BYTES: u64 = 2 << 20;

impl Limits {
    /// The small replicas that may move to one node at a time.
    fn small_arrivals(&self) -> usize {
        self.arrivals * self.small_per_arrival
    }

    /// The weight of a replica of this range, in small replicas.
    fn weight(&self, entry: &Entry) -> usize {
        entry.size_bytes.div_ceil(SMALL_BYTES).clamp(1, self.small_per_arrival as u64) as usize
    }
}

/// One decision at most for each range.
pub fn plan(situation: &Situation<'_>) -> Vec<Decision> {
    let mut decisions = non_voters::plan(situation, plan_voters);
    decisions.retain(|decision| !breaks_constraints(situation, decision));
    decisions
}

/// True if the decision copies keys to a node that their table's constraints exclude (protocol.md, rule 76). The other steps know
/// no rules for a range that is yet to be split, and follow an alignment for a merge wherever it leads.
fn breaks_constraints(situation: &Situation<'_>, decision: &Decision) -> bool {
    let (Action::AddLearner { node, .. }, Some(entry)) = (&decision.action, situation.directory.get(decision.range))
    else {
        return false;
    };
    let locality = situation.localities.get(node).cloned().unwrap_or_default();
    let mut tables = entry.descriptor.spans.iter().flat_map(|span| topology::overlapping(situation.rules, span));
    tables.any(|(_, rules)| !rules.constraints.are_met(&locality))
}

fn plan_voters(situation: &Situation<'_>) -> Vec<Decision> {
    let mut model = NodeModel::new(situation);
    model.anticipate_moves();
    let mut decisions = Vec::new();
    let mut busy = BTreeSet::new();
    for entry in situation.directory.entries() {
        let Some(leader) = model.live_leader(entry) else { continue };
        let Some((action, why)) = model.range(entry, leader) else { continue };
        model.note(entry, leader, &action);
        busy.insert(entry.descriptor.id);
        decisions.push(Decision { range: entry.descriptor.id, leader, action, why });
    }
    if situation.may_balance {
        model.repair_and_balance(&mut busy, &mut decisions);
        model.spread_leaders(&busy, &mut decisions);
    }
    decisions
}

pub fn node_loads(situation: &Situation<'_>) -> NodeLoads {
    NodeModel::new(situation).loads.summary()
}

/// Why a decommissioning node's replicas cannot move. `None` if they are moving or gone.
pub fn why_it_stays(situation: &Situation<'_>, node: NodeId) -> Option<String> {
    without_non_voters(situation, |situation| why_voters_stay(situation, node))
}

fn why_voters_stay(situation: &Situation<'_>, node: NodeId) -> Option<String> {
    let model = NodeModel::new(situation);
    let holds = |entry: &&Entry| entry.descriptor.replicas.iter().any(|replica| replica.node == node);
    situation.directory.entries().filter(holds).find_map(|entry| {
        let range = entry.descriptor.id;
        if model.live_leader(entry).is_none() {
            return Some(format!("{range} has no live leader"));
        }
        let voters = entry.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter).count();
        let is_on_its_way = entry.descriptor.replicas.iter().any(|replica| replica.role == ReplicaRole::Learner);
        if is_on_its_way || voters > model.wanted(entry) || model.free_nodes(entry).next().is_some() {
            return None;
        }
        let constraints = model.topology.rules(range).map(|eligible| &eligible.rules.constraints);
        let wanted = match constraints.filter(|constraints| !constraints.is_empty()) {
            Some(constraints) => format!(" that matches {constraints}"),
            None => String::new(),
        };
        Some(format!("no other live node{wanted} can take a replica of {range}: start one more"))
    })
}

/// The ranges that violate their table's rules, each with the reason.
pub fn violations(situation: &Situation<'_>) -> Vec<(RangeId, String)> {
    if situation.rules.is_empty() && situation.regions.rules(None).is_none() {
        return Vec::new();
    }
    without_non_voters(situation, |situation| {
        let model = NodeModel::new(situation);
        let violation = |entry: &Entry| Some((entry.descriptor.id, model.violation(entry)?));
        situation.directory.entries().filter_map(violation).collect()
    })
}

/// Ranges that have fewer voters than they should, and how many they lack. A damaged replica does not count as a voter; one on a
/// silent node does, until it is replaced.
pub fn lacking_voters(situation: &Situation<'_>) -> Vec<(RangeId, u64)> {
    let model = NodeModel::new(situation);
    let lacking = |entry: &Entry| (entry.descriptor.id, model.lacking(entry) as u64);
    situation.directory.entries().map(lacking).filter(|(_, lacking)| *lacking > 0).collect()
}

type Step = Option<(Action, String)>;

impl NodeModel<'_> {
    /// The most urgent action for one range.
    fn range(&self, entry: &Entry, leader: NodeId) -> Step {
        self.drain(entry, leader)
            // A slow leader may be unable to change its replicas.
            .or_else(|| self.situation.slow.get(&leader).and_then(|_| self.relieve(entry, leader)))
            .or_else(|| self.replicate(entry, leader))
            .or_else(|| self.surplus(entry, leader))
            .or_else(|| self.relieve(entry, leader))
    }

    /// Moves a leader off a slow node or a low disk, if another node takes leaders. For a low disk this comes last, because
    /// earlier steps may need to transfer leadership to any node that can take it.
    fn relieve(&self, entry: &Entry, leader: NodeId) -> Step {
        if self.takes_leaders(leader) || self.drain_moves_left == 0 {
            return None;
        }
        let to = self.successor(entry, leader).filter(|to| self.takes_leaders(*to))?;
        let why = match self.situation.slow.get(&leader) {
            Some(slowness) => format!("{leader} is slow: {slowness}"),
            None => format!("the disk of {leader} is nearly full"),
        };
        Some((Action::TransferLeader { to }, why))
    }

    /// Moves a leader off a draining node. This comes first, because the replica may have to be removed next.
    fn drain(&self, entry: &Entry, leader: NodeId) -> Step {
        let why = match self.mode(leader) {
            NodeMode::Active => return None,
            NodeMode::Draining { .. } => format!("{leader} is being drained"),
            NodeMode::Decommissioning => format!("{leader} is taken out of use"),
        };
        if self.drain_moves_left == 0 {
            return None;
        }
        Some((Action::TransferLeader { to: self.successor(entry, leader)? }, why))
    }

    fn replicate(&self, entry: &Entry, leader: NodeId) -> Step {
        let Members { voters, learners, ready } = self.members(entry);
        let lost: Vec<_> = voters.iter().filter(|voter| self.must_drain(voter.node)).copied().collect();
        let wanted = self.wanted(entry);

        if let Some(removal) = self.remove_damaged(entry, leader, &voters) {
            return Some(removal);
        }
        if let Some(learner) = learners.iter().find(|learner| self.must_drain(learner.node)) {
            let why = self.drain_reason(learner.node);
            return Some((Action::remove(vec![*learner]), why));
        }
        if let Some(own) = self.topology.rules(entry.descriptor.id).filter(|eligible| !eligible.follows_regions)
            && let Some(learner) = learners.iter().find(|learner| !own.may_hold.contains(&learner.node))
        {
            let why = format!("{} does not match {}", learner.node, own.rules.constraints);
            return Some((Action::remove(vec![*learner]), why));
        }
        if let Some(learner) = learners.iter().find(|learner| self.is_stuck(entry, learner)) {
            let why = format!("the disk of {} is nearly full", learner.node);
            return Some((Action::remove(vec![*learner]), why));
        }
        if voters.len() > wanted {
            return self.fewer_voters(entry, leader, &voters, wanted);
        }
        // Replace a follower first. If all voters are on lost nodes, no other replica could take over from the leader.
        let next_lost = lost.iter().find(|lost| lost.node != leader).or(lost.first());
        if let (Some(lost), Some(ready)) = (next_lost, ready.first()) {
            let why = self.drain_reason(lost.node);
            return self.replace(entry, leader, *lost, *ready, why);
        }
        // The former sole voter, which is being replaced (see `replace`).
        if let (2, Some(lost)) = (voters.len(), next_lost.filter(|lost| lost.node != leader)) {
            let why = self.drain_reason(lost.node);
            return Some((Action::remove(vec![*lost]), why));
        }
        let missing = wanted - voters.len();
        // An even count of voters is only transitional. Promote any learner that is ready.
        let joining = if voters.len() % 2 == 0 { missing.min(1) } else { missing / 2 * 2 };
        if joining > 0 && ready.len() >= joining {
            let why = format!("it has {} of {wanted} voters, and a learner has caught up", voters.len());
            return Some((Action::replace(vec![], ready[..joining].to_vec()), why));
        }
        let kept = voters.len() + learners.len() - lost.len();
        if kept < wanted {
            let node = self.place_for(entry)?;
            let why = match lost.first() {
                Some(lost) if voters.len() >= wanted => self.drain_reason(lost.node),
                _ => format!("it has {kept} of {wanted} replicas"),
            };
            return Some((Action::add_learner(node), why));
        }
        self.manual_move(entry, leader, &voters, &learners, &ready)
    }

    /// True if a learner's node has no space for its snapshot, and another node could take it.
    fn is_stuck(&self, entry: &Entry, learner: &ReplicaDescriptor) -> bool {
        let waits = self.is_in_use(learner.node) && !entry.caught_up.contains(&learner.replica);
        waits && self.situation.low_disks.contains(&learner.node) && self.place_for(entry).is_some()
    }

    /// True if the voter is live, undamaged and caught up.
    fn is_healthy(&self, entry: &Entry, leader: NodeId, voter: &ReplicaDescriptor) -> bool {
        let is_close = voter.node == leader || entry.caught_up.contains(&voter.replica);
        is_close && self.is_live(voter.node) && !entry.damaged.contains(&voter.replica)
    }

    /// Removes the damaged replicas in one change, if all other voters are healthy. Several voters are removed only if they
    /// are a minority.
    fn remove_damaged(&self, entry: &Entry, leader: NodeId, voters: &[ReplicaDescriptor]) -> Step {
        let is_damaged = |replica: &ReplicaDescriptor| entry.damaged.contains(&replica.replica);
        let followers = entry.descriptor.replicas.iter().copied().filter(|replica| replica.node != leader);
        let remove: Vec<ReplicaDescriptor> = followers.filter(is_damaged).collect();
        let removed_voters = voters.iter().filter(|voter| remove.contains(voter)).count();
        let is_safe = voters.iter().all(|voter| remove.contains(voter) || self.is_healthy(entry, leader, voter))
            && (removed_voters <= 1 || 2 * removed_voters < voters.len());
        if remove.is_empty() || !is_safe {
            return None;
        }
        let nodes: Vec<String> = remove.iter().map(|replica| replica.node.to_string()).collect();
        let why = match nodes.as_slice() {
            [node] => format!("its replica on {node} is damaged"),
            _ => format!("its replicas on {} are damaged", nodes.join(" and ")),
        };
        Some((Action::remove(remove), why))
    }

    /// The next step of a manual move.
    fn manual_move(
        &self,
        entry: &Entry,
        leader: NodeId,
        voters: &[ReplicaDescriptor],
        learners: &[ReplicaDescriptor],
        ready: &[ReplicaDescriptor],
    ) -> Step {
        let (from, to) = *self.situation.manual_moves.get(&entry.descriptor.id)?;
        let old = *voters.iter().find(|voter| voter.node == from)?;
        let why = || "an operator moves it".to_owned();
        if let Some(new) = ready.iter().find(|learner| learner.node == to) {
            return self.replace(entry, leader, old, *new, why());
        }
        let is_there = voters.iter().chain(learners).any(|replica| replica.node == to);
        (!is_there && self.is_open(to)).then(|| (Action::add_learner(to), why()))
    }

    /// Continues the move of a range that has all its voters, and uses or removes a learner that belongs to none.
    fn surplus(&self, entry: &Entry, leader: NodeId) -> Step {
        let members = self.members(entry);
        let Members { voters, learners, ready } = &members;
        let is_whole = voters.len() == self.wanted(entry) && voters.iter().all(|voter| !self.must_drain(voter.node));
        if !is_whole || self.situation.manual_moves.contains_key(&entry.descriptor.id) {
            return None;
        }
        if let Some(begun) = self.move_of(entry) {
            return self.continue_move(entry, leader, begun, &members);
        }
        let learner = *ready.first().or(learners.first())?;
        let (leaves, after) = self.leaver(entry, voters, learner.node)?;
        let before = self.topology.penalty(entry.descriptor.id, voters.iter().map(|voter| voter.node));
        if ready.is_empty() {
            // All parts of a busy range inherit its learner. They would be copied to one node before their leaders could spread.
            let is_burden = after >= before && self.loads.is_overloaded(leader);
            // It may be the replacement of a voter whose death this leader of the system range has yet to notice.
            let is_spare = self.situation.may_balance && voters.iter().all(|voter| self.is_live(voter.node));
            return (is_burden && is_spare)
                .then(|| (Action::remove(vec![learner]), format!("{leader} is too busy to copy it")));
        }
        if !self.may_replace(entry, leader, voters, leaves) {
            return None;
        }
        if after < before {
            let why = self.why_moved(entry, leaves.node, before, after);
            return self.replace(entry, leader, leaves, learner, why);
        }
        let is_fuller = self.relief(leaves.node, entry.size_bytes) >= self.relief(learner.node, entry.size_bytes);
        if after == before && is_fuller {
            let why = format!("{} is fuller", leaves.node);
            return self.replace(entry, leader, leaves, learner, why);
        }
        Some((Action::remove(vec![learner]), format!("{0} of {0} vote without it", voters.len())))
    }

    /// False while another voter lags, because `old` may then be part of a bare majority.
    fn may_replace(&self, entry: &Entry, leader: NodeId, voters: &[ReplicaDescriptor], old: ReplicaDescriptor) -> bool {
        voters.iter().all(|voter| *voter == old || voter.node == leader || entry.caught_up.contains(&voter.replica))
    }

    /// The voter that a leftover learner should replace: the one whose removal gives the best placement, and among those the
    /// fullest whose move would not be undone. Also returns the resulting misfit.
    fn leaver(
        &self,
        entry: &Entry,
        voters: &[ReplicaDescriptor],
        new: NodeId,
    ) -> Option<(ReplicaDescriptor, PlacementPenalty)> {
        let after =
            |voter: &ReplicaDescriptor| self.topology.penalty(entry.descriptor.id, after_move(voters, voter.node, new));
        let leaves = voters.iter().max_by_key(|voter| {
            let relief = self.relief(voter.node, entry.size_bytes);
            let lasts = relief >= self.relief(new, entry.size_bytes) && !self.would_undo_move(entry, voter.node, new);
            (Reverse(after(voter)), !leads_all(entry, voter.node), lasts, relief)
        })?;
        Some((*leaves, after(leaves)))
    }

    /// The reason for moving the replica off `node`.
    fn why_moved(&self, entry: &Entry, node: NodeId, before: PlacementPenalty, after: PlacementPenalty) -> String {
        let rules = self.topology.rules(entry.descriptor.id).map(|eligible| &eligible.rules);
        if after.misplaced < before.misplaced {
            let constraints = rules.map(|rules| rules.constraints.to_string()).unwrap_or_default();
            return format!("{node} does not match {constraints}");
        }
        if after.exposure.excess < before.exposure.excess {
            return format!("the region of {node} has too many of its voters");
        }
        if after.exposure < before.exposure {
            return "the primary region or the one nearest to it has too few of its voters".to_owned();
        }
        let voters = entry.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
        let others = voters.map(|replica| replica.node).filter(|other| *other != node);
        let shared = others.map(|other| (other, self.topology.common(node, other)));
        let nearest = shared.max_by_key(|(other, common)| (common.tiers.len(), Reverse(*other)));
        match nearest {
            Some((other, common)) if after.crowding < before.crowding => {
                format!("{node} and {other} are both in {common}")
            }
            _ => {
                let preference = rules.map(|rules| rules.leader_preference.to_string()).unwrap_or_default();
                format!("none of its replicas can lead it from {preference}")
            }
        }
    }

    /// How a range violates its table's rules, if it does.
    fn violation(&self, entry: &Entry) -> Option<String> {
        let eligible = self.topology.rules(entry.descriptor.id)?;
        let is_up_to_cluster = entry.descriptor.id == SYSTEM_RANGE || eligible.surviving_voters.is_some();
        let wanted = if is_up_to_cluster { self.wanted(entry) } else { self.asked(entry) };
        let constraints = &eligible.rules.constraints;
        let replicas = &entry.descriptor.replicas;
        let misplaced: Vec<String> = replicas
            .iter()
            .filter(|replica| !eligible.may_hold.contains(&replica.node))
            .map(|replica| replica.node.to_string())
            .collect();
        let there = replicas.iter().filter(|replica| {
            let stays = eligible.may_hold.contains(&replica.node) && !self.must_drain(replica.node);
            replica.role == ReplicaRole::Voter && stays
        });
        if misplaced.is_empty() && there.count() >= wanted {
            return None;
        }
        let live = eligible.may_hold.iter().filter(|node| self.is_in_use(**node)).count();
        // Substitutes from outside the primary region do not match it.
        let has_substitutes = eligible.follows_regions && eligible.may_hold != eligible.may_lead;
        let matching = match constraints.is_empty() || has_substitutes {
            true => String::new(),
            false => format!(" match{} {constraints}", if live == 1 { "es" } else { "" }),
        };
        if live < wanted {
            let (nodes, replicas) = (plural(live, "live node"), plural(wanted, "replica"));
            return Some(format!("only {nodes}{matching}, and {replicas} are wanted"));
        }
        Some(match misplaced.is_empty() {
            true => format!("it does not have its {} yet", plural(wanted, "replica")),
            false => format!("its replicas on {} have to move: it wants {constraints}", misplaced.join(" and ")),
        })
    }

    fn replace(
        &self,
        entry: &Entry,
        leader: NodeId,
        old: ReplicaDescriptor,
        new: ReplicaDescriptor,
        why: String,
    ) -> Step {
        if old.node == leader {
            // A leader does not remove itself.
            let is_alone =
                entry.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter).count() == 1;
            return match self.successor(entry, leader) {
                Some(to) => Some((Action::TransferLeader { to }, why)),
                // There are two voters briefly, until the new one leads and the old one is removed.
                None if is_alone => Some((Action::replace(vec![], vec![new]), why)),
                None => None,
            };
        }
        Some((Action::replace(vec![old], vec![new]), why))
    }

    /// Removes two voters at a time, after nodes have left or a table's rules ask for fewer. It waits until a majority of
    /// the remaining voters is healthy.
    ///
    /// After a restart in a joint configuration, an outgoing voter knows only the nodes of the remaining ones. It may have
    /// the longest log, so it must be a majority of the old voters together with a majority of those. That holds only if at
    /// most two leave.
    fn fewer_voters(&self, entry: &Entry, leader: NodeId, voters: &[ReplicaDescriptor], wanted: usize) -> Step {
        let why = format!("{} vote and {wanted} are wanted", voters.len());
        let is_damaged = |voter: &ReplicaDescriptor| entry.damaged.contains(&voter.replica);
        let (mut stay, mut remove) = (voters.to_vec(), Vec::new());
        let remaining = wanted.max(voters.len().saturating_sub(2) | 1);
        while stay.len() > remaining {
            let without = |leaves: &ReplicaDescriptor| {
                let nodes = stay.iter().map(|voter| voter.node).filter(|node| *node != leaves.node);
                self.topology.penalty(entry.descriptor.id, nodes)
            };
            let others = stay.iter().filter(|voter| voter.node != leader);
            let leaves = *others.max_by_key(|voter| {
                let (must_drain, relief) = (self.must_drain(voter.node), self.relief(voter.node, entry.size_bytes));
                let is_down = !self.is_live(voter.node) || is_damaged(voter);
                let is_unhealthy = !self.is_healthy(entry, leader, voter);
                (must_drain, is_down, is_unhealthy, Reverse(without(voter)), relief, voter.node)
            })?;
            remove.push(leaves);
            stay.retain(|voter| voter.node != leaves.node);
        }
        // The leader stays, unless another voter is better placed, or is to be the sole voter and is less full.
        let as_only_one = |node: NodeId| if remaining == 1 { self.relief(node, entry.size_bytes) } else { 0 };
        let with = |node: NodeId| {
            let penalty = self.topology.penalty(entry.descriptor.id, after_move(&stay, leader, node));
            (self.must_drain(node), penalty, as_only_one(node))
        };
        let others = remove.iter().filter(|other| self.takes_leaders(other.node) && !is_damaged(other));
        let best = others.min_by_key(|other| (with(other.node), other.node));
        if let Some(best) = best.filter(|best| with(best.node) < with(leader)) {
            return self.can_lead(entry, best).then_some((Action::TransferLeader { to: best.node }, why));
        }
        let healthy = stay.iter().filter(|voter| self.is_healthy(entry, leader, voter)).count();
        if 2 * healthy <= stay.len() {
            return None;
        }
        Some((Action::remove(remove), why))
    }

    fn members(&self, entry: &Entry) -> Members {
        let has_role = |role: ReplicaRole| {
            let replicas = entry.descriptor.replicas.iter().filter(move |replica| replica.role == role);
            replicas.copied().collect::<Vec<_>>()
        };
        let (voters, learners) = (has_role(ReplicaRole::Voter), has_role(ReplicaRole::Learner));
        let is_ready = |learner: &&ReplicaDescriptor| {
            self.is_live(learner.node) && entry.caught_up.contains(&learner.replica) && !self.must_drain(learner.node)
        };
        let ready = learners.iter().filter(is_ready).copied().collect();
        Members { voters, learners, ready }
    }

    /// The count of voters that a range should have if there are enough nodes.
    fn asked(&self, entry: &Entry) -> usize {
        let rules = self.topology.rules(entry.descriptor.id);
        if let Some(voters) = rules.and_then(|eligible| eligible.surviving_voters) {
            return voters;
        }
        match rules.and_then(|eligible| eligible.rules.replicas) {
            _ if entry.descriptor.id == SYSTEM_RANGE => SYSTEM_REPLICAS,
            Some(replicas) => replicas as usize,
            None => REPLICAS,
        }
    }

    /// The range's [`target_voters`].
    fn wanted(&self, entry: &Entry) -> usize {
        target_voters(self.asked(entry), self.eligible_nodes(entry))
    }

    /// The count of nodes, live or not, that are staying and may hold the range.
    fn eligible_nodes(&self, entry: &Entry) -> usize {
        self.topology.rules(entry.descriptor.id).map_or(self.members_that_stay, |eligible| eligible.members_that_stay)
    }

    fn lacking(&self, entry: &Entry) -> usize {
        let voters = self.members(entry).voters;
        let stays_alone = voters.len() == 1 && self.eligible_nodes(entry) < REPLICAS;
        let wanted = if stays_alone { 1 } else { self.wanted(entry) };
        wanted.saturating_sub(voters.iter().filter(|voter| !entry.damaged.contains(&voter.replica)).count())
    }
}

/// The target count of voters. It is odd, and above three only if enough nodes are eligible.
fn target_voters(asked: usize, eligible_nodes: usize) -> usize {
    asked.min(REPLICAS.max(eligible_nodes.saturating_sub(1) | 1))
}

/// True if `entry` is the system range and `node` leads it. That leader serves the whole cluster, and is moved last.
fn leads_all(entry: &Entry, node: NodeId) -> bool {
    entry.descriptor.id == SYSTEM_RANGE && entry.leader.is_some_and(|(_, leader)| leader == node)
}

fn plural(count: usize, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

struct Members {
    voters: Vec<ReplicaDescriptor>,
    learners: Vec<ReplicaDescriptor>,
    /// Learners that have caught up, on nodes that stay.
    ready: Vec<ReplicaDescriptor>,
}

#[cfg(test)]
mod tests;
