//! Traversal of plans: the inputs of a node, and its expressions.
//!
//! Each macro is the body of both the shared and the mutable visitor, so a new node is added in one place.

use functions::Expr;
use smallvec::{SmallVec, smallvec};

use super::{ApplyKind, FrameBound, KeyBound, KeyMatch, KeyRanges, Node, Plan, SetExpr, WindowCall, WindowFunction};

macro_rules! inputs {
    ($node:expr, $inputs:ident $(, $m:tt)?) => {
        match $node {
            Node::Values { .. }
            | Node::Scan(_)
            | Node::VirtualScan { .. }
            | Node::FunctionScan { .. }
            | Node::WorkingTable { .. }
            | Node::CteScan { .. } => smallvec![],
            Node::Filter { input, .. }
            | Node::Barrier { input }
            | Node::Sample { input, .. }
            | Node::Project { input, .. }
            | Node::ProjectSet { input, .. }
            | Node::LookupJoin { input, .. }
            | Node::Aggregate { input, .. }
            | Node::Window { input, .. }
            | Node::Sort { input, .. }
            | Node::Limit { input, exact: None, .. }
            | Node::Distinct { input, .. }
            | Node::LockRows { input, .. } => smallvec![&$($m)? **input],
            Node::Join(super::Join { left, right, .. })
            | Node::Apply(super::Apply { outer: left, inner: right, .. })
            | Node::Limit { input: left, exact: Some(right), .. }
            | Node::SetOperation { left, right, .. }
            | Node::Recursive { base: left, step: right, .. }
            | Node::InitPlan { value: left, body: right, .. } => smallvec![&$($m)? **left, &$($m)? **right],
            Node::Append(super::Append { inputs, .. }) => inputs.into_iter().collect(),
            Node::With { ctes, body } => ctes.into_iter().map(|cte| &$($m)? cte.plan).chain([&$($m)? **body]).collect(),
            Node::Modify(modify) => modify.$inputs().collect(),
        }
    };
}

/// Calls `$visit` for each element of the given lists or options of expressions.
macro_rules! each {
    ($visit:ident: $($exprs:expr),+) => {{
        $(for expr in IntoIterator::into_iter($exprs) { $visit(expr); })+
    }};
}

/// The expressions of a list of sort keys.
macro_rules! keys {
    ($keys:expr $(, $m:tt)?) => {
        IntoIterator::into_iter($keys).map(|key| &$($m)? key.expr)
    };
}

macro_rules! aggregate_exprs {
    ($call:expr, $visit:ident $(, $m:tt)?) => {
        each!($visit: &$($m)? $call.args, &$($m)? $call.filter, keys!(&$($m)? $call.order_by $(, $m)?))
    };
}

macro_rules! window_exprs {
    ($call:expr, $visit:ident $(, $m:tt)?) => {{
        each!($visit: &$($m)? $call.args, &$($m)? $call.filter, &$($m)? $call.partition_by);
        each!($visit: keys!(&$($m)? $call.order_by $(, $m)?));
        for bound in [&$($m)? $call.frame.start, &$($m)? $call.frame.end] {
            if let FrameBound::Preceding(offset) | FrameBound::Following(offset) = bound {
                $visit(offset);
            }
        }
        if let WindowFunction::Aggregate(aggregate) = &$($m)? $call.function {
            aggregate_exprs!(aggregate, $visit $(, $m)?);
        }
    }};
}

macro_rules! range_exprs {
    ($ranges:expr, $visit:ident, $exprs:ident, $terms:ident $(, $m:tt)?) => {
        match $ranges {
            KeyRanges::Some(ranges) => {
                for range in ranges {
                    for part in &$($m)? range.equal {
                        match part {
                            KeyMatch::Value(expr) | KeyMatch::AnyOf(expr) => $visit(expr),
                            KeyMatch::OneOf(list) => each!($visit: list),
                            KeyMatch::Null | KeyMatch::Any => {}
                        }
                    }
                    for bound in &$($m)? range.bounds {
                        match bound {
                            KeyBound::Lower { value, .. } | KeyBound::Upper { value, .. } | KeyBound::Like(value) => $visit(value),
                            KeyBound::Regex(value) | KeyBound::StartsWith(value) => $visit(value),
                            KeyBound::Range { value, .. } | KeyBound::Supernets { value, .. } => $visit(value),
                            KeyBound::NotNull => {}
                        }
                    }
                    each!($visit: &$($m)? range.home);
                }
            }
            KeyRanges::Union(scans) | KeyRanges::Intersection(scans) => {
                scans.into_iter().for_each(|scan| scan.ranges.$exprs($visit))
            }
            KeyRanges::Inverted(search) => {
                for term in search.$terms() {
                    each!($visit: [&$($m)? term.operand], &$($m)? term.group);
                }
            }
            KeyRanges::Nearest(term) => each!($visit: [&$($m)? term.operand], &$($m)? term.distance_tests),
            KeyRanges::Ctids(values) => each!($visit: values),
            KeyRanges::All => {}
        }
    };
}

macro_rules! node_exprs {
    ($node:expr, $visit:ident, $exprs:ident $(, $m:tt)?) => {
        match $node {
            Node::Values { rows } => each!($visit: rows.into_iter().flatten()),
            Node::Scan(scan) => {
                scan.ranges.$exprs($visit);
                each!($visit: &$($m)? scan.filter);
            }
            Node::VirtualScan { keys, filter, .. } => {
                each!($visit: keys.into_iter().flat_map(|key| &$($m)? key.operands), filter)
            }
            Node::FunctionScan { calls, .. } => each!($visit: calls.into_iter().flat_map(|call| &$($m)? call.args)),
            Node::Filter { condition, .. } => $visit(condition),
            Node::Sample { sample, .. } => each!($visit: [&$($m)? sample.percent], &$($m)? sample.seed),
            Node::Project { exprs, .. } => each!($visit: exprs),
            Node::ProjectSet { exprs, .. } => exprs.into_iter().for_each(|expr| match expr {
                SetExpr::Scalar(expr) => $visit(expr),
                SetExpr::Set(call) => each!($visit: &$($m)? call.args),
            }),
            Node::Join(super::Join { equal, condition, .. }) => {
                each!($visit: equal.into_iter().flat_map(|key| [&$($m)? key.left, &$($m)? key.right]), condition);
            }
            Node::LookupJoin { scan, condition, .. } => {
                scan.ranges.$exprs($visit);
                each!($visit: &$($m)? scan.filter, condition);
            }
            Node::Apply(super::Apply { bindings, kind, guard, .. }) => {
                each!($visit: bindings.into_iter().map(|(_, expr)| expr), guard);
                match kind {
                    ApplyKind::Compare { left, .. } => each!($visit: left),
                    ApplyKind::Lateral { condition, .. } => each!($visit: condition),
                    ApplyKind::Scalar | ApplyKind::Exists | ApplyKind::Array => {}
                }
            }
            Node::Aggregate { keys, aggregates, .. } => {
                each!($visit: keys);
                aggregates.into_iter().for_each(|call| aggregate_exprs!(call, $visit $(, $m)?));
            }
            Node::Window { calls, .. } => calls.into_iter().for_each(|call| window_exprs!(call, $visit $(, $m)?)),
            Node::Sort { keys, limit, .. } => each!($visit: keys!(keys $(, $m)?), limit),
            Node::Limit { limit, offset, with_ties, .. } => {
                each!($visit: limit, offset, keys!(with_ties.into_iter().flatten() $(, $m)?));
            }
            Node::Distinct { on, .. } => each!($visit: on.into_iter().flatten()),
            Node::LockRows { limit, .. } => each!($visit: limit),
            Node::Append(append) => {
                each!($visit: keys!(&$($m)? append.order $(, $m)?));
                if let Some(partitioning) = &$($m)? append.partitioning {
                    partitioning.ranges.$exprs($visit);
                }
            }
            Node::Modify(modify) => modify.$exprs($visit),
            Node::Barrier { .. }
            | Node::SetOperation { .. }
            | Node::Recursive { .. }
            | Node::WorkingTable { .. }
            | Node::With { .. }
            | Node::InitPlan { .. }
            | Node::CteScan { .. } => {}
        }
    };
}

impl Node {
    /// The plans directly below this node. The first input of a write is the source of its rows.
    pub fn inputs(&self) -> Vec<&Plan> {
        self.input_list().into_vec()
    }

    /// Like [`Node::inputs`], without an allocation.
    pub fn input_list(&self) -> SmallVec<[&Plan; 2]> {
        inputs!(self, inputs)
    }

    pub fn inputs_mut(&mut self) -> SmallVec<[&mut Plan; 2]> {
        inputs!(self, inputs_mut, mut)
    }

    /// Visits the expressions of this node itself.
    pub fn exprs<'p>(&'p self, visit: &mut dyn FnMut(&'p Expr)) {
        node_exprs!(self, visit, exprs)
    }

    pub fn exprs_mut(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
        node_exprs!(self, visit, exprs_mut, mut)
    }

    /// Whether `test` holds for an expression of this node itself.
    pub fn any_expr(&self, test: impl Fn(&Expr) -> bool) -> bool {
        let mut found = false;
        self.exprs(&mut |expr| found = found || test(expr));
        found
    }
}

impl WindowCall {
    /// Visits the expressions of the call and of its window.
    pub fn exprs<'p>(&'p self, visit: &mut dyn FnMut(&'p Expr)) {
        window_exprs!(self, visit)
    }
}

impl KeyRanges {
    pub fn exprs<'p>(&'p self, visit: &mut dyn FnMut(&'p Expr)) {
        range_exprs!(self, visit, exprs, terms)
    }

    pub fn exprs_mut(&mut self, visit: &mut dyn FnMut(&mut Expr)) {
        range_exprs!(self, visit, exprs_mut, terms_mut, mut)
    }
}

impl Plan {
    /// This node and all below it, parents first.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        let mut pending: SmallVec<[&Plan; 8]> = smallvec![self];
        std::iter::from_fn(move || {
            let node = &pending.pop()?.node;
            pending.extend(node.input_list().into_iter().rev());
            Some(node)
        })
    }

    /// Visits the expressions of all nodes.
    pub fn all_exprs<'p>(&'p self, visit: &mut dyn FnMut(&'p Expr)) {
        self.nodes().for_each(|node| node.exprs(visit));
    }

    /// Whether `test` holds for an expression of any node.
    pub fn any_expr(&self, test: impl Fn(&Expr) -> bool) -> bool {
        self.nodes().any(|node| node.any_expr(&test))
    }
}
