//! Which expressions and plan nodes can raise an error for some rows and not for others.
//!
//! Such an expression must not be evaluated for rows that the query as written would never give it: `val::int` is fine
//! for the rows of `WHERE kind = 'number'`, and fails for the others. It may always run on fewer rows. The matches here
//! are exhaustive, so a new kind of expression or node does not compile until it is classified.

use functions::{Aggregate, Expr, Volatility};
use types::{CastMethod, Collation, Datum, FunctionId, SqlType, TypeCategory, operators};

use super::expression::{conjunction, is_row_free, is_volatile, named_value};
use super::{ApplyKind, Callee, FrameBound, KeyRanges, Node, Plan, SetCall, WindowCall, WindowFunction};

impl Plan {
    /// Whether any node [can fail](Node::can_fail).
    pub fn can_fail(&self) -> bool {
        self.nodes().any(Node::can_fail)
    }
}

impl Node {
    /// False only if this node itself is known to succeed for any input rows and parameters.
    pub fn can_fail(&self) -> bool {
        let fails_itself = match self {
            Node::FunctionScan { .. } | Node::ProjectSet { .. } => self.set_calls().any(set_call_can_fail),
            Node::Aggregate { .. } => self.aggregates().any(aggregate_can_fail),
            Node::Window { calls, .. } => calls.iter().any(window_can_fail),
            Node::Apply(apply) => match &apply.kind {
                // A second row is an error, and so are arrays of different dimensions.
                ApplyKind::Scalar | ApplyKind::Array => true,
                ApplyKind::Compare { operators, .. } => !operators.iter().copied().all(is_total),
                ApplyKind::Exists | ApplyKind::Lateral { .. } => false,
            },
            // A count may be negative.
            Node::Limit { limit, offset, .. } => limit.iter().chain(offset).any(|it| !matches!(it, Expr::Const { .. })),
            // A recursion may not end.
            Node::Recursive { .. } | Node::Sample { .. } | Node::LockRows { .. } | Node::Modify(_) => true,
            Node::Values { .. }
            | Node::Scan(_)
            | Node::VirtualScan { .. }
            | Node::Filter { .. }
            | Node::Barrier { .. }
            | Node::Project { .. }
            | Node::Join(_)
            | Node::LookupJoin { .. }
            | Node::Sort { .. }
            | Node::Distinct { .. }
            | Node::Append(_)
            | Node::SetOperation { .. }
            | Node::WorkingTable { .. }
            | Node::With { .. }
            | Node::CteScan { .. }
            | Node::InitPlan { .. } => false,
        };
        fails_itself || self.any_expr(can_fail)
    }
}

impl KeyRanges {
    /// Computes the values that can fail only if those of the conditions hold that have no columns. A scan tests these
    /// first by itself, but partitions are chosen before any scan starts.
    pub(crate) fn guarded_by(mut self, conditions: &[Expr]) -> KeyRanges {
        let guards = conditions.iter().filter(|condition| is_row_free(condition) && !is_volatile(condition));
        if let Some(guard) = conjunction(guards.cloned()) {
            self.exprs_mut(&mut |value| {
                if can_fail(value) {
                    *value =
                        Expr::Case { whens: vec![(guard.clone(), value.clone())], otherwise: None, ty: value.ty() };
                }
            });
        }
        self
    }
}

fn set_call_can_fail(call: &SetCall) -> bool {
    match call.function {
        Callee::Builtin(_) => !matches!(call.function.name(), "unnest" | "generate_subscripts"),
        Callee::Routine(_) => true,
    }
}

fn window_can_fail(call: &WindowCall) -> bool {
    let has_offset = |bound: &FrameBound| matches!(bound, FrameBound::Preceding(_) | FrameBound::Following(_));
    let function_fails = match &call.function {
        WindowFunction::Aggregate(aggregate) => aggregate_can_fail(aggregate),
        WindowFunction::Builtin(function) => {
            functions::by_id(*function).is_none_or(|entry| matches!(entry.name, "ntile" | "nth_value"))
        }
    };
    function_fails || has_offset(&call.frame.start) || has_offset(&call.frame.end)
}

/// False only if evaluation is known to succeed for every row, or to fail for all rows alike.
pub fn can_fail(expr: &Expr) -> bool {
    let mut fails = !always_succeeds(expr);
    expr.for_each_child(&mut |part| fails = fails || can_fail(part));
    fails && !(matches!(expr, Expr::Call { .. }) && is_constant_time(expr))
}

/// Like [`can_fail`], but disregards an operand without columns that every row evaluates, such as `now() - $1`.
pub fn can_fail_by_row(expr: &Expr) -> bool {
    match expr {
        _ if is_row_free(expr) => false,
        Expr::Case { .. } | Expr::Coalesce { .. } | Expr::Or(_) => can_fail(expr),
        _ => !always_succeeds(expr) || expr.children().into_iter().any(can_fail_by_row),
    }
}

/// Whether the operation at the top of an expression accepts any operands.
fn always_succeeds(expr: &Expr) -> bool {
    match expr {
        Expr::Const { .. } | Expr::Column { .. } | Expr::Param { .. } => true,
        Expr::Cast { arg, .. } if matches!(**arg, Expr::Const { .. }) => true,
        Expr::Cast { arg, ty, .. } => keeps_value(expr) || ty.base() == SqlType::TEXT && arg.ty().is_string(),
        Expr::Call { function, args, .. } if is_total_for(*function, args) => true,
        Expr::Call { function, .. }
        | Expr::AnyAll { operator: function, .. }
        | Expr::InList { equals: function, .. }
        | Expr::IsDistinct { equals: function, .. }
        | Expr::NullIf { equals: function, .. } => is_total(*function),
        Expr::And(_)
        | Expr::Or(_)
        | Expr::Not(_)
        | Expr::Collate { .. }
        | Expr::IsNull { .. }
        | Expr::IsBool { .. }
        | Expr::Case { .. }
        | Expr::Coalesce { .. }
        | Expr::Extreme { .. }
        | Expr::Row { .. }
        | Expr::Field { .. }
        | Expr::Subscript { .. } => true,
        // Arrays in an array must have the same dimensions.
        Expr::Array { elements, .. } => elements.iter().all(|element| element.ty().element().is_none()),
        Expr::Let { .. } => named_value(expr).is_some(),
        Expr::Routine { .. }
        | Expr::CheckDomain { .. }
        | Expr::Slice { .. }
        | Expr::SetElement { .. }
        | Expr::SetSlice { .. }
        | Expr::SetField { .. } => false,
    }
}

/// Whether an expression is arithmetic on constant dates and times, which is not folded because it depends on settings.
fn is_constant_time(expr: &Expr) -> bool {
    let is_variable = |node: &Expr| match node {
        Expr::Const { .. } | Expr::Cast { .. } => false,
        Expr::Call { function, .. } => {
            operators::by_function(*function).is_none() || node.ty().category() != TypeCategory::DateTime
        }
        _ => true,
    };
    !expr.any(&mut |node| is_variable(node))
}

/// Whether a condition passes the values of a row only to operations that cannot fail or record them. As in PostgreSQL,
/// a part that reads no column may do anything.
pub fn is_leakproof(expr: &Expr) -> bool {
    let is_safe = match expr {
        Expr::Column { .. } => return true,
        _ if is_row_free(expr) => return true,
        Expr::Cast { .. } => keeps_value(expr),
        Expr::Call { function, .. }
        | Expr::AnyAll { operator: function, .. }
        | Expr::InList { equals: function, .. }
        | Expr::IsDistinct { equals: function, .. }
        | Expr::NullIf { equals: function, .. } => is_leakproof_function(*function),
        Expr::And(_)
        | Expr::Or(_)
        | Expr::Not(_)
        | Expr::Collate { .. }
        | Expr::IsNull { .. }
        | Expr::IsBool { .. } => true,
        _ => false,
    };
    is_safe && expr.children().into_iter().all(is_leakproof)
}

/// PostgreSQL does not mark the comparisons of numerics and enums as leakproof, but here they cannot fail.
fn is_leakproof_function(function: FunctionId) -> bool {
    functions::by_id(function)
        .is_some_and(|entry| entry.leakproof || is_comparison_of(entry.name, ["numeric_", "enum_"]))
}

fn is_comparison_of(name: &str, prefixes: [&str; 2]) -> bool {
    let mut suffixes = prefixes.into_iter().filter_map(|prefix| name.strip_prefix(prefix));
    suffixes.any(|suffix| matches!(suffix, "eq" | "ne" | "lt" | "le" | "gt" | "ge"))
}

/// Like [`can_fail`], for the aggregate function itself, apart from its arguments.
pub fn aggregate_can_fail(aggregate: &Aggregate) -> bool {
    let Some(entry) = types::aggregates::by_kind(aggregate.function) else { return true };
    let argument = aggregate.args.first().map_or(SqlType::VOID, |arg| arg.ty().base());
    match entry.function.name {
        "count" | "min" | "max" | "bool_and" | "bool_or" | "every" | "string_agg" | "json_agg" | "jsonb_agg" => false,
        "sum" | "avg" => !matches!(argument, SqlType::INT2 | SqlType::INT4 | SqlType::INT8 | SqlType::NUMERIC),
        "array_agg" => argument.element().is_some(),
        _ => true,
    }
}

/// Whether this is a cast or COLLATE that changes the type but neither the values nor their order.
pub fn keeps_value(expr: &Expr) -> bool {
    use SqlType as T;
    if let Expr::Collate { arg, ty } = expr {
        return sort_alike(arg.ty().collation, ty.collation);
    }
    let Expr::Cast { arg, ty, method, .. } = expr else { return false };
    let widens = matches!(
        (arg.ty().base(), ty.base()),
        (T::TEXT | T::VARCHAR | T::NAME, T::TEXT | T::VARCHAR)
            | (T::INT2, T::INT4 | T::INT8 | T::NUMERIC | T::FLOAT4 | T::FLOAT8)
            | (T::INT4, T::INT8 | T::NUMERIC | T::FLOAT8)
            | (T::INT8, T::NUMERIC)
            | (T::FLOAT4, T::FLOAT8)
    );
    // Any other modifier shortens or rounds.
    (ty.typmod < 0 || matches!(**arg, Expr::Column { ty: from, .. } if fits_modifier(from, *ty)))
        && *method != CastMethod::InOut
        && (widens || arg.ty().base() == ty.base())
        && sort_alike(arg.ty().collation, ty.collation)
}

/// Whether the modifier of `to` leaves every value of `from` as it is.
fn fits_modifier(from: SqlType, to: SqlType) -> bool {
    let digits = |ty: SqlType| types::numeric_precision_and_scale(ty.typmod);
    match from.base() {
        _ if from.oid != to.oid => false,
        SqlType::VARCHAR => (0..=to.typmod).contains(&from.typmod),
        // Six digits are the most, and the default.
        SqlType::TIMESTAMP | SqlType::TIMESTAMPTZ => to.typmod == 6 || (0..=to.typmod).contains(&from.typmod),
        SqlType::NUMERIC => digits(from).zip(digits(to)).is_some_and(|(from, to)| from.0 <= to.0 && from.1 == to.1),
        _ => false,
    }
}

/// Removes a written cast that only drops a modifier or a domain. It matters to the binder alone, and would keep an expression
/// from matching the key of an index.
pub fn remove_neutral_cast(expr: &mut Expr) {
    if let Expr::Cast { arg, method: CastMethod::Relabel, ty, explicit: true } = expr
        && [arg.argument_type(), arg.argument_type().with_typmod(-1)].contains(ty)
    {
        *expr = Expr::clone(arg);
    }
}

/// Whether two collations are known to order strings the same way.
pub fn sort_alike(a: Collation, b: Collation) -> bool {
    a == b || !a.is_linguistic() && !b.is_linguistic()
}

/// Whether two collations are known to find the same strings equal.
pub fn equate_alike(a: Collation, b: Collation) -> bool {
    a == b || !a.is_named_linguistic() && !b.is_named_linguistic()
}

/// Whether operands of this form rule out the errors of a function, or of its namesakes.
fn is_total_for(function: FunctionId, args: &[Expr]) -> bool {
    let name = || functions::by_id(function).map_or("", |entry| entry.name);
    match args {
        [text] if text.ty().is_string() => matches!(name(), "length" | "char_length" | "octet_length" | "btrim"),
        [text, count] | [text, count, Expr::Const { value: Datum::Int4(0..), .. }]
            if text.ty().is_string() && count.ty().base() == SqlType::INT4 =>
        {
            matches!(name(), "left" | "right" | "substr" | "substring")
        }
        [_, Expr::Const { value: Datum::Int4(1..) | Datum::Int8(1..), .. }] => matches!(name(), "int4mod" | "int8mod"),
        // An invalid pattern fails for all rows alike.
        [_, Expr::Const { .. }] => is_regex_match(function),
        _ => false,
    }
}

fn is_regex_match(function: FunctionId) -> bool {
    operators::by_function(function)
        .is_some_and(|it| it.right == SqlType::TEXT.oid && matches!(it.name, "~" | "!~" | "~*" | "!~*"))
}

fn is_total(function: FunctionId) -> bool {
    // The operators of intarray refuse arrays with NULLs.
    if let Some(operator) = operators::by_function(function).filter(|it| it.extension != Some("intarray")) {
        let reads_jsonb = operator.left == Some(SqlType::JSONB.oid) && matches!(operator.name, "->" | "->>");
        return reads_jsonb
            || matches!(
                operator.name,
                "=" | "<>" | "<" | "<=" | ">" | ">=" | "~~" | "!~~" | "~~*" | "!~~*" | "@>" | "<@" | "&&" | "?"
            );
    }
    // A stale ctid, or a transaction id in place of an xmin, is an error wherever the statement meets it. Its check may run for any row.
    functions::by_id(function).is_some_and(|entry| {
        entry.volatility != Volatility::Volatile
            && (entry.leakproof
                || matches!(entry.name, "lower" | "upper" | "now" | "cardinality" | "jsonb_typeof")
                || matches!(entry.name, "checked_ctid" | "compare_ctids" | "checked_xmin"))
    })
}
