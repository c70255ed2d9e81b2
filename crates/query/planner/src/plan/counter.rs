//! Proves that an upsert may change a setting for a whole batch before it writes the first row.
//!
//! In general each row is written before `set_config` runs for the next, which takes requests for each row. Some clients, such as
//! PostgREST, call it only to count the rows that an upsert inserts:
//!
//! ```sql
//! INSERT INTO t SELECT … WHERE set_config('a.n', (current_setting('a.n')::int + 1)::text, true) <> '0'
//! ON CONFLICT (id) DO UPDATE SET … WHERE set_config('a.n', (current_setting('a.n')::int - 1)::text, true) <> '-1'
//! ```
//!
//! A batch runs all its increments before its decrements. That order cannot be observed if three conditions hold:
//!
//! * The statement's only changes of settings are these two steps. They commute, so the final count is the same.
//! * Both comparisons are true in any order. Each decrement follows the increment of its row, so the count never falls below its
//!   first value. The executor compares that value with [`Counter::start_min`].
//! * No other expression reads the setting until the last row is written. The executor tests those of the table.

use functions::Expr;
use types::{Datum, FunctionId, SqlType, Volatility};

use super::expression::{SET_CONFIG, any_evaluated};
use super::write::{ConflictAction, Operation};
use super::{Apply, ApplyKind, Callee, Cte, JoinKind, Modify, Node, Plan, SetCall};

const TEXT_NOT_EQUAL: FunctionId = FunctionId(157);
const INT4_PLUS: FunctionId = FunctionId(177);
const INT4_MINUS: FunctionId = FunctionId(181);
const CURRENT_SETTING: [FunctionId; 2] = [FunctionId(2077), FunctionId(3294)];
/// `ts_rewrite` and `ts_stat`, which take the text of a query.
const QUERY_RUNNERS: [FunctionId; 3] = [FunctionId(3685), FunctionId(3689), FunctionId(3690)];

/// A setting in which an upsert counts its rows, and which the rest of the `Modify` node and its inputs do not use.
pub struct Counter<'p> {
    modify: &'p Modify,
    increment: Step<'p>,
    decrement: Step<'p>,
}

/// The term `set_config(name, (count ± 1)::text, is_local) <> 'rejected'` of a condition.
struct Step<'p> {
    term: &'p Expr,
    name: &'p str,
    count: &'p Expr,
    is_local: bool,
    /// The count for which the term is false, if there is one.
    rejected: Option<i32>,
}

impl<'p> Counter<'p> {
    pub fn of(modify: &'p Modify) -> Option<Counter<'p>> {
        let Operation::Insert(Some(clause)) = &modify.operation else { return None };
        let ConflictAction::Update { condition: Some(condition), .. } = &clause.action else { return None };
        let decrement = Step::find(condition, INT4_MINUS)?;
        let increment = Step::find(last_filter(&modify.input)?, INT4_PLUS)?;
        // A setting without a dot is built in, and any function may depend on it.
        let is_pair = increment.name.contains('.')
            && increment.name.eq_ignore_ascii_case(decrement.name)
            && increment.is_local == decrement.is_local;
        let counter = Counter { modify, increment, decrement };
        // Reading a CTE may run any part of the statement.
        let mut is_used = modify
            .inputs()
            .flat_map(Plan::nodes)
            .any(|node| matches!(node, Node::CteScan { .. }) || counter.is_used_by(node));
        modify.exprs(&mut |expr| is_used |= counter.is_used_in(expr));
        (is_pair && !is_used).then_some(counter)
    }

    pub fn name(&self) -> &'p str {
        self.increment.name
    }

    /// The `int4` expression for the present count. It has no columns and no side effects.
    pub fn count(&self) -> &'p Expr {
        self.increment.count
    }

    /// The lowest first count from which neither step can reject a row.
    pub fn start_min(&self) -> i32 {
        let above_decrement = self.decrement.rejected.map(|count| count.saturating_add(1));
        self.increment.rejected.max(above_decrement).unwrap_or(i32::MIN)
    }

    /// Whether the node itself may read the setting or change any, other than in the two steps.
    fn is_used_by(&self, node: &Node) -> bool {
        let may_use = |call: &SetCall| match &call.function {
            Callee::Builtin(function) => CURRENT_SETTING.contains(function) || may_use_any_setting(*function),
            Callee::Routine(routine) => routine.volatility != Volatility::Immutable,
        };
        matches!(node, Node::Modify(other) if !std::ptr::eq(&**other, self.modify))
            || matches!(node, Node::VirtualScan { .. })
            || node.set_calls().any(may_use)
            || node.aggregates().any(|call| call.user.is_some())
            || node.any_expr(|expr| self.is_used_in(expr))
    }

    fn is_used_in(&self, expr: &Expr) -> bool {
        let is_step = |term: &Expr| std::ptr::eq(term, self.increment.term) || std::ptr::eq(term, self.decrement.term);
        expr.filter_terms().iter().any(|term| !is_step(term) && may_use_setting(term, self.name()))
    }
}

impl<'p> Step<'p> {
    fn find(condition: &'p Expr, operator: FunctionId) -> Option<Step<'p>> {
        condition.filter_terms().iter().find_map(|term| Step::of(term, operator))
    }

    fn of(term: &'p Expr, operator: FunctionId) -> Option<Step<'p>> {
        let [call, rejected] = arguments(term, TEXT_NOT_EQUAL)? else { return None };
        let [name, Expr::Cast { arg: sum, .. }, Expr::Const { value: Datum::Bool(is_local), .. }] =
            arguments(call, SET_CONFIG)?
        else {
            return None;
        };
        let [count, Expr::Const { value: Datum::Int4(1), .. }] = arguments(sum, operator)? else { return None };
        let (name, rejected) = (text(name)?, text(rejected)?.parse::<i32>().ok());
        is_count(count, name).then_some(Step { term, name, count, is_local: *is_local, rejected })
    }
}

/// Whether `cte` is an upsert with a [`Counter`], of which the other CTEs and `body` can see only the final count.
pub fn hides_count(cte: &Cte, ctes: &[Cte], body: &Plan) -> bool {
    let counter = cte.plan.nodes().find_map(|node| match node {
        Node::Modify(modify) => Counter::of(modify),
        _ => None,
    });
    let Some(counter) = counter else { return false };
    let mut concurrent: Vec<&Plan> = ctes.iter().map(|it| &it.plan).collect();
    // The projections above an aggregate of all the CTE's rows run after its last write.
    let mut source = below_projections(body);
    while let Node::Apply(apply) = &source.node {
        concurrent.push(&apply.inner);
        source = below_projections(&apply.outer);
    }
    let is_total =
        matches!(&source.node, Node::Aggregate { input, keys, .. } if keys.is_empty() && exhausts(input, cte.id));
    concurrent.push(if is_total { source } else { body });
    !concurrent.into_iter().flat_map(Plan::nodes).any(|node| counter.is_used_by(node))
}

/// Whether the expression may read the custom setting `name`, or change any setting.
pub fn may_use_setting(expr: &Expr, name: &str) -> bool {
    any_evaluated(expr, &|part| match part {
        Expr::Call { function, args, .. } if CURRENT_SETTING.contains(function) => {
            args.first().and_then(text).is_none_or(|read| read.eq_ignore_ascii_case(name))
        }
        Expr::Call { function, .. } => may_use_any_setting(*function),
        Expr::Routine { routine, .. } => routine.volatility != Volatility::Immutable,
        _ => false,
    })
}

fn may_use_any_setting(function: FunctionId) -> bool {
    function == SET_CONFIG || QUERY_RUNNERS.contains(&function)
}

/// Whether the expression has the value of the setting whenever that is an integer.
fn is_count(expr: &Expr, name: &str) -> bool {
    match expr {
        Expr::Coalesce { args, .. } => matches!(&args[..], [value, Expr::Const { .. }] if is_count(value, name)),
        Expr::NullIf { left, right, .. } => text(right) == Some("") && is_count(left, name),
        Expr::Cast { arg, ty, .. } => *ty == SqlType::INT4 && is_count(arg, name),
        Expr::Call { function, args, .. } => {
            CURRENT_SETTING.contains(function)
                && args.iter().all(|arg| matches!(arg, Expr::Const { .. }))
                && args.first().and_then(text).is_some_and(|read| read.eq_ignore_ascii_case(name))
        }
        _ => false,
    }
}

/// A condition that is tested separately for each row that the plan returns.
fn last_filter(plan: &Plan) -> Option<&Expr> {
    match &below_projections(plan).node {
        Node::Filter { condition, .. } => Some(condition),
        Node::Scan(scan) => scan.filter.as_ref(),
        Node::Join(join) if matches!(join.kind, JoinKind::Inner) => join.condition.as_ref(),
        Node::LookupJoin { kind: JoinKind::Inner, condition, .. }
        | Node::Apply(Apply { kind: ApplyKind::Lateral { left_join: false, condition }, .. }) => condition.as_ref(),
        _ => None,
    }
}

/// True only if a run of the plan to its end does not stop in the middle of the CTE `cte`.
fn exhausts(mut plan: &Plan, cte: usize) -> bool {
    loop {
        plan = match &plan.node {
            Node::CteScan { id } => return *id == cte,
            Node::Project { input, .. }
            | Node::Filter { input, .. }
            | Node::Sort { input, limit: None, .. }
            | Node::LookupJoin { input, .. } => input,
            Node::Apply(apply) => &apply.outer,
            Node::Join(join) if !join.kind.drops_unmatched_left() => &join.left,
            Node::Join(join) if !join.kind.drops_unmatched_right() => &join.right,
            _ => return false,
        };
    }
}

fn below_projections(mut plan: &Plan) -> &Plan {
    while let Node::Project { input, .. } = &plan.node {
        plan = input;
    }
    plan
}

fn arguments(expr: &Expr, of: FunctionId) -> Option<&[Expr]> {
    match expr {
        Expr::Call { function, args, .. } if *function == of => Some(&args[..]),
        _ => None,
    }
}

fn text(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Const { value: Datum::Text(value), .. } => Some(&**value),
        _ => None,
    }
}
