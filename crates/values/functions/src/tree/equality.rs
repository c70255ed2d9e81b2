//! Structural equality of expressions: for GROUP BY, index expressions and common subexpressions.

use types::{CastMethod, Datum, EvalContext, SqlType, TypeCategory, casts, operators, procs};

use super::{Expr, Quantifier, SliceBounds};

impl Expr {
    /// Whether both expressions compute the same value in the same way. Spellings that PostgreSQL parses into the same tree
    /// are the same, so a definition also equals its printed form.
    pub fn same_as(&self, other: &Expr) -> bool {
        if !same_node(self, other) {
            return abbreviates(self, other) || abbreviates(other, self);
        }
        let (own, others) = (operands(self), operands(other));
        own.len() == others.len()
            && own.iter().zip(others).all(|(a, b)| a.same_as(b) || adds_domain(self, a, b) || adds_domain(self, b, a))
    }
}

/// Whether the operand `declared` of `parent` is `other` with a domain that the binder has derived. Only a routine sees that
/// domain, and a stored expression may lack it.
fn adds_domain(parent: &Expr, declared: &Expr, other: &Expr) -> bool {
    let Expr::CheckDomain { arg, domain, each_element } = declared else { return false };
    let takes_literal = match parent {
        Expr::Routine { .. } => return false,
        Expr::Call { function, .. } => {
            procs::by_id(*function).is_some_and(|entry| SqlType::from(entry.result).category() == TypeCategory::Pseudo)
        }
        Expr::Case { .. } | Expr::Coalesce { .. } | Expr::Extreme { .. } | Expr::Array { .. } => *each_element,
        _ => false,
    };
    // A printed definition has a cast there, which applies the domain's modifier and collation in its own way.
    let (literal, may_match) = match other {
        Expr::CheckDomain { arg: own, domain: own_domain, .. } if own_domain.oid == domain.oid => {
            (&**own, takes_literal || own.ty().collation == arg.ty().collation)
        }
        plain => (plain, takes_literal),
    };
    match may_match.then(|| literal_value(arg).zip(literal_value(literal))).flatten() {
        Some((a, b)) => arg.ty().oid == literal.ty().oid && a.is_identical(&b),
        None => domain.is_known && arg.same_as(other),
    }
}

/// The value of a constant, which may be cast to another modifier or collation.
fn literal_value(expr: &Expr) -> Option<Datum> {
    match expr {
        Expr::Const { value, .. } => Some(value.clone()),
        Expr::Cast { arg, method: CastMethod::Relabel, ty, .. } if arg.ty().oid == ty.oid => {
            literal_value(arg).and_then(|_| expr.eval(&[], &EvalContext::detached()).ok())
        }
        _ => None,
    }
}

/// The children without an `ELSE NULL`, and `(a AND b) AND c` as one list.
fn operands(expr: &Expr) -> Vec<&Expr> {
    let mut children = expr.children();
    match (expr, children.first().copied()) {
        (Expr::Case { otherwise: Some(otherwise), .. }, _) if is_null(otherwise) => {
            children.pop();
        }
        (Expr::And(_), Some(first @ Expr::And(_))) | (Expr::Or(_), Some(first @ Expr::Or(_))) => {
            children.splice(..1, operands(first));
        }
        _ => {}
    }
    children
}

/// An array of a domain may always be NULL.
fn is_null(expr: &Expr) -> bool {
    match expr {
        Expr::CheckDomain { arg, each_element: true, .. } => is_null(arg),
        other => matches!(other, Expr::Const { value: Datum::Null, .. }),
    }
}

/// Whether `short` is an `IN` or an `IS NOT DISTINCT FROM`, and `long` is the expression that it stands for.
fn abbreviates(short: &Expr, long: &Expr) -> bool {
    match (short, long) {
        (Expr::InList { left, list, equals, negated }, Expr::AnyAll { left: operand, array, operator, quantifier }) => {
            let function = if *negated { operators::negator(*equals) } else { Some(*equals) };
            function == Some(*operator)
                && *negated == (*quantifier == Quantifier::All)
                && left.same_as(operand)
                && are_elements_of(list, array)
        }
        (Expr::IsDistinct { left, right, equals, negated: true }, Expr::Not(test)) => {
            matches!(&**test, Expr::IsDistinct { left: a, right: b, equals: function, negated: false }
                if equals == function && left.same_as(a) && right.same_as(b))
        }
        _ => false,
    }
}

/// Whether `list` has the values of the elements of `array`. An operator takes both as the same type.
fn are_elements_of(list: &[Expr], array: &Expr) -> bool {
    let has_value =
        |item: &Expr, wanted: &Datum| matches!(item, Expr::Const { value, .. } if value.is_identical(wanted));
    match array {
        Expr::Const { value: Datum::Array(array), .. } => {
            list.len() == array.elements.len() && list.iter().zip(&array.elements).all(|(item, it)| has_value(item, it))
        }
        Expr::Array { elements, .. } => {
            let is_same = |(item, element): (&Expr, &Expr)| match element {
                _ if element.ty().element().is_some() => false,
                Expr::Const { value, .. } => has_value(item, value),
                _ => item.same_as(element),
            };
            list.len() == elements.len() && list.iter().zip(elements).all(is_same)
        }
        Expr::Cast { arg, ty, .. } => relabels_elements(arg.ty(), *ty) && are_elements_of(list, arg),
        _ => false,
    }
}

fn relabels_elements(from: SqlType, to: SqlType) -> bool {
    let cast = from.element().zip(to.element()).and_then(|(from, to)| casts::find(from.oid, to.oid));
    to.typmod < 0 && cast.is_some_and(|cast| cast.method == CastMethod::Relabel)
}

/// Compares everything but the operands.
fn same_node(a: &Expr, b: &Expr) -> bool {
    use Expr::*;
    // `date(x)` calls the function of the cast `x::date`.
    if let (Cast { arg, ty, .. }, Call { function, .. }) | (Call { function, .. }, Cast { arg, ty, .. }) = (a, b) {
        let cast = casts::find(arg.ty().oid, ty.oid);
        return a.ty() == b.ty() && cast.is_some_and(|cast| cast.function == Some(*function));
    }
    if std::mem::discriminant(a) != std::mem::discriminant(b) || a.builtin_function() != b.builtin_function() {
        return false;
    }
    match (a, b) {
        (Const { value: a, ty: x }, Const { value: b, ty: y }) => x == y && a.is_identical(b),
        (Column { index: a, .. }, Column { index: b, .. })
        | (Param { index: a, .. }, Param { index: b, .. })
        | (Field { index: a, .. }, Field { index: b, .. })
        | (SetField { index: a, .. }, SetField { index: b, .. }) => a == b,
        (Let { slot: a, each_element: x, .. }, Let { slot: b, each_element: y, .. }) => a == b && x == y,
        (Routine { routine: a, .. }, Routine { routine: b, .. }) => a.oid == b.oid,
        (Cast { method: m, ty: x, explicit: e, .. }, Cast { method: n, ty: y, explicit: f, .. }) => {
            // An explicit cast differs from an implicit one only in how it applies a modifier.
            m == n && x == y && (e == f || x.typmod < 0)
        }
        (CheckDomain { domain: a, .. }, CheckDomain { domain: b, .. }) => a.oid == b.oid,
        (IsBool { value: v, negated: x, .. }, IsBool { value: w, negated: y, .. }) => v == w && x == y,
        (IsNull { negated: a, .. }, IsNull { negated: b, .. })
        | (IsDistinct { negated: a, .. }, IsDistinct { negated: b, .. })
        | (InList { negated: a, .. }, InList { negated: b, .. })
        | (Extreme { greatest: a, .. }, Extreme { greatest: b, .. }) => a == b,
        (AnyAll { quantifier: a, .. }, AnyAll { quantifier: b, .. }) => a == b,
        (Slice { bounds: a, .. }, Slice { bounds: b, .. })
        | (SetSlice { bounds: a, .. }, SetSlice { bounds: b, .. }) => given_bounds(a).eq(given_bounds(b)),
        // These apply no modifier, and a stored expression may have derived another one.
        (Case { .. } | Coalesce { .. } | NullIf { .. } | Array { .. }, _) => {
            a.ty().with_typmod(-1) == b.ty().with_typmod(-1)
        }
        _ => a.ty() == b.ty(),
    }
}

fn given_bounds(bounds: &SliceBounds) -> impl Iterator<Item = (bool, bool)> {
    bounds.iter().map(|(lower, upper)| (lower.is_some(), upper.is_some()))
}
