//! Directed graphs over the numbers from zero, for putting tables and changes in order.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Returns the nodes so that each follows its `prerequisites`. Every cycle is cut at one of its nodes, which gets a mark in
/// `is_cut`. No node waits for one that has this mark. The search begins at each of `roots` in turn, which must include all
/// nodes, and cuts a cycle where it enters it.
pub(super) fn cut_cycles(
    prerequisites: &[Vec<usize>],
    roots: impl Iterator<Item = usize>,
    is_cut: &mut [bool],
) -> Vec<usize> {
    let count = prerequisites.len();
    let (mut is_seen, mut is_done) = (vec![false; count], vec![false; count]);
    let (mut path, mut order) = (Vec::new(), Vec::with_capacity(count));
    for root in roots {
        if !std::mem::replace(&mut is_seen[root], true) {
            path.push((root, prerequisites[root].iter()));
        }
        while let Some((node, rest)) = path.last_mut() {
            match rest.next().copied() {
                Some(next) if is_done[next] || is_cut[next] => {}
                Some(next) if is_seen[next] => is_cut[next] = true,
                Some(next) => {
                    is_seen[next] = true;
                    path.push((next, prerequisites[next].iter()));
                }
                None => {
                    is_done[*node] = true;
                    order.push(*node);
                    path.pop();
                }
            }
        }
    }
    order
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Edge {
    /// These edges form no cycle.
    Required,
    /// It is ignored if no node can be placed otherwise.
    Preferred,
}

/// A topological sort that keeps the nodes in their own order where it can.
pub(super) struct Precedence {
    /// The caller's nodes, and then junctions, which connect many nodes with many in a linear number of edges.
    nodes: Vec<Node>,
    count: usize,
}

#[derive(Clone, Default)]
struct Node {
    successors: Vec<(usize, Edge)>,
    /// The predecessors that are not placed yet, by [`Edge`].
    waits: [u32; 2],
    /// It is placed as soon as it may be.
    is_urgent: bool,
    /// Its successors become urgent when it is placed.
    urges: bool,
}

impl Precedence {
    pub fn new(count: usize) -> Precedence {
        Precedence { nodes: vec![Node::default(); count], count }
    }

    /// Puts all of `earlier` before all of `later`.
    pub fn add(&mut self, earlier: &[usize], later: &[usize], edge: Edge) {
        if earlier.len() > 1 && later.len() > 1 {
            let junction = [self.nodes.len()];
            self.nodes.push(Node::default());
            self.add(earlier, &junction, edge);
            return self.add(&junction, later, edge);
        }
        for from in earlier {
            for to in later.iter().filter(|to| *to != from) {
                self.nodes[*from].successors.push((*to, edge));
                self.nodes[*to].waits[edge as usize] += 1;
            }
        }
    }

    /// Once `node` is placed, the nodes that depend on it go before all others.
    pub fn hurry_after(&mut self, node: usize) {
        self.nodes[node].urges = true;
    }

    /// The position of each node. `None` if required edges form a cycle.
    pub fn positions(mut self) -> Option<Vec<u64>> {
        let mut candidates: BinaryHeap<_> = (0..self.nodes.len()).filter_map(|node| self.candidate(node)).collect();
        let (mut positions, mut next) = (vec![None; self.nodes.len()], 0);
        while let Some(Reverse((.., node))) = candidates.pop() {
            positions[node].get_or_insert(next);
            next += 1;
            for (successor, edge) in std::mem::take(&mut self.nodes[node].successors) {
                self.nodes[successor].waits[edge as usize] -= 1;
                if edge == Edge::Required && (self.nodes[node].urges || self.nodes[node].is_urgent) {
                    self.nodes[successor].is_urgent = true;
                }
                candidates.extend(self.candidate(successor));
            }
        }
        positions.into_iter().take(self.count).collect()
    }

    /// The priority of a node that may be placed: junctions first, and last those that would ignore a preferred edge.
    fn candidate(&self, node: usize) -> Option<Reverse<(bool, bool, bool, usize)>> {
        let ([required, preferred], is_own) = (self.nodes[node].waits, node < self.count);
        (required == 0 && (is_own || preferred == 0)).then_some(Reverse((
            preferred > 0,
            is_own,
            !self.nodes[node].is_urgent,
            node,
        )))
    }
}
