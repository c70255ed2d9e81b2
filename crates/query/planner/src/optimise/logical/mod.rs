//! The logical form of a plan, in which expressions refer to columns by plan-wide ids.
//!
//! `Expr::Column::index` is then an id, and so are the keys of a `LockTarget`. `Plan::ids` and `Plan::fields` list only
//! the columns that a node *defines*. Its output is the columns that it passes through from its inputs, followed by
//! these. A projection defines all its columns, and reuses the id of an input column that it only forwards. So passes
//! move conditions, reorder joins and drop columns without renumbering anything.
//!
//! Some inputs are read by position ([`InputUse::ByPosition`]), such as those of a UNION. Their columns must stay in
//! order, so a join below them always has a projection on top. The expressions of a write stay positional throughout.

mod column_set;
mod context;
mod lower;
mod validate;

use std::collections::BTreeMap;

use functions::Expr;
use smallvec::{SmallVec, smallvec};
use types::SqlType;

pub use self::column_set::ColumnSet;
pub use self::context::PassContext;
pub use self::lower::lower;
pub use self::validate::validate;
use crate::plan::expression::{conjunction, is_volatile};
use crate::plan::{ApplyKind, Field, Join, JoinKind, Node, Plan, SetExpr, deeper};

/// A column of a logical plan.
#[derive(Clone, Copy, Debug)]
pub struct Column<'p> {
    pub id: usize,
    pub field: &'p Field,
}

impl Column<'_> {
    pub fn expr(self) -> Expr {
        column(self.id, self.field.ty)
    }
}

pub fn column(id: usize, ty: SqlType) -> Expr {
    Expr::Column { index: id, ty }
}

/// How a node reads one of its inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputUse {
    /// The node returns the input's columns, and its expressions may read them.
    PassedThrough,
    /// Only the node's expressions read the input.
    ById,
    ByPosition,
}

impl Node {
    /// `index` counts as in [`Node::inputs`].
    pub(crate) fn input_use(&self, index: usize) -> InputUse {
        match (self, index) {
            (Node::Join(join), 1) if !join.kind.returns_right() => InputUse::ById,
            (Node::Apply(apply), 1) => match apply.kind {
                ApplyKind::Lateral { .. } => InputUse::PassedThrough,
                ApplyKind::Exists => InputUse::ById,
                ApplyKind::Scalar | ApplyKind::Array | ApplyKind::Compare { .. } => InputUse::ByPosition,
            },
            (Node::With { ctes, .. }, _) if index < ctes.len() => InputUse::ByPosition,
            (Node::InitPlan { .. }, 0) | (Node::Limit { .. }, 1) => InputUse::ByPosition,
            (Node::Project { .. } | Node::ProjectSet { .. } | Node::Aggregate { .. }, _) => InputUse::ById,
            (Node::SetOperation { .. } | Node::Append(_) | Node::Recursive { .. }, _) => InputUse::ByPosition,
            (node, _) if node.is_write() => InputUse::ByPosition,
            _ => InputUse::PassedThrough,
        }
    }

    /// Whether the node depends on exactly the columns that the input has.
    pub(crate) fn reads_whole_input(&self, index: usize) -> bool {
        self.input_use(index) == InputUse::ByPosition || matches!(self, Node::Distinct { on: None, .. })
    }

    pub(crate) fn passed_through(&self) -> impl DoubleEndedIterator<Item = &Plan> {
        let inputs = self.input_list().into_iter().enumerate();
        inputs.filter(|(index, _)| self.input_use(*index) == InputUse::PassedThrough).map(|(_, input)| input)
    }

    /// Whether the columns that the node defines are part of its output. Those of a semi-join's lookups are not.
    fn returns_own_columns(&self) -> bool {
        !matches!(self, Node::LookupJoin { kind, .. } if !kind.returns_right())
    }

    /// Visits the id of every column that the node itself refers to.
    pub(crate) fn column_refs(&self, visit: &mut dyn FnMut(usize)) {
        if let Node::LockRows { targets, .. } = self {
            targets.iter().flat_map(|target| &target.key).for_each(|id| visit(*id));
        }
        if !self.is_write() {
            self.exprs(&mut |expr| crate::plan::expression::columns(expr, visit));
        }
    }
}

impl Plan {
    /// A node that defines no columns.
    pub(crate) fn passing(node: Node) -> Plan {
        Plan::new(node, Vec::new())
    }

    pub(crate) fn defining<'c>(node: Node, columns: impl IntoIterator<Item = Column<'c>>) -> Plan {
        let (ids, fields) = columns.into_iter().map(|column| (column.id, column.field.clone())).unzip();
        Plan { ids, ..Plan::new(node, fields) }
    }

    /// Moves the plan out, and leaves a placeholder that is about to be overwritten.
    pub(crate) fn take(&mut self) -> Plan {
        std::mem::replace(self, Plan::passing(Node::Values { rows: Vec::new() }))
    }

    pub(crate) fn own_columns(&self) -> impl Iterator<Item = Column<'_>> {
        self.ids.iter().zip(&self.fields).map(|(id, field)| Column { id: *id, field })
    }

    /// The position of a column among those that this node defines.
    pub(crate) fn own_position(&self, id: usize) -> Option<usize> {
        self.ids.iter().position(|own| *own == id)
    }

    /// The output columns, in order.
    pub(crate) fn outputs(&self) -> Vec<Column<'_>> {
        let mut reversed = Vec::new();
        let mut pending: SmallVec<[&Plan; 8]> = smallvec![self];
        while let Some(plan) = pending.pop() {
            if plan.node.returns_own_columns() {
                let start = reversed.len();
                reversed.extend(plan.own_columns());
                reversed[start..].reverse();
            }
            pending.extend(plan.node.passed_through());
        }
        reversed.reverse();
        reversed
    }

    pub(crate) fn output_set(&self) -> ColumnSet {
        self.outputs().iter().map(|column| column.id).collect()
    }

    /// The plan below a filter with these conditions, if there are any.
    pub(crate) fn filtered(self, conditions: impl IntoIterator<Item = Expr>) -> Plan {
        match conjunction(conditions) {
            Some(condition) => Plan::passing(Node::Filter { input: Box::new(self), condition }),
            None => self,
        }
    }

    /// A join whose keys are not chosen yet.
    pub(crate) fn joined(self, kind: JoinKind, right: Plan, conditions: impl IntoIterator<Item = Expr>) -> Plan {
        let (left, right, condition) = (Box::new(self), Box::new(right), conjunction(conditions));
        Plan::passing(Node::Join(Join { kind, left, right, equal: Vec::new(), condition }))
    }

    /// A projection that forwards the columns of this plan for which `keep` holds.
    pub(crate) fn forwarding(self, mut keep: impl FnMut(usize) -> bool) -> Plan {
        let mut columns = self.outputs();
        columns.retain(|column| keep(column.id));
        let exprs = columns.iter().map(|column| column.expr()).collect();
        let projection = Plan::defining(Node::Values { rows: Vec::new() }, columns);
        Plan { node: Node::Project { input: Box::new(self), exprs }, ..projection }
    }

    /// Adds a column to a projection.
    pub(crate) fn with_column(mut self, id: usize, expr: Expr) -> Plan {
        let Node::Project { exprs, .. } = &mut self.node else { unreachable!("only a projection computes columns") };
        self.ids.push(id);
        self.fields.push(Field::unnamed(expr.ty()));
        exprs.push(expr);
        self
    }

    /// Keeps those of the node's own columns for which `keep` is true.
    pub(crate) fn retain_own(&mut self, keep: &[bool]) {
        retain_marked(&mut self.ids, keep);
        retain_marked(&mut self.fields, keep);
    }

    /// Merges a projection with the projections directly below it, unless that would repeat work or side effects.
    pub(crate) fn merge_projections(&mut self) {
        let is_trivial = |expr: &Expr| matches!(expr, Expr::Column { .. } | Expr::Const { .. } | Expr::Param { .. });
        while let Node::Project { input, exprs } = &mut self.node
            && let Node::Project { input: below, exprs: computed } = &mut input.node
            && (computed.iter().all(is_trivial) || exprs.iter().all(is_trivial) && !computed.iter().any(is_volatile))
        {
            let definitions = Definitions::new(&input.ids, computed.iter());
            exprs.iter_mut().for_each(|expr| definitions.substitute(expr));
            let below = below.take();
            **input = below;
        }
    }
}

/// Changes the numbers by which a node refers to columns.
pub fn renumber(node: &mut Node, number: &dyn Fn(usize) -> usize) {
    if let Node::LockRows { targets, .. } = node {
        targets.iter_mut().flat_map(|target| &mut target.key).for_each(|column| *column = number(*column));
    }
    if !node.is_write() {
        node.exprs_mut(&mut |expr| crate::plan::expression::map_columns(expr, &mut |column| number(column)));
    }
}

/// Gives all columns of a plan new ids, so that it can stand beside the plan that it was copied from.
pub fn renew_ids(plan: &mut Plan, allocate: &mut dyn FnMut() -> usize) {
    fn renew(plan: &mut Plan, renewed: &mut BTreeMap<usize, usize>, allocate: &mut dyn FnMut() -> usize) {
        for input in plan.node.inputs_mut() {
            deeper(|| renew(input, renewed, allocate));
        }
        for id in &mut plan.ids {
            *id = *renewed.entry(*id).or_insert_with(&mut *allocate);
        }
        renumber(&mut plan.node, &|id| renewed[&id]);
    }
    renew(plan, &mut BTreeMap::new(), allocate);
}

pub fn retain_marked<T>(items: &mut Vec<T>, keep: &[bool]) {
    let mut keep = keep.iter();
    items.retain(|_| keep.next().is_none_or(|keep| *keep));
}

/// The expressions that compute some columns. Forwarded columns need no entry.
pub struct Definitions<'e>(Vec<(usize, &'e Expr)>);

impl<'e> Definitions<'e> {
    pub fn new(ids: &[usize], exprs: impl IntoIterator<Item = &'e Expr>) -> Definitions<'e> {
        ids.iter().copied().zip(exprs).collect()
    }

    /// The columns of a `ProjectSet` that no set-returning function computes.
    pub fn of_scalars(ids: &[usize], exprs: &'e [SetExpr]) -> Definitions<'e> {
        let each_column = exprs.iter().flat_map(|expr| std::iter::repeat_n(expr, expr.width())).zip(ids);
        each_column
            .filter_map(|(expr, id)| if let SetExpr::Scalar(expr) = expr { Some((*id, expr)) } else { None })
            .collect()
    }

    pub fn get(&self, id: usize) -> Option<&'e Expr> {
        self.0.binary_search_by_key(&id, |(id, _)| *id).ok().map(|found| self.0[found].1)
    }

    /// Replaces references to the columns by their definitions.
    pub fn substitute(&self, expr: &mut Expr) {
        expr.walk_mut(&mut |node| {
            if let Expr::Column { index, .. } = node
                && let Some(definition) = self.get(*index)
            {
                *node = definition.clone();
            }
        });
    }
}

impl<'e> FromIterator<(usize, &'e Expr)> for Definitions<'e> {
    fn from_iter<I: IntoIterator<Item = (usize, &'e Expr)>>(columns: I) -> Definitions<'e> {
        let mut computed: Vec<_> = columns.into_iter().filter(|(id, expr)| !forwards(expr, *id)).collect();
        computed.sort_unstable_by_key(|(id, _)| *id);
        Definitions(computed)
    }
}

/// Whether `expr` is a reference to the column `id`.
pub fn forwards(expr: &Expr, id: usize) -> bool {
    matches!(expr, Expr::Column { index, .. } if *index == id)
}

/// Whether `expr` refers to a column for which `test` holds.
pub fn refers_to(expr: &Expr, test: impl Fn(usize) -> bool) -> bool {
    expr.any(&mut |node| matches!(node, Expr::Column { index, .. } if test(*index)))
}
