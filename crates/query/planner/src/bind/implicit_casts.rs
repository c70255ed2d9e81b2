//! Records the implicit casts in a stored query, so that it prints with them, as in PostgreSQL.

use catalog::{Referent, StoredExpr, StoredQuery};
use functions::resolve::{ArgSource, FunctionMatch};
use functions::{Expr, Function};
use syntax::ast::{self, ExprKind, LikeKind};
use types::{Datum, SqlType, TypeCategory, operators};

use super::Binder;
use super::literal::is_untyped;

/// An operand as it was written and as it was bound.
type Operand<'e> = (&'e ast::Expr, &'e Expr);

impl Binder<'_> {
    /// Records how the operands of one expression were converted, if the statement is to be stored.
    pub(super) fn record_implicit_casts(&mut self, written: &ast::Expr, bound: &Expr) {
        if self.recorder.is_none() {
            return;
        }
        // A polymorphic operator that passes a domain on takes its operands as they are.
        let passes_domain = matches!(bound, Expr::Call { .. }) && self.declaration(bound).is_some();
        for (operand, bound) in operands(written, bound) {
            let ty = bound.ty();
            if is_untyped(ty) || ty.category() == TypeCategory::Pseudo {
                continue;
            }
            match (&operand.kind, bound) {
                (ExprKind::Null, Expr::Const { .. }) => {
                    self.record(operand.at, None, || Referent::Literal(StoredExpr::new(bound.clone())));
                }
                (kind, _)
                    if is_implicit_cast(bound) || !passes_domain && self.is_domain_operand(written, kind, bound) =>
                {
                    self.record(StoredQuery::cast_position(operand.at), None, || Referent::Type(ty.oid));
                }
                _ => {}
            }
        }
    }

    /// The same for the arguments of a user's function or aggregate, before they are converted. Without their casts, the
    /// printed call could mean an overload that was created later.
    pub(super) fn record_argument_casts(&mut self, call: &ast::Call, found: &FunctionMatch, args: &[Expr]) {
        // The sort keys of DISTINCT must be spelled like the arguments.
        let is_repeated = call.distinct && !call.order_by.is_empty();
        if self.recorder.is_none() || is_repeated || matches!(found.function, Function::BuiltIn(_)) {
            return;
        }
        for (source, wanted) in found.args.iter().zip(&found.arg_types) {
            let ArgSource::Given(position) = *source else { continue };
            let Some((written, arg)) = call.args.get(position).zip(args.get(position)) else { continue };
            let ty = SqlType::from(*wanted);
            if ty.category() == TypeCategory::Pseudo || ty == SqlType::UNKNOWN {
                continue;
            }
            if matches!(written.kind, ExprKind::Null) && self.erase_domain(ty) == ty {
                self.record(written.at, None, || Referent::Literal(StoredExpr::constant(Datum::Null, ty)));
            } else if ![ty.oid, SqlType::UNKNOWN.oid].contains(&self.declared_type(arg).oid) {
                self.record(StoredQuery::cast_position(written.at), None, || Referent::Type(ty.oid));
            }
        }
    }

    /// True for a column of a domain that an operator takes as its base type.
    fn is_domain_operand(&self, parent: &ast::Expr, operand: &ExprKind, bound: &Expr) -> bool {
        matches!((&parent.kind, operand), (ExprKind::Binary(_) | ExprKind::Like(_), ExprKind::Column(_)))
            && self.declared_type(bound).oid != bound.ty().oid
    }
}

/// True for an implicit conversion between two types. A cast that only changes the collation may surround it.
fn is_implicit_cast(expr: &Expr) -> bool {
    match expr {
        Expr::Cast { arg, ty, explicit: false, .. } if arg.ty().oid == ty.oid => is_implicit_cast(arg),
        Expr::Cast { arg, explicit: false, .. } => arg.ty() != SqlType::UNKNOWN,
        _ => false,
    }
}

/// Empty unless the bound expression still has the shape of the written one.
fn operands<'e>(written: &'e ast::Expr, bound: &'e Expr) -> Vec<Operand<'e>> {
    let is_operator =
        |function, symbol: &str| operators::by_function(function).is_some_and(|operator| operator.name == symbol);
    match (&written.kind, bound) {
        (ExprKind::Binary(binary), Expr::Call { function, args, .. })
            if is_operator(*function, &binary.operator.symbol) =>
        {
            pairs([&binary.left, &binary.right], args)
        }
        (ExprKind::Binary(binary), Expr::Routine { args, .. }) => pairs([&binary.left, &binary.right], args),
        (ExprKind::Prefix(_, arg), Expr::Routine { args, .. }) => pairs([&**arg], args),
        (ExprKind::Like(like), Expr::Call { args, .. })
            if like.escape.is_none() && !matches!(like.kind, LikeKind::SimilarTo) =>
        {
            pairs([&like.arg, &like.pattern], args)
        }
        (ExprKind::Call(call), Expr::Call { function, args, .. }) if call.arg_names.is_empty() && !call.sql_syntax => {
            let name = functions::by_id(*function).map(|entry| entry.name);
            if name == call.name.last().map(ast::Name::as_str) { pairs(&call.args, args) } else { Vec::new() }
        }
        (ExprKind::Coalesce(list), Expr::Coalesce { args, .. })
        | (ExprKind::Greatest(list) | ExprKind::Least(list), Expr::Extreme { args, .. })
        | (ExprKind::Array(list), Expr::Array { elements: args, .. }) => pairs(list, args),
        (ExprKind::NullIf(pair), Expr::NullIf { left, right, .. }) => vec![(&pair.0, &**left), (&pair.1, &**right)],
        (ExprKind::IsDistinct { left, right, .. }, Expr::IsDistinct { left: first, right: second, .. })
        | (ExprKind::AnyArray { left, array: right, .. }, Expr::AnyAll { left: first, array: second, .. }) => {
            vec![(&**left, &**first), (&**right, &**second)]
        }
        (ExprKind::InList { arg, list, .. }, Expr::InList { left, list: items, .. }) => {
            // PostgreSQL compares numbers of different widths without a cast.
            let text = (left.ty().oid == SqlType::TEXT.oid).then_some((&**arg, &**left));
            text.into_iter().chain(pairs(list, items)).collect()
        }
        (ExprKind::Case(_), Expr::Let { body, .. }) => operands(written, body),
        (ExprKind::Case(case), Expr::Case { whens, otherwise, .. }) => {
            let results = pairs(case.whens.iter().map(|(_, then)| then), whens.iter().map(|(_, then)| then));
            results.into_iter().chain(case.otherwise.as_ref().zip(otherwise.as_deref())).collect()
        }
        _ => Vec::new(),
    }
}

/// Empty if the lists differ in length.
fn pairs<'e>(
    written: impl IntoIterator<Item = &'e ast::Expr, IntoIter: ExactSizeIterator>,
    bound: impl IntoIterator<Item = &'e Expr, IntoIter: ExactSizeIterator>,
) -> Vec<Operand<'e>> {
    let (written, bound) = (written.into_iter(), bound.into_iter());
    if written.len() == bound.len() { written.zip(bound).collect() } else { Vec::new() }
}
