//! Window functions and the windows they are computed over.

use functions::{Expr, Function, FunctionKind, SortKey};
use types::SqlType;
use types::casts::CastContext;

use super::Binder;
use super::lookup::QualifiedName;
use super::placeholder::Placeholder;
use super::scope::Clause;
use crate::plan::{FrameBound, FrameExclude, FrameUnit, WindowCall, WindowFrame, WindowFunction};
use sqlstate::SqlResult;
use syntax::ast::{self, Bound};

impl Binder<'_> {
    pub(super) fn window_call(
        &mut self,
        call: &ast::Call,
        name: QualifiedName<'_>,
        overloads: &[Function],
        at: ast::At,
    ) -> SqlResult<Expr> {
        let clause = self.level().clause;
        self.check_window_call(call, name.name, clause, at)?;
        let args = self.in_clause(Clause::WindowArguments, |binder| binder.written_arguments(call, overloads))?;
        let found = self.resolve_call(call, name, overloads, &args, at)?;
        let (mut function, args, ty) = match found.function.kind() {
            FunctionKind::Aggregate => {
                let aggregate = self.aggregate_call(call, found, args, Clause::WindowArguments, at)?;
                let ty = aggregate.ty;
                (WindowFunction::Aggregate(aggregate), Vec::new(), ty)
            }
            FunctionKind::Window if call.filter.is_some() => {
                let message = "FILTER is not implemented for non-aggregate window functions";
                return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            FunctionKind::Window => {
                self.record_function(&found.function, at);
                let bound = self.function_call(found, args, at)?;
                (WindowFunction::Builtin(bound.found.function.id()), bound.args, bound.ty)
            }
            _ => {
                let message =
                    format!("OVER specified, but {} is not a window function nor an aggregate function", name.name);
                return Err(self.error_at(at, sqlstate::WRONG_OBJECT_TYPE, message));
            }
        };
        let Some(spec) = &call.over else {
            return Err(self.error_at(at, sqlstate::WINDOWING_ERROR, "a window function call without OVER"));
        };
        let (partition_by, order_by, frame) = self.window(spec, usize::MAX)?;
        if let WindowFunction::Aggregate(aggregate) = &mut function {
            self.choose_moving_aggregate(aggregate, &frame, at)?;
        }
        let call = WindowCall { function, args, filter: None, partition_by, order_by, frame, ty };
        let placeholder = Placeholder::Window(self.level().pending.add_window(call, clause));
        Ok(placeholder.expr(ty))
    }

    fn check_window_call(&self, call: &ast::Call, name: &str, clause: Clause, at: ast::At) -> SqlResult<()> {
        use sqlstate::{FEATURE_NOT_SUPPORTED, GROUPING_ERROR, WINDOWING_ERROR};
        let (state, message) = match clause {
            Clause::WindowArguments => (WINDOWING_ERROR, "window function calls cannot be nested".to_owned()),
            Clause::AggregateArguments => {
                (GROUPING_ERROR, "aggregate function calls cannot contain window function calls".to_owned())
            }
            _ if !matches!(clause, Clause::SelectList | Clause::OrderBy | Clause::DistinctOn) => {
                (WINDOWING_ERROR, format!("window functions are not allowed in {}", clause.name()))
            }
            _ if call.distinct => {
                (FEATURE_NOT_SUPPORTED, "DISTINCT is not implemented for window functions".to_owned())
            }
            _ if call.within_group => {
                (FEATURE_NOT_SUPPORTED, format!("OVER is not supported for ordered-set aggregate {name}"))
            }
            _ if !call.order_by.is_empty() => {
                (FEATURE_NOT_SUPPORTED, "aggregate ORDER BY is not implemented for window functions".to_owned())
            }
            _ => return Ok(()),
        };
        Err(self.error_at(at, state, message))
    }

    /// Binds the WINDOW clause. Each definition is checked, even if no call uses it.
    pub(super) fn named_windows(&mut self, windows: &[(ast::Name, ast::WindowSpec)]) -> SqlResult<()> {
        self.level().pending.named_windows = windows.to_vec();
        for (position, (name, spec)) in windows.iter().enumerate() {
            if windows[..position].iter().any(|(other, _)| other == name) {
                return Err(self.error_at(
                    spec.at,
                    sqlstate::WINDOWING_ERROR,
                    format!("window \"{name}\" is already defined"),
                ));
            }
            self.window(spec, position)?;
        }
        Ok(())
    }

    /// `visible`: how many named windows it may refer to. A definition sees only those before it.
    fn window(&mut self, spec: &ast::WindowSpec, visible: usize) -> SqlResult<(Vec<Expr>, Vec<SortKey>, WindowFrame)> {
        let named = match &spec.base {
            Some(name) => {
                let mut windows = self.level().pending.named_windows.iter().take(visible).enumerate();
                let found = windows.find(|(_, (known, _))| known == name);
                let found = found.map(|(position, (_, spec))| (position, spec.clone()));
                Some(found.ok_or_else(|| {
                    self.error_at(spec.at, sqlstate::UNDEFINED_OBJECT, format!("window \"{name}\" does not exist"))
                })?)
            }
            None => None,
        };
        if spec.is_reference
            && let Some((position, named)) = &named
        {
            return self.window(named, *position);
        }
        let (mut partition_by, mut order_by) = (Vec::new(), Vec::new());
        if let (Some((position, named)), Some(name)) = (named, &spec.base) {
            if !spec.partition_by.is_empty() {
                return Err(self.error_at(
                    spec.at,
                    sqlstate::WINDOWING_ERROR,
                    format!("cannot override PARTITION BY clause of window \"{name}\""),
                ));
            }
            (partition_by, order_by, _) = stacker::maybe_grow(64 << 10, 1 << 20, || self.window(&named, position))?;
            if !spec.order_by.is_empty() && !order_by.is_empty() {
                return Err(self.error_at(
                    spec.at,
                    sqlstate::WINDOWING_ERROR,
                    format!("cannot override ORDER BY clause of window \"{name}\""),
                ));
            }
            if named.frame.is_some() {
                return Err(self.error_at(
                    spec.at,
                    sqlstate::WINDOWING_ERROR,
                    format!("cannot copy window \"{name}\" because it has a frame clause"),
                ));
            }
        }
        self.in_clause(Clause::WindowDefinition, |binder| {
            for written in &spec.partition_by {
                let bound = binder.expr(written)?;
                let bound = binder.settle(bound, written.at)?;
                binder.require_equality(bound.ty(), written.at)?;
                partition_by.push(bound);
            }
            order_by.extend(binder.sort_keys(&spec.order_by)?);
            binder.check_grouped_order(&spec.order_by, order_by.iter(), partition_by.iter())?;
            let frame = binder.frame(spec, &order_by)?;
            Ok((partition_by, order_by, frame))
        })
    }

    fn frame(&mut self, spec: &ast::WindowSpec, order_by: &[SortKey]) -> SqlResult<WindowFrame> {
        let Some(frame) = &spec.frame else {
            return Ok(WindowFrame {
                unit: FrameUnit::Range,
                start: FrameBound::UnboundedPreceding,
                end: FrameBound::CurrentRow,
                exclude: FrameExclude::NoOthers,
            });
        };
        let offsets = [Some(&frame.start), frame.end.as_ref()]
            .into_iter()
            .flatten()
            .any(|bound| matches!(bound, Bound::Preceding(_) | Bound::Following(_)));
        if frame.unit == FrameUnit::Groups && order_by.is_empty() {
            return Err(self.error_at(frame.at, sqlstate::WINDOWING_ERROR, "GROUPS mode requires an ORDER BY clause"));
        }
        if frame.unit == FrameUnit::Range && offsets && order_by.len() != 1 {
            let message = "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column";
            return Err(self.error_at(frame.at, sqlstate::WINDOWING_ERROR, message));
        }
        let start = self.frame_bound(&frame.start, frame.unit, order_by)?;
        let end = match &frame.end {
            Some(end) => self.frame_bound(end, frame.unit, order_by)?,
            None => FrameBound::CurrentRow,
        };
        Ok(WindowFrame { unit: frame.unit, start, end, exclude: frame.exclude })
    }

    /// An offset is the same for all rows, so it cannot refer to their columns.
    fn frame_offset(&mut self, written: &ast::Expr, unit: FrameUnit, order_by: &[SortKey]) -> SqlResult<Expr> {
        let offset = self.in_clause(Clause::WindowFrame, |binder| binder.expr(written))?;
        let word = format!("{unit:?}").to_uppercase();
        if self.depth_of(&offset) == Some(self.scopes.levels.len() - 1) {
            return Err(self.error_at(
                written.at,
                sqlstate::INVALID_COLUMN_REFERENCE,
                format!("argument of {word} must not contain variables"),
            ));
        }
        if let (FrameUnit::Range, [key]) = (unit, order_by) {
            return self.range_offset(offset, key.expr.ty(), written.at);
        }
        self.try_coerce(offset, SqlType::INT8, CastContext::Assignment, written.at)?.map_err(|other| {
            let ty = self.type_text(other.ty());
            self.error_at(
                written.at,
                sqlstate::DATATYPE_MISMATCH,
                format!("argument of {word} must be type bigint, not type {ty}"),
            )
        })
    }

    /// Converts the offset of a RANGE frame to the type that PostgreSQL's `in_range` function for the key takes.
    fn range_offset(&mut self, offset: Expr, key: SqlType, at: ast::At) -> SqlResult<Expr> {
        use SqlType as T;
        let candidates: &[SqlType] = match key.base() {
            T::INT2 => &[T::INT2, T::INT4, T::INT8],
            T::INT4 => &[T::INT4, T::INT2, T::INT8],
            T::INT8 => &[T::INT8],
            T::FLOAT4 | T::FLOAT8 => &[T::FLOAT8],
            T::NUMERIC => &[T::NUMERIC],
            T::DATE | T::TIME | T::TIMETZ | T::TIMESTAMP | T::TIMESTAMPTZ | T::INTERVAL => &[T::INTERVAL],
            _ => &[],
        };
        let given = offset.ty().base();
        let unsupported =
            format!("RANGE with offset PRECEDING/FOLLOWING is not supported for column type {}", self.type_text(key));
        let Some(to) = candidates.iter().find(|ty| **ty == given).or(candidates.first()) else {
            return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, unsupported));
        };
        self.try_coerce(offset, *to, CastContext::Implicit, at)?.map_err(|_| {
            let message = format!("{unsupported} and offset type {}", self.type_text(given));
            self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message)
                .with_hint("Cast the offset value to an appropriate type.")
        })
    }

    fn frame_bound(&mut self, bound: &Bound, unit: FrameUnit, order_by: &[SortKey]) -> SqlResult<FrameBound> {
        let mut offset = |written: &ast::Expr| self.frame_offset(written, unit, order_by);
        Ok(match bound {
            Bound::UnboundedPreceding => FrameBound::UnboundedPreceding,
            Bound::Preceding(written) => FrameBound::Preceding(offset(written)?),
            Bound::CurrentRow => FrameBound::CurrentRow,
            Bound::Following(written) => FrameBound::Following(offset(written)?),
            Bound::UnboundedFollowing => FrameBound::UnboundedFollowing,
        })
    }
}
