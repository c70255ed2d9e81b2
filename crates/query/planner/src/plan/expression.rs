//! Helpers over bound expressions that the binder, the optimiser and the executor share.

use functions::{Expr, SortKey};
use types::{Datum, FunctionId, SqlType, Volatility};

/// The body of a [`Expr::Let`] with `value` substituted for its slot.
pub fn with_slot_filled(body: &Expr, slot: usize, value: &Expr) -> Expr {
    fn fill(expr: &mut Expr, slot: usize, value: &Expr) {
        match expr {
            Expr::Param { index, .. } if *index == slot => *expr = value.clone(),
            // In its own body an inner `Let` hides the slot.
            Expr::Let { slot: inner, value: part, .. } if *inner == slot => fill(part, slot, value),
            _ => expr.for_each_child_mut(&mut |part| fill(part, slot, value)),
        }
    }
    let mut body = body.clone();
    fill(&mut body, slot, value);
    body
}

/// The slot and the value of a [`Expr::Let`] that only returns its value.
pub fn named_value(expr: &Expr) -> Option<(usize, &Expr)> {
    let Expr::Let { slot, value, body, each_element: false } = expr else { return None };
    matches!(**body, Expr::Param { index, .. } if index == *slot).then_some((*slot, value))
}

/// Removes the casts of values to their own domains from a stored expression. A stored key may have them, and a query has
/// none. `declared` gives the declared type of a value, if it is known.
pub fn remove_own_domain_casts(expr: &mut Expr, declared: &impl Fn(&Expr) -> Option<SqlType>) {
    // A routine's argument keeps its cast, from which a polymorphic routine takes the argument's type.
    fn visit(expr: &mut Expr, is_argument: bool, declared: &impl Fn(&Expr) -> Option<SqlType>) {
        let is_routine = matches!(expr, Expr::Routine { .. });
        expr.for_each_child_mut(&mut |part| super::deeper(|| visit(part, is_routine, declared)));
        if let Expr::CheckDomain { arg, .. } = &*expr
            && !is_argument
            && declared(arg).is_some_and(|ty| ty.oid == expr.argument_type().oid)
        {
            *expr = Expr::clone(arg);
        }
    }
    if expr.any(&mut |part| matches!(part, Expr::CheckDomain { .. })) {
        visit(expr, false, declared);
    }
}

/// Renumbers the columns that an expression refers to.
pub fn map_columns(expr: &mut Expr, number: &mut dyn FnMut(usize) -> usize) {
    if let Expr::Column { index, .. } = expr {
        *index = number(*index);
        return;
    }
    expr.for_each_child_mut(&mut |part| map_columns(part, number));
}

/// Substitutes expressions for columns: `a + b` over a projection becomes one over the projection's input.
pub fn substitute(expr: &mut Expr, exprs: &[Expr]) {
    if let Expr::Column { index, .. } = expr {
        *expr = exprs[*index].clone();
        return;
    }
    expr.for_each_child_mut(&mut |part| substitute(part, exprs));
}

pub fn columns(expr: &Expr, visit: &mut dyn FnMut(usize)) {
    expr.walk(&mut |part| {
        if let Expr::Column { index, .. } = part {
            visit(*index);
        }
    });
}

/// Whether the expression must be evaluated exactly where and as often as the query says.
pub fn is_volatile(expr: &Expr) -> bool {
    // No cast is volatile, and looking up the function of one is costly.
    expr.any(&mut |node| !matches!(node, Expr::Cast { .. }) && node.own_volatility() == Volatility::Volatile)
}

/// Whether the expression calls a user function that may write, or see the writes of the running statement.
pub fn calls_volatile_routine(expr: &Expr) -> bool {
    any_evaluated(expr, &is_volatile_routine)
}

/// Like [`calls_volatile_routine`], but `set_config` counts too, because it runs the equivalent of SET.
pub fn may_run_statements(expr: &Expr) -> bool {
    any_evaluated(expr, &|part| is_volatile_routine(part) || is_set_config(part))
}

/// Tests the parts of an expression, and those of its domains' checks.
pub(super) fn any_evaluated(expr: &Expr, test: &dyn Fn(&Expr) -> bool) -> bool {
    expr.any(&mut |part| match part {
        Expr::CheckDomain { domain, .. } => domain.checks.iter().any(|check| any_evaluated(&check.condition, test)),
        _ => test(part),
    })
}

fn is_volatile_routine(expr: &Expr) -> bool {
    matches!(expr, Expr::Routine { routine, .. } if routine.volatility == Volatility::Volatile)
}

pub(super) const SET_CONFIG: FunctionId = FunctionId(2078);

pub(super) fn is_set_config(expr: &Expr) -> bool {
    matches!(expr, Expr::Call { function: SET_CONFIG, .. })
}

/// Whether the value of the expression may depend on the settings under which it is evaluated.
pub fn reads_settings(expr: &Expr) -> bool {
    // A cast of these to text is immutable, although `bytea_output` or `extra_float_digits` affects it.
    let has_style = |arg: &Expr| matches!(arg.ty().base(), SqlType::BYTEA | SqlType::FLOAT4 | SqlType::FLOAT8);
    expr.any(&mut |part| match part {
        // A literal is read under the settings with which the statement began.
        Expr::Cast { arg, .. } if arg.ty() == SqlType::UNKNOWN => false,
        Expr::Cast { arg, ty, .. } if ty.is_string() && !has_fixed_text(arg.ty()) => true,
        Expr::Call { args, ty, .. } if ty.is_string() && args.iter().any(has_style) => true,
        Expr::Routine { .. } => true,
        Expr::CheckDomain { domain, .. } => domain.checks.iter().any(|check| reads_settings(&check.condition)),
        _ => part.own_volatility() == Volatility::Stable || is_set_config(part),
    })
}

/// True only if no setting affects the text form of the type's values.
pub fn has_fixed_text(ty: SqlType) -> bool {
    ty.is_string()
        || matches!(
            ty.base(),
            SqlType::BOOL
                | SqlType::INT2
                | SqlType::INT4
                | SqlType::INT8
                | SqlType::NUMERIC
                | SqlType::UUID
                | SqlType::JSON
                | SqlType::JSONB
                | SqlType::VOID
        )
}

/// Whether a value of the type may be large enough to be stored outside its row.
pub fn may_be_large(ty: SqlType) -> bool {
    ty.entry().is_none_or(|entry| !matches!(entry.storage, 'p' | 'm'))
}

/// Whether the expression calls `currval` or `lastval`.
pub fn reads_last_value(expr: &Expr) -> bool {
    const CURRVAL: FunctionId = FunctionId(1575);
    const LASTVAL: FunctionId = FunctionId(2559);
    expr.any(&mut |part| part.builtin_function().is_some_and(|id| [CURRVAL, LASTVAL].contains(&id)))
}

/// Whether the expression refers to no column.
pub fn is_row_free(expr: &Expr) -> bool {
    !expr.any(&mut |node| matches!(node, Expr::Column { .. }))
}

pub fn node_count(expr: &Expr) -> usize {
    let mut count = 0;
    expr.walk(&mut |_| count += 1);
    count
}

pub fn ascending(expr: Expr) -> SortKey {
    SortKey { expr, descending: false, nulls_first: false }
}

pub fn constant(value: Datum, ty: SqlType) -> Expr {
    Expr::Const { value, ty }
}

pub fn boolean(value: bool) -> Expr {
    constant(Datum::Bool(value), SqlType::BOOL)
}

/// The flattened AND of the conditions; `None` if there are none.
pub fn conjunction(conditions: impl IntoIterator<Item = Expr>) -> Option<Expr> {
    let mut all: Vec<Expr> = Vec::new();
    for condition in conditions {
        match condition {
            Expr::And(list) => all.extend(list),
            other => all.push(other),
        }
    }
    match all.len() {
        0 | 1 => all.pop(),
        _ => Some(Expr::And(all)),
    }
}

/// The terms of a possibly nested AND.
pub fn conjuncts(condition: Expr) -> Vec<Expr> {
    match condition {
        Expr::And(list) => list.into_iter().flat_map(conjuncts).collect(),
        other => vec![other],
    }
}
