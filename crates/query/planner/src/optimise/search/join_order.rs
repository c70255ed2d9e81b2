//! Chooses the order of the joins of a graph, by dynamic programming over sets of relations.
//!
//! A small graph gets all joins of connected subgraphs, bushy ones included. A larger one is first ordered greedily. The
//! cost of that plan sets a budget, so that planning stays a fraction of running: for all joins if they fit into it, and
//! otherwise for a beam search, which extends the most promising sets of each size by one relation.

use hashbrown::HashMap;

use super::cost::SEEK;
use super::dispatch::Search;
use super::enumerate::connected_pairs;
use super::goal::Goal;
use super::graph::JoinGraph;
use super::join_methods::{JoinMethods, Joined};
use super::memo::GroupId;
use super::path::Paths;
use super::relation_set::RelationSet;

/// So many relations have at most 301 pairs of sets.
const SMALL_GRAPH: usize = 6;

/// One pair of sets may be tried for so much estimated cost, up to a limit.
const COST_PER_PAIR: f64 = 16.0;
const PAIRS_MAX: usize = 30_000;

/// A beam search starts from at least so many relations, because the smallest one may be a poor start.
const STARTS_MIN: usize = 16;

impl<'m> Search<'m> {
    pub fn join_paths(&mut self, id: GroupId, graph: &'m JoinGraph, goal: &Goal) -> Paths<'m> {
        let (methods, kept) = JoinMethods::new(self, id, graph, goal);
        let paths = JoinOrder { methods, graph, sets: HashMap::default() }.solve(goal);
        self.filtered(paths, &kept, goal)
    }
}

struct JoinOrder<'j, 'm> {
    methods: JoinMethods<'j, 'm>,
    graph: &'m JoinGraph,
    sets: HashMap<RelationSet, Joined<'m>, foldhash::fast::FixedState>,
}

impl<'m> JoinOrder<'_, 'm> {
    fn solve(mut self, goal: &Goal) -> Paths<'m> {
        let count = self.graph.relations.len();
        for relation in 0..count {
            self.sets.insert(RelationSet::of(relation), self.methods.relation(relation));
        }
        if count <= SMALL_GRAPH {
            self.exhaustive(usize::MAX);
        }
        if self.result().is_none() {
            self.beam(1);
            let cost = self
                .result()
                .map_or(0.0, |paths| paths.first_rows(if goal.may_stop { 100.0 } else { f64::MAX }).1.total);
            let budget = ((cost / COST_PER_PAIR) as usize).min(PAIRS_MAX).min(self.methods.search.pairs_left);
            self.methods.search.pairs_left -= budget;
            if !self.exhaustive(budget) && budget / (count * count) > 1 {
                self.beam(budget / (count * count));
            }
        }
        self.result().cloned().unwrap_or_else(|| self.methods.search.no_paths(goal))
    }

    fn result(&self) -> Option<&Paths<'m>> {
        self.sets.get(&self.graph.all()).map(|all| &all.paths)
    }

    /// Returns false, and tries nothing, if there are more pairs than `budget`.
    fn exhaustive(&mut self, budget: usize) -> bool {
        let neighbours: Vec<u64> = self.graph.relations.iter().map(|relation| relation.neighbours.mask()).collect();
        let pairs = if neighbours.len() <= 64 { connected_pairs(&neighbours, budget) } else { None };
        for (a, b) in pairs.iter().flatten() {
            self.join(RelationSet::from_mask(*a), RelationSet::from_mask(*b));
        }
        pairs.is_some()
    }

    /// Keeps `width` sets of each size. It finds a path if any relation has one to start from.
    fn beam(&mut self, width: usize) {
        let all = self.graph.all();
        let starts = all.iter().map(RelationSet::of).filter(|set| !self.sets[set].paths.is_empty());
        let mut level = self.most_promising(starts.collect(), width.max(STARTS_MIN));
        for _ in 1..all.len() {
            let mut next = Vec::new();
            for set in level {
                let adjacent = set.iter().fold(set, |all, relation| all | self.graph.relations[relation].neighbours);
                let before = next.len();
                // A cross product is the last resort.
                for candidates in [adjacent - set, all - adjacent] {
                    if next.len() == before {
                        next.extend(candidates.iter().filter_map(|relation| self.join(set, RelationSet::of(relation))));
                    }
                }
            }
            level = self.most_promising(next, width);
        }
    }

    /// Ranks sets by their cost so far, and by their rows, for each of which the next join has work to do.
    fn most_promising(&self, sets: Vec<RelationSet>, count: usize) -> Vec<RelationSet> {
        let rank = |joined: &Joined<'_>| joined.paths.cheapest().cost.at(1.0) + joined.rows * SEEK;
        let mut ranked: Vec<(f64, RelationSet)> = sets.into_iter().map(|set| (rank(&self.sets[&set]), set)).collect();
        ranked.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
        ranked.dedup_by_key(|(_, set)| *set);
        ranked.into_iter().take(count).map(|(_, set)| set).collect()
    }

    /// Adds the paths that join two sets. Returns their union if it has a path.
    fn join(&mut self, a: RelationSet, b: RelationSet) -> Option<RelationSet> {
        interrupt::checkpoint();
        if !self.sets.contains_key(&a) || !self.sets.contains_key(&b) {
            return None;
        }
        let link = self.graph.link(a, b)?;
        let known = self.sets.remove(&(a | b));
        let joined = self.methods.join(&link, &self.sets[&link.left], &self.sets[&link.right], known);
        (!joined.paths.is_empty()).then(|| {
            self.sets.insert(a | b, joined);
            a | b
        })
    }
}
