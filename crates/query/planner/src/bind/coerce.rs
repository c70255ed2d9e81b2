//! Type conversions.

use std::sync::Arc;

use catalog::ObjectId;
use functions::resolve::{self, Coercion, Resolver};
use functions::{Domain, Expr, ExprDefinitions};
use sqlstate::SqlResult;
use syntax::ast;
use types::casts::CastContext;
use types::{CastMethod, Collation, Datum, Definitions, FunctionId, Oid, SqlType, UserTypeKind};

use super::collation::{is_explicit, under_collation, without_collate};
use super::domain::has_domain;
use super::pending::Pending;
use super::row::{field_of, holds_records, is_record};
use super::sets::needs_sets;
use super::{Binder, literal};

/// The result of a conversion that may be impossible. `Err` returns the expression unchanged.
pub(super) type Converted = Result<Expr, Expr>;

/// `multirange(anyrange)` in `pg_proc`.
const MULTIRANGE_OF_RANGE: FunctionId = FunctionId(4298);

/// Whether `ty` is the multirange type of the user's type `range`.
fn is_multirange_of(ty: SqlType, range: SqlType) -> bool {
    ty.user_kind() == Some(UserTypeKind::Multirange) && ty.member_range().is_some_and(|member| member.oid == range.oid)
}

impl Binder<'_> {
    /// Converts `expr` to the type `to`, which may be a domain. Fails if the context does not allow that.
    pub(super) fn coerce(&mut self, expr: Expr, to: SqlType, context: CastContext, at: ast::At) -> SqlResult<Expr> {
        self.try_coerce(expr, to, context, at)?.map_err(|expr| self.cannot_cast(expr.ty(), to, at))
    }

    fn cannot_cast(&self, from: SqlType, to: SqlType, at: ast::At) -> sqlstate::SqlError {
        let message = format!("cannot cast type {} to {}", self.type_text(from), self.type_text(to));
        self.error_at(at, sqlstate::CANNOT_COERCE, message)
    }

    /// True if both types are arrays, and only a user's function converts their elements in this context.
    fn needs_element_function(&self, from: SqlType, to: SqlType, context: CastContext) -> bool {
        let Some((from, to)) = from.element().zip(to.element()) else { return false };
        matches!(Resolver::new(&self.casts()).coercion(from.oid, to.oid, context), Some(Coercion::Call(_)))
    }

    pub(super) fn implicit(&mut self, expr: Expr, to: SqlType, at: ast::At) -> SqlResult<Expr> {
        self.coerce(expr, to, CastContext::Implicit, at)
    }

    /// Converts an argument of a call. A value that has the parameter's domain already is not checked again: it may be a NULL
    /// of an outer join, or older than a constraint. Any other takes the collation of the domain, unless it has a COLLATE.
    pub(super) fn argument(&mut self, expr: Expr, to: SqlType, at: ast::At) -> SqlResult<Expr> {
        let is_known = self.belongs_to(&expr, to);
        let mut converted = self.implicit(expr, to, at)?;
        let Expr::CheckDomain { arg, domain, .. } = &mut converted else { return Ok(converted) };
        if is_known {
            *domain = domain.known();
        } else if let Some(collation) = self.domain_collation(to.element().unwrap_or(to).oid)
            && !is_explicit(arg)
        {
            **arg = under_collation(std::mem::replace(&mut **arg, literal::null()), collation);
        }
        Ok(converted)
    }

    /// Binds a written cast. Like an argument, a value that has the domain `to` already is not checked again.
    pub(super) fn explicit(&mut self, expr: Expr, to: SqlType, at: ast::At) -> SqlResult<Expr> {
        if self.belongs_to(&expr, to) {
            return Ok(expr);
        }
        self.coerce(expr, to, CastContext::Explicit, at)
    }

    /// Whether `to` is a domain or an array of one, and the declared type of `expr`.
    fn belongs_to(&self, expr: &Expr, to: SqlType) -> bool {
        has_domain(to) && self.declared_type(expr).oid == to.oid
    }

    /// `None` if the type is no domain, or if neither it nor a domain below it names a collation.
    fn domain_collation(&self, ty: Oid) -> Option<Collation> {
        self.catalog().domain_chain(ty).find_map(|(_, domain)| domain.collation).map(Collation::from_oid)
    }

    /// Marks a value that is known to belong to `declared`, if that is a domain or an array of one. Nothing is checked.
    pub(super) fn known_as(&self, value: Expr, declared: SqlType) -> Expr {
        let Some(domain) = self.definitions().bound_domain(declared) else { return value };
        Expr::CheckDomain { arg: Box::new(value), domain: domain.known(), each_element: !declared.is_domain() }
    }

    pub(super) fn try_coerce(
        &mut self,
        expr: Expr,
        to: SqlType,
        context: CastContext,
        at: ast::At,
    ) -> SqlResult<Converted> {
        if let Some(domain) = self.definitions().bound_domain(to) {
            return self.coerce_to_domain(expr, to, domain, context, at);
        }
        let from = expr.ty();
        if from.oid == SqlType::UNKNOWN.oid && to.oid != SqlType::UNKNOWN.oid {
            return self.type_unknown(expr, to, context, at).map(Ok);
        }
        let is_other_row = from.is_row() && to.is_row() && (from.oid, from.typmod) != (to.oid, to.typmod);
        if is_other_row && !(from.is_composite() && to.is_composite()) {
            return self.coerce_row(expr, to, context, at).map(Ok);
        }
        if from.oid == to.oid {
            return Ok(Ok(with_modifier(expr, to, context)));
        }
        let coercion = Resolver::new(&self.casts()).coercion(from.oid, to.oid, context);
        if coercion.is_some() {
            self.record_cast(from, to);
        }
        Ok(match coercion {
            // The elements keep their composite type, which output needs.
            Some(_) if to.oid == SqlType::RECORD_ARRAY.oid && from.element().is_some_and(SqlType::is_row) => Ok(expr),
            Some(Coercion::Cast(_)) if self.fields_of_ancestor(from, to).is_some() => {
                Ok(self.coerce_row(expr, to, context, at)?)
            }
            Some(Coercion::Cast(_))
                if from
                    .element()
                    .zip(to.element())
                    .is_some_and(|(from, to)| self.fields_of_ancestor(from, to).is_some()) =>
            {
                Err(expr)
            }
            Some(Coercion::Cast(method)) => Ok(self.fold_object_name(cast(expr, method, to, context))),
            Some(Coercion::Call(function)) => Ok(self.user_cast(function, expr, to, context, at)?),
            // PostgreSQL creates this cast with each range type.
            None if context == CastContext::Explicit && is_multirange_of(to, from) => {
                Ok(Expr::Call { function: MULTIRANGE_OF_RANGE, args: vec![expr], ty: to })
            }
            None if self.needs_element_function(from, to, context) => {
                let message =
                    "applying the function of a user-defined cast to the elements of an array is not supported";
                let error = self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message);
                return Err(error.with_hint("Create a cast between the array types, or cast the results of unnest."));
            }
            None => Err(expr),
        })
    }

    fn coerce_to_domain(
        &mut self,
        expr: Expr,
        to: SqlType,
        domain: Arc<Domain>,
        context: CastContext,
        at: ast::At,
    ) -> SqlResult<Converted> {
        let base = self.definitions().erase_domain(to);
        if base.oid == to.oid {
            let message = format!("arrays of domain {} are not supported, because it is an array", domain.name);
            return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        // As in PostgreSQL, the cast goes below COLLATE.
        let keeps_own = matches!(expr, Expr::Collate { .. });
        let collation = self.domain_collation(domain.oid).filter(|_| !keeps_own);
        let collated = |value: Expr| match collation.filter(|_| context == CastContext::Explicit) {
            Some(collation) => under_collation(value, collation),
            None => value,
        };
        let checked = |arg| Expr::CheckDomain { arg: Box::new(arg), domain, each_element: !to.is_domain() };
        let untyped = match without_collate(&expr) {
            Expr::Param { index, ty: SqlType::UNKNOWN } => self.parameter_in(*index),
            _ => None,
        };
        let untyped = untyped.filter(|parameter| self.params[*parameter].is_none_or(|ty| ty == SqlType::UNKNOWN));
        let converted = if base.typmod >= 0 && self.has_domain_elements(to) {
            self.coerce_to_domain_elements(expr, base, context, at)?
        } else {
            self.try_coerce(expr, base, context, at)?
        };
        if let Some(parameter) = untyped {
            self.params[parameter] = Some(to.base());
        }
        Ok(converted.map(collated).map(checked))
    }

    /// Whether the type is an array of a domain, or a domain over such an array.
    pub(super) fn has_domain_elements(&self, ty: SqlType) -> bool {
        self.catalog().base_type(ty).element().is_some_and(SqlType::is_domain)
    }

    /// Converts to `array`, which represents an array of a domain with a modifier. The domain's input function reads the elements
    /// of a text. It never truncates them, and gives a bare number the unit of an interval.
    fn coerce_to_domain_elements(
        &mut self,
        expr: Expr,
        array: SqlType,
        context: CastContext,
        at: ast::At,
    ) -> SqlResult<Converted> {
        let from = expr.ty();
        match expr {
            Expr::Const { value: Datum::Text(text), ty: SqlType::UNKNOWN } if literal::is_read_by_modifier(array) => {
                self.literal_read_as(text, array, array, CastContext::Assignment, at).map(Ok)
            }
            expr if literal::is_untyped(from) => self.try_coerce(expr, array, CastContext::Assignment, at),
            expr => Ok(self.try_coerce(expr, array, context, at)?.map(|converted| match converted {
                Expr::Cast { arg, method: CastMethod::InOut, .. } if from.oid != array.oid => input_of(*arg, array),
                other => other,
            })),
        }
    }

    /// If `to` is the row type of an ancestor of the table of `from`, the position of each of its fields in `from`.
    fn fields_of_ancestor(&self, from: SqlType, to: SqlType) -> Option<Vec<usize>> {
        let (table, ancestor) = self.catalog().descendant_and_ancestor(from.oid, to.oid)?;
        ancestor.visible_columns().map(|wanted| table.visible_columns().position(|it| it.name == wanted.name)).collect()
    }

    /// Converts between `record` and other row types, or to the row type of an ancestor, field by field.
    fn coerce_row(&mut self, row: Expr, to: SqlType, context: CastContext, at: ast::At) -> SqlResult<Expr> {
        let from = row.ty();
        self.trace_conversion(&row, to);
        // PostgreSQL converts the whole row of a subquery column by column, so a missing row becomes a row of NULLs.
        let row = if is_record(from) && to.is_composite() { self.without_witness(row) } else { row };
        let wanted: Vec<SqlType> = match (self.definitions().user_type(to.oid), to.record_columns()) {
            (Some(composite), _) => composite.attributes().iter().map(|attribute| attribute.ty).collect(),
            (None, Some(columns)) => columns.iter().map(|(_, ty)| *ty).collect(),
            (None, None) => return Ok(row),
        };
        let Some(given) = self.row_columns_of(from) else { return Ok(cast(row, CastMethod::InOut, to, context)) };
        let sources: Vec<Option<usize>> = match self.fields_of_ancestor(from, to) {
            Some(sources) => sources.into_iter().map(Some).collect(),
            None => self.field_sources(given.len(), to),
        };
        if sources.len() != wanted.len() {
            let amount = if given.len() < wanted.len() { "few" } else { "many" };
            return Err(self.cannot_cast(from, to, at).with_detail(format!("Input has too {amount} columns.")));
        }
        let build = |binder: &mut Self, row: &Expr| -> SqlResult<Expr> {
            let mut fields = Vec::with_capacity(wanted.len());
            for (&index, wanted) in sources.iter().zip(&wanted) {
                let Some(index) = index else {
                    fields.push(Expr::Const { value: Datum::Null, ty: binder.erase_domain(*wanted) });
                    continue;
                };
                fields.push(binder.try_coerce(field_of(row, index, given[index].1), *wanted, context, at)?.map_err(
                    |field| {
                        let (given, wanted) = (binder.type_text(field.ty()), binder.type_text(*wanted));
                        let detail = format!("Cannot cast type {given} to {wanted} in column {}.", index + 1);
                        binder.cannot_cast(from, to, at).with_detail(detail)
                    },
                )?);
            }
            Ok(Expr::Row { fields, ty: to })
        };
        if matches!(row, Expr::Row { .. }) {
            return build(self, &row);
        }
        self.evaluated_once(row, |binder, row| {
            let converted = build(binder, &row)?;
            let exists = binder.is_null_value(row, true, at)?;
            Ok(Expr::Case { whens: vec![(exists, converted)], otherwise: None, ty: to })
        })
    }

    /// Calls the function of a CREATE CAST. It may also take the type modifier, and whether the cast is explicit.
    fn user_cast(
        &mut self,
        function: FunctionId,
        value: Expr,
        to: SqlType,
        context: CastContext,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let function = self.function_by_id(function)?;
        self.depend_on(ObjectId::of_function(Oid(function.id().0)));
        let mut args = vec![value, literal::integer(to.typmod), literal::boolean(context == CastContext::Explicit)];
        args.truncate(function.args().len());
        let result = self.call_function(function, args, at)?;
        Ok(if result.ty().oid == to.oid {
            with_modifier(result, to, context)
        } else {
            cast(result, CastMethod::Relabel, to, context)
        })
    }

    /// Gives a literal, a parameter or NULL the type that its context requires.
    fn type_unknown(&mut self, expr: Expr, to: SqlType, context: CastContext, at: ast::At) -> SqlResult<Expr> {
        match expr {
            Expr::Param { index, .. } if let Some(parameter) = self.parameter_in(index) => match self.params[parameter]
            {
                // The parameter got its type elsewhere in the statement, after this reference was bound.
                Some(known) if known != SqlType::UNKNOWN => {
                    self.coerce(Expr::Param { index, ty: self.erase_domain(known) }, to, context, at)
                }
                _ => {
                    self.params[parameter] = Some(to.base());
                    Ok(with_modifier(Expr::Param { index, ty: to.base() }, to, context))
                }
            },
            // As in PostgreSQL, the conversion goes below COLLATE, which a type without collations discards.
            Expr::Collate { arg, ty: collated } => {
                let value = self.coerce(*arg, to, context, at)?;
                let ty = value.ty().with_collation(collated.collation);
                Ok(if ty.is_collatable() { Expr::Collate { arg: Box::new(value), ty } } else { value })
            }
            Expr::Const { value: Datum::Text(text), .. } => self.typed_literal(text, to, context, at),
            Expr::Const { value, .. } if value.is_null() => Ok(Expr::Const { value, ty: to }),
            other => Ok(cast(other, CastMethod::InOut, to, context)),
        }
    }

    /// Converts a condition to boolean. The error names the clause.
    pub(super) fn condition(&mut self, expr: Expr, clause: &str, at: ast::At) -> SqlResult<Expr> {
        let Pending { sets, subqueries, .. } = &self.level().pending;
        if !sets.is_empty() && needs_sets(&expr, sets, subqueries) {
            let message = format!("argument of {clause} must not return a set");
            return Err(self.error_at(at, sqlstate::DATATYPE_MISMATCH, message));
        }
        self.try_coerce(expr, SqlType::BOOL, CastContext::Assignment, at)?.map_err(|expr| {
            let message = format!("argument of {clause} must be type boolean, not type {}", self.type_text(expr.ty()));
            self.error_at(at, sqlstate::DATATYPE_MISMATCH, message)
        })
    }

    /// The common type by PostgreSQL's rules for UNION, CASE and the like, with the modifier that all types share.
    /// `place` gives the position of an entry of `types`, for errors.
    pub(super) fn common_type(
        &self,
        types: &[SqlType],
        construct: &str,
        place: impl Fn(usize) -> ast::At,
    ) -> SqlResult<SqlType> {
        let definitions = self.casts();
        let resolver = Resolver::new(&definitions);
        let oids: Vec<Oid> = types.iter().map(|ty| ty.oid).collect();
        let common = resolver.common_type(&oids, construct).map_err(|error| {
            let odd = (0..oids.len()).find(|last| resolver.common_type(&oids[..=*last], construct).is_err());
            self.placed(place(odd.unwrap_or(0)))(error)
        })?;
        // A NULL among records does not erase their columns.
        let counts = |ty: &SqlType| !literal::is_untyped(*ty) || !holds_records(common.into());
        let types: Vec<SqlType> = types.iter().copied().filter(counts).collect();
        let common = SqlType::from(common).with_typmod(resolve::common_typmod(&types, common));
        let collation = self.implicit_collation(types.iter().map(|ty| ty.collation));
        Ok(collation.filter(|_| common.is_collatable()).map_or(common, |collation| common.with_collation(collation)))
    }

    /// The type of values with the common type `ty` and these declarations. The modifier of a domain's base type is lost with
    /// the domain.
    pub(super) fn combined_type(&self, ty: SqlType, declarations: impl Iterator<Item = Option<SqlType>>) -> SqlType {
        if ty.typmod < 0 {
            return ty;
        }
        let declarations: Vec<Option<SqlType>> = declarations.collect();
        if declarations.iter().all(|declared| *declared == declarations[0]) { ty } else { self.passed_on(ty, false) }
    }

    /// The type of a construct that passes on values of type `ty`. `keeps_modifier` is PostgreSQL's rule for the construct.
    pub(super) fn passed_on(&self, ty: SqlType, keeps_modifier: bool) -> SqlType {
        if ty.typmod < 0 || holds_records(ty) {
            return ty;
        }
        self.findings.has_changed_modifier.set(true);
        if keeps_modifier { ty } else { ty.with_typmod(-1) }
    }

    /// Converts all expressions to their common type.
    pub(super) fn unify(&mut self, exprs: Vec<(Expr, ast::At)>, construct: &str) -> SqlResult<(Vec<Expr>, SqlType)> {
        let exprs = self.share_array_domain(exprs)?;
        let types: Vec<SqlType> = exprs.iter().map(|(expr, _)| expr.ty()).collect();
        let ty = self.common_type(&types, construct, |position| exprs[position].1)?;
        let ty = self.combined_type(ty, exprs.iter().map(|(expr, _)| self.declaration(expr)));
        let mut converted = Vec::with_capacity(exprs.len());
        for (expr, at) in exprs {
            converted.push(self.try_coerce(expr, ty.base(), CastContext::Implicit, at)?.map_err(|expr| {
                let (from, to) = (self.type_text(expr.ty()), self.type_text(ty));
                self.error_at(at, sqlstate::CANNOT_COERCE, format!("{construct} could not convert type {from} to {to}"))
            })?);
        }
        Ok((converted, ty))
    }

    /// Converts an expression that is still of unknown type to text.
    pub(super) fn settle(&mut self, expr: Expr, at: ast::At) -> SqlResult<Expr> {
        if literal::is_untyped(expr.ty()) { self.implicit(expr, SqlType::TEXT, at) } else { Ok(expr) }
    }
}

/// Applies the modifier of `to` to an expression that already has that type.
pub(super) fn with_modifier(expr: Expr, to: SqlType, context: CastContext) -> Expr {
    if to.typmod >= 0 && to.typmod != expr.ty().typmod { cast(expr, CastMethod::Relabel, to, context) } else { expr }
}

/// Passes the text form of a value to the input function of `ty`, together with the modifier.
pub(super) fn input_of(value: Expr, ty: SqlType) -> Expr {
    let text = cast(value, CastMethod::InOut, SqlType::CSTRING, CastContext::Implicit);
    cast(text, CastMethod::InOut, ty, CastContext::Implicit)
}

/// A cast keeps the collation of its argument, unless the target has one.
pub(super) fn cast(arg: Expr, method: CastMethod, mut ty: SqlType, context: CastContext) -> Expr {
    if ty.collation == Collation::DEFAULT && ty.is_collatable() {
        ty = ty.with_collation(arg.ty().collation);
    }
    Expr::Cast { arg: Box::new(arg), method, ty, explicit: context == CastContext::Explicit }
}
