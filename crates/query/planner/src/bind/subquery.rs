//! Subqueries in expressions. Each is a placeholder column until its phase adds an `Apply`.

use std::cell::Cell;
use std::rc::Rc;

use functions::Expr;
use functions::resolve::OperatorMatch;
use types::SqlType;

use super::columns::ColumnIds;
use super::comparison::Operand;
use super::literal::is_untyped;
use super::lookup::QualifiedName;
use super::pending::same_value;
use super::phase::has_subquery;
use super::placeholder::Placeholder;
use super::query::RowUse;
use super::{Binder, literal};
use crate::plan::expression::is_volatile;
use crate::plan::{ApplyKind, Field, Node, Plan};
use sqlstate::SqlResult;
use syntax::ast::{self, OperatorName};

/// A subquery that waits for its `Apply`.
#[derive(Clone, Debug)]
pub(super) struct PendingSubquery {
    pub inner: Plan,
    /// The correlated columns, with their parameter slots.
    pub bindings: Vec<(usize, Expr)>,
    pub kind: ApplyKind,
    pub ty: SqlType,
    /// The number of the first subquery of the level that is written like this one.
    pub first_alike: usize,
    fingerprint: u64,
    /// Whether the statement's plan has a copy of `inner` already. Clones share this.
    is_in_plan: Rc<Cell<bool>>,
}

impl PendingSubquery {
    /// A copy of its plan whose column ids no other copy has.
    pub fn instance(&self, ids: &ColumnIds) -> Plan {
        let mut plan = self.inner.clone();
        if self.is_in_plan.replace(true) {
            ids.renew(&mut plan);
        }
        plan
    }

    /// Its expressions over the row of the enclosing level.
    pub fn outer_exprs(&mut self) -> impl Iterator<Item = &mut Expr> {
        let operands: &mut [Expr] = match &mut self.kind {
            ApplyKind::Compare { left, .. } => left,
            _ => &mut [],
        };
        self.bindings.iter_mut().map(|(_, expr)| expr).chain(operands)
    }

    /// The left operands of ANY or ALL.
    pub fn operands(&self) -> &[Expr] {
        match &self.kind {
            ApplyKind::Compare { left, .. } => left,
            _ => &[],
        }
    }

    fn is_like(&self, other: &PendingSubquery, subqueries: &[PendingSubquery]) -> bool {
        let same_kind = || match (&self.kind, &other.kind) {
            (ApplyKind::Compare { operators: a, all: x, .. }, ApplyKind::Compare { operators: b, all: y, .. }) => {
                a == b
                    && x == y
                    && self.operands().iter().zip(other.operands()).all(|(a, b)| same_value(a, b, subqueries))
            }
            (a, b) => std::mem::discriminant(a) == std::mem::discriminant(b),
        };
        self.fingerprint == other.fingerprint && self.ty == other.ty && same_kind()
    }
}

impl Binder<'_> {
    /// Binds a subquery, and returns its plan and the columns of the current level that it refers to.
    fn inner_query(&mut self, query: &ast::Query, row_use: RowUse) -> SqlResult<(Plan, Vec<(usize, Expr)>)> {
        if let Some(place) = self.level().clause.without_subqueries() {
            let message = format!("cannot use subquery in {place}");
            return Err(self.error_at(query.at, sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let outside = std::mem::take(&mut self.level().bindings);
        let inner = self.query_for(query, row_use)?;
        let bindings = std::mem::replace(&mut self.level().bindings, outside);
        Ok((inner, bindings))
    }

    fn pend(
        &mut self,
        fingerprint: u64,
        inner: Plan,
        bindings: Vec<(usize, Expr)>,
        kind: ApplyKind,
        ty: SqlType,
    ) -> Expr {
        let subqueries = &mut self.level().pending.subqueries;
        let number = subqueries.len();
        let mut new =
            PendingSubquery { inner, bindings, kind, ty, first_alike: number, fingerprint, is_in_plan: Rc::default() };
        new.first_alike = subqueries.iter().position(|other| other.is_like(&new, subqueries)).unwrap_or(number);
        subqueries.push(new);
        Placeholder::Subquery(number).expr(ty)
    }

    /// Refuses to compare `wanted` values with a subquery of `width` columns.
    pub(super) fn check_subquery_width(&self, wanted: usize, width: usize, at: ast::At) -> SqlResult<()> {
        if wanted == width {
            return Ok(());
        }
        let amount = if wanted < width { "many" } else { "few" };
        Err(self.error_at(at, sqlstate::SYNTAX_ERROR, format!("subquery has too {amount} columns")))
    }

    fn single_column(&self, plan: &Plan, at: ast::At) -> SqlResult<SqlType> {
        match plan.result_fields() {
            [field] => Ok(field.ty),
            _ => Err(self.error_at(at, sqlstate::SYNTAX_ERROR, "subquery must return only one column")),
        }
    }

    pub(super) fn scalar_query(&mut self, query: &ast::Subquery, at: ast::At) -> SqlResult<Expr> {
        let (inner, bindings) = self.inner_query(query, RowUse::Read)?;
        let ty = self.single_column(&inner, at)?;
        Ok(self.pend(query.fingerprint, inner, bindings, ApplyKind::Scalar, ty))
    }

    /// The columns of a query's only row. They are NULL if it has none.
    pub(super) fn row_query(&mut self, query: &ast::Subquery) -> SqlResult<Vec<Expr>> {
        let (inner, bindings) = self.inner_query(query, RowUse::Read)?;
        let columns = inner.row_exprs();
        let types: Vec<SqlType> = columns.iter().map(Expr::ty).collect();
        let inner = self.ids.project(inner, vec![Expr::Row { fields: columns, ty: SqlType::RECORD }]);
        let row = self.pend(query.fingerprint, inner, bindings, ApplyKind::Scalar, SqlType::RECORD);
        let field = |(index, ty)| Expr::Field { arg: Box::new(row.clone()), index, ty };
        Ok(types.into_iter().enumerate().map(field).collect())
    }

    pub(super) fn exists(&mut self, query: &ast::Subquery) -> SqlResult<Expr> {
        let (inner, bindings) = self.inner_query(query, RowUse::Existence)?;
        Ok(self.pend(query.fingerprint, inner, bindings, ApplyKind::Exists, SqlType::BOOL))
    }

    pub(super) fn array_query(&mut self, query: &ast::Subquery, for_json: bool, at: ast::At) -> SqlResult<Expr> {
        let (mut inner, bindings) = self.inner_query(query, RowUse::Read)?;
        let mut element = self.single_column(&inner, at)?;
        if element.nested_element().is_some()
            && let Some(domain) =
                self.element_domain([self.subquery_declaration(&ApplyKind::Scalar, &inner, &bindings, element)])
        {
            let value = self.domain_element(inner.row_exprs().remove(0), domain, for_json, at)?;
            element = value.ty();
            inner = self.ids.project(inner, vec![value]);
        }
        let ty = if element.nested_element().is_some() { element } else { self.array_type(element, at)? };
        Ok(self.pend(query.fingerprint, inner, bindings, ApplyKind::Array, self.passed_on(ty, true)))
    }

    pub(super) fn in_query(
        &mut self,
        arg: &ast::Expr,
        query: &ast::Subquery,
        negated: bool,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let found = self.compare_query(arg, "=".into(), query, false, at)?;
        Ok(if negated { Expr::Not(Box::new(found)) } else { found })
    }

    pub(super) fn any_query(
        &mut self,
        left: &ast::Expr,
        operator: &OperatorName,
        query: &ast::Subquery,
        all: bool,
        at: ast::At,
    ) -> SqlResult<Expr> {
        self.compare_query(left, operator.into(), query, all, at)
    }

    /// Makes a value of the current level available in a subquery, through a parameter slot.
    fn correlated(&mut self, value: Expr, bindings: &mut Vec<(usize, Expr)>, at: ast::At) -> SqlResult<Expr> {
        if is_untyped(value.ty()) {
            return Ok(value);
        }
        if has_subquery(&value) {
            let message = "a subquery in the operand of this ANY or ALL comparison is not supported";
            return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let (index, ty) = (self.new_slot(), value.ty());
        bindings.push((index, value));
        Ok(Expr::Param { index, ty })
    }

    /// `left op ANY|ALL (query)`. A row on the left is compared field by field.
    fn compare_query(
        &mut self,
        left: &ast::Expr,
        name: QualifiedName<'_>,
        query: &ast::Subquery,
        all: bool,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let left = match self.operand(left)? {
            Operand::Row(fields, _) => fields,
            Operand::Value(value) => vec![value],
        };
        let (inner, bindings) = self.inner_query(query, RowUse::Read)?;
        self.check_subquery_width(left.len(), inner.result_fields().len(), at)?;
        let mut matches = Vec::with_capacity(left.len());
        let declarations = self.result_declarations(&inner, &bindings);
        for ((operand, field), declaration) in left.iter().zip(inner.result_fields()).zip(&declarations) {
            matches.push(self.quantified_operator(name, operand, (field.ty, *declaration), at)?);
        }
        // `ApplyKind::Compare` evaluates built-in operators, and compares rows only for IN and NOT IN.
        let is_test = |found: &OperatorMatch| {
            found.result == SqlType::BOOL.oid && functions::by_id(found.operator.function).is_some()
        };
        let is_membership = !left.is_empty() && matches!((name.name, all), ("=", false) | ("<>", true));
        if !matches.iter().all(is_test) || left.len() != 1 && !is_membership {
            return self.compare_inside(name, left, (inner, declarations), bindings, all, at);
        }
        let (mut operands, mut columns) = (Vec::with_capacity(left.len()), Vec::with_capacity(left.len()));
        for ((operand, column), found) in left.into_iter().zip(inner.row_exprs()).zip(&matches) {
            let wanted = found.left.map_or_else(|| operand.ty(), SqlType::from);
            let mut operand = self.implicit(operand, wanted, at)?;
            let mut column = self.implicit(column, found.right.into(), at)?;
            self.align_collations(&mut [&mut operand, &mut column], name.name, at)?;
            self.check_operands(found.operator.function, [&operand, &column], at)?;
            operands.push(operand);
            columns.push(column);
        }
        let is_converted = columns.iter().any(|column| !matches!(column, Expr::Column { .. }));
        let inner = if is_converted { self.ids.project(inner, columns) } else { inner };
        let operators = matches.iter().map(|found| found.operator.function).collect();
        Ok(self.pend(
            query.fingerprint,
            inner,
            bindings,
            ApplyKind::Compare { left: operands, operators, all },
            SqlType::BOOL,
        ))
    }

    /// `left op ANY|ALL (array)` as a subquery over the elements, for an operator with a user-defined function.
    pub(super) fn compare_elements(
        &mut self,
        name: QualifiedName<'_>,
        left: Expr,
        array: Expr,
        all: bool,
        at: ast::At,
    ) -> SqlResult<Expr> {
        if is_volatile(&array) {
            let message = "a volatile array is not supported with a user-defined operator";
            return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let mut bindings = Vec::new();
        let argument = self.correlated(array.clone(), &mut bindings, at)?;
        let call = self.builtin_call("unnest", vec![argument], at)?.into_set_call();
        let fields = call.columns.iter().map(|ty| Field::unnamed(*ty)).collect();
        let elements = self.ids.define(Node::FunctionScan { calls: vec![call], ordinality: false }, fields);
        let declarations = vec![self.declaration(&array).and_then(SqlType::element)];
        let test = self.compare_inside(name, vec![left], (elements, declarations), bindings, all, at)?;
        let exists = Expr::IsNull { arg: Box::new(array), negated: true };
        Ok(Expr::Case { whens: vec![(exists, test)], otherwise: None, ty: SqlType::BOOL })
    }

    /// Lets the subquery compare each of its rows with `left`, and combines the results as `true = ANY|ALL (…)`.
    /// `declarations` are those of its columns.
    fn compare_inside(
        &mut self,
        name: QualifiedName<'_>,
        left: Vec<Expr>,
        (inner, declarations): (Plan, Vec<Option<SqlType>>),
        mut bindings: Vec<(usize, Expr)>,
        all: bool,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let of_fields: Vec<_> = left.iter().map(|field| self.declaration(field)).collect();
        let fields: Vec<Expr> =
            left.into_iter().map(|field| self.correlated(field, &mut bindings, at)).collect::<SqlResult<_>>()?;
        let stand_ins =
            fields.clone().into_iter().zip(of_fields).chain(inner.row_exprs().into_iter().zip(declarations));
        let test =
            self.with_stand_ins(stand_ins, |binder| binder.compare_rows(name, None, fields, inner.row_exprs(), at))?;
        let (always, _, equals) = self.equality(None, literal::boolean(true), literal::boolean(true), "ANY", at)?;
        let kind = ApplyKind::Compare { left: vec![always], operators: vec![equals], all };
        // The subquery now includes the left operand, so its position identifies it, not its text.
        Ok(self.pend(at.into(), self.ids.project(inner, vec![test]), bindings, kind, SqlType::BOOL))
    }
}
