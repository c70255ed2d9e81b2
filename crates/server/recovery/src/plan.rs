//! Choosing the surviving replicas that continue, as a pure function of the reports of all surviving nodes.
//!
//! * **A range without a quorum continues from its most complete log**, by the term and index of its last entry, as in an
//!   election.
//! * **A range with a quorum is unchanged, unless the cluster returns to a recovery point.** Then it continues from one
//!   replica too. Its stopped replicas have applied different parts of the log, so the same rollback on each would leave
//!   them different, and the rest of the log would bring later commits back.
//! * **A replica may have missed splits and merges.** Of two ranges that have held a key, the later one has the higher
//!   epoch, and keeps the key.
//! * **A range may be in a merge.** If the left range has its quorum, it must finish or cancel the merge first, and the
//!   plan is made again. Otherwise both continue on the same node, so that they merge if the log there says so.
//! * **Keys without a surviving replica** stay unavailable, or get a new, empty range.
//!
//! Ids continue above all that any survivor knows, and timestamps a minute above. A million storage ids and OIDs are skipped, and
//! 2,048 column ids of each relation, because surviving rows may hold those of lost objects.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use keyspace::{SYSTEM_RANGE, Span, SpanSet, Timestamp};

use super::file::{Action, Bounds, Hex, Plan, Replica, Report, Spans, Step};
use super::{rollback, tables};

/// How far above this machine's clock the oracle continues, because a lost clock may have been ahead. The oracle waits that long,
/// so that timestamps still name the time of day.
const CLOCK_MARGIN_MS: u64 = 3_000;
/// How far above the highest known timestamp it continues if that is later still. The clock then says nothing about the lost
/// timestamps, and the new ones advance at half speed until it catches up.
const TIMESTAMP_MARGIN_MS: u64 = 60_000;
/// The increase of the configuration epoch. Lost replicas that keep running on their own never catch up with it.
const CONFIG_MARGIN: u64 = 1_000_000;
/// The ranges that recovery creates get this id plus the time in milliseconds, which the system range never reaches.
const FIRST_EMPTIED: u64 = 1_000_000_000;

const NO_SYSTEM_RANGE: &str = "none of these nodes has the system range, and without the catalog in it nothing else \
    can be read: restore a backup";

/// A replica and its node.
#[derive(Clone, Copy, Debug)]
struct Left<'r> {
    node: u64,
    replica: &'r Replica,
}

/// A range after the recovery, with its spans and epoch.
struct Claim {
    range: u64,
    spans: SpanSet,
    epoch: u64,
}

/// The operator's choices.
#[derive(Clone, Copy, Debug, Default)]
pub struct PlanOptions {
    pub empties_lost_ranges: bool,
    /// Keeps the writes after the recovery point, although their transactions may be partial.
    pub keeps_latest_writes: bool,
}

/// # Errors
/// A sentence for the operator, if there is nothing to recover or nothing can be recovered.
pub fn plan(reports: &[Report], wall_ms: u64, options: PlanOptions) -> Result<Plan, String> {
    let PlanOptions { empties_lost_ranges, keeps_latest_writes } = options;
    let cluster = check(reports)?;
    let mut ranges: Ranges<'_> = BTreeMap::new();
    for report in reports {
        for replica in &report.replicas {
            ranges.entry(replica.range).or_default().push(Left { node: report.node, replica });
        }
    }
    let mut plan = Plan {
        cluster,
        nodes: reports.iter().map(|report| report.node).collect(),
        lost_nodes: lost_nodes(reports),
        ..Plan::default()
    };
    let best = most_complete(&ranges);
    if !best.contains_key(&SYSTEM_RANGE.0) {
        return Err(NO_SYSTEM_RANGE.to_owned());
    }
    let mut chosen = best.clone();
    chosen.retain(|range, _| !has_quorum(&ranges, *range));
    if chosen.contains_key(&SYSTEM_RANGE.0) {
        plan.system = Some(bounds(reports, wall_ms));
        let lost: SpanSet = chosen.values().flat_map(|copy| copy.replica.spans().as_slice().to_vec()).collect();
        plan.rollback = rollback::choose(reports, &lost).filter(|_| !keeps_latest_writes);
    }
    if plan.rollback.is_some() && !env::sabotage("recover_only_ranges_without_a_quorum") {
        chosen = best;
    }
    let mut notes = follow_merges(&ranges, &mut chosen);
    let mut claims: Vec<Claim> = ranges
        .iter()
        .filter(|(range, _)| !chosen.contains_key(*range))
        .filter_map(|(_, copies)| copies.iter().filter(|copy| copy.has_state()).max_by_key(|copy| copy.replica.span))
        .map(Left::claim)
        .collect();
    go_on_alone(reports, &ranges, &chosen, &mut claims, &mut plan, &mut notes);
    let claimed: SpanSet = claims.iter().flat_map(|claim| claim.spans.iter().cloned()).collect();
    let gaps = SpanSet::from(Span::all()).difference(&claimed);
    if !gaps.is_empty() {
        let lost: Vec<String> = gaps.iter().map(|gap| format!("{gap}{}", former(reports, gap))).collect();
        let has_filled_all = empties_lost_ranges && fill(reports, &ranges, gaps.as_slice(), wall_ms, &mut plan);
        let fate = match (empties_lost_ranges, has_filled_all) {
            (_, true) => "Empty ranges replace them.",
            (true, false) => {
                "Empty ranges replace some of them. The others wait for the split of a surviving \
                 range: start the nodes for a minute, stop them and look again."
            }
            (false, false) => "They stay unavailable, unless --empty-lost-ranges replaces them with empty ranges.",
        };
        notes.push(format!("No replica has survived of the keys {}. {fate}", lost.join(", ")));
        let names = tables::within(reports, &gaps);
        notes.extend(names.iter().map(|name| format!("Some or all data of {name} is in those keys.")));
    }
    if plan.steps.is_empty() {
        let all = if notes.is_empty() { "Every range" } else { "Every other range" };
        notes.push(format!("{all} can form a quorum from these nodes: start them. There is nothing to recover."));
        return Err(notes.join(" "));
    }
    plan.notes = explain(reports, &plan, notes);
    Ok(plan)
}

fn check(reports: &[Report]) -> Result<Hex<u64>, String> {
    let first = reports.first().ok_or("there is no report of a surviving node")?;
    let mut nodes = BTreeSet::new();
    for report in reports {
        if report.cluster != first.cluster {
            return Err(format!("n{} and n{} belong to different clusters", first.node, report.node));
        }
        if !nodes.insert(report.node) {
            return Err(format!("there are two reports of n{}", report.node));
        }
    }
    Ok(first.cluster.clone())
}

/// All nodes that a survivor knows and that were not inspected.
fn lost_nodes(reports: &[Report]) -> Vec<u64> {
    let of_ranges = reports.iter().flat_map(|report| {
        let members = report.replicas.iter().map(|replica| &replica.members);
        members.chain(report.directory.iter().map(|known| &known.members)).flatten().map(|(node, _)| *node)
    });
    let known = reports.iter().flat_map(|report| &report.nodes).map(|place| place.node).chain(of_ranges);
    let known: BTreeSet<u64> = known.collect();
    known.into_iter().filter(|node| !reports.iter().any(|report| report.node == *node)).collect()
}

impl Left<'_> {
    fn has_state(&self) -> bool {
        self.replica.has_state()
    }

    fn claim(&self) -> Claim {
        Claim { range: self.replica.range, spans: self.replica.spans(), epoch: self.replica.span }
    }
}

type Ranges<'r> = BTreeMap<u64, Vec<Left<'r>>>;

/// True if a range can elect a leader, by the newest configuration that any of its replicas knows.
fn has_quorum(ranges: &Ranges<'_>, range: u64) -> bool {
    let Some(copies) = ranges.get(&range) else { return false };
    let sound = || copies.iter().filter(|copy| copy.replica.is_sound());
    let Some(newest) = sound().max_by_key(|copy| copy.replica.config) else { return false };
    let is_there = |voter: u64| sound().any(|copy| copy.replica.replica == voter) || is_coming(ranges, newest, voter);
    let is_majority = |voters: &[u64]| {
        voters.is_empty() || voters.iter().filter(|voter| is_there(**voter)).count() > voters.len() / 2
    };
    is_majority(&newest.replica.voters) && is_majority(&newest.replica.outgoing)
}

/// True if its node has yet to apply the split that creates this replica, and the split range is alive.
fn is_coming(ranges: &Ranges<'_>, newest: &Left<'_>, voter: u64) -> bool {
    let Replica { members, start, span, .. } = newest.replica;
    let Some((node, _)) = members.iter().find(|(_, replica)| *replica == voter) else { return false };
    ranges.values().flatten().any(|other| {
        let Replica { start: from, span: epoch, .. } = other.replica;
        let may_split = other.node == *node && other.has_state() && epoch < span && from < start;
        may_split && other.replica.spans().contains(&start.0) && has_quorum(ranges, other.replica.range)
    })
}

/// The best replica of each range that has an initialized one. In a range with a quorum, it has every committed entry.
fn most_complete<'r>(ranges: &Ranges<'r>) -> BTreeMap<u64, Left<'r>> {
    let best = |copies: &[Left<'r>]| {
        let completeness = |copy: &&Left<'r>| {
            let Replica { defect, last_term, last_index, applied, .. } = copy.replica;
            (defect.is_none(), *last_term, *last_index, *applied, Reverse(copy.node))
        };
        copies.iter().filter(|copy| copy.has_state()).max_by_key(completeness).copied()
    };
    ranges.iter().filter_map(|(range, copies)| Some((*range, best(copies)?))).collect()
}

/// Adjusts the choice for the ranges that are frozen for a merge. Returns why some of them must wait.
fn follow_merges<'r>(ranges: &Ranges<'r>, chosen: &mut BTreeMap<u64, Left<'r>>) -> Vec<String> {
    let mut waiting = Vec::new();
    let merged: Vec<(u64, u64)> =
        chosen.iter().filter_map(|(range, copy)| Some((*range, copy.replica.frozen_for?))).collect();
    for (range, left) in merged {
        if let Some(on) = chosen.get(&left).map(|copy| copy.node) {
            let beside = ranges[&range].iter().find(|copy| copy.node == on && copy.replica.frozen_for == Some(left));
            chosen.extend(beside.map(|copy| (range, *copy)));
        } else if ranges.get(&left).is_some_and(|copies| copies.iter().any(|copy| copy.replica.may_take_in)) {
            chosen.remove(&range);
            waiting.push(format!(
                "r{range} is unchanged: it was merging into r{left}, which has its quorum. Start the nodes; if r{range} \
                 is still there a minute later, stop them and look again."
            ));
        }
    }
    waiting
}

/// A chosen replica drops the keys that belong to later ranges, and keeps the rest.
fn go_on_alone(
    reports: &[Report],
    ranges: &Ranges<'_>,
    chosen: &BTreeMap<u64, Left<'_>>,
    claims: &mut Vec<Claim>,
    plan: &mut Plan,
    notes: &mut Vec<String>,
) {
    let mut latest_first: Vec<&Left<'_>> = chosen.values().collect();
    latest_first.sort_by_key(|copy| Reverse(copy.replica.span));
    for copy in latest_first {
        let Replica { range, last_term, last_index, .. } = copy.replica;
        let Claim { spans, epoch, .. } = copy.claim();
        let is_later = |claim: &&Claim| claim.epoch > epoch && claim.spans.overlaps_set(&spans);
        let later: Vec<&Claim> = claims.iter().filter(is_later).collect();
        let outlived_by = later.iter().find(|claim| claim.spans.contains(spans.start())).map(|claim| claim.range);
        let taken = spans.intersection(&later.iter().flat_map(|claim| claim.spans.iter().cloned()).collect());
        let mut others: Vec<&Left<'_>> = ranges[range].iter().collect();
        match outlived_by {
            Some(other) => notes.push(format!("The replicas of r{range} are removed: it was merged into r{other}.")),
            None => {
                others.retain(|other| other.node != copy.node);
                let kept = spans.difference(&taken);
                let action = Action::Alone {
                    last_term: *last_term,
                    last_index: *last_index,
                    config: latest(reports, *range) + CONFIG_MARGIN,
                    span: latest_epoch(reports, &kept) + 1,
                    keys: Spans::of(&spans),
                    without: Spans::of(&taken),
                };
                plan.steps.push(Step { node: copy.node, range: *range, action });
                claims.push(Claim { range: *range, spans: kept, epoch });
            }
        }
        plan.steps.extend(others.into_iter().map(Left::removal));
    }
}

impl Left<'_> {
    fn removal(&self) -> Step {
        let Replica { range, last_term, last_index, .. } = self.replica;
        let action = Action::Remove { last_term: *last_term, last_index: *last_index };
        Step { node: self.node, range: *range, action }
    }
}

/// The highest configuration epoch of a range in any report.
fn latest(reports: &[Report], range: u64) -> u64 {
    let replicas = reports.iter().flat_map(|report| &report.replicas).map(|replica| (replica.range, replica.config));
    let known = reports.iter().flat_map(|report| &report.directory).map(|known| (known.range, known.config));
    replicas.chain(known).filter(|(known, _)| *known == range).map(|(_, config)| config).max().unwrap_or(0)
}

/// The highest span epoch of any key of `spans` in any report.
fn latest_epoch(reports: &[Report], spans: &SpanSet) -> u64 {
    let replicas = reports.iter().flat_map(|report| &report.replicas);
    let replicas = replicas.filter(|replica| replica.spans().overlaps_set(spans)).map(|replica| replica.span);
    let known = reports.iter().flat_map(|report| &report.directory);
    let known = known.filter(|known| known.spans().overlaps_set(spans)).map(|known| known.span);
    replicas.chain(known).max().unwrap_or(0)
}

/// Replaces lost ranges with empty ones, and removes their uninitialized replicas. Returns false if some cannot be
/// placed yet, because their keys are still part of a surviving range on the nodes.
fn fill(reports: &[Report], ranges: &Ranges<'_>, gaps: &[Span], wall_ms: u64, plan: &mut Plan) -> bool {
    let known = reports.iter().flat_map(|report| &report.directory).map(|known| known.range);
    let highest = ranges.keys().copied().chain(known).max().unwrap_or(0);
    let first = (FIRST_EMPTIED + wall_ms).max(highest + 1);
    let mut all = true;
    for (turn, gap) in gaps.iter().enumerate() {
        let goes_on = |node: u64, range: u64| !plan.steps.iter().any(|step| (step.node, step.range) == (node, range));
        let has_keys = |report: &Report| {
            let mut there = report.replicas.iter().filter(|replica| replica.has_state());
            there.any(|it| it.spans().overlaps(gap) && goes_on(report.node, it.range))
        };
        let by_turns = reports.iter().cycle().skip(turn % reports.len()).take(reports.len());
        let Some(node) = by_turns.filter(|report| !has_keys(report)).map(|report| report.node).next() else {
            all = false;
            continue;
        };
        let (start, end) = (Hex(gap.start.clone()), Hex(gap.end.clone()));
        let action = Action::Empty { start, end, span: latest_epoch(reports, &gap.clone().into()) + 1 };
        plan.steps.push(Step { node, range: first + turn as u64, action });
        let waits = |copy: &&Left<'_>| !copy.has_state() && gap.contains(&copy.replica.start.0);
        plan.steps.extend(ranges.values().flatten().filter(waits).map(Left::removal));
    }
    all
}

/// Which ranges had these keys, as far as that is known.
fn former(reports: &[Report], gap: &Span) -> String {
    let known = reports.iter().flat_map(|report| &report.directory);
    let known = known.filter(|known| known.spans().overlaps(gap));
    let ranges: BTreeSet<u64> = known.map(|known| known.range).collect();
    if ranges.is_empty() { String::new() } else { format!(" ({})", list("r", ranges)) }
}

fn bounds(reports: &[Report], wall_ms: u64) -> Bounds {
    let highest = |of: &dyn Fn(&Report) -> u64| reports.iter().map(of).max().unwrap_or(0);
    let ranges = |report: &Report| {
        let here = report.replicas.iter().map(|replica| replica.range);
        let all = here.chain(report.directory.iter().map(|known| known.range));
        all.filter(|range| *range < FIRST_EMPTIED).max().unwrap_or(0)
    };
    let members = |report: &Report| {
        let here = report.replicas.iter().map(|replica| &replica.members);
        let all = here.chain(report.directory.iter().map(|known| &known.members)).flatten();
        all.map(|(_, replica)| *replica).max().unwrap_or(0)
    };
    let (seen, by_clock) =
        (Timestamp(highest(&|report| report.highest_timestamp)), Timestamp::new(wall_ms + CLOCK_MARGIN_MS, 0));
    let first = if seen < by_clock { by_clock } else { Timestamp::new(seen.unix_ms() + TIMESTAMP_MARGIN_MS, 0) };
    let place = |report: &Report| {
        let place = report.nodes.iter().find(|place| place.node == report.node).cloned();
        (report.token.clone(), place.unwrap_or_default())
    };
    let node = reports.iter().map(|report| report.node).chain(lost_nodes(reports)).max().unwrap_or(0);
    Bounds {
        numbers: first.0,
        version: reports.iter().map(|report| report.version).max().unwrap_or(0),
        range: highest(&ranges),
        replica: highest(&members),
        node,
        table: highest(&|report: &Report| report.highest_table),
        members: reports.iter().map(place).collect(),
    }
}

// ---- explanations ----

const WHAT_IS_LOST: &str = "Writes to these ranges that reached only the lost nodes WILL BE LOST, even if they were \
    acknowledged. Expect to lose those from about the times above onwards. Unacknowledged writes may appear, and a \
    transaction over several ranges may be partial, so run CHECK TABLE afterwards.";

/// The tables of a replica that continues its range, and the time of its last write.
fn describe_survivor(reports: &[Report], step: &Step) -> Option<String> {
    let report = reports.iter().find(|report| report.node == step.node)?;
    let replica = report.replicas.iter().find(|replica| replica.range == step.range)?;
    let time = jiff::Timestamp::from_millisecond(replica.last_write_ms.cast_signed()).ok();
    let written = time
        .filter(|_| replica.last_write_ms > 0)
        .map_or_else(|| "no applied write".to_owned(), |time| format!("last written at {time}"));
    // A stopped replica does not know whether the end of its log is committed. The plan applies all of it.
    let written = match replica.last_index.saturating_sub(replica.applied) {
        0 => written,
        count => format!("{written} (later log entries that will be applied: {count})"),
    };
    let names = tables::within(reports, &replica.spans());
    let contents = if step.range == SYSTEM_RANGE.0 {
        "the catalog, roles and jobs".to_owned()
    } else if names.is_empty() {
        "no known table".to_owned()
    } else {
        names.join(", ")
    };
    Some(format!("  r{} on n{}, {written}: {contents}", step.range, step.node))
}

fn list(letter: &str, ids: impl IntoIterator<Item = u64>) -> String {
    ids.into_iter().map(|id| format!("{letter}{id}")).collect::<Vec<_>>().join(", ")
}

fn explain(reports: &[Report], plan: &Plan, more: Vec<String>) -> Vec<String> {
    let mut notes = vec![format!("Surviving nodes: {}.", list("n", plan.nodes.iter().copied()))];
    if !plan.lost_nodes.is_empty() {
        notes.push(format!(
            "Permanently excluded: {}. If one of them still has its disk, it may hold newer writes: run `cairn recover \
             look` there, and make a new plan with that report.",
            list("n", plan.lost_nodes.iter().copied())
        ));
    }
    let alone = plan.steps.iter().filter(|step| matches!(step.action, Action::Alone { .. }));
    let survivors: Vec<String> = alone.filter_map(|step| describe_survivor(reports, step)).collect();
    if !survivors.is_empty() {
        notes.push(match plan.rollback {
            Some(_) => "All ranges continue from one replica each, also those that have kept their quorum:".to_owned(),
            None => "These ranges have lost their quorum, and continue from one replica each:".to_owned(),
        });
        notes.extend(survivors);
        notes.push(plan.rollback.as_ref().map_or_else(|| WHAT_IS_LOST.to_owned(), rollback::describe));
    }
    let damaged = reports.iter().flat_map(|report| &report.replicas).filter(|replica| {
        let is_it = |step: &Step| step.range == replica.range && matches!(step.action, Action::Alone { .. });
        replica.defect.is_some() && !has_sound_copy(reports, replica.range) && plan.steps.iter().any(is_it)
    });
    let damaged: BTreeSet<u64> = damaged.map(|replica| replica.range).collect();
    if !damaged.is_empty() {
        notes.push(format!("Only damaged replicas are left of {}: some rows may be unreadable.", list("r", damaged)));
    }
    notes.extend(more);
    let has_system = |step: &&Step| step.range == SYSTEM_RANGE.0 && matches!(step.action, Action::Alone { .. });
    notes.push(match plan.steps.iter().find(has_system) {
        Some(step) => format!(
            "Apply the plan on each survivor. Then start n{} first, which has the system range, then the others, then \
             new nodes with --join.",
            step.node
        ),
        None => "Apply the plan on each survivor. Then start them, in any order, and new ones with --join.".to_owned(),
    });
    notes
}

fn has_sound_copy(reports: &[Report], range: u64) -> bool {
    let mut replicas = reports.iter().flat_map(|report| &report.replicas);
    replicas.any(|replica| replica.range == range && replica.is_sound())
}

#[cfg(test)]
mod tests {
    use keyspace::Key;

    use super::super::file::{Known, Place, Point};
    use super::*;

    /// A replica of a range whose three voters are on the nodes 1 to 3, unless changed.
    fn replica(range: u64, node: u64, (start, end): (&str, &str), last_index: u64) -> Replica {
        let members: Vec<(u64, u64)> = (1..=3).map(|node| (node, range * 10 + node)).collect();
        let key = |text: &str| if text == "Max" { Key::MAX } else { Key::from(text) };
        Replica {
            range,
            replica: range * 10 + node,
            start: Hex(key(start)),
            end: Hex(key(end)),
            config: 4,
            span: 7,
            voters: members.iter().map(|(_, replica)| *replica).collect(),
            members,
            last_term: 6,
            last_index,
            ..Replica::default()
        }
    }

    fn report(node: u64, replicas: Vec<Replica>) -> Report {
        let nodes = (1..=3).map(|node| Place { node, ..Place::default() }).collect();
        Report { cluster: Hex(5), node, token: Hex(node), nodes, replicas, ..Report::default() }
    }

    const SYSTEM: (&str, &str) = ("", "c");

    /// `r2: n1 …`, one for each step.
    fn steps(plan: &Plan) -> Vec<String> {
        let step = |step: &Step| {
            let what = match &step.action {
                Action::Alone { config, span, .. } => format!("alone under {config}.{span}"),
                Action::Remove { .. } => "removed".to_owned(),
                Action::Empty { start, end, span } => format!("empty from {} to {} under {span}", start.0, end.0),
            };
            format!("r{}: n{} {what}", step.range, step.node)
        };
        plan.steps.iter().map(step).collect()
    }

    #[test]
    fn the_most_complete_log_is_chosen() {
        // Two of five voters are left of range 2, and two of three of the others.
        let mut reports = Vec::new();
        for (node, last_index) in [(1, 30), (3, 40)] {
            let mut torn = replica(2, node, ("c", "m"), last_index);
            torn.members.extend([(4, 24), (5, 25)]);
            torn.voters.extend([24, 25]);
            reports.push(report(node, vec![replica(1, node, SYSTEM, 9), torn, replica(3, node, ("m", "Max"), 9)]));
        }
        let made = plan(&reports, 0, PlanOptions::default()).unwrap();
        assert_eq!(steps(&made), ["r2: n3 alone under 1000004.8", "r2: n1 removed"]);
        assert_eq!((made.nodes, made.lost_nodes, made.system), (vec![1, 3], vec![2, 4, 5], None));
        reports[1].replicas[1].defect = Some("it cannot be read".to_owned());
        assert_eq!(steps(&plan(&reports, 0, PlanOptions::default()).unwrap())[0], "r2: n1 alone under 1000004.8");
    }

    #[test]
    fn a_range_with_a_quorum_is_unchanged() {
        let ranges = |node| vec![replica(1, node, SYSTEM, 9), replica(2, node, ("c", "Max"), 9)];
        let why = plan(
            &[report(1, ranges(1)), report(2, ranges(2))],
            0,
            PlanOptions { empties_lost_ranges: true, ..PlanOptions::default() },
        )
        .unwrap_err();
        assert_eq!(why, "Every range can form a quorum from these nodes: start them. There is nothing to recover.");
        let stranger = Report { cluster: Hex(6), ..report(2, ranges(2)) };
        assert_eq!(
            plan(
                &[report(1, vec![]), stranger],
                0,
                PlanOptions { empties_lost_ranges: true, ..PlanOptions::default() }
            )
            .unwrap_err(),
            "n1 and n2 belong to different clusters"
        );
        assert!(
            plan(
                &[report(1, vec![]), report(1, vec![])],
                0,
                PlanOptions { empties_lost_ranges: true, ..PlanOptions::default() }
            )
            .unwrap_err()
            .contains("two reports of n1")
        );
        assert!(
            plan(&[report(1, vec![])], 0, PlanOptions { empties_lost_ranges: true, ..PlanOptions::default() })
                .unwrap_err()
                .contains("restore a backup")
        );
    }

    #[test]
    fn a_range_with_a_quorum_returns_to_the_recovery_point_too() {
        // Range 1 has its voters on lost nodes, and range 2 has two of three on these.
        let survivor = |node, last_index| {
            let system = Replica { voters: vec![14, 15, 16], ..replica(1, node, SYSTEM, 9) };
            let point = Some(Point { at: 70, without: Spans::default() });
            Report { point, ..report(node, vec![system, replica(2, node, ("c", "Max"), last_index)]) }
        };
        let reports = [survivor(1, 30), survivor(2, 40)];
        let made = plan(&reports, 0, PlanOptions::default()).unwrap();
        let system = ["r1: n1 alone under 1000004.8", "r1: n2 removed"];
        assert_eq!(steps(&made), [system, ["r2: n2 alone under 1000004.8", "r2: n1 removed"]].concat());
        assert_eq!(made.rollback.map(|rollback| rollback.at), Some(70));

        let made = plan(&reports, 0, PlanOptions { keeps_latest_writes: true, ..PlanOptions::default() }).unwrap();
        assert_eq!(steps(&made), system);
        assert_eq!(made.rollback, None);
    }

    #[test]
    fn a_recovered_system_range_gets_bounds_above_all_values_in_use() {
        let mut one = report(2, vec![replica(1, 2, SYSTEM, 9), replica(2, 2, ("c", "Max"), 9)]);
        (one.highest_timestamp, one.highest_table, one.version) = (Timestamp::new(77_000, 0).0, 1_034, 2);
        one.directory.push(Known { range: 12, members: vec![(1, 300)], ..Known::default() });
        let first_ms = |wall_ms| Timestamp(bounds(std::slice::from_ref(&one), wall_ms).numbers).unix_ms();
        assert_eq!([90_000, 76_000, 5].map(first_ms), [93_000, 79_000, 137_000]);
        let made = plan(&[one], 5, PlanOptions::default()).unwrap();
        assert_eq!(steps(&made), ["r1: n2 alone under 1000004.8", "r2: n2 alone under 1000004.8"]);
        let bounds = made.system.unwrap();
        assert_eq!((bounds.range, bounds.replica, bounds.node, bounds.table, bounds.version), (12, 300, 3, 1_034, 2));
        assert_eq!(bounds.members, [(Hex(2), Place { node: 2, ..Place::default() })]);
        assert!(made.notes.last().unwrap().contains("start n2 first"), "{:?}", made.notes);
    }

    #[test]
    fn keys_without_a_replica_get_a_new_range_on_request() {
        let mut one = report(1, vec![replica(1, 1, SYSTEM, 9), replica(3, 1, ("m", "Max"), 9)]);
        let lost = Known { range: 2, start: Hex("c".into()), end: Hex("m".into()), span: 11, ..Known::default() };
        one.directory.push(lost);
        let without = plan(std::slice::from_ref(&one), 50, PlanOptions::default()).unwrap();
        assert_eq!(without.steps.len(), 2);
        assert!(
            without
                .notes
                .iter()
                .any(|note| note.starts_with("No replica has survived of the keys [c, m) (r2). They stay"))
        );
        let with = plan(&[one], 50, PlanOptions { empties_lost_ranges: true, ..PlanOptions::default() }).unwrap();
        assert_eq!(steps(&with)[2], "r1000000050: n1 empty from c to m under 12");
    }

    #[test]
    fn a_replica_that_missed_a_split_gives_the_keys_up() {
        // Range 2 was split at k and at p. The middle part survives elsewhere, and the last one only in the old replica.
        let old = replica(2, 1, ("c", "Max"), 9);
        let mut cut_off = replica(4, 3, ("k", "p"), 9);
        cut_off.span = 9;
        let system = |node| replica(1, node, SYSTEM, 9);
        let made =
            plan(&[report(1, vec![system(1), old]), report(3, vec![system(3), cut_off])], 0, PlanOptions::default());
        let made = made.unwrap();
        assert_eq!(steps(&made), ["r4: n3 alone under 1000004.10", "r2: n1 alone under 1000004.8"]);
        let Action::Alone { without, .. } = &made.steps[1].action else { panic!("{made:?}") };
        assert_eq!(*without, Spans::of(&Span::new(Key::from("k"), Key::from("p")).into()));

        // Range 2 has subsumed range 3.
        let mut whole = replica(2, 3, ("c", "Max"), 9);
        whole.span = 9;
        let left_behind = replica(3, 1, ("m", "Max"), 9);
        let reports = [report(1, vec![system(1), left_behind]), report(3, vec![system(3), whole])];
        assert_eq!(
            steps(&plan(&reports, 0, PlanOptions::default()).unwrap()),
            ["r2: n3 alone under 1000004.10", "r3: n1 removed"]
        );
    }

    #[test]
    fn interleaved_ranges_lose_only_the_keys_of_later_ones() {
        let set = |spans: &[(&str, &str)]| -> SpanSet {
            spans.iter().map(|(start, end)| Span::new(Key::from(*start), Key::from(*end))).collect()
        };
        let with_gaps = |replica: Replica, gaps| Replica { gaps: Spans::of(&set(gaps)), ..replica };
        // Range 2 has missed that range 4 took two spans from it. No replica of the keys from r to t is left.
        let old = with_gaps(replica(2, 1, ("c", "Max"), 9), &[("r", "t")]);
        let taken = with_gaps(Replica { span: 9, ..replica(4, 3, ("e", "p"), 9) }, &[("g", "m")]);
        let on = |node, replica_of_rows| report(node, vec![replica(1, node, SYSTEM, 9), replica_of_rows]);
        let made =
            plan(&[on(1, old), on(3, taken)], 50, PlanOptions { empties_lost_ranges: true, ..PlanOptions::default() })
                .unwrap();
        let expected = [
            "r4: n3 alone under 1000004.10",
            "r2: n1 alone under 1000004.8",
            "r1000000050: n1 empty from r to t under 1",
        ];
        assert_eq!(steps(&made), expected);
        let Action::Alone { without, .. } = &made.steps[1].action else { panic!("{made:?}") };
        assert_eq!(*without, Spans::of(&set(&[("e", "g"), ("m", "p")])));
    }

    #[test]
    fn a_merge_is_decided_by_the_left_range() {
        let mut right = replica(3, 1, ("m", "Max"), 20);
        right.frozen_for = Some(2);
        let mut left = replica(2, 1, ("c", "m"), 9);
        left.may_take_in = true;
        let system = |node| replica(1, node, SYSTEM, 9);
        let on = |node: u64, replica: &Replica| Replica { replica: replica.range * 10 + node, ..replica.clone() };
        // The left range has its quorum, so it decides the merge.
        let one = report(1, vec![system(1), left.clone(), right.clone()]);
        let two = report(2, vec![system(2), on(2, &left)]);
        let why =
            plan(&[one, two], 0, PlanOptions { empties_lost_ranges: true, ..PlanOptions::default() }).unwrap_err();
        assert!(why.starts_with("r3 is unchanged: it was merging into r2") && why.contains("Every other"), "{why}");
        // Neither has a quorum, so both continue on the node with the more complete left log.
        let five = |mut replica: Replica| {
            replica.voters.extend([98, 99]);
            replica
        };
        let ahead = Replica { last_index: 30, ..on(2, &left) };
        let one = report(1, vec![system(1), five(left), five(Replica { last_index: 40, ..right.clone() })]);
        let two = report(2, vec![system(2), five(ahead), five(on(2, &right))]);
        let steps =
            steps(&plan(&[one, two], 0, PlanOptions { empties_lost_ranges: true, ..PlanOptions::default() }).unwrap());
        assert!(steps.iter().all(|step| step.contains("n2 alone") || step.contains("n1 removed")), "{steps:?}");
    }
}
