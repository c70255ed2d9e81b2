//! Evaluation of bound expressions.
//!
//! The tree is interpreted for each row. Functions receive columns, parameters and constants by reference, and
//! intermediate results stay on the stack. Three-valued logic, short-circuiting and strictness follow PostgreSQL.
//! The commonest operators are first tried as [primitives](crate::primitive).

use smallvec::SmallVec;
use sqlstate::{SqlError, SqlResult};
use types::{ArrayValue, Datum, DomainConstraints, EvalContext, FunctionId, RowType, SqlType, compare, subscript};

use crate::native::ArgTypes;
use crate::primitive::{Comparison, Inputs};
use crate::scalar::{self, Call, Native};
use crate::{Expr, Quantifier, SliceBounds};

/// An operand: borrowed from the row, the plan or the parameters, or computed.
enum Operand<'a> {
    Borrowed(&'a Datum),
    Owned(Datum),
}

impl Operand<'_> {
    #[inline]
    fn get(&self) -> &Datum {
        match self {
            Operand::Borrowed(datum) => datum,
            Operand::Owned(datum) => datum,
        }
    }

    #[inline]
    fn into_datum(self) -> Datum {
        match self {
            Operand::Borrowed(datum) => datum.clone(),
            Operand::Owned(datum) => datum,
        }
    }
}

impl Expr {
    /// The value over one row.
    #[inline]
    pub fn eval(&self, row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<Datum> {
        match self {
            Expr::Column { index, .. } => Ok(row[*index].clone()),
            Expr::Call { function, args, ty } => call(*function, args, *ty, row, ctx),
            _ => self.operand(row, ctx).map(Operand::into_datum),
        }
    }

    /// Whether a row passes a filter. Unlike the value of an AND, that is decided by the first term that is NULL.
    #[inline]
    pub fn holds(&self, row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<bool> {
        for term in self.filter_terms() {
            if term.eval_bool(row, ctx)? != Some(true) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The operands of an AND, or else the condition itself.
    #[inline]
    pub fn filter_terms(&self) -> &[Expr] {
        if let Expr::And(terms) = self { &terms[..] } else { std::slice::from_ref(self) }
    }

    /// The truth of a condition; `None` is unknown (NULL).
    #[inline]
    pub fn eval_bool(&self, row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<Option<bool>> {
        match primitive_test(self, row, ctx) {
            None => self.compute_bool(row, ctx),
            known => Ok(known),
        }
    }

    fn compute_bool(&self, row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<Option<bool>> {
        match self {
            Expr::And(args) => {
                let mut result = Some(true);
                for arg in args {
                    match arg.eval_bool(row, ctx)? {
                        Some(false) => return Ok(Some(false)),
                        None => result = None,
                        Some(true) => {}
                    }
                }
                Ok(result)
            }
            Expr::Or(args) => {
                let mut result = Some(false);
                for arg in args {
                    match arg.eval_bool(row, ctx)? {
                        Some(true) => return Ok(Some(true)),
                        None => result = None,
                        Some(false) => {}
                    }
                }
                Ok(result)
            }
            Expr::Not(arg) => Ok(arg.eval_bool(row, ctx)?.map(|value| !value)),
            Expr::IsNull { arg, negated } => Ok(Some(is_null(arg.operand(row, ctx)?.get(), *negated))),
            Expr::IsBool { arg, value, negated } => Ok(Some((arg.eval_bool(row, ctx)? == *value) != *negated)),
            Expr::IsDistinct { left, right, equals, negated } => {
                Ok(Some(is_distinct(left, right, *equals, row, ctx)? != *negated))
            }
            Expr::AnyAll { left, array, operator, quantifier } => {
                any_all(left, array, *operator, *quantifier, row, ctx)
            }
            Expr::InList { left, list, equals, negated } => {
                Ok(in_list(left, list, *equals, row, ctx)?.map(|found| found != *negated))
            }
            _ => truth(self.operand(row, ctx)?.get()),
        }
    }

    /// Most operands are columns, constants and parameters, which need no call.
    #[inline]
    fn operand<'a>(&'a self, row: &'a [Datum], ctx: &'a EvalContext<'_>) -> SqlResult<Operand<'a>> {
        match (Inputs { row, params: ctx.params }).leaf(self) {
            Some(value) => Ok(Operand::Borrowed(value)),
            None => self.compute(row, ctx),
        }
    }

    fn compute<'a>(&'a self, row: &'a [Datum], ctx: &'a EvalContext<'_>) -> SqlResult<Operand<'a>> {
        interrupt::checkpoint();
        Ok(match self {
            Expr::Const { .. } | Expr::Column { .. } => return self.operand(row, ctx),
            Expr::Param { index, .. } => Operand::Borrowed(param(*index, ctx)?),
            Expr::Call { function, args, ty } => Operand::Owned(call(*function, args, *ty, row, ctx)?),
            Expr::Cast { arg, method, ty, explicit } => {
                let value = arg.operand(row, ctx)?;
                if value.get().is_null() {
                    return Ok(Operand::Owned(Datum::Null));
                }
                Operand::Owned(scalar::cast(value.into_datum(), arg.ty(), *ty, *method, *explicit, ctx)?)
            }
            Expr::Case { whens, otherwise, .. } => {
                for (when, then) in whens {
                    if when.eval_bool(row, ctx)? == Some(true) {
                        return then.operand(row, ctx);
                    }
                }
                match otherwise {
                    Some(otherwise) => return otherwise.operand(row, ctx),
                    None => Operand::Owned(Datum::Null),
                }
            }
            Expr::Let { slot, value, body, each_element } => {
                Operand::Owned(with_slot(*slot, value.eval(row, ctx)?, body, *each_element, row, ctx)?)
            }
            Expr::Coalesce { args, .. } => {
                for arg in args {
                    let value = arg.operand(row, ctx)?;
                    if !value.get().is_null() {
                        return Ok(value);
                    }
                }
                Operand::Owned(Datum::Null)
            }
            Expr::NullIf { left, right, equals, .. } => {
                let (left_value, right_value) = (left.operand(row, ctx)?, right.operand(row, ctx)?);
                let equal = test(*equals, [left_value.get(), right_value.get()], || [left.ty(), right.ty()], ctx)?;
                if equal == Some(true) { Operand::Owned(Datum::Null) } else { left_value }
            }
            Expr::Extreme { args, greatest, ty } => extreme(args, *greatest, *ty, row, ctx)?,
            Expr::Array { elements, ty } => Operand::Owned(array(elements, *ty, row, ctx)?.within_limits()?),
            Expr::Row { fields, ty } => Operand::Owned(record(fields, *ty, row, ctx)?.within_limits()?),
            Expr::Field { arg, index, ty } => Operand::Owned(field(arg, *index, *ty, row, ctx)?),
            Expr::Subscript { array, indexes, .. } => {
                match (Inputs { row, params: ctx.params }).element(array, indexes) {
                    Some(value) => Operand::Borrowed(value),
                    None => Operand::Owned(element(array, indexes, row, ctx)?),
                }
            }
            Expr::Slice { array, bounds, .. } => {
                Operand::Owned(subscript::slice(array.operand(row, ctx)?.get(), &eval_bounds(bounds, row, ctx)?))
            }
            Expr::Collate { arg, .. } => arg.operand(row, ctx)?,
            Expr::CheckDomain { arg, domain, each_element } => {
                let value = arg.operand(row, ctx)?;
                domain.check(value.get(), *each_element, ctx)?;
                value
            }
            Expr::Routine { routine, .. } => return Err(routine_refused(routine)),
            Expr::SetElement { .. } | Expr::SetSlice { .. } | Expr::SetField { .. } => {
                Operand::Owned(assignment(self, row, ctx)?.within_limits()?)
            }
            Expr::And(_)
            | Expr::Or(_)
            | Expr::Not(_)
            | Expr::IsNull { .. }
            | Expr::IsBool { .. }
            | Expr::IsDistinct { .. }
            | Expr::AnyAll { .. }
            | Expr::InList { .. } => Operand::Owned(self.compute_bool(row, ctx)?.map_or(Datum::Null, Datum::Bool)),
        })
    }
}

/// It is not inlined, so that it needs no large stack frame.
#[inline(never)]
fn primitive_test(condition: &Expr, row: &[Datum], ctx: &EvalContext<'_>) -> Option<bool> {
    interrupt::checkpoint();
    Inputs { row, params: ctx.params }.test(condition)
}

#[inline]
fn truth(value: &Datum) -> SqlResult<Option<bool>> {
    match value {
        Datum::Bool(value) => Ok(Some(*value)),
        Datum::Null => Ok(None),
        other => Err(SqlError::new(sqlstate::INTERNAL_ERROR, format!("a condition has the value {other:?}"))),
    }
}

fn param<'a>(index: usize, ctx: &'a EvalContext<'_>) -> SqlResult<&'a Datum> {
    ctx.params
        .get(index)
        .ok_or_else(|| SqlError::new(sqlstate::PROTOCOL_VIOLATION, format!("there is no parameter ${}", index + 1)))
}

/// Evaluates the body of an [`Expr::Let`].
fn with_slot(
    slot: usize,
    value: Datum,
    body: &Expr,
    each_element: bool,
    row: &[Datum],
    ctx: &EvalContext<'_>,
) -> SqlResult<Datum> {
    let mut params = ctx.params.to_vec();
    params.resize(params.len().max(slot + 1), Datum::Null);
    let mut run = |value: Datum| {
        params[slot] = value;
        body.eval(row, &ctx.with_params(&params))
    };
    if !each_element {
        return run(value);
    }
    let Datum::Array(array) = &value else { return Ok(Datum::Null) };
    let elements = array.elements.iter().cloned().map(run).collect::<SqlResult<_>>()?;
    Datum::Array(ArrayValue { element: body.ty(), dimensions: array.dimensions.clone(), elements }.into())
        .within_limits()
}

/// A row is NULL if all its fields are, and NOT NULL if none is.
fn is_null(value: &Datum, negated: bool) -> bool {
    match value {
        Datum::Record(fields) => fields.iter().all(|field| field.is_null() != negated),
        other => other.is_null() != negated,
    }
}

fn call(function: FunctionId, args: &[Expr], ty: SqlType, row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    interrupt::checkpoint();
    match (Inputs { row, params: ctx.params }).call(function, args) {
        Some(value) => Ok(value),
        None => call_function(function, args, ty, row, ctx),
    }
}

#[inline(never)]
fn call_function(
    function: FunctionId,
    args: &[Expr],
    ty: SqlType,
    row: &[Datum],
    ctx: &EvalContext<'_>,
) -> SqlResult<Datum> {
    let info = Call { ctx, types: ArgTypes::Exprs(args), result: ty };
    let Some(native) = scalar::native(function) else {
        let values = args.iter().map(|arg| arg.operand(row, ctx)).collect::<SqlResult<SmallVec<[Operand; 4]>>>()?;
        let refs: SmallVec<[&Datum; 4]> = values.iter().map(Operand::get).collect();
        return scalar::call_environment(function, &info, &refs);
    };
    // The common argument counts avoid building a list.
    match args {
        [] => info.invoke(native.run, &[]),
        [a] => {
            let a = a.operand(row, ctx)?;
            run(native, &info, &[a.get()])
        }
        [a, b] => {
            let (a, b) = (a.operand(row, ctx)?, b.operand(row, ctx)?);
            run(native, &info, &[a.get(), b.get()])
        }
        _ => {
            let values = args.iter().map(|arg| arg.operand(row, ctx)).collect::<SqlResult<SmallVec<[Operand; 4]>>>()?;
            let refs: SmallVec<[&Datum; 4]> = values.iter().map(Operand::get).collect();
            run(native, &info, &refs)
        }
    }
}

#[inline]
fn run(native: &Native, info: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    if native.strict && args.iter().any(|arg| arg.is_null()) {
        return Ok(Datum::Null);
    }
    if native.is_constant_time { (native.run)(info, args) } else { info.invoke(native.run, args) }
}

/// Applies a binary operator that returns a boolean.
#[inline]
fn test(
    operator: FunctionId,
    [a, b]: [&Datum; 2],
    types: impl Fn() -> [SqlType; 2],
    ctx: &EvalContext<'_>,
) -> SqlResult<Option<bool>> {
    interrupt::advance(16);
    match Comparison::of(operator).and_then(|comparison| comparison.test(a, b, &types)) {
        None => truth(&scalar::call(operator, &Call::new(ctx, &types(), SqlType::BOOL), &[a, b])?),
        known => Ok(known),
    }
}

fn is_distinct(left: &Expr, right: &Expr, equals: FunctionId, row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<bool> {
    let (a, b) = (left.operand(row, ctx)?, right.operand(row, ctx)?);
    match (a.get().is_null(), b.get().is_null()) {
        (true, true) => Ok(false),
        (false, false) => Ok(test(equals, [a.get(), b.get()], || [left.ty(), right.ty()], ctx)? != Some(true)),
        _ => Ok(true),
    }
}

/// NULL if no result is decisive and one of them is NULL.
fn quantified(
    mut results: impl Iterator<Item = SqlResult<Option<bool>>>,
    quantifier: Quantifier,
) -> SqlResult<Option<bool>> {
    let decisive = quantifier == Quantifier::Any;
    let unknown = results.try_fold(false, |unknown, result| match result {
        Ok(Some(value)) if value == decisive => Err(Ok(())),
        Ok(value) => Ok(unknown | value.is_none()),
        Err(error) => Err(Err(error)),
    });
    match unknown {
        Ok(true) => Ok(None),
        Ok(false) => Ok(Some(!decisive)),
        Err(Ok(())) => Ok(Some(decisive)),
        Err(Err(error)) => Err(error),
    }
}

fn any_all(
    left: &Expr,
    array: &Expr,
    operator: FunctionId,
    quantifier: Quantifier,
    row: &[Datum],
    ctx: &EvalContext<'_>,
) -> SqlResult<Option<bool>> {
    let array_value = array.operand(row, ctx)?;
    let elements = match array_value.get() {
        Datum::Array(elements) => elements,
        _ => return Ok(None),
    };
    let value = left.operand(row, ctx)?;
    if quantifier == Quantifier::AnyOfSorted {
        return Ok(search(value.get(), elements));
    }
    let types = [left.ty(), elements.element.with_collation(array.ty().collation)];
    quantified(
        elements.elements.iter().map(|element| test(operator, [value.get(), element], || types, ctx)),
        quantifier,
    )
}

/// `value = ANY (array)` for a sorted array, in which NULLs come last.
fn search(value: &Datum, array: &ArrayValue) -> Option<bool> {
    let Some(last) = array.elements.last() else { return Some(false) };
    if value.is_null() {
        return None;
    }
    let found = array.elements.binary_search_by(|element| compare(element, value, array.element)).is_ok();
    (found || !last.is_null()).then_some(found)
}

fn in_list(
    left: &Expr,
    list: &[Expr],
    equals: FunctionId,
    row: &[Datum],
    ctx: &EvalContext<'_>,
) -> SqlResult<Option<bool>> {
    let value = left.operand(row, ctx)?;
    let types = || [left.ty(), list[0].ty()];
    let results = list.iter().map(|item| test(equals, [value.get(), item.operand(row, ctx)?.get()], types, ctx));
    quantified(results, Quantifier::Any)
}

/// NULLs are ignored. Among equal values, the first is kept.
fn extreme<'a>(
    args: &'a [Expr],
    greatest: bool,
    ty: SqlType,
    row: &'a [Datum],
    ctx: &'a EvalContext<'_>,
) -> SqlResult<Operand<'a>> {
    let mut best: Option<Operand<'a>> = None;
    for arg in args {
        let value = arg.operand(row, ctx)?;
        if value.get().is_null() {
            continue;
        }
        let better = best.as_ref().is_none_or(|best| {
            let order = compare(value.get(), best.get(), ty);
            if greatest { order.is_gt() } else { order.is_lt() }
        });
        if better {
            best = Some(value);
        }
    }
    Ok(best.unwrap_or(Operand::Owned(Datum::Null)))
}

/// Elements that are arrays themselves become inner dimensions.
fn array(elements: &[Expr], ty: SqlType, row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let values = eval_all(elements, row, ctx)?;
    let element = ty.element().unwrap_or(SqlType::TEXT);
    // The modifier of a record names its columns.
    let element = if element.base() == SqlType::RECORD { element } else { element.base() };
    let nested = elements.first().is_some_and(|first| first.ty().element().is_some() && first.ty().oid != element.oid);
    if nested { scalar::nest_arrays(element, values) } else { Ok(Datum::array(element, values)) }
}

fn record(fields: &[Expr], ty: SqlType, row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let row_type = match ty {
        // A gateway pushes down only the rows whose type does not matter.
        _ if ctx.environment.is_pushed_down() => RowType::UNKNOWN,
        _ if ty.is_composite() => ctx.row_type(ty)?,
        _ => RowType::new(ty, fields.iter().map(Expr::ty)),
    };
    Ok(Datum::record(row_type, eval_all(fields, row, ctx)?))
}

fn field(arg: &Expr, index: usize, ty: SqlType, row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let (value, row_ty) = (arg.operand(row, ctx)?, arg.ty());
    let current = ctx.with_current_fields(value.get(), row_ty)?;
    let Datum::Record(fields) = current.as_ref().unwrap_or(value.get()) else { return Ok(Datum::Null) };
    ctx.check_field(fields, row_ty, index, ty)?;
    Ok(fields.get(index).cloned().unwrap_or_default())
}

fn element(container: &Expr, indexes: &[Expr], row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    let container = container.operand(row, ctx)?;
    let indexes = indexes.iter().map(|index| index.eval(row, ctx)).collect::<SqlResult<SmallVec<[Datum; 2]>>>()?;
    let find = || Ok(subscript::element(container.get(), &indexes));
    // A stored document may have to be decoded.
    if let Datum::Jsonb(_) = container.get() {
        interrupt::scope(&|| ctx.environment.check_cancelled(), find)
    } else {
        find()
    }
}

fn eval_all(exprs: &[Expr], row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<Vec<Datum>> {
    let mut values = Vec::with_capacity(exprs.len());
    for expr in exprs {
        values.push(expr.eval(row, ctx)?);
    }
    Ok(values)
}

fn eval_bounds(bounds: &SliceBounds, row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<Vec<[Option<Datum>; 2]>> {
    let bound = |expr: &Option<Expr>| expr.as_ref().map(|expr| expr.eval(row, ctx)).transpose();
    bounds.iter().map(|(lower, upper)| Ok([bound(lower)?, bound(upper)?])).collect()
}

/// Separate from [`Expr::compute`], whose stack frame must stay small.
#[inline(never)]
fn assignment(expr: &Expr, row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<Datum> {
    match expr {
        Expr::SetElement { container, indexes, value } => {
            container.eval(row, ctx)?.with_element(container.ty(), &eval_all(indexes, row, ctx)?, value.eval(row, ctx)?)
        }
        Expr::SetSlice { array, bounds, value } => {
            array.eval(row, ctx)?.with_slice(array.ty(), &eval_bounds(bounds, row, ctx)?, &value.eval(row, ctx)?)
        }
        Expr::SetField { row: record, index, width, value } => {
            let mut old = record.eval(row, ctx)?;
            ctx.update_fields(&mut old, record.ty())?;
            if let Datum::Record(old) = &old {
                ctx.check_fields(old, record.ty())?;
            }
            Ok(old.with_field(ctx.row_type(record.ty())?, *index, *width, value.eval(row, ctx)?))
        }
        other => unreachable!("not an assignment: {other:?}"),
    }
}

#[cold]
fn routine_refused(routine: &crate::Routine) -> SqlError {
    let message = format!("user-defined function {} cannot be called in this context", routine.name);
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
}
