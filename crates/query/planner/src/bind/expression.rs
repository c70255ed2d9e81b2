//! Scalar expressions.

use functions::Expr;
use functions::resolve::{self, Resolver};
use types::casts::CastContext;
use types::{CastMethod, Datum, EvalContext, SqlType};

use super::coerce::cast;
use super::lookup::QualifiedName;
use super::scope::Clause;
use super::{Binder, literal};
use crate::plan::expression::is_volatile;
use sqlstate::SqlResult;
use syntax::ast::{self, ExprKind, SpecialValue};

impl Binder<'_> {
    pub(super) fn expr(&mut self, written: &ast::Expr) -> SqlResult<Expr> {
        self.expr_for(written, false)
    }

    /// `for_json` says that the value is only converted to JSON.
    pub(super) fn expr_for(&mut self, written: &ast::Expr, for_json: bool) -> SqlResult<Expr> {
        interrupt::checkpoint();
        // A tree is at most `syntax::DEPTH_MAX` high, and each level takes a few frames.
        let bound = stacker::maybe_grow(64 << 10, 2 << 20, || self.expr_here(written, for_json))?;
        if matches!(written.kind, ExprKind::Number(_) | ExprKind::Text(_)) {
            self.count_copies(written, 1);
        }
        self.record_implicit_casts(written, &bound);
        self.derive_collation(bound, written.at)
    }

    pub(super) fn exprs(&mut self, written: &[ast::Expr]) -> SqlResult<Vec<Expr>> {
        written.iter().map(|expr| self.expr(expr)).collect()
    }

    fn expr_here(&mut self, written: &ast::Expr, for_json: bool) -> SqlResult<Expr> {
        let at = written.at;
        match &written.kind {
            ExprKind::Null => Ok(literal::null()),
            ExprKind::Bool(value) => Ok(literal::boolean(*value)),
            ExprKind::Number(digits) => Ok(literal::number(digits)),
            ExprKind::Text(text) => Ok(self.text(text, at)),
            ExprKind::Bits(digits) => self.bit_string(digits, at),
            ExprKind::Param(number) => self.param(*number, at),
            ExprKind::Column(names) => match self.name_reference(names, at) {
                // It is not reserved, because a column or a variable may have this name in PostgreSQL 15.
                Err(error)
                    if matches!(&names[..], [name] if name.text == "system_user")
                        && error.state() != sqlstate::AMBIGUOUS_COLUMN =>
                {
                    self.catalog_function("system_user", Vec::new(), at)
                }
                reference => reference.map(|value| self.trace_column(value, at)),
            },
            // A table's row as a value: `t.* = u.*`.
            ExprKind::Star(table) if !table.is_empty() => self.whole_row_of(table, at),
            ExprKind::Star(_) | ExprKind::FieldStar(_) => {
                Err(self.error_at(at, sqlstate::SYNTAX_ERROR, "row expansion via \"*\" is not supported here"))
            }
            ExprKind::Field(arg, name) => self.field(arg, name, arg.start()),
            ExprKind::Subscript(arg, subscripts) => self.subscript(arg, subscripts, at),
            ExprKind::Prefix(operator, arg) => {
                let arg = self.expr(arg)?;
                self.prefix(operator.into(), arg, at)
            }
            ExprKind::Binary(binary) => self.operation(binary, at),
            ExprKind::And(list) => Ok(Expr::And(self.conditions(list, "AND")?)),
            ExprKind::Or(list) => Ok(Expr::Or(self.conditions(list, "OR")?)),
            ExprKind::Not(arg) => {
                let bound = self.expr(arg)?;
                Ok(Expr::Not(Box::new(self.condition(bound, "NOT", arg.at)?)))
            }
            ExprKind::IsNull { arg, negated } => self.is_null(arg, *negated),
            ExprKind::IsBool { arg, value, negated } => {
                let bound = self.expr(arg)?;
                let arg = Box::new(self.condition(bound, "IS TRUE", arg.at)?);
                Ok(Expr::IsBool { arg, value: *value, negated: *negated })
            }
            ExprKind::IsDistinct { left, right, negated } => self.is_distinct(left, right, *negated, at),
            ExprKind::Between(between) => self.between(between, at),
            ExprKind::Like(like) => {
                let (arg, pattern) = (self.expr(&like.arg)?, self.expr(&like.pattern)?);
                let escape = like.escape.as_ref().map(|escape| self.expr(escape)).transpose()?;
                self.like(like.kind, like.negated, arg, pattern, escape, at)
            }
            ExprKind::InList { arg, list, negated } => self.in_list(arg, list, *negated, at),
            ExprKind::InQuery { arg, query, negated } => self.in_query(arg, query, *negated, at),
            ExprKind::AnyArray { left, operator, array, all } => {
                let (left, array) = (self.expr(left)?, self.expr(array)?);
                self.any_array(operator, left, array, *all, at)
            }
            ExprKind::AnyQuery { left, operator, query, all } => self.any_query(left, operator, query, *all, at),
            ExprKind::Exists(query) => self.exists(query),
            ExprKind::Subquery(query) => self.scalar_query(query, at),
            ExprKind::ArrayQuery(query) => self.array_query(query, for_json, at),
            ExprKind::Case(case) => self.without_sets("CASE", |binder| binder.case(case)),
            ExprKind::Cast(arg, ty) => self.explicit_cast(arg, ty, at),
            ExprKind::Collate(arg, name) => self.collate(arg, name, at),
            ExprKind::Call(call) => self.call(call, at),
            ExprKind::Special(value, precision) => self.special(*value, *precision, at),
            ExprKind::Coalesce(args) => {
                let (args, ty) = self.without_sets("COALESCE", |binder| binder.unified(args, "COALESCE"))?;
                Ok(Expr::Coalesce { args, ty })
            }
            ExprKind::NullIf(pair) => self.null_if(&pair.0, &pair.1, at),
            ExprKind::Greatest(args) => self.extreme(args, true, at),
            ExprKind::Least(args) => self.extreme(args, false, at),
            ExprKind::Row(fields) => self.row_fields(fields).map(|fields| self.constructed_row(fields, at)),
            ExprKind::Array(elements) => self.array(elements, None, for_json, at),
            ExprKind::Grouping(args) => self.grouping(args, at),
            ExprKind::Default => {
                Err(self.error_at(at, sqlstate::SYNTAX_ERROR, "DEFAULT is not allowed in this context"))
            }
            ExprKind::CurrentOf(_) => {
                Err(self.error_at(at, sqlstate::SYNTAX_ERROR, "CURRENT OF is not allowed in this context"))
            }
        }
    }

    fn explicit_cast(&mut self, arg: &ast::Expr, ty: &ast::TypeName, at: ast::At) -> SqlResult<Expr> {
        let to = self.type_name(ty)?;
        // ARRAY[] has no type of its own: the cast gives it one.
        let bound = match (&arg.kind, self.erase_domain(to).element()) {
            (ExprKind::Array(elements), element @ Some(_)) => self.array(elements, element, false, arg.at)?,
            _ => self.expr(arg)?,
        };
        let (definitions, from) = (self.definitions(), bound.ty());
        // A cast to a polymorphic type changes nothing, if the value is acceptable.
        if resolve::is_polymorphic(to.oid)
            && Resolver::new(&definitions).can_coerce(from.oid, to.oid, CastContext::Explicit)
        {
            return Ok(bound);
        }
        if self.is_narrower(&bound, to) {
            *self.findings.has_changed_modifier.get_mut() |= from.typmod >= 0 && to.typmod < 0;
            return Ok(cast(bound, CastMethod::Relabel, to, CastContext::Explicit));
        }
        self.explicit(self.without_json_null(bound, to), to, at)
    }

    /// Whether `value` has the type `to`, but with a modifier or a domain that a cast to `to` removes.
    fn is_narrower(&self, value: &Expr, to: SqlType) -> bool {
        let from = value.ty();
        let loses_modifier = from.typmod >= 0 && to.typmod < 0 && !from.element().unwrap_or(from).is_row();
        from.oid == to.oid && (loses_modifier || self.declared_type(value).oid != from.oid)
    }

    /// `B'101'` or `X'1F'`. `digits` starts with the letter.
    fn bit_string(&mut self, digits: &str, at: ast::At) -> SqlResult<Expr> {
        let value = Datum::parse(digits, SqlType::BIT, &EvalContext::detached()).map_err(self.placed(at))?;
        Ok(Expr::Const { value, ty: SqlType::BIT })
    }

    /// Binds part of a statement under the rules of another clause.
    pub(super) fn in_clause<T>(
        &mut self,
        clause: Clause,
        bind: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        let outside = std::mem::replace(&mut self.level().clause, clause);
        let result = bind(self);
        self.level().clause = outside;
        result
    }

    /// Binds a conditionally evaluated expression, in which set-returning functions are not allowed.
    fn without_sets<T>(&mut self, what: &str, bind: impl FnOnce(&mut Self) -> SqlResult<T>) -> SqlResult<T> {
        let before = self.level().pending.last_set;
        let bound = bind(self)?;
        match self.level().pending.last_set.filter(|at| Some(*at) != before) {
            Some(at) => Err(self.misplaced_set(at, format!("set-returning functions are not allowed in {what}"))),
            None => Ok(bound),
        }
    }

    pub(super) fn misplaced_set(&self, at: ast::At, message: String) -> sqlstate::SqlError {
        let hint = "You might be able to move the set-returning function into a LATERAL FROM item.";
        self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint(hint)
    }

    fn conditions(&mut self, list: &[ast::Expr], word: &str) -> SqlResult<Vec<Expr>> {
        let bind = |written: &ast::Expr| {
            let bound = self.expr(written)?;
            self.condition(bound, word, written.at)
        };
        list.iter().map(bind).collect()
    }

    pub(super) fn unified(&mut self, list: &[ast::Expr], context: &str) -> SqlResult<(Vec<Expr>, SqlType)> {
        let bound = list.iter().map(|item| Ok((self.expr(item)?, item.at))).collect::<SqlResult<_>>()?;
        self.unify(bound, context)
    }

    fn extreme(&mut self, args: &[ast::Expr], greatest: bool, at: ast::At) -> SqlResult<Expr> {
        let (mut args, ty) = self.unified(args, if greatest { "GREATEST" } else { "LEAST" })?;
        self.align_collations(&mut Vec::from_iter(&mut args), "<", at)?;
        self.require_ordering(ty.for_equality(), at)?;
        Ok(Expr::Extreme { args, greatest, ty })
    }

    fn case(&mut self, case: &ast::Case) -> SqlResult<Expr> {
        let Some(written) = &case.operand else { return self.case_branches(case, None) };
        let operand = self.expr(written)?;
        let operand = self.settle(operand, written.at)?;
        self.evaluated_once(operand, |binder, operand| binder.case_branches(case, Some(operand)))
    }

    /// Builds an expression that uses `value` several times. A volatile value is still evaluated only once.
    pub(super) fn evaluated_once(
        &mut self,
        value: Expr,
        build: impl FnOnce(&mut Self, Expr) -> SqlResult<Expr>,
    ) -> SqlResult<Expr> {
        if is_volatile(&value) { self.in_slot(value, build) } else { build(self, value) }
    }

    /// Gives `build` a slot that stands for `value`, which thus occurs in the result once and whole.
    pub(super) fn in_slot(
        &mut self,
        value: Expr,
        build: impl FnOnce(&mut Self, Expr) -> SqlResult<Expr>,
    ) -> SqlResult<Expr> {
        let slot = self.slots.for_let(0);
        let stand_in = Expr::Param { index: slot, ty: value.ty() };
        let declared = [(stand_in.clone(), self.declaration(&value))];
        let body = self.with_stand_ins(declared, |binder| build(binder, stand_in))?;
        Ok(Expr::Let { slot, value: Box::new(value), body: Box::new(body), each_element: false })
    }

    fn case_branches(&mut self, case: &ast::Case, operand: Option<Expr>) -> SqlResult<Expr> {
        let mut conditions = Vec::with_capacity(case.whens.len());
        let mut results = Vec::with_capacity(case.whens.len() + 1);
        // PostgreSQL looks at ELSE first when it chooses the type.
        if let Some(otherwise) = &case.otherwise {
            results.push((self.expr(otherwise)?, otherwise.at));
        }
        for (when, then) in &case.whens {
            let (schema, compared) = if operand.is_some() { self.after_equality(when) } else { (None, when) };
            let condition = self.expr(compared)?;
            conditions.push(match &operand {
                Some(operand) => {
                    self.binary(QualifiedName { schema, name: "=" }, operand.clone(), condition, when.at)?
                }
                None => self.condition(condition, "CASE/WHEN", when.at)?,
            });
            results.push((self.expr(then)?, then.at));
        }
        let (mut results, ty) = self.unify(results, "CASE")?;
        let otherwise = case.otherwise.is_some().then(|| Box::new(results.remove(0)));
        let ty = if otherwise.is_some() { ty } else { self.passed_on(ty, false) };
        Ok(Expr::Case { whens: conditions.into_iter().zip(results).collect(), otherwise, ty })
    }

    /// Binds `ARRAY[…]`. `element` is set if an enclosing cast gives the element type.
    fn array(
        &mut self,
        elements: &[ast::Expr],
        element: Option<SqlType>,
        for_json: bool,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let mut bound = Vec::with_capacity(elements.len());
        for written in elements {
            let expr = match &written.kind {
                ExprKind::Array(inner) => self.array(inner, element, for_json, written.at)?,
                _ => self.expr(written)?,
            };
            bound.push((expr, written.at));
        }
        let inner_arrays = bound.iter().any(|(expr, _)| self.is_subarray(expr, element));
        if inner_arrays
            && element.is_none()
            && let Some(domain) = self.element_domain(bound.iter().map(|(expr, _)| self.declaration(expr)))
        {
            let converted = bound.into_iter().map(|(expr, _)| self.domain_element(expr, domain, for_json, at));
            let elements = converted.collect::<SqlResult<Vec<_>>>()?;
            return Ok(Expr::Array { elements, ty: self.array_type(SqlType::JSON, at)? });
        }
        let (elements, ty) = match element {
            Some(element) => {
                let wanted = if inner_arrays { element.array().unwrap_or(element) } else { element };
                let coerced = bound.into_iter().map(|(expr, at)| self.coerce(expr, wanted, CastContext::Explicit, at));
                (coerced.collect::<SqlResult<Vec<_>>>()?, wanted)
            }
            None if bound.is_empty() => {
                return Err(self
                    .error_at(at, sqlstate::INDETERMINATE_DATATYPE, "cannot determine type of empty array")
                    .with_hint("Explicitly cast to the desired type, for example ARRAY[]::integer[]."));
            }
            None => self.unify(bound, "ARRAY")?,
        };
        let ty = if ty.nested_element().is_some() && (inner_arrays || element.is_none()) {
            ty
        } else {
            self.array_type(ty, at)?
        };
        Ok(Expr::Array { elements, ty })
    }

    /// Whether an entry of `ARRAY[…]` adds a dimension. A value of a domain does not, if it can be cast to the type `element`.
    fn is_subarray(&self, entry: &Expr, element: Option<SqlType>) -> bool {
        let becomes = |element: SqlType| {
            self.declared_type(entry).is_domain()
                && self.erase_domain(element).element().is_none()
                && Resolver::new(&self.definitions()).can_coerce(entry.ty().oid, element.oid, CastContext::Explicit)
        };
        entry.ty().nested_element().is_some() && !element.is_some_and(becomes)
    }

    /// `CURRENT_DATE`, `CURRENT_USER` and the like.
    fn special(&mut self, value: SpecialValue, precision: Option<i32>, at: ast::At) -> SqlResult<Expr> {
        let (ty, is_time) = match value {
            SpecialValue::CurrentDate => (SqlType::DATE, true),
            SpecialValue::CurrentTime => (SqlType::TIMETZ, true),
            SpecialValue::CurrentTimestamp => (SqlType::TIMESTAMPTZ, true),
            SpecialValue::LocalTime => (SqlType::TIME, true),
            SpecialValue::LocalTimestamp => (SqlType::TIMESTAMP, true),
            _ => (SqlType::NAME, false),
        };
        if is_time {
            let now = self.catalog_function("current_timestamp", Vec::new(), at)?;
            let ty = match precision {
                Some(precision) => ty.with_typmod(types::typmod_in(ty.oid, &[precision]).map_err(self.placed(at))?),
                None => ty,
            };
            return self.coerce(now, ty, CastContext::Explicit, at);
        }
        let name = match value {
            SpecialValue::SessionUser => "session_user",
            SpecialValue::CurrentCatalog => "current_database",
            SpecialValue::CurrentSchema => "current_schema",
            _ => "current_user",
        };
        self.catalog_function(name, Vec::new(), at)
    }
}
