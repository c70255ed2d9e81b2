//! The constructs that the binder expands into several uses of one operand.
//!
//! It binds a volatile operand in an [`Expr::Let`]. SQL has no such expression, so the text evaluates the operand once only if
//! it has the original construct.

use functions::Expr;
use types::operators::OperatorEntry;
use types::{Oid, SqlType};

use super::Deparser;
use super::expression::operator_of;

pub(super) enum Sharing<'a> {
    /// `CASE operand WHEN value THEN result …`
    Case { whens: Vec<(&'a Expr, &'a Expr)>, otherwise: Option<&'a Expr>, ty: SqlType },
    /// `ROW(…) < ROW(…)`
    RowComparison { left: Vec<&'a Expr>, symbol: String, right: Vec<&'a Expr> },
    /// A row comparison whose operators have no common spelling.
    FirstPair(FirstPair<'a>),
    /// The conversion of a row to a composite type.
    RowConversion(SqlType),
    /// A user's cast to `text` or `json`, which the enclosing function applies to its argument by itself.
    ArgumentCast,
}

/// `left < right OR left = right AND rest`, which is printed as `ROW(left, false) < ROW(right, rest)`.
pub(super) struct FirstPair<'a> {
    pub left: &'a Expr,
    pub right: &'a Expr,
    /// The name of a three-way comparison, if the search path does not find the pair's operator. Its result is compared with
    /// zero.
    pub three_way: Option<String>,
    /// `<`, `>`, `~<~` or `~>~`.
    pub symbol: &'static str,
    pub rest: &'a Expr,
}

impl<'a> Sharing<'a> {
    /// The construct of a `Let`. It is `None` if the text of that construct might be bound to other operators.
    pub fn of(deparser: Deparser<'_>, slot: usize, value: &'a Expr, body: &'a Expr) -> Option<Sharing<'a>> {
        let Expr::Case { whens, otherwise, ty } = body else {
            return row_comparison(deparser, value, body).or_else(|| first_pair(deparser, value, body));
        };
        let (otherwise, ty) = (otherwise.as_deref(), *ty);
        if let ([(Expr::IsNull { .. } | Expr::IsDistinct { .. } | Expr::Not(_), _)], None) = (&whens[..], otherwise) {
            return Some(if ty.is_composite() { Sharing::RowConversion(ty) } else { Sharing::ArgumentCast });
        }
        let whens = whens.iter().map(|(test, result)| Some((compared_with_slot(test, slot)?, result)));
        Some(Sharing::Case { whens: whens.collect::<Option<_>>()?, otherwise, ty })
    }
}

/// The right operand, if `test` compares the value of a slot with it. That value may have been cast.
fn compared_with_slot(test: &Expr, slot: usize) -> Option<&Expr> {
    let (Expr::Call { args, .. } | Expr::Routine { args, .. }) = test else { return None };
    let [left, right] = &args[..] else { return None };
    left.any(&mut |node| matches!(node, Expr::Param { index, .. } if *index == slot)).then_some(right)
}

/// One pair of a row comparison. Each pair but the last is bound as `a < b OR a = b AND rest`. A pair with a volatile field is
/// the value of a `Let`.
struct Step<'a> {
    strict: &'static OperatorEntry,
    equal: &'static OperatorEntry,
    operands: (&'a Expr, &'a Expr),
    rest: &'a Expr,
}

impl<'a> Step<'a> {
    fn of(expr: &'a Expr) -> Option<Step<'a>> {
        let Expr::Or(terms) = expr else { return None };
        let [decides, Expr::And(tie)] = &terms[..] else { return None };
        let [ties, rest] = &tie[..] else { return None };
        let ((strict, _), (equal, operands)) = (operation(decides)?, operation(ties)?);
        let is_ordering = matches!(strict.name, "<" | ">" | "~<~" | "~>~") && equal.name == "=";
        is_ordering.then_some(Step { strict, equal, operands, rest })
    }
}

/// The whole comparison, if the spelling of its last operator finds the operators of all pairs.
fn row_comparison<'a>(deparser: Deparser<'_>, value: &'a Expr, body: &'a Expr) -> Option<Sharing<'a>> {
    let (mut shared, mut rest) = (Some(value), body);
    let (mut pairs, mut steps) = (Vec::new(), Vec::new());
    while let Some(step) = Step::of(rest) {
        pairs.push(shared.map_or(Some(step.operands), shared_pair)?);
        (shared, rest) = match step.rest {
            Expr::Let { value, body, .. } => (Some(&**value), &**body),
            next => (None, next),
        };
        steps.push(step);
    }
    let (last, operands) = operation(rest).filter(|_| shared.is_none())?;
    pairs.push(operands);
    let (left, right) = pairs.into_iter().unzip();
    let symbol = deparser.operator_symbol(last.oid)?;
    let strict = last.name.replace('=', "");
    let is_found = |operator: &OperatorEntry, name: &str| {
        deparser.operator_symbol(operator.oid) == deparser.symbol_beside(last.oid, name)
    };
    let finds_all = steps.iter().all(|step| is_found(step.strict, &strict) && is_found(step.equal, "="));
    finds_all.then_some(Sharing::RowComparison { left, symbol, right })
}

fn first_pair<'a>(deparser: Deparser<'_>, value: &'a Expr, body: &'a Expr) -> Option<Sharing<'a>> {
    let (step, (left, right)) = (Step::of(body)?, shared_pair(value)?);
    let is_visible = |operator: &OperatorEntry| deparser.is_operator_visible(operator.oid) == Some(true);
    let (three_way, symbol) = match is_visible(step.strict) && is_visible(step.equal) {
        true => (None, step.strict.name),
        false => (Some(deparser.function_name(three_way_function(&step)?)?), step.strict.name.trim_matches('~')),
    };
    Some(Sharing::FirstPair(FirstPair { left, right, three_way, symbol, rest: step.rest }))
}

/// The B-tree support function of an extension that agrees with both operators, such as `citext_cmp` for `citext_lt`.
fn three_way_function(step: &Step<'_>) -> Option<Oid> {
    let (stem, _) = functions::by_id(step.strict.function)?.name.rsplit_once('_')?;
    let function = functions::by_name(&format!("{stem}_cmp")).iter().find(|entry| entry.extension.is_some())?;
    let has_same_operands = (step.strict.left, step.strict.right) == (step.equal.left, step.equal.right);
    has_same_operands.then_some(Oid(function.id.0))
}

fn shared_pair(value: &Expr) -> Option<(&Expr, &Expr)> {
    let Expr::Row { fields, .. } = value else { return None };
    fields.first().zip(fields.get(1))
}

/// A built-in binary operator and its operands.
fn operation(expr: &Expr) -> Option<(&'static OperatorEntry, (&Expr, &Expr))> {
    let Expr::Call { function, args, .. } = expr else { return None };
    let [left, right] = &args[..] else { return None };
    Some((operator_of(*function, args)?, (left, right)))
}
