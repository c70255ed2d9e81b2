//! Columns that a plan gets only if the statement refers to them: system columns, and the witnesses of outer joins.
//!
//! Such a reference is bound after the plan of its FROM item has been built. It gets an id like any other column, and
//! [`LateColumns::supply`] then adds the column to that plan. The place is found by following a *sibling*, which is an
//! ordinary column of the same item, down the plan.
//!
//! `xmin` is a 32-bit hash of the id of the row's writer, which RETURNING knows before the commit. Ranges send it only
//! on request. `xmax`, `cmin` and `cmax` are 0, except that RETURNING has the writer in `xmax` for a row that ON
//! CONFLICT has updated. Clients distinguish updates from inserts by that.

use std::collections::{BTreeMap, BTreeSet};

use catalog::SystemColumn;

use super::columns::ColumnIds;
use super::from::system_field;
use super::literal;
use crate::plan::{Node, Plan, Scan, deeper};

#[derive(Default)]
pub(super) struct LateColumns {
    /// By id.
    offered: BTreeMap<usize, LateColumn>,
    /// The ids of system columns, by sibling and attribute number.
    system: BTreeMap<(usize, i16), usize>,
    /// The ids that are referred to, and that no plan has yet.
    missing: Vec<usize>,
    /// The ids of all witnesses.
    witnesses: BTreeSet<usize>,
}

struct LateColumn {
    sibling: usize,
    source: Source,
    is_used: bool,
}

#[derive(Clone, Copy)]
enum Source {
    /// A system column of the scan that defines the sibling.
    System(SystemColumn),
    /// A constant, computed where the sibling has passed through this many joins.
    Witness { joins: usize },
}

impl LateColumns {
    /// The id of a system column of the scan that defines `sibling`.
    pub fn offer_system(&mut self, sibling: usize, column: SystemColumn, ids: &ColumnIds) -> usize {
        let id = *self.system.entry((sibling, column.attnum())).or_insert_with(|| ids.allocate());
        self.offered.entry(id).or_insert(LateColumn { sibling, source: Source::System(column), is_used: false });
        id
    }

    pub fn system_id(&self, sibling: usize, column: SystemColumn) -> Option<usize> {
        self.system.get(&(sibling, column.attnum())).copied()
    }

    /// The id of a column that is true in each row of `rows`. A plan without a sibling gets it at once.
    pub fn offer_witness(&mut self, rows: &mut Plan, ids: &ColumnIds) -> usize {
        let (id, sibling) = (ids.allocate(), rows.row_ids().first().copied());
        match sibling.and_then(|sibling| Some((sibling, joins_passed(rows, sibling)?))) {
            Some((sibling, joins)) => {
                self.offered.insert(id, LateColumn { sibling, source: Source::Witness { joins }, is_used: false });
            }
            None => add_witness(rows, id),
        }
        self.witnesses.insert(id);
        id
    }

    pub fn is_witness(&self, id: usize) -> bool {
        self.witnesses.contains(&id)
    }

    /// Notes a reference to a column, which may be an ordinary one.
    pub fn note_use(&mut self, id: usize) {
        if let Some(column) = self.offered.get_mut(&id).filter(|column| !column.is_used) {
            column.is_used = true;
            self.missing.push(id);
        }
    }

    /// A column of the same FROM item that its plan has already.
    pub fn sibling_of(&self, id: usize) -> usize {
        self.offered.get(&id).map_or(id, |column| column.sibling)
    }

    /// Adds the missing columns of the FROM items in `plan` to its output.
    pub fn supply(&mut self, plan: &mut Plan) {
        let offered = &self.offered;
        self.missing.retain(|id| {
            let column = &offered[id];
            let Some(joins) = joins_passed(plan, column.sibling) else { return true };
            column.add_to(plan, *id, joins);
            false
        });
    }
}

impl LateColumn {
    /// The sibling passes through `passed` joins in `plan`.
    fn add_to(&self, plan: &mut Plan, id: usize, passed: usize) {
        match (self.source, &mut plan.node) {
            (Source::Witness { joins }, _) if joins == passed => add_witness(plan, id),
            (
                Source::System(column),
                Node::Scan(Scan { table, columns, .. }) | Node::VirtualScan { table, columns, .. },
            ) => {
                columns.push(column.id());
                plan.ids.push(id);
                plan.fields.push(system_field(table, column));
            }
            (_, node) => {
                let below = passed - usize::from(is_join(node));
                let input = input_with(node, self.sibling).expect("the sibling leads to the source of the column");
                deeper(|| self.add_to(input, id, below));
                plan.pass_on(id);
            }
        }
    }
}

/// The input that returns the column `id`. Joins are mostly left-deep, so the first input is not searched.
pub(super) fn input_with(node: &mut Node, id: usize) -> Option<&mut Plan> {
    let mut inputs = node.inputs_mut().into_iter();
    let first = inputs.next();
    inputs.find(|input| joins_passed(input, id).is_some()).or(first)
}

/// The number of joins between the node that creates a column and the output; `None` if the output lacks the column.
fn joins_passed(plan: &Plan, id: usize) -> Option<usize> {
    let is_own = plan.ids.contains(&id);
    let below = deeper(|| match &plan.node {
        Node::Project { input, .. } if is_own => joins_passed(input, id),
        node => node.passed_through().find_map(|input| joins_passed(input, id)),
    });
    below.map(|joins| joins + usize::from(is_join(&plan.node))).or(is_own.then_some(0))
}

fn is_join(node: &Node) -> bool {
    matches!(node, Node::Join(_) | Node::Apply(_))
}

fn add_witness(plan: &mut Plan, id: usize) {
    *plan = plan.take().forwarding(|_| true).with_column(id, literal::boolean(true));
}
