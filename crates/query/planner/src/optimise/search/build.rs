//! Turns the chosen path into a plan.

use functions::Expr;
use types::SqlType;

use super::graph::{JoinGraph, Link, Term};
use super::memo::{Group, GroupId, GroupKind, Memo};
use super::path::{JoinMethod, Path, Step};
use super::relation_set::RelationSet;
use super::system_views::view_keys;
use crate::optimise::analysis::sides::join_key;
use crate::optimise::analysis::slots::{fill_all_slots, fill_slots};
use crate::optimise::logical::{Column, PassContext, column};
use crate::optimise::rewrites::{drop_scan_columns, restrict_partitions};
use crate::plan::expression::conjunction;
use crate::plan::failure::is_leakproof;
use crate::plan::{Append, Apply, ApplyKind, Field, Join, JoinKey, JoinKind, Node, Plan, deeper};

pub fn build(path: &Path, memo: Memo, cx: &mut PassContext<'_>) -> Plan {
    Builder { nodes: memo.nodes, groups: &memo.groups, is_copy: false, cx }.plan(path)
}

struct Builder<'b, 'c> {
    /// A path uses each of them at most once.
    nodes: Vec<Plan>,
    groups: &'b [Group],
    /// It builds the exact plan of a LIMIT. That has no such plans in turn, or each level of nesting would double it.
    is_copy: bool,
    cx: &'b mut PassContext<'c>,
}

impl Builder<'_, '_> {
    fn plan(&mut self, path: &Path) -> Plan {
        estimated(deeper(|| self.step(path)), path)
    }

    fn step(&mut self, path: &Path) -> Plan {
        match &path.step {
            Step::Scan { .. } => {
                // The scan's own filter may be a security policy, which other conditions must not overtake.
                let (mut plan, conditions) = self.scan(path);
                let (harmless, others): (Vec<Expr>, Vec<Expr>) = conditions.into_iter().partition(is_leakproof);
                if let Node::Scan(scan) = &mut plan.node {
                    scan.filter = conjunction(scan.filter.take().into_iter().chain(harmless));
                }
                plan.filtered(others)
            }
            Step::Node { group, .. }
                if path.inputs.len() == 2 && !self.is_copy && matches!(self.nodes[*group].node, Node::Limit { .. }) =>
            {
                self.approximate_limit(*group, path)
            }
            Step::Node { group, ordered: is_ordered } => {
                let mut plan = self.node(*group, path);
                if let Node::Aggregate { ordered, .. } | Node::Distinct { ordered, .. } | Node::Window { ordered, .. } =
                    &mut plan.node
                {
                    *ordered = *is_ordered;
                }
                plan
            }
            Step::View { group, conditions, .. } => {
                let mut plan = self.nodes[*group].take();
                let found = view_keys(&plan, conditions);
                if let Node::VirtualScan { keys, .. } = &mut plan.node {
                    *keys = found;
                }
                estimated(plan, path).filtered(conditions.iter().cloned())
            }
            Step::Append { group, order, conditions } => {
                let mut plan = self.node(*group, path);
                if let Node::SetOperation { left, right, .. } = &mut plan.node {
                    let inputs = vec![left.take(), right.take()];
                    plan.node = Node::Append(Append { inputs, partitioning: None, order: Vec::new() });
                }
                let Node::Append(append) = &mut plan.node else { unreachable!("the group is an append") };
                append.order.clone_from(order);
                if let Some(partitioning) = append.partitioning.as_mut().filter(|_| !conditions.is_empty()) {
                    restrict_partitions(partitioning, &plan.ids, conditions);
                }
                plan
            }
            Step::Join { group, left, right, method } => {
                let groups = self.groups;
                let GroupKind::Joins(graph) = &groups[*group].kind else { unreachable!("the group has joins") };
                self.join(path, graph, *left, *right, *method)
            }
            Step::Sort { keys, presorted } => {
                let input = Box::new(self.plan(&path.inputs[0]));
                Plan::passing(Node::Sort { input, keys: keys.clone(), limit: None, presorted: *presorted })
            }
            Step::Filter(conditions) => self.plan(&path.inputs[0]).filtered(conditions.iter().cloned()),
            Step::Unique(keys) => {
                let input = Box::new(self.plan(&path.inputs[0]));
                Plan::passing(Node::Distinct { input, on: Some(keys.clone()), ordered: false })
            }
        }
    }

    fn node(&mut self, group: GroupId, path: &Path) -> Plan {
        let mut plan = self.nodes[group].take();
        for (input, path) in plan.node.inputs_mut().into_iter().zip(&path.inputs) {
            *input = self.plan(path);
        }
        plan
    }

    /// A LIMIT whose second input is its exact plan. Both inputs return the same columns.
    fn approximate_limit(&mut self, group: GroupId, path: &Path) -> Plan {
        let mut copy = Builder { nodes: self.nodes.clone(), groups: self.groups, is_copy: true, cx: &mut *self.cx };
        let other = copy.plan(&path.inputs[1]);
        let (mut plan, available) = (self.node(group, path), other.output_set());
        let Node::Limit { input, exact, .. } = &mut plan.node else { unreachable!("the group is a limit") };
        **input = estimated(input.take().forwarding(|id| available.contains(id)), &path.inputs[0]);
        let forward = |other: Plan, column: Column<'_>| other.with_column(column.id, column.expr());
        *exact = Some(Box::new(input.own_columns().fold(other.forwarding(|_| false), forward)));
        plan
    }

    /// A scan, and the conditions of its goal that remain to be tested.
    fn scan(&mut self, path: &Path) -> (Plan, Vec<Expr>) {
        let Step::Scan { group, access, reverse, conditions } = &path.step else { unreachable!("the path is a scan") };
        let mut plan = self.nodes[*group].take();
        let Node::Scan(scan) = &mut plan.node else { unreachable!("the group is a table") };
        let own = match scan.filter.take() {
            Some(Expr::And(terms)) => terms,
            filter => Vec::from_iter(filter),
        };
        let remains = |(number, condition): (usize, Expr)| (!access.consumed.contains(&number)).then_some(condition);
        let further = (own.len()..).zip(conditions.iter().cloned()).filter_map(remains).collect();
        scan.filter = conjunction(own.into_iter().enumerate().filter_map(remains));
        (scan.index, scan.ranges) = (access.index, access.ranges.clone());
        (scan.ordered, scan.reverse) = (reverse.is_some(), *reverse == Some(true));
        drop_scan_columns(&mut plan, &self.cx.needed);
        (estimated(plan, path), further)
    }

    fn join(
        &mut self,
        path: &Path,
        graph: &JoinGraph,
        left: RelationSet,
        right: RelationSet,
        method: JoinMethod,
    ) -> Plan {
        let mut link = graph.link(left, right).expect("the search makes only legal joins");
        // An inner join has filters only if it is that of a lateral item, which tests them itself.
        if link.kind == JoinKind::Inner {
            link.terms.append(&mut link.filters);
        }
        let (kind, outer, inner) = (executed_kind(&link, left), self.plan(&path.inputs[0]), &path.inputs[1]);
        let condition = |term: &Term| graph.condition(*term, left, right);
        let bindings = || graph.parameterised(&link.terms, left, right.single().expect("one relation is searched")).1;
        let plan = match method {
            JoinMethod::Lookup => self.lookup_join(kind, outer, inner, &bindings()),
            JoinMethod::Apply => self.apply(kind, outer, path, bindings()),
            JoinMethod::Lateral => {
                let bindings = graph.dependency(right).expect("a lateral item is dependent").bindings.clone();
                let condition = conjunction(link.terms.iter().map(condition));
                let kind = ApplyKind::Lateral { left_join: kind == JoinKind::Left, condition };
                let (outer, inner) = (Box::new(outer), Box::new(self.plan(inner)));
                Plan::passing(Node::Apply(Apply { outer, inner, bindings, kind, guard: None }))
            }
            JoinMethod::Hash | JoinMethod::Merge(_) => {
                let inner = self.plan(inner);
                let (columns, mut equal, mut rest) = (inner.output_set(), Vec::new(), Vec::new());
                for (position, condition) in link.terms.iter().map(condition).enumerate() {
                    match join_key(&condition, &columns) {
                        Some(key) => equal.push(JoinKey { is_sorted: method == JoinMethod::Merge(position), ..key }),
                        None => rest.push(condition),
                    }
                }
                let (left, right) = (Box::new(outer), Box::new(inner));
                Plan::passing(Node::Join(Join { kind, left, right, equal, condition: conjunction(rest) }))
            }
        };
        estimated(plan, path).filtered(link.filters.iter().map(condition))
    }

    fn lookup_join(&mut self, kind: JoinKind, outer: Plan, inner: &Path, bindings: &[(usize, Expr)]) -> Plan {
        let (mut plan, conditions) = self.scan(inner);
        let Node::Scan(mut scan) = plan.node else { unreachable!("the path is a scan") };
        scan.ranges = scan.ranges.guarded_by(&conditions);
        plan.node =
            Node::LookupJoin { input: Box::new(outer), kind, scan: Box::new(scan), condition: conjunction(conditions) };
        plan.node.exprs_mut(&mut |expr| fill_slots(expr, bindings));
        plan
    }

    fn apply(&mut self, kind: JoinKind, outer: Plan, join: &Path, mut bindings: Vec<(usize, Expr)>) -> Plan {
        let (mut inner, mut slots) = (Box::new(self.plan(&join.inputs[1])), Vec::new());
        for (parameter, value) in &mut bindings {
            let index = self.cx.new_slot();
            slots.push((std::mem::replace(parameter, index), Expr::Param { index, ty: value.ty() }));
        }
        fill_all_slots(&mut inner, &slots);
        let apply = |kind| Node::Apply(Apply { outer: Box::new(outer), inner, bindings, kind, guard: None });
        if kind.returns_right() {
            return Plan::passing(apply(ApplyKind::Lateral { left_join: kind == JoinKind::Left, condition: None }));
        }
        let (id, field) = (self.cx.new_column(), &Field::unnamed(SqlType::BOOL));
        let exists = column(id, SqlType::BOOL);
        let test = if kind == JoinKind::Semi { exists } else { Expr::Not(Box::new(exists)) };
        estimated(Plan::defining(apply(ApplyKind::Exists), [Column { id, field }]), join).filtered([test])
    }
}

/// The kind of a join whose outer input is `outer`.
fn executed_kind(link: &Link, outer: RelationSet) -> JoinKind {
    match link.kind {
        kind if outer == link.left => kind,
        JoinKind::Left => JoinKind::Right,
        JoinKind::Full => JoinKind::Full,
        // The right side of a semi join has been made unique.
        JoinKind::Inner | JoinKind::Semi => JoinKind::Inner,
        JoinKind::Right | JoinKind::Anti => unreachable!("such a join is not turned around"),
    }
}

fn estimated(plan: Plan, path: &Path) -> Plan {
    Plan { rows: path.rows, cost: path.cost.at(1.0), startup_cost: path.cost.at(0.0), ..plan }
}
