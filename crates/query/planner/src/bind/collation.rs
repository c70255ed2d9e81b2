//! Collation derivation.
//!
//! The collation of an expression is part of its type. It passes from operands to a collatable result. One that COLLATE
//! states is explicit and overrides that of a column, and two different explicit collations cannot be combined. Two different implicit
//! ones give [`Collation::CONFLICT`], which is an error only where a collation is needed.

use catalog::quote::quote_ident;
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::ast;
use types::casts::CastContext;
use types::{CastMethod, Collation, Datum, FunctionId, SqlType};

use super::coerce::cast;
use super::{Binder, literal};
use crate::plan::expression::is_row_free;

impl Binder<'_> {
    /// Binds `arg COLLATE name`. An untyped literal or parameter stays untyped.
    pub(super) fn collate(&mut self, arg: &ast::Expr, name: &[ast::Name], at: ast::At) -> SqlResult<Expr> {
        let bound = self.expr(arg)?;
        let ty = if literal::is_untyped(bound.ty()) { bound.ty() } else { self.collatable(bound.ty(), at)? };
        self.findings.has_explicit_collation = true;
        Ok(Expr::Collate { ty: ty.with_collation(self.collation(name, at)?), arg: Box::new(bound) })
    }

    /// `COLLATION FOR (arg)`, which depends only on the type of `arg`.
    pub(super) fn collation_for(&self, arg: &Expr, at: ast::At) -> SqlResult<Expr> {
        let value = match arg.ty() {
            SqlType::UNKNOWN if !is_explicit(arg) => Datum::Null,
            ty if ty.collation == Collation::CONFLICT => Datum::Null,
            ty => {
                let ty = self.collatable(literal::settled_type(ty), at)?;
                Datum::text(quote_ident(self.collation_name(ty.collation)))
            }
        };
        Ok(Expr::Const { value, ty: SqlType::TEXT })
    }

    fn collatable(&self, ty: SqlType, at: ast::At) -> SqlResult<SqlType> {
        Some(ty).filter(|ty| ty.is_collatable()).ok_or_else(|| {
            let message = format!("collations are not supported by type {}", self.type_text(ty));
            self.error_at(at, sqlstate::DATATYPE_MISMATCH, message)
        })
    }

    /// Gives a newly bound expression the collation of its operands.
    pub(super) fn derive_collation(&mut self, mut expr: Expr, at: ast::At) -> SqlResult<Expr> {
        self.collate_name(&mut expr);
        if let Expr::AnyAll { left, array, operator, .. } = &expr {
            self.check_operands(*operator, [&**left, &**array], at)?;
        }
        if result_type(&mut expr).is_none() {
            return Ok(expr);
        }
        let Some(collation) = self.input_collation(expr.children(), at)? else { return Ok(expr) };
        if let Expr::Call { function, .. } = &expr {
            functions::check_collation(*function, collation, self.has_searches_of_18())?;
        }
        if collation.is_ascii() || collation == Collation::UNICODE_FAST {
            expr = self.ilike_under(collation, expr, at)?;
        }
        if let Some(ty) = result_type(&mut expr).filter(|ty| ty.is_collatable()) {
            *ty = ty.with_collation(collation);
        }
        Ok(expr)
    }

    /// Fails if a built-in function cannot work under the collation of its operands.
    pub(super) fn check_operands<'e>(
        &self,
        function: FunctionId,
        operands: impl IntoIterator<Item = &'e Expr>,
        at: ast::At,
    ) -> SqlResult<()> {
        let collation = self.input_collation(operands, at)?;
        collation.map_or(Ok(()), |collation| functions::check_collation(function, collation, self.has_searches_of_18()))
    }

    /// A view that was defined at version 18 also works in the sessions of version 15.
    fn has_searches_of_18(&self) -> bool {
        self.is_version_18() || self.is_stored()
    }

    /// Fails for values that are sorted or grouped without a collation.
    pub(super) fn require_collation(&self, ty: SqlType, at: ast::At) -> SqlResult<()> {
        if ty.collation != Collation::CONFLICT {
            return Ok(());
        }
        let error = self.error_at(at, sqlstate::COLLATION_MISMATCH, "collation mismatch between implicit collations");
        Err(error.with_hint("You can choose the collation by applying the COLLATE clause to one or both expressions."))
    }

    /// The collation that results from implicit ones; `None` if all are the default. A stored query must stay valid, so there the first
    /// one applies.
    pub(super) fn implicit_collation(&self, collations: impl Iterator<Item = Collation>) -> Option<Collation> {
        let mut named = collations.filter(|collation| !collation.is_default());
        if self.is_stored() { named.next() } else { named.reduce(Collation::combined) }
    }

    /// Gives the operands of a comparison one collation, since the function that compares them reads it from their types.
    /// Equality needs that only under a nondeterministic collation, and otherwise keeps its indexes.
    pub(super) fn align_collations(&self, operands: &mut [&mut Expr], symbol: &str, at: ast::At) -> SqlResult<()> {
        let collations = || operands.iter().map(|operand| operand.ty().collation);
        let overrides_database = self.default_collation.is_linguistic()
            && matches!(symbol, "<" | "<=" | ">" | ">=" | "~~*" | "!~~*")
            && collations().any(Collation::is_default)
            && !collations().all(Collation::is_default);
        let has_conflict = collations().any(|collation| collation == Collation::CONFLICT)
            || matches!(symbol, "=" | "<>" | "<" | "<=" | ">" | ">=")
                && !operands.iter().any(|operand| is_explicit(operand))
                && self.implicit_collation(collations()) == Some(Collation::CONFLICT);
        if !overrides_database && !has_conflict && !collations().any(Collation::is_named_linguistic) {
            return Ok(());
        }
        let common = self.input_collation(operands.iter().map(|operand| &**operand), at)?.unwrap_or(Collation::DEFAULT);
        let is_ambiguous = has_conflict || collations().any(|other| other != common && !other.is_default());
        if is_ambiguous && !operands.iter().any(|operand| is_explicit(operand)) {
            return Err(indeterminate_collation());
        }
        if matches!(symbol, "=" | "<>") && collations().all(Collation::is_deterministic) {
            return Ok(());
        }
        // The operand of a list meets each item without the others.
        let is_list = operands.len() > 2;
        for (position, operand) in operands.iter_mut().enumerate() {
            if !operand.ty().collation.is_default() || !self.stays_constant(operand) || is_list && position == 0 {
                **operand = under_collation(std::mem::replace(*operand, literal::null()), common);
            }
        }
        Ok(())
    }

    /// The type of a column of VALUES or of a set operation, with the collation that one of its `values` states.
    pub(super) fn with_explicit_collation(&self, ty: SqlType, values: Vec<&Expr>, at: ast::At) -> SqlResult<SqlType> {
        if !self.findings.has_explicit_collation || !ty.is_collatable() {
            return Ok(ty);
        }
        let stated = self.input_collation(values.into_iter().filter(|value| is_explicit(value)), at)?;
        Ok(stated.map_or(ty, |collation| ty.with_collation(collation)))
    }

    /// Lets COLLATE on one argument of a call override the collations of the others. A function uses the first that it finds.
    pub(super) fn impose_explicit_collation(&self, args: &mut [Expr]) {
        let explicit = args.iter().find(|arg| self.findings.has_explicit_collation && is_explicit(arg));
        let Some(collation) = explicit.map(|arg| arg.ty().collation) else { return };
        for arg in args.iter_mut().filter(|arg| !arg.ty().collation.is_default() && !is_explicit(arg)) {
            *arg = under_collation(std::mem::replace(arg, literal::null()), collation);
        }
    }

    /// Whether no later step can put a column into `operand`. Such an operand without a collation defers to the others
    /// by itself. Decorrelation and inlining fill the slots that follow the statement's parameters with columns.
    fn stays_constant(&self, operand: &Expr) -> bool {
        is_row_free(operand)
            && !operand
                .any(&mut |node| matches!(node, Expr::Param { index, .. } if self.parameter_in(*index).is_none()))
    }

    /// The collation that results from `operands`, unless that is the default by omission.
    fn input_collation<'e>(
        &self,
        operands: impl IntoIterator<Item = &'e Expr>,
        at: ast::At,
    ) -> SqlResult<Option<Collation>> {
        let (mut explicit, mut implicit) = (Vec::new(), Vec::new());
        for operand in operands {
            let collation = operand.ty().collation;
            if self.findings.has_explicit_collation && is_explicit(operand) {
                explicit.push(collation);
            } else if !collation.is_default() {
                implicit.push(collation);
            }
        }
        if let Some(other) = explicit.iter().find(|other| other.oid() != explicit[0].oid()) {
            let (first, other) = (self.collation_name(explicit[0]), self.collation_name(*other));
            let message = format!("collation mismatch between explicit collations \"{first}\" and \"{other}\"");
            return Err(self.error_at(at, sqlstate::COLLATION_MISMATCH, message));
        }
        Ok(explicit.first().copied().or_else(|| self.implicit_collation(implicit.into_iter())))
    }

    fn collation_name(&self, collation: Collation) -> &str {
        let user = || self.catalog().collation(collation.oid()).map(|found| found.name.as_str());
        collation.name().or_else(user).unwrap_or_default()
    }

    /// Rewrites ILIKE to LIKE over operands that are folded to lower case under `collation`.
    fn ilike_under(&mut self, collation: Collation, call: Expr, at: ast::At) -> SqlResult<Expr> {
        let Expr::Call { function, args, .. } = &call else { return Ok(call) };
        let symbol = match functions::by_id(*function).map_or("", |entry| entry.source) {
            "texticlike" | "nameiclike" => "~~",
            "texticnlike" | "nameicnlike" => "!~~",
            _ => return Ok(call),
        };
        let mut lower = |arg: &Expr| {
            // Relabelling keeps the padding of char(n), which ILIKE sees and a conversion would remove.
            let text =
                cast(arg.clone(), CastMethod::Relabel, SqlType::TEXT.with_collation(collation), CastContext::Implicit);
            self.catalog_function("lower", vec![text], at)
        };
        let (text, pattern) = (lower(&args[0])?, lower(&args[1])?);
        self.binary(symbol, text, pattern, at)
    }
}

pub(super) fn indeterminate_collation() -> SqlError {
    functions::indeterminate_collation("string comparison")
}

/// The expression below any COLLATE clauses.
pub(super) fn without_collate(mut expr: &Expr) -> &Expr {
    while let Expr::Collate { arg, .. } = expr {
        expr = arg;
    }
    expr
}

/// Whether `untyped` is a literal or parameter below COLLATE, and `typed` is the same one as text.
pub(super) fn settles_to(untyped: &Expr, typed: &Expr) -> bool {
    matches!(untyped, Expr::Collate { ty, .. } if literal::is_untyped(*ty) && literal::settled_type(*ty) == typed.ty())
        && match (without_collate(untyped), without_collate(typed)) {
            (Expr::Param { index: a, .. }, Expr::Param { index: b, .. }) => a == b,
            (Expr::Const { value: a, .. }, Expr::Const { value: b, .. }) => a.is_identical(b),
            _ => false,
        }
}

/// Gives a value another collation, if its type has one.
pub(super) fn under_collation(value: Expr, collation: Collation) -> Expr {
    let ty = value.ty();
    if !ty.is_collatable() || ty.collation.oid() == collation.oid() {
        return value;
    }
    Expr::Cast { arg: Box::new(value), method: CastMethod::Relabel, ty: ty.with_collation(collation), explicit: false }
}

/// The type of an expression that combines the collations of its operands.
fn result_type(expr: &mut Expr) -> Option<&mut SqlType> {
    match expr {
        Expr::Call { ty, .. }
        | Expr::Routine { ty, .. }
        | Expr::Case { ty, .. }
        | Expr::Coalesce { ty, .. }
        | Expr::NullIf { ty, .. }
        | Expr::Extreme { ty, .. }
        | Expr::Array { ty, .. }
        | Expr::Subscript { ty, .. }
        | Expr::Slice { ty, .. } => Some(ty),
        _ => None,
    }
}

/// Whether the collation of an expression comes from a COLLATE clause in it.
pub(super) fn is_explicit(expr: &Expr) -> bool {
    let mut found = matches!(expr, Expr::Collate { .. });
    if expr.ty().is_collatable() {
        expr.for_each_child(&mut |operand| found = found || is_explicit(operand));
    }
    found
}
