//! Column ids, and constructors for the nodes of a logical plan that define columns.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use functions::{Expr, SortKey};

use super::placeholder;
use crate::optimise::logical::{ColumnSet, renew_ids};
use crate::plan::expression::map_columns;
use crate::plan::{Field, Node, Plan};

/// Allocates the column ids of one statement, counting from 0. Clones share the counter.
#[derive(Clone, Default)]
pub(super) struct ColumnIds(Rc<Cell<usize>>);

impl ColumnIds {
    pub fn allocate(&self) -> usize {
        self.0.replace(self.0.get() + 1)
    }

    /// A node whose own columns are all new.
    pub fn define(&self, node: Node, fields: Vec<Field>) -> Plan {
        let ids = fields.iter().map(|_| self.allocate()).collect();
        Plan { ids, ..Plan::new(node, fields) }
    }

    /// A projection. The first plain reference to a column keeps its id.
    pub fn project_as(&self, input: Plan, exprs: Vec<Expr>, fields: Vec<Field>) -> Plan {
        let mut forwarded = ColumnSet::default();
        let id = |expr: &Expr| match expr {
            Expr::Column { index, .. } if forwarded.insert(*index) => *index,
            _ => self.allocate(),
        };
        let ids = exprs.iter().map(id).collect();
        Plan { ids, ..Plan::new(Node::Project { input: Box::new(input), exprs }, fields) }
    }

    /// A projection whose columns are named after those of the input.
    pub fn project(&self, input: Plan, exprs: Vec<Expr>) -> Plan {
        let known = input.fields_by_id();
        let fields = exprs.iter().map(|expr| Field::of_expr(expr, |id| known[&id])).collect();
        self.project_as(input, exprs, fields)
    }

    /// Appends a computed column, and returns a reference to it.
    pub fn extend(&self, input: Plan, value: Expr) -> (Plan, Expr) {
        let (index, ty) = (self.allocate(), value.ty());
        (input.forwarding(|_| true).with_column(index, value), Expr::Column { index, ty })
    }

    /// Gives all columns of a plan new ids, so that it can stand beside another plan that has the present ones.
    pub fn renew(&self, plan: &mut Plan) {
        renew_ids(plan, &mut || self.allocate());
    }
}

/// The positions of columns in a row, for the expressions of a write.
pub(super) struct Positions(BTreeMap<usize, usize>);

impl Positions {
    pub fn in_output_of(plan: &Plan) -> Positions {
        Positions(plan.row_ids().into_iter().zip(0..).collect())
    }

    /// Replaces ids by positions. Placeholders stay.
    pub fn resolve<'e>(&self, exprs: impl IntoIterator<Item = &'e mut Expr>) {
        exprs
            .into_iter()
            .for_each(|expr| map_columns(expr, &mut |id| if id < placeholder::FIRST { self.0[&id] } else { id }));
    }
}

impl Plan {
    /// The result columns of a query or a statement, as the binder or the optimiser has left it.
    pub fn result_fields(&self) -> &[Field] {
        &self.result_node().fields
    }

    /// The node that defines the result columns. A query has exactly one, below its sort, limit and locks.
    pub(super) fn result_node(&self) -> &Plan {
        let mut plan = self;
        while plan.fields.is_empty()
            && let Some(input) = plan.node.passed_through().next()
        {
            plan = input;
        }
        plan
    }

    pub(super) fn result_node_mut(&mut self) -> &mut Plan {
        if self.node.passed_through().next().is_none() {
            return self;
        }
        self.node.inputs_mut().pop().expect("it passes an input through").result_node_mut()
    }

    pub(super) fn row_ids(&self) -> Vec<usize> {
        self.outputs().iter().map(|column| column.id).collect()
    }

    /// References to all output columns.
    pub(super) fn row_exprs(&self) -> Vec<Expr> {
        self.outputs().iter().map(|column| column.expr()).collect()
    }

    pub(super) fn fields_by_id(&self) -> BTreeMap<usize, &Field> {
        self.outputs().into_iter().map(|column| (column.id, column.field)).collect()
    }

    /// Returns exactly the columns `ids`, through a projection if need be.
    pub(super) fn with_row(self, ids: &[usize]) -> Plan {
        if self.row_ids() == ids {
            return self;
        }
        let known = self.fields_by_id();
        let fields: Vec<Field> = ids.iter().map(|id| known[id].clone()).collect();
        let exprs = ids.iter().zip(&fields).map(|(id, field)| Expr::Column { index: *id, ty: field.ty }).collect();
        Plan { ids: ids.to_vec(), ..Plan::new(Node::Project { input: Box::new(self), exprs }, fields) }
    }

    /// Makes the node return a column that its input has gained. Only a projection has to change for that.
    pub(super) fn pass_on(&mut self, id: usize) {
        if let Node::Project { input, exprs } = &mut self.node
            && !self.ids.contains(&id)
        {
            let field = input.fields_by_id()[&id].clone();
            exprs.push(Expr::Column { index: id, ty: field.ty });
            self.ids.push(id);
            self.fields.push(field);
        }
    }

    pub(super) fn under_sort(self, keys: Vec<SortKey>) -> Plan {
        match keys.is_empty() {
            true => self,
            false => Plan::passing(Node::Sort { input: Box::new(self), keys, limit: None, presorted: 0 }),
        }
    }

    /// Hides the rows that this plan filters out from the expressions of the nodes above it.
    pub(super) fn under_barrier(self) -> Plan {
        Plan::passing(Node::Barrier { input: Box::new(self) })
    }
}
