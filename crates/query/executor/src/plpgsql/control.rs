//! Runs statement lists, blocks, branches and loops.
//!
//! The future of a statement list is allocated each time the list runs, so it is kept small: only assignments and
//! branches are inline, and every other statement has a boxed future of its own.

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;

use env::BoxFuture;
use sqlstate::{SqlError, SqlResult};
use syntax::plpgsql::ast::{
    Block, Branch, FragmentId, IntegerRange, Loop, LoopKind, Statement, StatementKind, Target, VariableId,
};
use types::{ArrayValue, Datum, SqlType};

use super::call_stack::Position;
use super::direct::Progress;
use super::flow::Flow;
use super::interpreter::Interpreter;
use super::value::Value;
use super::{GrowStack, Runtime};

/// A loop that never waits checks this often whether it is cancelled or has to yield.
const ITERATIONS_PER_CHECK: u32 = 64;

impl<'a, R: Runtime> Interpreter<'a, R> {
    pub(super) fn statements<'s>(&'s mut self, statements: &'a [Statement]) -> GrowStack<'s, SqlResult<Flow>> {
        GrowStack::new(async move {
            let outer = self.position;
            for statement in statements {
                self.position = Position::at(statement);
                let flow = match &statement.kind {
                    StatementKind::Assign(assignment) => self.assignment(assignment).await.map(|()| Flow::Next)?,
                    StatementKind::If { branches, otherwise } => {
                        match self.choose(branches).await?.unwrap_or(otherwise) {
                            [] => Flow::Next,
                            body => self.statements(body).await?,
                        }
                    }
                    _ => self.other_statement(statement).await?,
                };
                if !matches!(flow, Flow::Next) {
                    self.position = outer;
                    return Ok(flow);
                }
            }
            self.position = outer;
            Ok(Flow::Next)
        })
    }

    fn other_statement<'s>(&'s mut self, statement: &'a Statement) -> BoxFuture<'s, SqlResult<Flow>> {
        fn then_next<'s>(future: impl Future<Output = SqlResult<()>> + Send + 's) -> BoxFuture<'s, SqlResult<Flow>> {
            Box::pin(async move { future.await.map(|()| Flow::Next) })
        }
        match &statement.kind {
            StatementKind::Assign(_) | StatementKind::If { .. } => unreachable!("statement lists run these inline"),
            StatementKind::Block(block) => Box::pin(self.block(block, statement.line)),
            StatementKind::Case { operand, branches, otherwise } => {
                Box::pin(self.case(*operand, branches, otherwise.as_deref()))
            }
            StatementKind::Loop(the_loop) => self.run_loop(the_loop),
            &StatementKind::Exit { target, condition } => Box::pin(self.jump(Flow::Exit(target), condition)),
            &StatementKind::Continue { target, condition } => Box::pin(self.jump(Flow::Continue(target), condition)),
            &StatementKind::Return(value) => Box::pin(self.return_value(value)),
            &StatementKind::ReturnNext(value) => then_next(self.return_next(value)),
            StatementKind::ReturnQuery(query) => then_next(self.return_query(query)),
            StatementKind::Raise(raise) => then_next(self.raise(raise)),
            &StatementKind::Assert { condition, message } => then_next(self.assert(condition, message)),
            StatementKind::Sql { query, into } => then_next(self.sql(query, into.as_ref())),
            &StatementKind::Perform(query) => then_next(self.perform(query)),
            &StatementKind::Call { statement, .. } => then_next(self.call(statement)),
            StatementKind::GetDiagnostics { is_stacked, items } => then_next(self.get_diagnostics(*is_stacked, items)),
            StatementKind::Open { cursor, source } => then_next(self.open(*cursor, source)),
            StatementKind::Fetch { cursor, direction, targets } => then_next(self.fetch(*cursor, *direction, targets)),
            &StatementKind::Close(cursor) => then_next(async move { self.close(cursor) }),
            &StatementKind::EndTransaction { commit, chain } => then_next(self.end_transaction(commit, chain)),
        }
    }

    async fn block(&mut self, block: &'a Block, line: u32) -> SqlResult<Flow> {
        for &id in &block.variables {
            let line = self.program.function().variables[id].line;
            self.position = Position::during(line, "during statement block local variable initialization");
            self.initialize(id).await?;
        }
        let flow = match &block.exceptions {
            None => self.statements(&block.body).await?,
            Some(exceptions) => Box::pin(self.guarded(&block.body, exceptions, line)).await?,
        };
        Ok(if matches!(flow, Flow::Exit(label) if label == block.label) { Flow::Next } else { flow })
    }

    /// The body of the first branch whose condition holds.
    async fn choose(&mut self, branches: &'a [Branch]) -> SqlResult<Option<&'a [Statement]>> {
        for branch in branches {
            if self.holds(branch.condition).await? {
                return Ok(Some(&branch.body));
            }
        }
        Ok(None)
    }

    async fn case(
        &mut self,
        operand: Option<(VariableId, FragmentId)>,
        branches: &'a [Branch],
        otherwise: Option<&'a [Statement]>,
    ) -> SqlResult<Flow> {
        if let Some((variable, expression)) = operand {
            let value = self.evaluate(expression).await?;
            // The domain of the operand may have its own `=`.
            let declaration = if value.ty.is_row() { None } else { self.declaration(expression)? };
            self.frame.set(variable, value);
            self.frame.declare(variable, declaration);
        }
        let not_found = || {
            SqlError::new(sqlstate::CASE_NOT_FOUND, "case not found").with_hint("CASE statement is missing ELSE part.")
        };
        let body = self.choose(branches).await?.or(otherwise).ok_or_else(not_found)?;
        self.statements(body).await
    }

    async fn jump(&mut self, flow: Flow, condition: Option<FragmentId>) -> SqlResult<Flow> {
        match condition {
            Some(condition) if !self.holds(condition).await? => Ok(Flow::Next),
            _ => Ok(flow),
        }
    }

    fn run_loop<'s>(&'s mut self, the_loop: &'a Loop) -> BoxFuture<'s, SqlResult<Flow>> {
        match &the_loop.kind {
            LoopKind::Forever => Box::pin(self.while_loop(the_loop, None)),
            LoopKind::While(condition) => Box::pin(self.while_loop(the_loop, Some(*condition))),
            LoopKind::Integer(range) => Box::pin(self.integer_loop(the_loop, range)),
            LoopKind::Query { targets, query } => Box::pin(self.query_loop(the_loop, targets, query)),
            LoopKind::Cursor { record, cursor, arguments } => {
                Box::pin(self.cursor_loop(the_loop, *record, *cursor, arguments))
            }
            LoopKind::Array { targets, slice, array } => Box::pin(self.array_loop(the_loop, targets, *slice, *array)),
        }
    }

    /// Runs a loop's body once. Breaks with the outcome of the whole loop if it ends.
    pub(super) async fn iterate(&mut self, the_loop: &'a Loop) -> SqlResult<ControlFlow<Flow>> {
        match self.begin_iteration(the_loop)? {
            Progress::Ended(flow) => Ok(flow.in_loop(the_loop)),
            Progress::Suspended(rest) => self.finish_iteration(the_loop, rest).await,
        }
    }

    /// Runs a loop's body as far as it can synchronously. Every [`ITERATIONS_PER_CHECK`] iterations it suspends at once
    /// instead, so that the statement can yield.
    #[inline]
    fn begin_iteration(&mut self, the_loop: &'a Loop) -> SqlResult<Progress<'a>> {
        self.iterations = self.iterations.wrapping_add(1);
        if self.iterations.is_multiple_of(ITERATIONS_PER_CHECK) {
            return Ok(Progress::Suspended(vec![&the_loop.body[..]]));
        }
        let position = self.position;
        let progress = self.run_directly(&the_loop.body)?;
        self.position = position;
        Ok(progress)
    }

    async fn finish_iteration(
        &mut self,
        the_loop: &'a Loop,
        rest: Vec<&'a [Statement]>,
    ) -> SqlResult<ControlFlow<Flow>> {
        // A statement that takes long yields by itself, and the context costs a tenth of a short one.
        if self.evaluator.has_context() || self.iterations.is_multiple_of(ITERATIONS_PER_CHECK) {
            self.evaluator.context()?.yield_if_due().await?;
        }
        Ok(self.resume(rest).await?.in_loop(the_loop))
    }

    async fn while_loop(&mut self, the_loop: &'a Loop, condition: Option<FragmentId>) -> SqlResult<Flow> {
        // From here on, expressions are within a loop.
        self.iterations = self.iterations.max(1);
        loop {
            if let Some(condition) = condition {
                let holds = match self.holds_directly(condition)? {
                    Some(holds) => holds,
                    None => self.holds(condition).await?,
                };
                if !holds {
                    return Ok(Flow::Next);
                }
            }
            if let Break(flow) = self.iterate(the_loop).await? {
                return Ok(flow);
            }
        }
    }

    async fn integer_loop(&mut self, the_loop: &'a Loop, range: &IntegerRange) -> SqlResult<Flow> {
        let first = self.evaluate_integer(range.first, "lower bound of FOR loop cannot be null").await?;
        let last = self.evaluate_integer(range.last, "upper bound of FOR loop cannot be null").await?;
        let step = match range.step {
            Some(step) => self.evaluate_integer(step, "BY value of FOR loop cannot be null").await?,
            None => 1,
        };
        if step <= 0 {
            return Err(SqlError::invalid_parameter("BY value of FOR loop must be greater than zero"));
        }
        let is_in_range = |value: &i32| if range.reverse { *value >= last } else { *value <= last };
        let step = if range.reverse { -step } else { step };
        let (mut next, mut outcome) = (Some(first), Continue(()));
        while let (Some(value), Continue(())) = (next.filter(is_in_range), &outcome) {
            *self.frame.datum_mut(range.variable) = Datum::Int4(value);
            // This is `iterate` inlined, which avoids its future.
            outcome = match self.begin_iteration(the_loop)? {
                Progress::Ended(flow) => flow.in_loop(the_loop),
                Progress::Suspended(rest) => self.finish_iteration(the_loop, rest).await?,
            };
            next = value.checked_add(step);
        }
        Ok(self.end_loop(outcome, is_in_range(&first)))
    }

    /// Sets FOUND at the end of a FOR or FOREACH loop, and returns its outcome.
    pub(super) fn end_loop(&mut self, last_iteration: ControlFlow<Flow>, has_iterated: bool) -> Flow {
        self.set_found(has_iterated);
        last_iteration.break_value().unwrap_or(Flow::Next)
    }

    async fn array_loop(
        &mut self,
        the_loop: &'a Loop,
        targets: &[Target],
        slice: usize,
        array: FragmentId,
    ) -> SqlResult<Flow> {
        let value = self.evaluate(array).await?;
        let (array, element) = self.foreach_array(&value, targets, slice)?;
        let dimensions = &array.dimensions[array.dimensions.len() - slice..];
        let length: usize = dimensions.iter().map(|&(length, _)| length as usize).product();
        let mut outcome = Continue(());
        for elements in array.elements.chunks(length.max(1)) {
            let item = if slice == 0 {
                Value { datum: elements[0].clone(), ty: element }
            } else {
                let slice =
                    ArrayValue { element: array.element, dimensions: dimensions.to_vec(), elements: elements.to_vec() };
                Value { datum: Datum::Array(Arc::new(slice)), ty: value.ty }
            };
            self.assign_item(targets, item).await?;
            outcome = self.iterate(the_loop).await?;
            if outcome.is_break() {
                break;
            }
        }
        Ok(self.end_loop(outcome, !array.elements.is_empty()))
    }

    /// Checks the operands of FOREACH. Returns the array and its element type.
    fn foreach_array(
        &mut self,
        value: &Value,
        targets: &[Target],
        slice: usize,
    ) -> SqlResult<(Arc<ArrayValue>, SqlType)> {
        let mismatch = |message: &str| Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        let (array, element) = match (&value.datum, value.ty.element()) {
            (Datum::Null, _) => {
                return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "FOREACH expression must not be null"));
            }
            (Datum::Array(array), Some(element)) => (array, element),
            _ => {
                let name = self.evaluator.definitions()?.describe_type(value.ty.oid);
                return mismatch(&format!("FOREACH expression must yield an array, not type {name}"));
            }
        };
        if slice > array.dimensions.len() {
            let message = format!("slice dimension ({slice}) is out of the valid range 0..{}", array.dimensions.len());
            return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, message));
        }
        let is_array = match targets {
            [Target { field: Some(_), .. }] => slice > 0,
            [target] => self.frame.types()[target.variable].element().is_some(),
            _ => false,
        };
        match (slice > 0, is_array) {
            (true, false) => mismatch("FOREACH ... SLICE loop variable must be of an array type"),
            (false, true) => mismatch("FOREACH loop variable must not be of an array type"),
            _ => Ok((array.clone(), element)),
        }
    }

    async fn assign_item(&mut self, targets: &[Target], item: Value) -> SqlResult<()> {
        if let [target] = targets {
            return self.assign_target(target, item).await;
        }
        if !item.ty.is_row() {
            return Err(SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                "cannot assign non-composite value to a row variable",
            ));
        }
        let (columns, fields) = self.evaluator.fields(&item)?;
        self.assign_columns(targets, &columns, fields).await
    }
}
