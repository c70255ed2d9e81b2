//! The queries that read some groups of an operator, or all of them at once.

use functions::{Aggregate, Expr};
use types::{CastMethod, Collation, FunctionId, Row, SqlType, TypeCategory, keys};

use super::circuit::{Circuit, FoldKind, Grouping, Step};
use super::query::Query;
use crate::optimise::analysis::datetimes::comparison_of;
use crate::optimise::analysis::nulls::only_if;
use crate::optimise::logical::Column;
use crate::plan::expression::{constant, map_columns};
use crate::plan::failure::can_fail;
use crate::plan::{Field, Node, Plan};

impl Step {
    /// Expressions over the input whose values divide its rows into parts that the operator treats independently. A part may
    /// comprise several groups, and without keys it is the whole input.
    pub fn group_keys(&self) -> Vec<Expr> {
        let row = self.plan.node.inputs()[0].outputs();
        let mut keys: Vec<Expr> = comparable_keys(&self.plan.node).into_iter().map(|(key, _)| key.clone()).collect();
        for key in &mut keys {
            map_columns(key, &mut |id| row.iter().position(|it| it.id == id).expect("a node reads only its inputs"));
        }
        keys
    }
}

impl Circuit {
    /// The rows of an operator for the parts whose [keys](Step::group_keys) each have one of the `values` of that key.
    pub fn groups(&self, step: &Step, values: &[Row]) -> Query {
        let mut plan = step.plan.clone();
        *plan.node.inputs_mut().swap_remove(0) = restricted_input(step, values);
        self.query(plan.forwarding(|_| true), !values.is_empty())
    }

    /// The input rows of the same parts.
    pub fn group_members(&self, step: &Step, values: &[Row]) -> Query {
        self.query(restricted_input(step, values).forwarding(|_| true), !values.is_empty())
    }

    /// The groups of an aggregation, divided so that the rows of a part spell their keys alike and the values of a sum have one
    /// scale. A row has the keys, the row count, and for each aggregate the count and the sum or the extreme of its values. `None`
    /// if the states of the groups do not follow from those.
    pub fn partial_groups(&self, step: &Step, grouping: &Grouping) -> Option<Query> {
        let Node::Aggregate { input, keys, aggregates, .. } = &step.plan.node else { return None };
        let is_ambiguous = |expr: &Expr| !keys::restores(expr.ty());
        // A join needs to know whether a group has several spellings.
        if step.inputs[0].has_state() || grouping.is_joined && keys.iter().any(is_ambiguous) {
            return None;
        }
        let mut hidden: Vec<Expr> = keys.iter().filter(|key| is_ambiguous(key)).map(spelling_of).collect();
        let mut calls = vec![builtin("count", Vec::new(), None)?];
        for (fold, call) in grouping.folds.iter().zip(aggregates) {
            let count = builtin("count", call.args.clone(), call.filter.clone())?;
            let value = match (fold.kind, fold.argument.ty().base()) {
                _ if fold.is_distinct => return None,
                (FoldKind::Count, _) => count.clone(),
                (FoldKind::Min | FoldKind::Max, _) if grouping.is_joined && is_ambiguous(&fold.argument) => {
                    return None;
                }
                (FoldKind::Min | FoldKind::Max, _) => call.clone(),
                (_, ty @ (SqlType::INT2 | SqlType::INT4 | SqlType::INT8 | SqlType::NUMERIC)) => {
                    if ty == SqlType::NUMERIC {
                        hidden.extend(class_of(call)?);
                    }
                    builtin("sum", call.args.clone(), call.filter.clone())?
                }
                _ => return None,
            };
            calls.extend([count, value]);
        }
        let is_hidden = keys.len()..keys.len() + hidden.len();
        let keys: Vec<Expr> = keys.iter().cloned().chain(hidden).collect();
        let fields: Vec<Field> =
            keys.iter().map(Expr::ty).chain(calls.iter().map(|call| call.ty)).map(Field::unnamed).collect();
        let columns = fields.iter().enumerate().map(|(number, field)| Column { id: self.free_column + number, field });
        let node =
            Node::Aggregate { input: input.clone(), keys, grouping_sets: None, aggregates: calls, ordered: false };
        let plan = Plan::defining(node, columns).forwarding(|id| !is_hidden.contains(&(id - self.free_column)));
        Some(self.query(plan, false))
    }
}

/// The keys that all groups of a node have, with their equality. Leaving one out only makes the parts larger.
fn comparable_keys(node: &Node) -> Vec<(&Expr, FunctionId)> {
    let keys: Vec<&Expr> = match node {
        Node::Aggregate { keys, grouping_sets, .. } => {
            let is_common = |key: &usize| grouping_sets.iter().flatten().all(|set| set.contains(key));
            (0..keys.len()).filter(is_common).map(|key| &keys[key]).collect()
        }
        Node::Distinct { on, .. } => on.iter().flatten().collect(),
        Node::Window { calls, .. } => {
            let is_common = |key: &&Expr| calls.iter().all(|call| call.partition_by.iter().any(|it| it.same_as(key)));
            calls.iter().take(1).flat_map(|call| &call.partition_by).filter(is_common).collect()
        }
        _ => Vec::new(),
    };
    let equality = |ty: SqlType| match ty.base() {
        SqlType::VARCHAR => comparison_of("=", SqlType::TEXT),
        ty if ty.is_enum() => comparison_of("=", SqlType::ANYENUM),
        ty if keys::is_sortable(ty) && !ty.is_row() => comparison_of("=", ty),
        _ => None,
    };
    keys.into_iter().filter_map(|key| Some((key, equality(key.ty())?))).collect()
}

/// Plain conditions reach the scans through all operators between, and select partitions. One that can fail stays above the joins,
/// which may discard the rows for which it does. A function of times alone is safe, and may select a range of an index.
fn restricted_input(step: &Step, values: &[Row]) -> Plan {
    let mut conditions = Vec::new();
    for ((key, equals), values) in comparable_keys(&step.plan.node).into_iter().zip(values) {
        let known = values.iter().filter(|value| !value.is_null());
        let list: Vec<Expr> = known.map(|value| constant(value.clone(), key.ty())).collect();
        let is_null = Expr::IsNull { arg: Box::new(key.clone()), negated: false };
        let count = list.len();
        let is_listed = Expr::InList { left: Box::new(key.clone()), list, equals, negated: false };
        conditions.push(match count {
            0 => is_null,
            _ if count == values.len() => is_listed,
            _ => Expr::Or(vec![is_listed, is_null]),
        });
    }
    let input = step.plan.node.inputs()[0];
    let has_join = input.nodes().any(|node| matches!(node, Node::Join(_)));
    let is_other_column =
        |part: &Expr| matches!(part, Expr::Column { ty, .. } if ty.category() != TypeCategory::DateTime);
    let (guarded, plain): (Vec<Expr>, Vec<Expr>) =
        conditions.into_iter().partition(|it| has_join && can_fail(it) && it.any(&mut |part| is_other_column(part)));
    let input = Plan::clone(input).filtered(plain);
    if guarded.is_empty() { input } else { Plan::passing(Node::Barrier { input: Box::new(input) }).filtered(guarded) }
}

/// The text of a value, which tells `1.0` from `1.00`.
pub(super) fn spelling_of(value: &Expr) -> Expr {
    let ty = SqlType::TEXT.with_collation(Collation::C);
    Expr::Cast { arg: Box::new(value.clone()), method: CastMethod::InOut, ty, explicit: true }
}

/// The scale of a `numeric` argument, and the argument itself where it is not finite. Both are NULL if FILTER skips the row.
fn class_of(call: &Aggregate) -> Option<[Expr; 2]> {
    let argument = call.args.first()?.clone();
    let value = match &call.filter {
        Some(filter) => only_if(filter.clone(), argument),
        None => argument,
    };
    let function = functions::by_name("scale").first()?.id;
    let scale = Expr::Call { function, args: vec![value.clone()], ty: SqlType::INT4 };
    let special = only_if(Expr::IsNull { arg: Box::new(scale.clone()), negated: false }, value);
    Some([scale, special])
}

fn builtin(name: &str, args: Vec<Expr>, filter: Option<Expr>) -> Option<Aggregate> {
    let takes = |declared: &[types::Oid]| {
        declared.len() == args.len()
            && declared.iter().zip(&args).all(|(ty, arg)| [SqlType::ANY.oid, arg.ty().oid].contains(ty))
    };
    let entry = types::aggregates::by_name(name).find(|entry| takes(&entry.function.args))?;
    let ty = SqlType::from(entry.function.result);
    Some(Aggregate { function: entry.id, args, distinct: false, filter, order_by: Vec::new(), ty, user: None })
}
