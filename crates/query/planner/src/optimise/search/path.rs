//! Paths: the candidate plans of the search. They share their inputs, and only the chosen one is built.

use std::rc::Rc;

use functions::{Expr, SortKey};
use smallvec::{SmallVec, smallvec};

use super::access::Access;
use super::cost::{Cost, Noise};
use super::goal::Goal;
use super::memo::GroupId;
use super::relation_set::RelationSet;
use super::view_cost::KeyCounts;
use crate::plan::deeper;

/// If there are more paths than fractions here, a path is kept only if it is the cheapest for reading one of these
/// fractions.
const FRACTIONS: [f64; 6] = [0.0, 1e-4, 1e-3, 1e-2, 0.1, 1.0];

/// Costs that differ by rounding only are equal, and the path that was offered first stays.
const TOLERANCE: f64 = 1.0 + 1e-12;

#[derive(Clone)]
pub struct Path {
    pub step: Step,
    pub inputs: SmallVec<[Rc<Path>; 2]>,
    pub rows: f64,
    pub cost: Cost,
    /// The rows are ordered by so many leading keys of the goal's order.
    pub sorted: usize,
    /// Set if the keys of a hash join can filter the rows at their source: the work that remains if no row passes.
    pub filtered_cost: Option<f64>,
}

/// The top operator of a path.
#[derive(Clone)]
pub enum Step {
    /// `reverse` is set if the order of the index is used. `conditions` are those of the goal.
    Scan {
        group: GroupId,
        access: Rc<Access>,
        reverse: Option<bool>,
        conditions: Vec<Expr>,
    },
    /// A system view under the `conditions` of the goal.
    View {
        group: GroupId,
        conditions: Vec<Expr>,
        keys: KeyCounts,
    },
    /// The group's own node. With `ordered`, it relies on the order of its input.
    Node {
        group: GroupId,
        ordered: bool,
    },
    /// An Append of the group's inputs, which merges by `order` and skips partitions by `conditions`.
    Append {
        group: GroupId,
        order: Vec<SortKey>,
        conditions: Vec<Expr>,
    },
    /// A join within the group's graph. The inputs are those for `left` and `right`.
    Join {
        group: GroupId,
        left: RelationSet,
        right: RelationSet,
        method: JoinMethod,
    },
    Sort {
        keys: Vec<SortKey>,
        presorted: usize,
    },
    Filter(Vec<Expr>),
    /// One row for each value of the expressions.
    Unique(Vec<Expr>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum JoinMethod {
    /// Holds the right input in memory. Without a key it is a nested loop.
    Hash,
    /// Both inputs ascend by the key of the term with this position.
    Merge(usize),
    /// The right input is a scan whose key ranges depend on the left row.
    Lookup,
    /// The right input is any plan with parameters, and runs for each left row.
    Apply,
    /// The right input is a lateral item, which runs for each left row.
    Lateral,
}

impl Path {
    pub fn new(step: Step, inputs: impl IntoIterator<Item = Rc<Path>>, rows: f64, cost: Cost) -> Path {
        Path { step, inputs: inputs.into_iter().collect(), rows, cost, sorted: 0, filtered_cost: None }
    }

    /// A step that keeps the rows of its input, and their order.
    pub fn above(input: &Rc<Path>, step: Step, cost: Cost) -> Path {
        Path { step, inputs: smallvec![input.clone()], cost, filtered_cost: None, ..**input }
    }

    /// Whether a step of the path may generate all rows of a system view.
    pub fn generates_whole_view(&self) -> bool {
        matches!(self.step, Step::View { keys, .. } if !keys.selects_objects())
            || self.inputs.iter().any(|input| deeper(|| input.generates_whole_view()))
    }

    /// Whether a step of the path sorts.
    pub fn sorts(&self) -> bool {
        matches!(self.step, Step::Sort { .. }) || self.inputs.iter().any(|input| input.sorts())
    }
}

/// The paths for one goal, none of which dominates another.
#[derive(Clone)]
pub struct Paths<'n> {
    list: SmallVec<[Rc<Path>; 2]>,
    may_stop: bool,
    sorted_min: usize,
    noise: &'n Noise,
}

impl<'n> Paths<'n> {
    pub fn new(goal: &Goal, noise: &'n Noise) -> Paths<'n> {
        Paths { list: SmallVec::new(), may_stop: goal.may_stop, sorted_min: goal.is_ordered().into(), noise }
    }

    pub fn offer(&mut self, path: Path) {
        self.offer_with(path.cost, path.sorted, || path);
    }

    /// Makes the path only if it is kept, and gives it `cost` and `sorted`.
    pub fn offer_with(&mut self, cost: Cost, sorted: usize, make: impl FnOnce() -> Path) {
        let (cost, may_stop) = (self.noise.distort(cost), self.may_stop);
        let is_no_dearer =
            |a: Cost, b: Cost| a.at(1.0) <= b.at(1.0) * TOLERANCE && (!may_stop || a.at(0.0) <= b.at(0.0) * TOLERANCE);
        if sorted < self.sorted_min || self.iter().any(|kept| kept.sorted >= sorted && is_no_dearer(kept.cost, cost)) {
            return;
        }
        self.list.retain(|kept| kept.sorted > sorted || !is_no_dearer(cost, kept.cost));
        self.list.push(Rc::new(Path { cost, sorted, ..make() }));
        if self.list.len() > FRACTIONS.len() {
            self.thin_out();
        }
    }

    fn thin_out(&mut self) {
        let all = self.list.clone();
        self.list.retain(|path| {
            let rivals = || all.iter().filter(|rival| rival.sorted >= path.sorted);
            FRACTIONS.iter().any(|fraction| rivals().all(|rival| rival.cost.at(*fraction) >= path.cost.at(*fraction)))
        });
    }

    pub fn iter(&self) -> impl Iterator<Item = &Rc<Path>> {
        self.list.iter()
    }

    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// The cheapest path for reading this fraction of the rows. There must be a path.
    pub fn cheapest_for(&self, fraction: f64) -> &Rc<Path> {
        let cheapest = self.iter().min_by(|a, b| a.cost.at(fraction).total_cmp(&b.cost.at(fraction)));
        cheapest.expect("a goal without an order has a path")
    }

    pub fn cheapest(&self) -> &Rc<Path> {
        self.cheapest_for(1.0)
    }

    /// The cheapest path for reading so many rows, and what they cost.
    pub fn first_rows(&self, rows: f64) -> (Rc<Path>, Cost) {
        let fraction = rows / self.cheapest().rows.max(1.0);
        let path = self.cheapest_for(fraction);
        (path.clone(), path.cost.truncated(fraction))
    }
}
