//! Structural equality of expressions: for GROUP BY, index expressions and common subexpressions.

use super::{Expr, SliceBounds};

impl Expr {
    /// Whether both expressions compute the same value in the same way.
    pub fn same_as(&self, other: &Expr) -> bool {
        if !same_node(self, other) {
            return false;
        }
        let (own, others) = (self.children(), other.children());
        own.len() == others.len() && own.iter().zip(others).all(|(a, b)| a.same_as(b))
    }
}

/// Compares everything but the operands.
fn same_node(a: &Expr, b: &Expr) -> bool {
    use Expr::*;
    // `date(x)` calls the function of the cast `x::date`.
    if let (Cast { arg, ty, .. }, Call { function, .. }) | (Call { function, .. }, Cast { arg, ty, .. }) = (a, b) {
        let cast = types::casts::find(arg.ty().oid, ty.oid);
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
        _ => a.ty() == b.ty(),
    }
}

fn given_bounds(bounds: &SliceBounds) -> impl Iterator<Item = (bool, bool)> {
    bounds.iter().map(|(lower, upper)| (lower.is_some(), upper.is_some()))
}
