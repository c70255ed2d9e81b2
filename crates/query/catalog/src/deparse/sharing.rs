//! The constructs that the binder expands into several uses of one operand.
//!
//! It binds a volatile operand in an [`Expr::Let`]. SQL has no such expression, so the text evaluates the operand once only if
//! it has the original construct.

use functions::Expr;
use types::SqlType;

use super::Deparser;
use super::expression::operator_of;

pub(super) enum Sharing<'a> {
    /// `CASE operand WHEN value THEN result …`
    Case { whens: Vec<(&'a Expr, &'a Expr)>, otherwise: Option<&'a Expr>, ty: SqlType },
    /// `ROW(…) < ROW(…)`
    RowComparison { left: Vec<&'a Expr>, symbol: &'static str, right: Vec<&'a Expr> },
    /// The conversion of a row to a composite type.
    RowConversion(SqlType),
    /// A user's cast to `text` or `json`, which the enclosing function applies to its argument by itself.
    ArgumentCast,
}

impl<'a> Sharing<'a> {
    /// The construct of a `Let`. It is `None` if the text of that construct might be bound to other operators.
    pub fn of(deparser: Deparser<'_>, slot: usize, value: &'a Expr, body: &'a Expr) -> Option<Sharing<'a>> {
        let Expr::Case { whens, otherwise, ty } = body else { return row_comparison(deparser, value, body) };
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

/// Each pair of fields but the last is bound as `a < b OR a = b AND rest`. A pair with a volatile field is the value of a `Let`.
fn row_comparison<'a>(deparser: Deparser<'_>, value: &'a Expr, body: &'a Expr) -> Option<Sharing<'a>> {
    let (mut shared, mut rest) = (Some(value), body);
    let (mut pairs, mut strict_symbols) = (Vec::new(), Vec::new());
    while let Expr::Or(terms) = rest {
        let [decides, Expr::And(tie)] = &terms[..] else { return None };
        let [equal, next] = &tie[..] else { return None };
        strict_symbols.push(unqualified_operation(deparser, decides)?.0);
        let (_, compared) = unqualified_operation(deparser, equal)?;
        pairs.push(match shared {
            Some(Expr::Row { fields, .. }) => (fields.first()?, fields.get(1)?),
            Some(_) => return None,
            None => compared,
        });
        (shared, rest) = match next {
            Expr::Let { value, body, .. } => (Some(&**value), &**body),
            _ => (None, next),
        };
    }
    let (symbol, last) = unqualified_operation(deparser, rest).filter(|_| shared.is_none())?;
    pairs.push(last);
    let (left, right) = pairs.into_iter().unzip();
    let strict = symbol.replace('=', "");
    strict_symbols.iter().all(|it| *it == strict).then_some(Sharing::RowComparison { left, symbol, right })
}

/// The symbol and the operands of a built-in binary operator that the search path finds.
fn unqualified_operation<'a>(deparser: Deparser<'_>, expr: &'a Expr) -> Option<(&'static str, (&'a Expr, &'a Expr))> {
    let Expr::Call { function, args, .. } = expr else { return None };
    let [left, right] = &args[..] else { return None };
    let operator = operator_of(*function, args)?;
    deparser.is_operator_visible(operator.oid)?.then_some((operator.name, (left, right)))
}
