//! The canonical form of expressions: constants are folded, AND and OR are flat, and NOT is pushed inwards.

use functions::{Expr, Quantifier};
use types::{Datum, FunctionId, SqlType, Volatility, operators};

use super::nulls::is_strict;
use super::sargs::conditions_of;
use crate::plan::deeper;
use crate::plan::expression::{boolean, conjuncts, constant, is_row_free, is_volatile};
use crate::plan::failure::{can_fail, remove_neutral_cast};

pub fn simplify_expr(expr: &mut Expr) {
    if matches!(expr, Expr::Const { .. } | Expr::Column { .. } | Expr::Param { .. }) {
        return;
    }
    expr.for_each_child_mut(&mut |part| deeper(|| simplify_expr(part)));
    match expr {
        Expr::And(list) => {
            let list = flat(std::mem::take(list), true);
            *expr = junction(list, true);
        }
        Expr::Or(list) => {
            let list = in_lists(flat(std::mem::take(list), false));
            *expr = match junction(list, false) {
                Expr::Or(list) => factored(list),
                simpler => simpler,
            };
        }
        Expr::Not(arg) => {
            if let Some(simpler) = negation(arg) {
                *expr = simpler;
            }
        }
        Expr::Call { function, args, ty } if args.iter().any(is_null) && is_strict(*function) => {
            *expr = constant(Datum::Null, *ty);
        }
        Expr::Call { function, args, .. } => match truth_test(*function, args) {
            Some(simpler) => *expr = simpler,
            None => fold(expr),
        },
        Expr::Case { whens, otherwise: None, ty } if whens.iter().all(|(when, _)| is_skipped(when)) => {
            *expr = constant(Datum::Null, *ty);
        }
        _ => match selected_operand(expr).filter(|operand| has_same_type(operand, expr)).cloned() {
            Some(operand) => *expr = operand,
            None => fold(expr),
        },
    }
    remove_neutral_cast(expr);
}

/// A comparison with TRUE or FALSE in a form that an index serves: `(a < b) = false` as `a >= b`, `c <> true` as `c = false`.
fn truth_test(function: FunctionId, args: &[Expr]) -> Option<Expr> {
    let (test, value) = match args {
        [Expr::Const { .. }, Expr::Const { .. }] => return None,
        [test, Expr::Const { value: Datum::Bool(value), .. }]
        | [Expr::Const { value: Datum::Bool(value), .. }, test] => (test, *value),
        _ => return None,
    };
    let (equals, wanted) = match operators::conventional(function)?.name {
        "=" => (function, value),
        "<>" => (operators::negator(function)?, !value),
        _ => return None,
    };
    if is_condition(test) {
        return Some(if wanted { test.clone() } else { negated(test.clone()) });
    }
    (equals != function).then(|| Expr::Call {
        function: equals,
        args: vec![test.clone(), boolean(wanted)],
        ty: SqlType::BOOL,
    })
}

/// Whether an expression is a comparison or a combination of conditions, as opposed to any other boolean value.
pub fn is_condition(expr: &Expr) -> bool {
    expr.ty() == SqlType::BOOL
        && (matches!(expr, Expr::And(_) | Expr::Or(_) | Expr::IsNull { .. })
            || expr.builtin_function().and_then(operators::conventional).is_some())
}

/// The operand that is the value of the expression for every row, if there is one.
fn selected_operand(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::Field { arg, index, .. } => match &**arg {
            Expr::Row { fields, .. } if !is_volatile(arg) => fields.get(*index),
            _ => None,
        },
        Expr::Case { whens, otherwise, .. } => match whens.iter().find(|(when, _)| !is_skipped(when)) {
            Some((Expr::Const { .. }, then)) => Some(then),
            Some(_) => None,
            None => otherwise.as_deref(),
        },
        Expr::Coalesce { args, .. } => {
            let mut candidates = args.iter().filter(|arg| !is_null(arg));
            let first = candidates.next()?;
            (matches!(first, Expr::Const { .. }) || candidates.next().is_none()).then_some(first)
        }
        _ => None,
    }
}

/// The modifier of a record type names its fields. Any other modifier does not affect the use of a value.
fn has_same_type(a: &Expr, b: &Expr) -> bool {
    let (a, b) = (a.argument_type(), b.argument_type());
    a == b || a.oid == b.oid && a.collation == b.collation && !element_of(a).is_row()
}

fn is_skipped(when: &Expr) -> bool {
    matches!(when, Expr::Const { value: Datum::Bool(false) | Datum::Null, .. })
}

fn is_null(expr: &Expr) -> bool {
    matches!(expr, Expr::Const { value: Datum::Null, .. })
}

/// `(a AND b) OR (a AND c)` as `a AND (b OR c)`, where `a` can then be a join key or an index condition.
fn factored(alternatives: Vec<Expr>) -> Expr {
    let has = |alternative: &Expr, term: &Expr| conditions_of(alternative).iter().any(|other| other.same_as(term));
    let is_common = |term: &&Expr| alternatives[1..].iter().all(|other| has(other, term)) && !can_fail(term);
    let mut common: Vec<Expr> = conditions_of(&alternatives[0]).iter().filter(is_common).cloned().collect();
    if common.is_empty() {
        return Expr::Or(alternatives);
    }
    let rest = alternatives.into_iter().map(|alternative| {
        let mut terms = conjuncts(alternative);
        terms.retain(|term| !common.iter().any(|known| known.same_as(term)));
        junction(terms, true)
    });
    let rest = junction(in_lists(flat(rest.collect(), false)), false);
    common.push(rest);
    junction(common, true)
}

/// Nested ANDs (ORs) as one list.
fn flat(list: Vec<Expr>, and: bool) -> Vec<Expr> {
    let nested = |expr: &Expr| matches!((expr, and), (Expr::And(_), true) | (Expr::Or(_), false));
    if !list.iter().any(nested) {
        return list;
    }
    let mut out = Vec::with_capacity(list.len() + 2);
    for item in list {
        match (item, and) {
            (Expr::And(inner), true) | (Expr::Or(inner), false) => out.extend(inner),
            (other, _) => out.push(other),
        }
    }
    out
}

/// An AND or OR of `list`, with its constant terms evaluated.
fn junction(mut list: Vec<Expr>, and: bool) -> Expr {
    let value_of = |expr: &Expr| match expr {
        Expr::Const { value: Datum::Bool(value), .. } => Some(*value),
        _ => None,
    };
    if list.iter().any(|expr| value_of(expr) == Some(!and)) {
        return boolean(!and);
    }
    list.retain(|expr| value_of(expr) != Some(and));
    match list.len() {
        0 => boolean(and),
        1 => list.swap_remove(0),
        _ if and => Expr::And(list),
        _ => Expr::Or(list),
    }
}

/// `a = 1 OR a = 2 OR a IN (3, 4)` as `a IN (1, 2, 3, 4)`.
fn in_lists(list: Vec<Expr>) -> Vec<Expr> {
    let equalities = list.iter().filter(|expr| is_equality_with_free_side(expr)).count();
    if equalities < 2 {
        return list;
    }
    let mut out: Vec<Expr> = Vec::with_capacity(list.len());
    for item in list {
        if !is_equality_with_free_side(&item) {
            out.push(item);
            continue;
        }
        let (left, mut values, equals) = match item {
            Expr::Call { function, mut args, .. } => {
                let value = args.pop().unwrap_or_else(|| boolean(false));
                let left = args.pop().unwrap_or_else(|| boolean(false));
                (Box::new(left), vec![value], function)
            }
            Expr::InList { left, list, equals, .. } => (left, list, equals),
            other => {
                out.push(other);
                continue;
            }
        };
        let joined = out.iter_mut().find_map(|known| match known {
            Expr::InList { left: known, list, equals: function, negated: false }
                if *function == equals && known.same_as(&left) =>
            {
                Some(list)
            }
            _ => None,
        });
        match joined {
            Some(list) => list.append(&mut values),
            None => out.push(Expr::InList { left, list: values, equals, negated: false }),
        }
    }
    let equality = |expr| match expr {
        Expr::InList { left, mut list, equals, negated: false } if list.len() == 1 => {
            list.insert(0, *left);
            Expr::Call { function: equals, args: list, ty: SqlType::BOOL }
        }
        other => other,
    };
    out.into_iter().map(equality).collect()
}

/// `column = expression without columns`, or a list of such.
fn is_equality_with_free_side(expr: &Expr) -> bool {
    let has_shape = match expr {
        Expr::Call { function, args, .. } => match &args[..] {
            [left, right] => {
                let equals = operators::conventional(*function).is_some_and(|operator| operator.name == "=");
                equals && !is_row_free(left) && is_row_free(right)
            }
            _ => false,
        },
        Expr::InList { left, list, negated: false, .. } => !is_row_free(left) && list.iter().all(is_row_free),
        _ => false,
    };
    has_shape && !is_volatile(expr)
}

/// The negation of `arg` without a NOT on top, if there is one that also agrees on NULL.
fn negation(arg: &mut Expr) -> Option<Expr> {
    let none = || boolean(false);
    Some(match arg {
        Expr::Const { value: Datum::Bool(value), .. } => boolean(!*value),
        Expr::Const { value: Datum::Null, .. } => constant(Datum::Null, SqlType::BOOL),
        Expr::Not(inner) => std::mem::replace(&mut **inner, none()),
        // A row with some NULL fields is neither NULL nor NOT NULL.
        Expr::IsNull { arg, .. } if arg.ty().is_row() => return None,
        Expr::IsNull { negated, .. }
        | Expr::IsBool { negated, .. }
        | Expr::IsDistinct { negated, .. }
        | Expr::InList { negated, .. } => {
            *negated = !*negated;
            std::mem::replace(arg, none())
        }
        Expr::And(list) => Expr::Or(list.drain(..).map(negated).collect()),
        Expr::Or(list) => Expr::And(list.drain(..).map(negated).collect()),
        // An index can serve ANY, but not ALL.
        Expr::AnyAll { operator, quantifier: quantifier @ Quantifier::All, .. } => {
            (*operator, *quantifier) = (operators::negator(*operator)?, Quantifier::Any);
            std::mem::replace(arg, none())
        }
        Expr::Call { function, .. } => {
            *function = operators::negator(*function)?;
            std::mem::replace(arg, none())
        }
        _ => return None,
    })
}

fn negated(mut expr: Expr) -> Expr {
    match negation(&mut expr) {
        Some(simpler) => simpler,
        None => Expr::Not(Box::new(expr)),
    }
}

/// Evaluates an operation on constants. An error is left to execution, which may never reach it.
fn fold(expr: &mut Expr) {
    if !all_constant(expr) || !is_foldable(expr) {
        return;
    }
    if let Some(value) = expr.fold() {
        *expr = constant(value, expr.ty());
    }
}

fn all_constant(expr: &Expr) -> bool {
    let mut all = true;
    expr.for_each_child(&mut |part| all = all && matches!(part, Expr::Const { .. }));
    all
}

/// Whether the result depends on the operands alone, and not on settings, the catalog or the clock.
fn is_foldable(expr: &Expr) -> bool {
    match expr {
        // This folds the name of a built-in configuration, which can then match the key of an expression index.
        Expr::Cast { arg, ty, .. } if *ty == SqlType::REGCONFIG => is_plain(arg.ty()),
        // Text forms of times and of floating point depend on settings, those of reg* types on the catalog.
        Expr::Cast { arg, ty, .. } => {
            let from = arg.ty();
            let prints_float = is_float(element_of(from)) && element_of(*ty).is_string();
            is_plain(element_of(from)) && is_plain(element_of(*ty)) && !prints_float
        }
        // A user-defined function runs only in the executor, and a domain may call one.
        Expr::Routine { .. } | Expr::CheckDomain { .. } | Expr::Row { .. } | Expr::Field { .. } => false,
        // A concatenation counts as immutable where a cast to text does, and may depend on settings like one.
        Expr::Call { function, args, .. }
            if functions::by_id(*function).is_some_and(|it| it.volatility == Volatility::Stable) =>
        {
            expr.own_volatility() == Volatility::Immutable
                && args.iter().all(|arg| is_plain(arg.ty()) && !is_float(arg.ty()))
        }
        _ => expr.own_volatility() == Volatility::Immutable,
    }
}

fn is_float(ty: SqlType) -> bool {
    matches!(ty.base(), SqlType::FLOAT4 | SqlType::FLOAT8)
}

fn element_of(ty: SqlType) -> SqlType {
    ty.element().unwrap_or(ty)
}

fn is_plain(ty: SqlType) -> bool {
    matches!(
        ty.base(),
        SqlType::BOOL
            | SqlType::INT2
            | SqlType::INT4
            | SqlType::INT8
            | SqlType::FLOAT4
            | SqlType::FLOAT8
            | SqlType::NUMERIC
            | SqlType::TEXT
            | SqlType::VARCHAR
            | SqlType::BPCHAR
            | SqlType::NAME
            | SqlType::UUID
            | SqlType::OID
            | SqlType::UNKNOWN
    )
}
