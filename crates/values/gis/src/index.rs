//! Finds the edges of a shape by their boxes.

use std::cell::Cell;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use rstar::primitives::{GeomWithData, Rectangle};
use rstar::{ParentNode, RTree, RTreeNode};
use types::modules::postgis::Bounds;

/// A tree pays only for more boxes and more searches than these. Until then a search tests every box.
const SCANNED_BOXES_MAX: usize = 32;
const SCANS_MAX: u32 = 16;

/// The tree computes areas, which must stay finite.
pub const MAGNITUDE_MAX: f64 = 1e100;

/// The nanoseconds that a visit takes, roughly.
const VISIT_STEPS: usize = 64;

type Leaf<const N: usize> = GeomWithData<Rectangle<[f64; N]>, usize>;

pub struct BoxIndex<const N: usize> {
    boxes: Vec<Bounds<N>>,
    pub bounds: Bounds<N>,
    scans: AtomicU32,
    tree: OnceLock<RTree<Leaf<N>>>,
}

impl<const N: usize> BoxIndex<N> {
    pub fn new(boxes: Vec<Bounds<N>>) -> BoxIndex<N> {
        let bounds = boxes.iter().copied().fold(Bounds::EMPTY, Bounds::union);
        BoxIndex { boxes, bounds, scans: AtomicU32::new(0), tree: OnceLock::new() }
    }

    pub fn boxes(&self) -> &[Bounds<N>] {
        &self.boxes
    }

    /// Visits the position of each box that `is_wanted`, which must then also hold for any box around it.
    pub fn search<B>(
        &self,
        is_wanted: impl Fn(&Bounds<N>) -> bool,
        mut visit: impl FnMut(usize) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        if !is_wanted(&self.bounds) {
            return Continue(());
        }
        let mut try_box = |at: usize| {
            if !is_wanted(&self.boxes[at]) {
                return Continue(());
            }
            interrupt::advance(VISIT_STEPS);
            visit(at)
        };
        match self.tree() {
            Some(tree) => descend(tree.root(), &is_wanted, &mut try_box),
            None => {
                interrupt::advance(self.boxes.len());
                (0..self.boxes.len()).try_for_each(try_box)
            }
        }
    }

    pub fn for_each_overlapping(&self, other: &Bounds<N>, mut visit: impl FnMut(usize)) {
        let each = |at| {
            visit(at);
            Continue::<()>(())
        };
        let _never_broken = self.search(|bounds| bounds.overlaps(other), each);
    }

    /// The pair of a box of each index for which `measure` gives the least distance, if that is at most `limit`. The distance must
    /// be at least that of the boxes. The search ends at the first distance that is `enough`.
    pub fn closest<T>(
        &self,
        other: &BoxIndex<N>,
        [enough, limit]: [f64; 2],
        measure: impl Fn(usize, usize) -> (f64, T),
    ) -> Option<(f64, T)> {
        let (limit, mut best) = (Cell::new(limit), None);
        let mut try_pair = |own: usize, theirs: usize| {
            let (distance, found) = measure(own, theirs);
            if distance < limit.get() || distance == limit.get() && best.is_none() {
                limit.set(distance);
                best = Some((distance, found));
            }
            if distance <= enough { Break(()) } else { Continue(()) }
        };
        // The tree of the larger one is searched, and may already exist.
        let is_smaller = self.boxes.len() <= other.boxes.len().max(SCANNED_BOXES_MAX);
        let (outer, inner) = if is_smaller { (self, other) } else { (other, self) };
        let _ended_early = outer.boxes.iter().enumerate().try_for_each(|(at, bounds)| {
            let is_near = |near: &Bounds<N>| near.distance(bounds) * (1.0 - 1e-12) <= limit.get();
            inner.search(is_near, |near| if is_smaller { try_pair(at, near) } else { try_pair(near, at) })
        });
        best
    }

    fn tree(&self) -> Option<&RTree<Leaf<N>>> {
        let is_moderate = |corner: [f64; N]| corner.iter().all(|ordinate| ordinate.abs() < MAGNITUDE_MAX);
        if self.tree.get().is_none()
            && (self.boxes.len() <= SCANNED_BOXES_MAX
                || self.scans.fetch_add(1, Relaxed) < SCANS_MAX
                || !self.boxes.iter().all(|bounds| is_moderate(bounds.min) && is_moderate(bounds.max)))
        {
            return None;
        }
        let leaf = |(at, bounds): (usize, &Bounds<N>)| Leaf::new(Rectangle::from_corners(bounds.min, bounds.max), at);
        Some(self.tree.get_or_init(|| RTree::bulk_load(self.boxes.iter().enumerate().map(leaf).collect())))
    }
}

fn descend<const N: usize, B>(
    node: &ParentNode<Leaf<N>>,
    is_wanted: &impl Fn(&Bounds<N>) -> bool,
    try_box: &mut impl FnMut(usize) -> ControlFlow<B>,
) -> ControlFlow<B> {
    interrupt::advance(VISIT_STEPS);
    node.children().iter().try_for_each(|child| match child {
        RTreeNode::Leaf(leaf) => try_box(leaf.data),
        RTreeNode::Parent(inner)
            if is_wanted(&Bounds { min: inner.envelope().lower(), max: inner.envelope().upper() }) =>
        {
            descend(inner, is_wanted, try_box)
        }
        RTreeNode::Parent(_) => Continue(()),
    })
}
