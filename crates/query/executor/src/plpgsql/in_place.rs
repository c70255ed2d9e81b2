//! Assignments that change a variable without copying it. See [`functions::in_place`].

use env::FastPath;
use functions::in_place::{Part, Update};
use smallvec::SmallVec;
use sqlstate::SqlResult;
use syntax::plpgsql::ast::{Assignment, PathStep, Subscript, VariableId};
use types::{Datum, SqlType};

use super::Runtime;
use super::interpreter::Interpreter;
use super::value::Value;

impl<R: Runtime> Interpreter<'_, R> {
    /// Runs an assignment such as `a := a || x` whose expression is simple. Returns false, without an effect, for any other.
    #[inline]
    pub(super) fn update_directly(&mut self, assignment: &Assignment) -> SqlResult<bool> {
        self.simple_type(assignment.value)?;
        let Some(simple) = &self.expressions[assignment.value].simple else { return Ok(false) };
        let Some(update) = simple.update.filter(|update| self.is_own_update(assignment, *update, simple.ty)) else {
            return Ok(false);
        };
        let (id, context) = (assignment.variable, self.evaluator.context()?);
        let (ctx, variables) = (context.eval(), &self.program.function().fragments[assignment.value].variables);
        self.params.extend(self.frame.values_without(variables, (!update.rereads).then_some(id)));
        let operands = update.operands(&simple.expr, &ctx.with_params(&self.params));
        self.params.clear();
        let computed = update.apply(&simple.expr, self.frame.variable(id), &operands?, &ctx)?;
        self.finish_update(id, computed)
    }

    /// The same for an expression that must run as a query, such as `a || f(x)`.
    pub(super) async fn update_by_query(&mut self, assignment: &Assignment) -> SqlResult<bool> {
        if !self.evaluator.context()?.fast_paths().is_enabled(FastPath::InPlaceAssignment) {
            return Ok(false);
        }
        let (id, variables) = (assignment.variable, &self.program.function().fragments[assignment.value].variables);
        let params = self.frame.values_without(variables, Some(id)).collect();
        let mut ready = self.statement_with(assignment.value, params)?;
        let Some(expr) = self.runtime.expression(&ready.statement)? else { return Ok(false) };
        let update = Update::of(&expr).filter(|update| self.is_own_update(assignment, *update, expr.ty()));
        let Some(update) = update else { return Ok(false) };
        let Some(neutral) = update.neutral(self.frame.variable(id)) else { return Ok(false) };
        ready.params[update.slot] = neutral;
        let suffix = self.evaluate_query(assignment.value, ready).await?.datum;
        let computed = update.append(&expr, self.frame.variable(id), suffix, &self.evaluator.context()?.eval())?;
        self.finish_update(id, computed)
    }

    /// Whether `update` changes the variable that is assigned, and its result of type `ty` needs no conversion.
    fn is_own_update(&self, assignment: &Assignment, update: Update, ty: SqlType) -> bool {
        let declared = self.frame.declared(assignment.variable);
        self.program.function().fragments[assignment.value].variables.get(update.slot) == Some(&assignment.variable)
            && (ty.base() == declared || (ty.base(), declared) == (SqlType::TEXT, SqlType::VARCHAR))
    }

    fn finish_update(&mut self, id: VariableId, computed: Option<Datum>) -> SqlResult<bool> {
        match computed {
            Some(datum) => self.store(id, Value { datum, ty: self.frame.base(id) })?,
            None => self.evaluator.context()?.fast_paths().count(FastPath::InPlaceAssignment),
        }
        Ok(true)
    }

    /// Runs `array[i] := x` if all its expressions are simple and need no conversion. Otherwise returns false, without an effect.
    pub(super) fn set_element_directly(&mut self, assignment: &Assignment) -> SqlResult<bool> {
        let (id, ty) = (assignment.variable, self.frame.declared(assignment.variable));
        let ([PathStep::Subscripts(subscripts)], Some(element)) = (&assignment.path[..], ty.element()) else {
            return Ok(false);
        };
        if ty != self.frame.base(id) || self.simple_type(assignment.value)?.map(SqlType::base) != Some(element) {
            return Ok(false);
        }
        let mut fragments = SmallVec::<[_; 2]>::new();
        for subscript in subscripts {
            let Subscript::Index(index) = *subscript else { return Ok(false) };
            if self.simple_type(index)? != Some(SqlType::INT4) {
                return Ok(false);
            }
            fragments.push(index);
        }
        let value = self.compute(assignment.value)?;
        let mut indexes = SmallVec::<[Datum; 2]>::new();
        for index in fragments {
            indexes.push(self.compute(index)?);
        }
        if !self.set_part(id, &[Part::Element(ty, &indexes)], &value)? {
            let datum = self.frame.get(id).datum.with_element(ty, &indexes, value)?.within_limits()?;
            self.store(id, Value { datum, ty })?;
        }
        Ok(true)
    }

    /// Replaces a part of a variable. Returns false, without an effect, if that cannot be done in place.
    pub(super) fn set_part(&mut self, id: VariableId, path: &[Part<'_>], value: &Datum) -> SqlResult<bool> {
        let context = self.evaluator.context()?;
        // The constraints of a domain apply to the whole value.
        let is_done = context.fast_paths().is_enabled(FastPath::InPlaceAssignment)
            && self.frame.declared(id) == self.frame.base(id)
            && self.frame.variable(id).set_part(path, value, &context.eval())?;
        if is_done {
            context.fast_paths().count(FastPath::InPlaceAssignment);
        }
        Ok(is_done)
    }
}
