//! Turns the subqueries of an expression into `Apply` nodes below it.
//!
//! A subquery is evaluated before the expression that contains it. To keep the short circuits of CASE, COALESCE, OR and
//! AND, its `Apply` gets a guard: the condition under which evaluation of the expression reaches the subquery.

use std::collections::BTreeMap;

use functions::Expr;

use super::{any_column, children};
use crate::bind::columns::ColumnIds;
use crate::bind::placeholder::Placeholder;
use crate::bind::subquery::PendingSubquery;
use crate::plan::expression::{conjunction, is_volatile, map_columns, with_slot_filled};
use crate::plan::{Apply, ApplyKind, Field, Node, Plan};

/// The subqueries that have an `Apply` already.
pub(in crate::bind) struct Applied {
    /// By the number of the subquery.
    outputs: BTreeMap<usize, Output>,
    pub ids: ColumnIds,
}

impl Applied {
    pub fn new(ids: &ColumnIds) -> Applied {
        Applied { outputs: BTreeMap::new(), ids: ids.clone() }
    }

    /// Follows a node that returns its input under other ids.
    pub fn renumber(&mut self, number: &mut dyn FnMut(usize) -> usize) {
        for output in self.outputs.values_mut() {
            output.column = number(output.column);
            output.guard.iter_mut().for_each(|condition| map_columns(condition, number));
        }
    }
}

/// The column that holds a subquery's value, in the rows for which all conditions of `guard` hold.
struct Output {
    column: usize,
    guard: Vec<Expr>,
}

/// Adds an `Apply` for each subquery in `exprs`, and replaces the placeholders by its output column.
pub(in crate::bind) fn apply_subqueries<'e>(
    mut plan: Plan,
    exprs: impl IntoIterator<Item = &'e mut Expr>,
    subqueries: &[PendingSubquery],
    applied: &mut Applied,
) -> Plan {
    if subqueries.is_empty() {
        return plan;
    }
    let mut planner = Planner { subqueries, applied, guard: Vec::new(), is_row_condition: false };
    for expr in exprs {
        plan = planner.visit(plan, expr);
    }
    plan
}

/// Like [`apply_subqueries`], for a condition that filters rows, such as WHERE.
pub(in crate::bind) fn apply_filter_subqueries(
    plan: Plan,
    condition: &mut Expr,
    subqueries: &[PendingSubquery],
    applied: &mut Applied,
) -> Plan {
    if subqueries.is_empty() {
        return plan;
    }
    let mut planner = Planner { subqueries, applied, guard: Vec::new(), is_row_condition: false };
    planner.conjuncts(plan, condition)
}

struct Planner<'a> {
    subqueries: &'a [PendingSubquery],
    applied: &'a mut Applied,
    /// All of these hold where evaluation reaches the expression being visited.
    guard: Vec<Expr>,
    /// That expression is part of a term of a filter, and the term reads columns. See [`Field::OF_CONDITION`].
    is_row_condition: bool,
}

impl Planner<'_> {
    /// The terms of a filter's AND have no order of evaluation. Without guards their subqueries can become joins.
    fn conjuncts(&mut self, plan: Plan, expr: &mut Expr) -> Plan {
        match expr {
            Expr::And(terms) => terms.iter_mut().fold(plan, |plan, term| self.conjuncts(plan, term)),
            term => {
                self.is_row_condition = self.reads_row(term);
                self.visit(plan, term)
            }
        }
    }

    /// Whether an expression, or a subquery in it, reads a column of the current level.
    fn reads_row(&self, expr: &Expr) -> bool {
        any_column(expr, &mut |index| match Placeholder::of(index) {
            Some(Placeholder::Subquery(number)) => {
                let subquery = &self.subqueries[number];
                !subquery.bindings.is_empty() || subquery.operands().iter().any(|operand| self.reads_row(operand))
            }
            _ => true,
        })
    }

    fn visit(&mut self, plan: Plan, expr: &mut Expr) -> Plan {
        let depth = self.guard.len();
        let plan = match expr {
            Expr::Column { index, .. } => match Placeholder::of(*index) {
                Some(Placeholder::Subquery(number)) => self.apply(plan, number, index),
                _ => plan,
            },
            Expr::Case { whens, otherwise, .. } => self.case(plan, whens, otherwise.as_deref_mut()),
            Expr::And(terms) => self.in_turn(plan, terms, |term| is_not(term, false)),
            Expr::Or(terms) => self.in_turn(plan, terms, |term| is_not(term, true)),
            Expr::Coalesce { args, .. } => self.in_turn(plan, args, |arg| Expr::null_test(arg, false)),
            // Guards are evaluated outside the `Let`, so its value becomes a column.
            Expr::Let { slot, value, body, each_element: false } if has_subquery(body) => {
                let plan = self.deciding(plan, value);
                *expr = with_slot_filled(body, *slot, value);
                self.visit(plan, expr)
            }
            other => children(other).into_iter().fold(plan, |plan, child| self.visit(plan, child)),
        };
        self.guard.truncate(depth);
        plan
    }

    /// Visits operands of which each is evaluated only if `goes_on` holds for all before it.
    fn in_turn(&mut self, mut plan: Plan, operands: &mut [Expr], goes_on: fn(Expr) -> Expr) -> Plan {
        let Some(last) = operands.iter().rposition(has_subquery) else { return plan };
        for operand in &mut operands[..last] {
            plan = self.deciding(plan, operand);
            self.guard.push(goes_on(operand.clone()));
        }
        self.visit(plan, &mut operands[last])
    }

    fn case(&mut self, mut plan: Plan, whens: &mut [(Expr, Expr)], otherwise: Option<&mut Expr>) -> Plan {
        let otherwise = otherwise.filter(|otherwise| has_subquery(otherwise));
        let needed = match otherwise {
            Some(_) => whens.len(),
            None => {
                whens.iter().rposition(|(when, then)| has_subquery(when) || has_subquery(then)).map_or(0, |at| at + 1)
            }
        };
        for (when, then) in &mut whens[..needed] {
            plan = self.deciding(plan, when);
            self.guard.push(Expr::IsBool { arg: Box::new(when.clone()), value: Some(true), negated: false });
            plan = self.visit(plan, then);
            self.guard.pop();
            self.guard.push(is_not(when.clone(), true));
        }
        match otherwise {
            Some(otherwise) => self.visit(plan, otherwise),
            None => plan,
        }
    }

    /// Visits an operand that is about to be copied into a guard. A volatile one is computed once, as a column.
    fn deciding(&mut self, plan: Plan, operand: &mut Expr) -> Plan {
        let plan = self.visit(plan, operand);
        if !is_volatile(operand) {
            return plan;
        }
        let (value, ty) = (operand.clone(), operand.ty());
        let value = match conjunction(self.guard.iter().cloned()) {
            Some(reached) => Expr::Case { whens: vec![(reached, value)], otherwise: None, ty },
            None => value,
        };
        let (mut plan, column) = self.applied.ids.extend(plan, value);
        if let Some(field) = plan.fields.last_mut().filter(|_| self.is_row_condition) {
            Field::OF_CONDITION.clone_into(&mut field.name);
        }
        *operand = column;
        plan
    }

    /// Sets `column` to the id of the value of subquery `number`.
    fn apply(&mut self, mut plan: Plan, number: usize, column: &mut usize) -> Plan {
        if let Some(output) = self.applied.outputs.get(&number)
            && output.guard.len() <= self.guard.len()
            && output.guard.iter().zip(&self.guard).all(|(earlier, now)| earlier.same_as(now))
        {
            *column = output.column;
            return plan;
        }
        let subquery = &self.subqueries[number];
        let mut kind = subquery.kind.clone();
        if let ApplyKind::Compare { left, .. } = &mut kind {
            plan = left.iter_mut().fold(plan, |plan, operand| self.visit(plan, operand));
        }
        *column = self.applied.ids.allocate();
        self.applied.outputs.insert(number, Output { column: *column, guard: self.guard.clone() });
        let runs_volatile_call = subquery.operands().iter().any(is_volatile)
            || !subquery.bindings.is_empty() && !subquery.inner.is_repeatable();
        let name = match &kind {
            _ if self.is_row_condition && runs_volatile_call => Field::OF_CONDITION,
            ApplyKind::Exists => "exists",
            ApplyKind::Array => "array",
            _ => subquery.inner.result_fields().first().map_or("?column?", |field| &field.name),
        };
        let fields = vec![Field { name: name.to_owned(), ty: subquery.ty, origin: None }];
        let apply = Apply {
            outer: Box::new(plan),
            inner: Box::new(subquery.instance(&self.applied.ids)),
            bindings: subquery.bindings.clone(),
            kind,
            guard: conjunction(self.guard.iter().cloned()),
        };
        Plan { ids: vec![*column], ..Plan::new(Node::Apply(apply), fields) }
    }
}

pub(in crate::bind) fn has_subquery(expr: &Expr) -> bool {
    any_column(expr, &mut |index| matches!(Placeholder::of(index), Some(Placeholder::Subquery(_))))
}

fn is_not(condition: Expr, value: bool) -> Expr {
    Expr::IsBool { arg: Box::new(condition), value: Some(value), negated: true }
}
