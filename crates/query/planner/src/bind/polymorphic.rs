//! Untyped arguments of built-in polymorphic functions, beside arguments that have a domain.
//!
//! PostgreSQL converts such a literal or parameter to the domain, so `array_append(a, '1')` has the type of `a`. The binder
//! resolves built-in functions by base types, and adds that conversion here. It leaves out the check where the value cannot
//! violate the domain in the result, because earlier releases accept calls such as `array_remove(a, '')` for any domain.

use catalog::{Referent, StoredQuery};
use functions::Expr;
use functions::resolve::is_polymorphic;
use sqlstate::SqlResult;
use syntax::ast::At;
use types::casts::CastContext;
use types::procs::FunctionEntry;
use types::{CastMethod, Datum, EvalContext, FunctionId, Oid, SqlType};

use super::Binder;
use super::coerce::cast;
use super::collation::without_collate;
use super::domain::{holds_elements, instantiated, passes_arguments};
use super::literal::is_untyped;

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
        if !args.iter().any(|arg| is_untyped(arg.ty()))
            || self.is_of_earlier_release()
            || self.environment.is_unbound_view
        {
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

    /// Converts the untyped argument at `position`, which has the type `domain` in PostgreSQL.
    fn beside_domain(
        &mut self,
        arg: Expr,
        domain: SqlType,
        entry: &FunctionEntry,
        position: usize,
        at: At,
    ) -> SqlResult<Expr> {
        let base = self.erase_domain(domain);
        let (is_null, text) = match without_collate(&arg) {
            Expr::Const { value: Datum::Text(text), .. } => (false, Some(text)),
            other => (matches!(other, Expr::Const { .. }), None),
        };
        let written = text.and_then(|text| self.position_of_text(text));
        // A function that returns a single value, such as `lag`, can return NULL in any domain.
        let is_absent = is_null && holds_elements(entry.result) == Some(false);
        let is_returned = passes_arguments(entry) && !is_searched(entry, position) && !is_absent;
        let is_converted = is_returned || text.is_some_and(|text| is_rounded(text, base));
        if let Some(written) = written.filter(|_| base.typmod >= 0) {
            // The plan depends on the literal's value.
            *self.literals.constant_copies.entry(written).or_default() += 1;
        }
        if !is_converted && !passes_arguments(entry) {
            return Ok(arg);
        }
        if let Some(written) = written {
            // With its base type, the printed literal would lose the domain.
            let printed = if is_converted { domain } else { SqlType::UNKNOWN };
            self.record(StoredQuery::cast_position(written), None, || Referent::Type(printed.oid));
        }
        // A parameter keeps the base type, for which programs encode it.
        let value = if is_converted && text.is_some() { arg } else { self.implicit(arg, base.base(), at)? };
        if is_converted { self.implicit(value, domain, at) } else { Ok(self.known_as(value, domain)) }
    }
}

/// Removes the domain from a literal that a call only searches for. A stored expression would check it once it is loaded.
pub(super) fn remove_searched_domain(expr: &mut Expr) {
    let Expr::Call { function, args, .. } = expr else { return };
    let Some(entry) = functions::by_id(*function) else { return };
    for (_, searched) in args.iter_mut().enumerate().filter(|(position, _)| is_searched(entry, *position)) {
        if let Expr::CheckDomain { arg, domain, .. } = searched
            && !domain.not_null
            && domain.checks.is_empty()
            && matches!(without_collate(arg), Expr::Const { .. })
        {
            *searched = Expr::clone(arg);
        }
    }
}

/// Whether a function that returns values of its arguments only compares this one with them.
fn is_searched(entry: &FunctionEntry, position: usize) -> bool {
    matches!((entry.name, position), ("array_remove" | "array_replace", 1))
}

/// Whether the modifier of `ty` turns the literal into an unequal value.
fn is_rounded(text: &str, ty: SqlType) -> bool {
    let read = |ty: SqlType| {
        let literal = Expr::Const { value: Datum::text(text), ty: SqlType::UNKNOWN };
        cast(literal, CastMethod::InOut, ty, CastContext::Implicit).eval(&[], &EvalContext::detached()).ok()
    };
    ty.typmod >= 0
        && read(ty.base()).zip(read(ty)).is_some_and(|(exact, fitted)| !types::same_group(&exact, &fitted, ty))
}
