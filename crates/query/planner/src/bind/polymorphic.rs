//! The domains of the operands of built-in polymorphic functions, and of constructs that combine arrays.
//!
//! PostgreSQL converts an untyped literal or parameter to the domain of the other operands, so `array_append(a, '1')` has the
//! type of `a`. The binder resolves built-in functions by base types, and adds that conversion here. It leaves out the check where
//! the value cannot violate the domain in the result, so that calls such as `array_remove(a, '')` work for any domain.

use catalog::{Referent, StoredQuery};
use functions::resolve::is_polymorphic;
use functions::{Expr, ExprDefinitions};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::At;
use types::casts::CastContext;
use types::procs::FunctionEntry;
use types::{CastMethod, Datum, EvalContext, FunctionId, Oid, RecordColumns, SqlType};

use super::Binder;
use super::coerce::cast;
use super::collation::without_collate;
use super::domain::{holds_elements, instantiated, shared};
use super::literal::{self, is_read_by_modifier, is_untyped};
use super::row::field_of;

impl Binder<'_> {
    /// Gives the untyped ones among `args` the domain of the others. `types` are their types in the plan.
    pub(super) fn share_domain(
        &mut self,
        function: FunctionId,
        args: &mut [&mut Expr],
        types: &[Oid],
        at: At,
    ) -> SqlResult<()> {
        let Some(entry) = functions::by_id(function).filter(|entry| entry.args.iter().any(|it| is_polymorphic(*it)))
        else {
            return Ok(());
        };
        if !args.iter().any(|arg| is_untyped(arg.ty())) {
            return Ok(());
        }
        let actual: Vec<Oid> = args.iter().map(|arg| self.declared_type(arg).oid).collect();
        for (position, ((arg, parameter), ty)) in args.iter_mut().zip(entry.args.iter()).zip(types).enumerate() {
            if is_untyped(arg.ty())
                && holds_elements(*parameter).is_some()
                && let Some(domain) = instantiated(self.catalog(), &actual, &entry.args, *parameter, (*ty).into())
            {
                **arg = self.beside_domain(Expr::clone(arg), domain, entry, position, at)?;
            }
        }
        Ok(())
    }

    /// Gives the untyped ones among the values of CASE, COALESCE or the like the array of a domain that all others have.
    pub(super) fn share_array_domain(&mut self, values: Vec<(Expr, At)>) -> SqlResult<Vec<(Expr, At)>> {
        let typed = values.iter().filter(|(value, _)| !is_untyped(value.ty()));
        if typed.clone().count() == values.len() || typed.clone().any(|(value, _)| value.ty().element().is_none()) {
            return Ok(values);
        }
        let Some(array) = self.shared_array_domain(typed.map(|(value, _)| self.declaration(value))) else {
            return Ok(values);
        };
        let convert = |(value, at): (Expr, At)| {
            Ok((if is_untyped(value.ty()) { self.in_domain(value, array, at)? } else { value }, at))
        };
        values.into_iter().map(convert).collect()
    }

    /// The array of a domain that an untyped value takes if it is combined with values of these declarations. A domain itself is
    /// lost instead.
    pub(super) fn shared_array_domain(
        &self,
        declarations: impl IntoIterator<Item = Option<SqlType>>,
    ) -> Option<SqlType> {
        shared(declarations).filter(|it| it.element().is_some_and(SqlType::is_domain))
    }

    /// Converts the untyped argument at `position`, which has the type `domain` in PostgreSQL.
    fn beside_domain(
        &mut self,
        arg: Expr,
        domain: SqlType,
        entry: &FunctionEntry,
        position: usize,
        at: At,
    ) -> SqlResult<Expr> {
        let (base, passes_arguments) = (self.erase_domain(domain), is_polymorphic(entry.result));
        let (is_null, text) = match without_collate(&arg) {
            Expr::Const { value: Datum::Text(text), .. } => (false, Some(text)),
            other => (matches!(other, Expr::Const { .. }), None),
        };
        let written = text.and_then(|text| self.position_of_text(text));
        // A function that returns a single value, such as `lag`, can return NULL in any domain.
        let is_absent = is_null && holds_elements(entry.result) == Some(false);
        let is_returned = passes_arguments && !is_searched(entry, position) && !is_absent;
        let may_differ = text.map_or(!is_null && is_read_by_modifier(base), |text| is_rounded(text, base));
        if let Some(written) = written.filter(|_| base.typmod >= 0) {
            // The plan depends on the literal's value.
            *self.literals.constant_copies.entry(written).or_default() += 1;
        }
        if is_returned || may_differ {
            return self.in_domain(arg, domain, at);
        }
        if !passes_arguments {
            return Ok(arg);
        }
        self.print_as(&arg, SqlType::UNKNOWN);
        let value = self.implicit(arg, base.base(), at)?;
        Ok(self.known_as(value, domain))
    }

    /// Converts an untyped literal or parameter to a domain, or to an array of one.
    pub(super) fn in_domain(&mut self, value: Expr, domain: SqlType, at: At) -> SqlResult<Expr> {
        let base = self.erase_domain(domain);
        self.print_as(&value, domain);
        // A parameter keeps the base type, for which programs encode it, unless its text would then have another meaning.
        let is_text = matches!(without_collate(&value), Expr::Const { value: Datum::Text(_), .. });
        let value = if is_text || is_read_by_modifier(base) { value } else { self.implicit(value, base.base(), at)? };
        self.argument(value, domain, at)
    }

    /// Records the type with which a stored query prints a literal. With its base type, it would lose the domain.
    fn print_as(&mut self, value: &Expr, ty: SqlType) {
        if let Expr::Const { value: Datum::Text(text), .. } = without_collate(value)
            && let Some(written) = self.position_of_text(text)
        {
            self.record(StoredQuery::cast_position(written), None, || Referent::Type(ty.oid));
        }
    }

    /// Shows a function that [populates a row](functions::populates_row) the domain of that row.
    pub(super) fn declare_populated_row(&self, function: FunctionId, args: &mut [Expr]) -> SqlResult<()> {
        let returns_row = |entry: &FunctionEntry| !entry.returns_set && entry.result == SqlType::ANYELEMENT.oid;
        if constrained_fields(self, function, args).is_some()
            && !self.is_stored()
            && (self.is_definition || !functions::by_id(function).is_some_and(returns_row))
        {
            return Err(SqlError::not_supported("populating an anonymous record that has a field of a domain here")
                .with_hint("Cast the record to a composite type."));
        }
        let Some(row) = args.first_mut().filter(|row| row.ty().is_composite() && functions::populates_row(function))
        else {
            return Ok(());
        };
        let (declared, ty) = (self.declared_type(row), row.ty());
        if declared.is_domain() && !row.argument_type().is_domain() {
            *row = self.known_as(std::mem::replace(row, literal::null()), declared);
        } else if matches!(row, Expr::Param { .. }) {
            // Inlining may replace the parameter by a value with a domain.
            *row = cast(row.clone(), CastMethod::Relabel, ty, CastContext::Explicit);
        }
        Ok(())
    }
}

/// The declared columns of the anonymous record that a call populates, if one of them has constraints. The function itself
/// sees only their base types.
fn constrained_fields(binder: &Binder<'_>, function: FunctionId, args: &[Expr]) -> Option<RecordColumns> {
    let row = args.first().filter(|row| row.ty().oid == SqlType::RECORD.oid && functions::populates_row(function))?;
    let columns = binder.declaration(row)?.record_columns()?;
    let mut domains = columns.iter().filter_map(|(_, ty)| binder.definitions().bound_domain(*ty));
    domains.any(|domain| domain.not_null || !domain.checks.is_empty()).then(|| columns.clone())
}

/// Checks the fields of a call's result against their domains, if the call populates an anonymous record.
pub(super) fn with_checked_fields(binder: &mut Binder<'_>, call: Expr) -> Expr {
    let Expr::Call { function, args, ty } = &call else { return call };
    let ty = if *ty == SqlType::RECORD { args.first().map_or(*ty, Expr::ty) } else { *ty };
    let Some((declared, columns)) = constrained_fields(binder, *function, args).zip(ty.record_columns()) else {
        return call;
    };
    let slot = binder.slots.for_let(0);
    let row = Expr::Param { index: slot, ty };
    let field = |(index, (_, base)): (usize, &(_, SqlType))| {
        let (value, declared) = (field_of(&row, index, *base), declared.get(index).map_or(*base, |it| it.1));
        match binder.definitions().bound_domain(declared).filter(|_| binder.erase_domain(declared).oid == base.oid) {
            Some(domain) => Expr::CheckDomain { arg: Box::new(value), domain, each_element: !declared.is_domain() },
            None => value,
        }
    };
    let body = Expr::Row { fields: columns.iter().enumerate().map(field).collect(), ty };
    Expr::Let { slot, value: Box::new(call), body: Box::new(body), each_element: false }
}

/// Removes the domain from a constant that is exempt from its checks. A stored expression would run them once it is loaded.
pub(super) fn remove_unchecked_domain(expr: &mut Expr) {
    if let Expr::CheckDomain { arg, domain, .. } = expr
        && domain.is_known
        && matches!(without_collate(arg), Expr::Const { .. })
    {
        *expr = Expr::clone(arg);
    }
}

/// Whether a function that returns values of its arguments only compares this one with them.
fn is_searched(entry: &FunctionEntry, position: usize) -> bool {
    matches!((entry.name, position), ("array_remove" | "array_replace", 1))
}

/// Whether the modifier of `ty` turns the literal into an unequal value.
fn is_rounded(text: &str, ty: SqlType) -> bool {
    let read = |ty: SqlType| Datum::parse(text, ty, &EvalContext::detached()).ok();
    ty.typmod >= 0
        && read(ty.base()).zip(read(ty)).is_some_and(|(exact, fitted)| !types::same_group(&exact, &fitted, ty))
}
