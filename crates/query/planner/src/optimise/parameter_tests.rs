//! Simplifies a bound plan by what the values of its parameters decide.
//!
//! ```text
//! $1 IS NULL OR owner = $1                    true, or owner = $1
//! owner = coalesce($1, owner)                 owner = owner, or owner = $1
//! ORDER BY CASE WHEN $1 = 'age' THEN age END  age, or NULL
//! (closed IS NULL) = $1                       closed IS NULL, or closed IS NOT NULL
//! state = $1                                  state = 'open', if that is the value and a partial index has this predicate
//! data ->> $1                                 data ->> 'sku', if that is the value and an index has this key
//! ```
//!
//! Only the outcomes of such *tests* enter the plan, so it serves all values with the same outcomes. Which tests a plan has
//! must not depend on any outcome, because the caller chooses among plans by the tests of the generic one.

mod carriers;

use catalog::StoredExpr;
use functions::Expr;
use smallvec::SmallVec;
use types::{Datum, EvalContext, FunctionId, SqlType, Volatility, operators};

use self::carriers::substitute_parameters;
use super::analysis::implication::implies;
use super::analysis::indexes::TableScan;
use super::analysis::simplify::{is_condition, simplify_expr};
use super::logical::ColumnSet;
use crate::plan::expression::{boolean, columns, conjunction, conjuncts, constant, is_row_free};
use crate::plan::failure::{can_fail, is_leakproof};
use crate::plan::{Join, Node, Plan, deeper};

/// Each execution evaluates all tests. Any further ones stay in the plan.
const TESTS_MAX: usize = 64;

/// The alternatives of a longer OR are not tested against index predicates, because they would have too many outcomes.
const ALTERNATIVES_MAX: usize = 8;

#[derive(Default)]
pub struct ParameterTests(Vec<Test>);

/// Executions with equal outcomes can share a plan.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TestOutcomes(SmallVec<[Outcome; 16]>);

enum Test {
    /// A condition on parameters alone.
    Condition(Expr),
    /// Whether a comparison of a column with parameters implies a term of an index predicate.
    Implication { comparison: Expr, term: Expr },
    /// Whether an expression with parameters is the key expression of an index.
    Key { written: Expr, key: Expr },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Outcome {
    /// The plan stays as it is.
    Undecided,
    Value(Option<bool>),
    Implied,
    Equivalent,
}

impl ParameterTests {
    /// Finds the tests of a bound plan whose first `parameters` slots are fixed when it starts. With `values`, it also
    /// simplifies the plan by their outcomes.
    pub fn settle(plan: &mut Plan, parameters: usize, values: Option<&EvalContext<'_>>) -> ParameterTests {
        let mut finder = Finder { parameters, values, terms: Vec::new(), keys: Vec::new(), tests: Vec::new() };
        if parameters > 0 && plan.nodes().any(|node| node.scan().is_some()) {
            substitute_parameters(plan, &|expr| finder.is_known(expr));
            predicate_terms(plan, &mut finder.terms);
            key_expressions(plan, &mut ColumnSet::default(), &mut finder.keys);
            finder.visit(plan, &mut ColumnSet::default());
        }
        ParameterTests(finder.tests)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn outcomes(&self, values: &EvalContext<'_>) -> TestOutcomes {
        TestOutcomes(self.0.iter().map(|test| test.outcome(values)).collect())
    }
}

impl Test {
    fn outcome(&self, values: &EvalContext<'_>) -> Outcome {
        match self {
            Test::Condition(condition) => match condition.eval(&[], values) {
                Ok(Datum::Bool(value)) => Outcome::Value(Some(value)),
                Ok(Datum::Null) => Outcome::Value(None),
                _ => Outcome::Undecided,
            },
            Test::Key { written, key } if with_values(written, values).same_as(key) => Outcome::Equivalent,
            Test::Key { .. } => Outcome::Undecided,
            Test::Implication { comparison, term } => {
                let comparison = with_values(comparison, values);
                if !implies(std::slice::from_ref(&comparison), term) {
                    return Outcome::Undecided;
                }
                if implies(std::slice::from_ref(term), &comparison) { Outcome::Equivalent } else { Outcome::Implied }
            }
        }
    }
}

pub(crate) fn with_values(expr: &Expr, values: &EvalContext<'_>) -> Expr {
    let mut expr = expr.clone();
    expr.walk_mut(&mut |part| {
        if let Expr::Param { index, ty } = *part
            && let Some(value) = values.params.get(index)
        {
            *part = constant(value.clone(), ty);
        }
    });
    simplify_expr(&mut expr);
    expr
}

/// Collects the terms of index predicates that a value of one column can prove, each with the id of that column.
fn predicate_terms(plan: &Plan, terms: &mut Vec<(usize, Expr)>) {
    if let Some(table) = TableScan::of(plan) {
        let predicates =
            table.scan.table.indexes.iter().filter_map(|index| table.keys().bind(index.predicate.as_ref()?));
        for term in predicates.flat_map(conjuncts) {
            if let Some(id) = only_column(&term)
                && is_leakproof(&term)
                && !matches!(term, Expr::IsNull { .. })
                && !terms.iter().any(|(_, known)| known.same_as(&term))
            {
                terms.push((id, term));
            }
        }
    }
    plan.node.input_list().into_iter().for_each(|input| deeper(|| predicate_terms(input, terms)));
}

/// Collects the key expressions of indexes that contain a constant, if the query may have a parameter in its place. `beside` has the
/// columns that the nodes above use together with a parameter.
fn key_expressions(plan: &Plan, beside: &mut ColumnSet, keys: &mut Vec<Expr>) {
    plan.node.exprs(&mut |expr| {
        for term in expr.filter_terms().iter().filter(|term| term.any(&mut |part| matches!(part, Expr::Param { .. }))) {
            columns(term, &mut |id| _ = beside.insert(id));
        }
    });
    if let Some(table) = TableScan::of(plan) {
        let is_beside =
            |column| table.scan.columns.iter().zip(table.ids).any(|it| *it.0 == column && beside.contains(*it.1));
        let may_match = |stored: &&StoredExpr| stored.columns().into_iter().all(is_beside);
        let stored = table.scan.table.indexes.iter().flat_map(|index| &index.expressions).filter(may_match);
        let bound = stored.filter_map(|stored| table.keys().bind(stored));
        keys.extend(bound.filter(|key| !is_row_free(key) && key.any(&mut |part| matches!(part, Expr::Const { .. }))));
    }
    plan.node.input_list().into_iter().for_each(|input| deeper(|| key_expressions(input, beside, keys)));
}

fn has_same_operation(a: &Expr, b: &Expr) -> bool {
    std::mem::discriminant(a) == std::mem::discriminant(b) && a.builtin_function() == b.builtin_function()
}

/// Whether a simplified expression has the operations and columns of `key`, whatever its other operands are.
fn has_shape_of(expr: &Expr, key: &Expr) -> bool {
    match key {
        Expr::Const { .. } => is_row_free(expr),
        Expr::Column { .. } => expr.same_as(key),
        _ => {
            let (own, others) = (expr.children(), key.children());
            has_same_operation(expr, key)
                && own.len() == others.len()
                && own.into_iter().zip(others).all(|(part, other)| deeper(|| has_shape_of(part, other)))
        }
    }
}

fn only_column(expr: &Expr) -> Option<usize> {
    let mut read = Vec::new();
    columns(expr, &mut |id| read.push(id));
    read.first().copied().filter(|first| read.iter().all(|id| id == first))
}

struct Finder<'f, 'e> {
    parameters: usize,
    values: Option<&'f EvalContext<'e>>,
    terms: Vec<(usize, Expr)>,
    keys: Vec<Expr>,
    tests: Vec<Test>,
}

impl Finder<'_, '_> {
    /// Visits conditions, sort keys and the inputs of aggregation. The other expressions cannot change how tables are read.
    fn visit(&mut self, plan: &mut Plan, sorted: &mut ColumnSet) {
        match &mut plan.node {
            Node::Filter { condition, .. } | Node::Join(Join { condition: Some(condition), .. }) => {
                self.filter(condition, false)
            }
            Node::Apply(apply) => {
                if let Some(guard) = &mut apply.guard {
                    self.branches(guard, true);
                    simplify_expr(guard);
                }
                // Without its guard, a subquery can become a join.
                if matches!(apply.guard, Some(Expr::Const { value: Datum::Bool(true), .. })) {
                    apply.guard = None;
                }
            }
            Node::Sort { keys, .. } => keys.iter().for_each(|key| columns(&key.expr, &mut |id| _ = sorted.insert(id))),
            Node::Aggregate { keys, aggregates, .. } => {
                let arguments = aggregates.iter_mut().flat_map(|aggregate| &mut aggregate.args);
                keys.iter_mut().chain(arguments).for_each(|expr| _ = self.match_keys(expr));
            }
            Node::Project { exprs, .. } => {
                let keys = exprs.iter_mut().zip(&plan.ids).filter(|(_, id)| sorted.contains(**id));
                keys.for_each(|(key, _)| self.branches(key, false));
            }
            _ => {}
        }
        plan.node.inputs_mut().into_iter().for_each(|input| deeper(|| self.visit(input, sorted)));
    }

    /// Visits a condition of which it only matters whether it is true.
    fn filter(&mut self, condition: &mut Expr, is_in_branch: bool) {
        if is_in_branch && is_row_free(condition) {
            return self.branches(condition, true);
        }
        match condition {
            Expr::And(terms) => return terms.iter_mut().for_each(|term| deeper(|| self.filter(term, is_in_branch))),
            Expr::Or(terms) if terms.len() <= ALTERNATIVES_MAX => {
                return terms.iter_mut().for_each(|term| deeper(|| self.filter(term, true)));
            }
            Expr::Call { function, args, .. } if self.chooses_polarity(*function, args) => {
                return args.iter_mut().for_each(|arg| self.branches(arg, is_in_branch || self.is_known(arg)));
            }
            _ => {}
        }
        let is_comparison = matches!(condition, Expr::Call { .. } | Expr::InList { .. } | Expr::AnyAll { .. });
        match !self.terms.is_empty() && is_comparison && is_leakproof(condition) && self.varies_by_parameters(condition)
        {
            true => self.add_implied_terms(condition),
            false => self.branches(condition, is_in_branch),
        }
    }

    fn add_implied_terms(&mut self, comparison: &mut Expr) {
        let compared = only_column(comparison);
        let terms: Vec<Expr> =
            self.terms.iter().filter(|(id, _)| Some(*id) == compared).map(|it| it.1.clone()).collect();
        let (mut written, mut implied) = (Some(comparison.clone()), Vec::new());
        for term in terms {
            match self.record(Test::Implication { comparison: comparison.clone(), term: term.clone() }) {
                Outcome::Undecided | Outcome::Value(_) => continue,
                Outcome::Equivalent => written = None,
                Outcome::Implied => {}
            }
            implied.push(term);
        }
        *comparison =
            conjunction(written.into_iter().chain(implied)).expect("the comparison or its equivalent remains");
    }

    /// Visits the tests that choose a branch of an OR, a CASE or a COALESCE. `is_in_branch`: `expr` is part of one.
    fn branches(&mut self, expr: &mut Expr, is_in_branch: bool) {
        if is_in_branch && expr.ty() == SqlType::BOOL && self.is_known(expr) {
            if let Outcome::Value(value) = self.record(Test::Condition(expr.clone())) {
                *expr = value.map_or(constant(Datum::Null, SqlType::BOOL), boolean);
            }
            return;
        }
        if let Some(first) = self.optional_value(expr).cloned() {
            let is_null = Expr::IsNull { arg: Box::new(first.clone()), negated: false };
            let outcome = self.record(Test::Condition(is_null));
            if outcome == Outcome::Value(Some(false)) {
                *expr = first;
            } else if let (Outcome::Value(Some(true)), Expr::Coalesce { args, .. }) = (outcome, expr) {
                args[0] = constant(Datum::Null, first.ty());
            }
        } else if !matches!(expr, Expr::Let { .. }) && !self.match_keys(expr) {
            let is_in_branch = is_in_branch || matches!(expr, Expr::Or(_) | Expr::Case { .. });
            expr.for_each_child_mut(&mut |part| deeper(|| self.branches(part, is_in_branch)));
        }
    }

    /// Replaces an expression by the index key that it is for the values. Returns whether any values could make it one.
    fn match_keys(&mut self, expr: &mut Expr) -> bool {
        let mut keys: Vec<Expr> =
            self.keys.iter().filter(|key| has_same_operation(expr, key) && key.ty() == expr.ty()).cloned().collect();
        if keys.is_empty() || !self.has_fixed_parameters(expr) {
            return false;
        }
        let mut written = expr.clone();
        simplify_expr(&mut written);
        keys.retain(|key| has_shape_of(&written, key));
        for key in &keys {
            if self.record(Test::Key { written: written.clone(), key: key.clone() }) == Outcome::Equivalent {
                expr.clone_from(key);
            }
        }
        !keys.is_empty()
    }

    /// Whether a call compares a condition with a parameter, and so stands for the condition or for its negation.
    fn chooses_polarity(&self, function: FunctionId, args: &[Expr]) -> bool {
        let [left, right] = args else { return false };
        let is_choice = |condition: &Expr, value: &Expr| {
            is_condition(condition) && !is_row_free(condition) && value.ty() == SqlType::BOOL && self.is_known(value)
        };
        (is_choice(left, right) || is_choice(right, left))
            && operators::conventional(function).is_some_and(|operator| matches!(operator.name, "=" | "<>"))
    }

    /// The parameter of `coalesce($1, column)`.
    fn optional_value<'x>(&self, expr: &'x Expr) -> Option<&'x Expr> {
        let Expr::Coalesce { args, ty } = expr else { return None };
        let first = args.first()?;
        let has_same_type = (first.ty().oid, first.ty().collation) == (ty.oid, ty.collation) && !ty.is_row();
        (has_same_type && self.is_known(first) && !is_row_free(expr)).then_some(first)
    }

    /// Whether the parameters alone decide the value of an expression. A test that fails stays in the plan.
    fn is_known(&self, expr: &Expr) -> bool {
        is_row_free(expr)
            && self.has_fixed_parameters(expr)
            && expr.volatility() == Volatility::Immutable
            && !expr.any(&mut |part| matches!(part, Expr::Routine { .. } | Expr::CheckDomain { .. }))
    }

    /// Whether an expression has parameters, depends on nothing else but columns, and cannot fail.
    fn varies_by_parameters(&self, expr: &Expr) -> bool {
        self.has_fixed_parameters(expr) && !can_fail(expr) && expr.volatility() == Volatility::Immutable
    }

    /// Whether an expression has parameters, all of which are fixed when the plan starts.
    fn has_fixed_parameters(&self, expr: &Expr) -> bool {
        expr.any(&mut |part| matches!(part, Expr::Param { .. }))
            && !expr.any(&mut |part| matches!(part, Expr::Param { index, .. } if *index >= self.parameters))
    }

    fn record(&mut self, test: Test) -> Outcome {
        if self.tests.len() == TESTS_MAX {
            return Outcome::Undecided;
        }
        let outcome = self.values.map_or(Outcome::Undecided, |values| test.outcome(values));
        self.tests.push(test);
        outcome
    }
}
