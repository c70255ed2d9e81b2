//! Runs the statements of a loop's body that need no future: assignments, branches and jumps over simple expressions.
//!
//! It stops at the first statement that may have to wait, and hands what is left to the asynchronous interpreter.

use sqlstate::SqlResult;
use syntax::plpgsql::ast::{Assignment, Branch, FragmentId, Statement, StatementKind};
use types::{Datum, SqlType};

use super::Runtime;
use super::call_stack::Position;
use super::flow::Flow;
use super::interpreter::Interpreter;
use super::value::Value;

/// How far a statement list has run.
pub(super) enum Progress<'a> {
    Ended(Flow),
    /// The statement lists that remain, innermost first.
    Suspended(Vec<&'a [Statement]>),
}

impl<'a, R: Runtime> Interpreter<'a, R> {
    pub(super) fn run_directly(&mut self, statements: &'a [Statement]) -> SqlResult<Progress<'a>> {
        for (index, statement) in statements.iter().enumerate() {
            self.position = Position::at(statement);
            let progress = match &statement.kind {
                StatementKind::Assign(assignment) if self.assign_directly(assignment)? => continue,
                StatementKind::If { branches, otherwise } => self.branch_directly(branches, otherwise)?,
                &StatementKind::Exit { target, condition } => self.jump_directly(Flow::Exit(target), condition)?,
                &StatementKind::Continue { target, condition } => {
                    self.jump_directly(Flow::Continue(target), condition)?
                }
                _ => None,
            };
            match progress {
                Some(Progress::Ended(Flow::Next)) => {}
                Some(Progress::Suspended(mut lists)) => {
                    lists.push(&statements[index + 1..]);
                    return Ok(Progress::Suspended(lists));
                }
                Some(ended) => return Ok(ended),
                None => return Ok(Progress::Suspended(vec![&statements[index..]])),
            }
        }
        Ok(Progress::Ended(Flow::Next))
    }

    /// Runs what [`Interpreter::run_directly`] has left.
    pub(super) async fn resume(&mut self, lists: Vec<&'a [Statement]>) -> SqlResult<Flow> {
        for list in lists.into_iter().filter(|list| !list.is_empty()) {
            let flow = self.statements(list).await?;
            if !matches!(flow, Flow::Next) {
                return Ok(flow);
            }
        }
        Ok(Flow::Next)
    }

    /// Returns false, without an effect, unless a simple expression is assigned to a variable or element of its own type.
    #[inline]
    pub(super) fn assign_directly(&mut self, assignment: &Assignment) -> SqlResult<bool> {
        let (id, declared) = (assignment.variable, self.frame.declared(assignment.variable));
        if !assignment.path.is_empty() {
            return self.set_element_directly(assignment);
        }
        if declared == SqlType::RECORD {
            return Ok(false);
        }
        if self.update_directly(assignment)? {
            return Ok(true);
        }
        let Some(datum) = self.evaluate_simple_as(assignment.value, declared)? else { return Ok(false) };
        self.store(id, Value { datum, ty: self.frame.base(id) })?;
        Ok(true)
    }

    /// `None` if a condition is not simple. Simple ones have no effects, so they can be evaluated again.
    fn branch_directly(
        &mut self,
        branches: &'a [Branch],
        otherwise: &'a [Statement],
    ) -> SqlResult<Option<Progress<'a>>> {
        for branch in branches {
            match self.holds_directly(branch.condition)? {
                Some(true) => return self.run_directly(&branch.body).map(Some),
                Some(false) => {}
                None => return Ok(None),
            }
        }
        self.run_directly(otherwise).map(Some)
    }

    fn jump_directly(&mut self, flow: Flow, condition: Option<FragmentId>) -> SqlResult<Option<Progress<'a>>> {
        let jumps = condition.map_or(Ok(Some(true)), |condition| self.holds_directly(condition))?;
        Ok(jumps.map(|jumps| Progress::Ended(if jumps { flow } else { Flow::Next })))
    }

    /// `None` unless the condition is a simple Boolean expression.
    #[inline]
    pub(super) fn holds_directly(&mut self, condition: FragmentId) -> SqlResult<Option<bool>> {
        Ok(self.evaluate_simple_as(condition, SqlType::BOOL)?.map(|datum| matches!(datum, Datum::Bool(true))))
    }
}
