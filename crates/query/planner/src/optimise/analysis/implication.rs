//! Proves that the conditions of a query imply the predicate of a partial index.
//!
//! As in PostgreSQL, the proof is syntactic. It knows AND, OR and IN, identical expressions, comparisons of one operand
//! with constants, and that a strict condition implies IS NOT NULL.

use std::cmp::Ordering;

use functions::{Expr, Quantifier};
use types::{Datum, FunctionId, SqlType, Volatility, compare, operators};

use super::nulls::is_strict;
use super::sargs::without_widening;

/// A proof that would compare more pairs of terms than this is not attempted.
const PAIRS_MAX: usize = 100_000;

/// Whether `conclusion` is true for every row for which all `premises` are. False if that cannot be proved.
pub fn implies<'e>(premises: impl IntoIterator<Item = &'e Expr>, conclusion: &Expr) -> bool {
    let (premise, conclusion) =
        (Formula::All(premises.into_iter().map(Formula::of).collect()), Formula::of(conclusion));
    Prover { budget: PAIRS_MAX }.implies(&premise, &conclusion)
}

enum Formula<'e> {
    All(Vec<Formula<'e>>),
    Any(Vec<Formula<'e>>),
    Comparison(Comparison<'e>),
    Other(&'e Expr),
}

/// `operand operator value`, where the value is not NULL.
struct Comparison<'e> {
    operand: &'e Expr,
    /// The outcomes of comparing the operand with the value for which the operator is true.
    accepts: &'static [Ordering],
    value: Datum,
    ty: SqlType,
}

impl<'e> Formula<'e> {
    fn of(expr: &'e Expr) -> Formula<'e> {
        match expr {
            Expr::And(terms) => Formula::All(terms.iter().map(Formula::of).collect()),
            Expr::Or(terms) => Formula::Any(terms.iter().map(Formula::of).collect()),
            _ => Formula::comparisons(expr).unwrap_or(Formula::Other(expr)),
        }
    }

    fn comparisons(expr: &'e Expr) -> Option<Formula<'e>> {
        match expr {
            Expr::Call { function, args, .. } => match &args[..] {
                [operand, Expr::Const { value, ty }] => Formula::comparison(operand, *function, value, *ty),
                [Expr::Const { value, ty }, operand] => {
                    Formula::comparison(operand, operators::commutator(*function)?, value, *ty)
                }
                _ => None,
            },
            Expr::InList { left, list, equals, negated } => {
                let function = if *negated { operators::negator(*equals)? } else { *equals };
                let term = |item: &Expr| match item {
                    Expr::Const { value, ty } => Formula::comparison(left, function, value, *ty),
                    _ => None,
                };
                let terms = list.iter().map(term).collect::<Option<_>>()?;
                Some(if *negated { Formula::All(terms) } else { Formula::Any(terms) })
            }
            Expr::AnyAll { left, array, operator, quantifier } => {
                let Expr::Const { value: Datum::Array(array), .. } = &**array else { return None };
                let term = |value| Formula::comparison(left, *operator, value, array.element);
                let terms = array.elements.iter().map(term).collect::<Option<_>>()?;
                Some(if *quantifier == Quantifier::All { Formula::All(terms) } else { Formula::Any(terms) })
            }
            Expr::IsBool { arg, value: Some(value), negated: false } => Some(Formula::is(arg, *value)),
            Expr::Not(arg) => Some(Formula::is(arg, false)),
            Expr::Column { .. } | Expr::Cast { .. } | Expr::Coalesce { .. } | Expr::Routine { .. } => {
                Some(Formula::is(expr, true))
            }
            _ => None,
        }
    }

    fn is(operand: &'e Expr, value: bool) -> Formula<'e> {
        Formula::Comparison(Comparison {
            operand,
            accepts: &[Ordering::Equal],
            value: Datum::Bool(value),
            ty: SqlType::BOOL,
        })
    }

    fn comparison(operand: &'e Expr, function: FunctionId, value: &Datum, ty: SqlType) -> Option<Formula<'e>> {
        use Ordering::{Equal, Greater, Less};
        let accepts: &[Ordering] = match operators::conventional(function)?.name {
            "=" => &[Equal],
            "<>" => &[Less, Greater],
            "<" => &[Less],
            "<=" => &[Less, Equal],
            ">" => &[Greater],
            ">=" => &[Equal, Greater],
            _ => return None,
        };
        let is_immutable = functions::by_id(function)?.volatility == Volatility::Immutable;
        let (value, ty) = match value {
            Datum::Null => return None,
            _ if !is_immutable || ty.capabilities().key.is_none() => return None,
            Datum::Int2(value) => (Datum::Int8((*value).into()), SqlType::INT8),
            Datum::Int4(value) => (Datum::Int8((*value).into()), SqlType::INT8),
            _ => (value.clone(), ty),
        };
        Some(Formula::Comparison(Comparison { operand, accepts, value, ty }))
    }
}

struct Prover {
    budget: usize,
}

impl Prover {
    fn implies(&mut self, premise: &Formula<'_>, conclusion: &Formula<'_>) -> bool {
        let Some(budget) = self.budget.checked_sub(1) else { return false };
        self.budget = budget;
        match (premise, conclusion) {
            (_, Formula::All(terms)) => terms.iter().all(|term| self.implies(premise, term)),
            (Formula::Any(cases), _) => cases.iter().all(|case| self.implies(case, conclusion)),
            (_, Formula::Any(cases)) if cases.iter().any(|case| self.implies(premise, case)) => true,
            (Formula::All(terms), _) => terms.iter().any(|term| self.implies(term, conclusion)),
            (Formula::Comparison(known), Formula::Comparison(wanted)) => known.implies(wanted),
            (Formula::Other(known), Formula::Other(wanted)) if known.same_as(wanted) => true,
            (_, Formula::Other(Expr::IsNull { arg, negated: true })) if !arg.ty().is_row() => match premise {
                Formula::Comparison(known) => is_null_without(known.operand, arg),
                Formula::Other(Expr::IsNull { arg: known, negated: true }) => is_null_without(known, arg),
                // For an empty array the result is false and not NULL, so this holds only for a whole condition.
                Formula::Other(Expr::AnyAll { left, operator, quantifier: Quantifier::Any, .. }) => {
                    is_strict(*operator) && is_null_without(left, arg)
                }
                Formula::Other(known) => is_null_without(known, arg),
                Formula::All(_) | Formula::Any(_) => false,
            },
            _ => false,
        }
    }
}

impl Comparison<'_> {
    fn implies(&self, other: &Comparison<'_>) -> bool {
        let is_comparable =
            self.ty.base() == other.ty.base() && self.operand.ty().collation == other.operand.ty().collation;
        if !is_comparable || !without_widening(self.operand).same_as(without_widening(other.operand)) {
            return false;
        }
        // A constant in the predicate of an index is in its stored form, in which it may compare differently.
        let between_values = match self.value.needs_part_types() || other.value.needs_part_types() {
            true if self.value.is_identical(&other.value) => Ordering::Equal,
            true => return false,
            false => compare(&self.value, &other.value, self.ty.with_collation(self.operand.ty().collation)),
        };
        self.accepts.iter().all(|to_own| match (*to_own, between_values) {
            (outcome, Ordering::Equal) | (Ordering::Equal, outcome) => other.accepts.contains(&outcome),
            // For any other outcome the operand may be on either side of the other value, so nothing is implied.
            (outcome, _) => outcome == between_values && other.accepts.contains(&outcome),
        })
    }
}

/// Whether `expr` is NULL whenever `operand` is.
fn is_null_without(expr: &Expr, operand: &Expr) -> bool {
    expr.same_as(operand)
        || match expr {
            Expr::Call { function, args, .. } => {
                is_strict(*function) && args.iter().any(|arg| is_null_without(arg, operand))
            }
            Expr::Cast { arg, .. } | Expr::InList { left: arg, .. } => is_null_without(arg, operand),
            _ => false,
        }
}
