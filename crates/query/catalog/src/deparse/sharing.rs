//! The constructs that the binder expands into several uses of one operand.
//!
//! It binds a volatile operand in an [`Expr::Let`]. SQL has no such expression, so the text evaluates the operand once only if
//! it has the original construct.

use functions::Expr;
use types::operators::{self, OperatorEntry};
use types::{Oid, SqlType};

use super::Deparser;
use super::expression::operator_of;

pub(super) enum Sharing<'a> {
    /// `CASE operand WHEN value THEN result …`
    Case { whens: Vec<When<'a>>, otherwise: Option<&'a Expr>, ty: SqlType },
    /// `left IS NOT DISTINCT FROM right`
    NotDistinct(Equality<'a>),
    /// `NULLIF(left, right)`
    NullIf(Equality<'a>),
    /// `ROW(…) < ROW(…)`
    RowComparison { left: Vec<&'a Expr>, symbol: String, right: Vec<&'a Expr> },
    /// A row comparison whose operators have no common spelling.
    FirstPair(FirstPair<'a>),
    /// The conversion of a row to a composite type.
    RowConversion(SqlType),
    /// A user's cast to `text` or `json`, which the enclosing function applies to its argument by itself.
    ArgumentCast,
}

pub(super) struct When<'a> {
    /// See [`Equality::qualified`].
    pub qualified: Option<String>,
    pub test: &'a Expr,
    pub result: &'a Expr,
}

/// The operands of a construct that implies a user's `=`.
pub(super) struct Equality<'a> {
    pub left: &'a Expr,
    pub right: &'a Expr,
    /// `OPERATOR(schema.=)`, if the search path does not find the operator. It is printed before `right`.
    pub qualified: Option<String>,
}

impl<'a> Equality<'a> {
    /// `test` must be `CASE WHEN left IS NULL OR right IS NULL THEN … ELSE left = right END`, over the fields of `pair`.
    pub fn of(deparser: Deparser<'_>, pair: &'a Expr, test: &Expr) -> Option<Equality<'a>> {
        let Expr::Case { whens, otherwise: Some(equal), .. } = test else { return None };
        let [(Expr::Or(_), Expr::And(_))] = &whens[..] else { return None };
        let ((left, right), (operator, _)) = (shared_pair(pair)?, user_operator(deparser, equal, &["="])?);
        Some(Equality { left, right, qualified: qualified_equals(deparser, operator) })
    }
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
    /// The symbol, with the schema of an operator that the search path does not find.
    pub operator: String,
    /// `OPERATOR(schema.=)`, if neither the search path nor that schema has the pair's `=`. It is printed before `right`.
    pub qualified: Option<String>,
    pub rest: &'a Expr,
}

impl<'a> Sharing<'a> {
    /// The construct of a `Let`. It is `None` if the text of that construct might be bound to other operators.
    pub fn of(deparser: Deparser<'_>, slot: usize, value: &'a Expr, body: &'a Expr) -> Option<Sharing<'a>> {
        let Expr::Case { whens, otherwise, ty } = body else {
            return row_comparison(deparser, value, body).or_else(|| first_pair(deparser, value, body));
        };
        if let Some(equality) = Equality::of(deparser, value, body) {
            return Some(Sharing::NotDistinct(equality));
        }
        if let Some(equality) = whens.first().and_then(|(test, _)| Equality::of(deparser, value, test)) {
            return Some(Sharing::NullIf(equality));
        }
        let (otherwise, ty) = (otherwise.as_deref(), *ty);
        if let ([(Expr::IsNull { .. } | Expr::IsDistinct { .. } | Expr::Not(_), _)], None) = (&whens[..], otherwise) {
            return Some(if ty.is_composite() { Sharing::RowConversion(ty) } else { Sharing::ArgumentCast });
        }
        let whens = whens.iter().map(|(test, result)| {
            let qualified =
                user_operator(deparser, test, &["="]).and_then(|(operator, _)| qualified_equals(deparser, operator));
            Some(When { qualified, test: compared_with_slot(test, slot)?, result })
        });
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
    /// The ordering operator, and its symbol.
    strict: (Oid, &'static str),
    equal: &'static OperatorEntry,
    operands: (&'a Expr, &'a Expr),
    rest: &'a Expr,
}

impl<'a> Step<'a> {
    fn of(deparser: Deparser<'_>, expr: &'a Expr) -> Option<Step<'a>> {
        const STRICT: [&str; 4] = ["<", ">", "~<~", "~>~"];
        let Expr::Or(terms) = expr else { return None };
        let [decides, Expr::And(tie)] = &terms[..] else { return None };
        let [ties, rest] = &tie[..] else { return None };
        let (equal, operands) = operation(ties).filter(|(equal, _)| equal.name == "=")?;
        let builtin = operation(decides).map(|(strict, _)| (strict.oid, strict.name));
        let strict =
            builtin.filter(|(_, name)| STRICT.contains(name)).or_else(|| user_operator(deparser, decides, &STRICT))?;
        Some(Step { strict, equal, operands, rest })
    }
}

/// The whole comparison, if the spelling of its last operator finds the operators of all pairs.
fn row_comparison<'a>(deparser: Deparser<'_>, value: &'a Expr, body: &'a Expr) -> Option<Sharing<'a>> {
    let (mut shared, mut rest) = (Some(value), body);
    let (mut pairs, mut steps) = (Vec::new(), Vec::new());
    while let Some(step) = Step::of(deparser, rest) {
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
    let is_found =
        |operator: Oid, name: &str| deparser.operator_symbol(operator) == deparser.symbol_beside(last.oid, name);
    let finds_all = steps.iter().all(|step| is_found(step.strict.0, &strict) && is_found(step.equal.oid, "="));
    finds_all.then_some(Sharing::RowComparison { left, symbol, right })
}

fn first_pair<'a>(deparser: Deparser<'_>, value: &'a Expr, body: &'a Expr) -> Option<Sharing<'a>> {
    let (step, (left, right)) = (Step::of(deparser, body)?, shared_pair(value)?);
    let ((strict, symbol), equal) = (step.strict, step.equal.oid);
    let is_visible = |operator: Oid| deparser.is_operator_visible(operator) == Some(true);
    let pair =
        FirstPair { left, right, three_way: None, symbol, operator: String::new(), qualified: None, rest: step.rest };
    let hidden = operators::by_oid(strict).filter(|_| !is_visible(strict) || !is_visible(equal));
    if let Some(function) = hidden.and_then(|entry| three_way_function(entry, step.equal)) {
        let (three_way, symbol) = (Some(deparser.function_name(function)?), symbol.trim_matches('~'));
        return Some(Sharing::FirstPair(FirstPair { three_way, symbol, operator: symbol.to_owned(), ..pair }));
    }
    // The schema of the ordering operator also applies to `=`.
    let qualified =
        qualified_equals(deparser, equal).filter(|own| Some(own) != deparser.symbol_beside(strict, "=").as_ref());
    Some(Sharing::FirstPair(FirstPair { operator: deparser.operator_symbol(strict)?, qualified, ..pair }))
}

/// The B-tree support function of an extension that agrees with both operators, such as `citext_cmp` for `citext_lt`.
fn three_way_function(strict: &OperatorEntry, equal: &OperatorEntry) -> Option<Oid> {
    let (stem, _) = functions::by_id(strict.function)?.name.rsplit_once('_')?;
    let function = functions::by_name(&format!("{stem}_cmp")).iter().find(|entry| entry.extension.is_some())?;
    ((strict.left, strict.right) == (equal.left, equal.right)).then_some(Oid(function.id.0))
}

/// A user's operator with one of these symbols whose function `call` calls, and its symbol.
fn user_operator(deparser: Deparser<'_>, call: &Expr, symbols: &[&'static str]) -> Option<(Oid, &'static str)> {
    let function = match call {
        Expr::Routine { routine, .. } => routine.oid,
        Expr::Call { function, .. } => Oid(function.0),
        _ => return None,
    };
    let operators = deparser.catalog.operators(deparser.path.database).into_iter();
    operators
        .filter(|operator| operator.function == function)
        .find_map(|operator| Some((operator.oid, *symbols.iter().find(|symbol| operator.name == **symbol)?)))
}

fn qualified_equals(deparser: Deparser<'_>, operator: Oid) -> Option<String> {
    deparser.operator_symbol(operator).filter(|symbol| symbol != "=")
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
