//! The lateral items of a tree of joins, and all that is above them, as a list of steps.
//!
//! Each step works on the rows of the steps before it. Any order in which a step follows those whose columns it reads returns
//! the same rows, because inner, left, semi and anti joins commute on their left input.

use functions::Expr;

use crate::optimise::analysis::lateral::lateral_item;
use crate::optimise::logical::{ColumnSet, forwards};
use crate::optimise::rewrites::pull_up::{input_of, put_above, take_top};
use crate::plan::expression::{columns, conjuncts, is_volatile};
use crate::plan::{Apply, ApplyKind, Field, Join, JoinKind, Node, Plan, deeper};

#[derive(Clone)]
pub struct Step {
    pub action: Action,
    /// The columns that it needs of earlier steps, and those that it adds.
    pub reads: Vec<usize>,
    pub defines: ColumnSet,
}

#[derive(Clone)]
pub enum Action {
    /// An inner join with this relation. Its conditions are steps of their own.
    Join(Plan),
    Test(Expr),
    /// Adds the column with this id.
    Compute(usize, Field, Expr),
    /// A left, semi or anti join, a lateral item or a subquery. Its first input is a placeholder.
    Extend(Plan),
}

impl Step {
    pub fn joining(relation: Plan) -> Step {
        Step { reads: Vec::new(), defines: relation.output_set(), action: Action::Join(relation) }
    }

    pub fn testing(condition: Expr) -> Step {
        let mut reads = Vec::new();
        columns(&condition, &mut |id| reads.push(id));
        Step { action: Action::Test(condition), reads, defines: ColumnSet::default() }
    }

    fn computing(id: usize, field: Field, value: Expr) -> Step {
        let mut reads = Vec::new();
        columns(&value, &mut |id| reads.push(id));
        Step { action: Action::Compute(id, field, value), reads, defines: [id].into_iter().collect() }
    }

    pub fn extending(plan: Plan) -> Step {
        let (own, mut reads) = (plan.node.input_list()[1].output_set(), Vec::new());
        plan.node.column_refs(&mut |id| reads.push(id));
        reads.retain(|id| !own.contains(*id));
        Step { reads, defines: plan.output_set(), action: Action::Extend(plan) }
    }

    pub fn apply_to(self, rows: &mut Plan) {
        match self.action {
            Action::Join(relation) => *rows = rows.take().joined(JoinKind::Inner, relation, None),
            Action::Test(condition) => *rows = rows.take().filtered([condition]),
            Action::Compute(id, field, value) => {
                *rows = rows.take().forwarding(|_| true).with_column(id, value);
                *rows.fields.last_mut().expect("a column was added") = field;
            }
            Action::Extend(plan) => put_above(rows, plan),
        }
    }

    /// The relation or the subquery that the step reads.
    pub fn input_mut(&mut self) -> Option<&mut Plan> {
        match &mut self.action {
            Action::Join(relation) => Some(relation),
            Action::Extend(plan) => Some(input_of(plan, 1)),
            Action::Test(_) | Action::Compute(..) => None,
        }
    }

    pub fn condition(&self) -> Option<&Expr> {
        if let Action::Test(condition) = &self.action { Some(condition) } else { None }
    }

    pub fn lateral_item(&self) -> Option<&Apply> {
        if let Action::Extend(plan) = &self.action { lateral_item(&plan.node) } else { None }
    }

    pub fn reads_any(&self, test: impl Fn(usize) -> bool) -> bool {
        self.reads.iter().copied().any(test)
    }

    pub fn may_remove_rows(&self) -> bool {
        match &self.action {
            Action::Join(_) | Action::Test(_) => true,
            Action::Compute(..) => false,
            Action::Extend(Plan { node: Node::Join(join), .. }) => join.kind != JoinKind::Left,
            Action::Extend(_) => {
                matches!(self.lateral_item(), Some(Apply { kind: ApplyKind::Lateral { left_join: false, .. }, .. }))
            }
        }
    }

    /// Whether the search moves nothing across the step.
    pub fn divides_join_graph(&self) -> bool {
        match &self.action {
            Action::Join(_) => false,
            Action::Test(expr) | Action::Compute(_, _, expr) => is_volatile(expr),
            Action::Extend(plan) => matches!(plan.node, Node::Apply(_)) && self.lateral_item().is_none(),
        }
    }
}

/// Reduces a plan to the input of its first lateral item. Returns the steps from there on, and the init plans among them,
/// outermost first.
pub fn take_steps(plan: &mut Plan) -> (Vec<Step>, Vec<Plan>) {
    let (mut reversed, mut init_plans) = (Vec::new(), Vec::new());
    while has_lateral_item(plan) {
        interrupt::checkpoint();
        match &mut plan.node {
            Node::Join(Join { kind: JoinKind::Inner, left, right, .. }) if !has_lateral_item(left) => {
                std::mem::swap(left, right)
            }
            Node::InitPlan { .. } => init_plans.push(take_top(plan)),
            _ => take_node(plan, &mut reversed),
        }
    }
    reversed.reverse();
    (reversed, init_plans)
}

/// Replaces the top node of a plan by its first input, and appends the steps of that node, last first.
pub fn take_node(plan: &mut Plan, reversed: &mut Vec<Step>) {
    if let Node::Apply(Apply { kind: ApplyKind::Lateral { left_join: false, condition }, .. }) = &mut plan.node {
        add_tests(condition.take(), reversed);
    }
    let top = take_top(plan);
    match top.node {
        Node::Filter { condition, .. } => add_tests(Some(condition), reversed),
        Node::Join(Join { kind: JoinKind::Inner, right, condition, .. }) => {
            add_tests(condition, reversed);
            add_relations(*right, reversed);
        }
        Node::Project { exprs, .. } => {
            let columns = top.ids.into_iter().zip(top.fields).zip(exprs).rev();
            let computed = columns.filter(|((id, _), value)| !forwards(value, *id));
            reversed.extend(computed.map(|((id, field), value)| Step::computing(id, field, value)));
        }
        _ => reversed.push(Step::extending(top)),
    }
}

/// Whether the top node computes a [volatile part of a condition](Field::OF_CONDITION), and nothing else that is volatile.
pub fn computes_condition(plan: &Plan) -> bool {
    let is_part = |field: &Field| field.name == Field::OF_CONDITION;
    match &plan.node {
        Node::Project { exprs, .. } => {
            let mut volatile = plan.fields.iter().zip(exprs).filter(|(_, value)| is_volatile(value)).peekable();
            volatile.peek().is_some() && volatile.all(|(field, _)| is_part(field))
        }
        Node::Apply(_) => plan.fields.iter().any(is_part),
        _ => false,
    }
}

/// Whether only steps are between the top of a plan and a lateral item.
fn has_lateral_item(plan: &Plan) -> bool {
    deeper(|| match &plan.node {
        Node::Apply(apply) => lateral_item(&plan.node).is_some() || has_lateral_item(&apply.outer),
        Node::Filter { input, .. } | Node::InitPlan { body: input, .. } => has_lateral_item(input),
        Node::Project { input, .. } => computes_condition(plan) && has_lateral_item(input),
        Node::Join(join) => match join.kind {
            JoinKind::Inner => has_lateral_item(&join.left) || has_lateral_item(&join.right),
            JoinKind::Left | JoinKind::Semi | JoinKind::Anti => has_lateral_item(&join.left),
            JoinKind::Right | JoinKind::Full => false,
        },
        _ => false,
    })
}

fn add_tests(condition: Option<Expr>, reversed: &mut Vec<Step>) {
    reversed.extend(condition.into_iter().flat_map(conjuncts).rev().map(Step::testing));
}

fn add_relations(plan: Plan, reversed: &mut Vec<Step>) {
    let is_volatile = plan.node.is_volatile();
    match plan.node {
        Node::Join(Join { kind: JoinKind::Inner, left, right, condition, .. }) if !is_volatile => {
            add_tests(condition, reversed);
            deeper(|| add_relations(*right, reversed));
            deeper(|| add_relations(*left, reversed));
        }
        _ => reversed.push(Step::joining(plan)),
    }
}
