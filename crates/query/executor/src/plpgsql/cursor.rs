//! Cursor variables: OPEN, FETCH, MOVE, CLOSE and loops over a cursor. A variable holds the name of a session cursor.

use std::ops::ControlFlow::Break;
use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use syntax::ast::FetchDirection;
use syntax::plpgsql::ast::{CursorSource, Direction, FragmentId, Loop, Target, VariableId};
use types::{Datum, Row};

use super::Runtime;
use super::flow::Flow;
use super::interpreter::Interpreter;
use super::query::ReadyStatement;
use super::row_shape::RowShape;
use super::value::Value;

impl<'a, R: Runtime> Interpreter<'a, R> {
    pub(super) async fn open(&mut self, cursor: VariableId, source: &CursorSource) -> SqlResult<()> {
        let (statement, scroll) = match source {
            CursorSource::Bound(arguments) => self.bound_statement(cursor, arguments).await?,
            CursorSource::Query { scroll, query } => (self.single_statement(query).await?, *scroll),
        };
        self.open_statement(cursor, statement, scroll).await.map(drop)
    }

    /// Assigns the arguments of a bound cursor, and returns its query and its SCROLL option.
    async fn bound_statement(
        &mut self,
        cursor: VariableId,
        arguments: &[FragmentId],
    ) -> SqlResult<(ReadyStatement<R>, Option<bool>)> {
        let bound =
            self.program.function().variables[cursor].cursor.as_ref().expect("the parser has checked that it is bound");
        for (&parameter, &argument) in bound.arguments.iter().zip(arguments) {
            let value = self.evaluate(argument).await?;
            self.assign(parameter, value).await?;
        }
        // PostgreSQL assigns them by SELECT INTO.
        if !arguments.is_empty() {
            self.row_count = 1;
            self.set_found(true);
        }
        Ok((self.static_statement(bound.query)?, bound.scroll))
    }

    async fn open_statement(
        &mut self,
        cursor: VariableId,
        ready: ReadyStatement<R>,
        scroll: Option<bool>,
    ) -> SqlResult<Arc<str>> {
        let name = self.cursor_name(cursor)?;
        let variable = &self.program.function().variables[cursor];
        if name.is_none() && variable.is_constant {
            return Err(SqlError::new(
                sqlstate::ERROR_IN_ASSIGNMENT,
                format!("variable \"{}\" is declared CONSTANT", variable.name),
            ));
        }
        self.invalidate();
        let ReadyStatement { statement, params, origin, .. } = ready;
        let name = self.runtime.open_cursor(name, &statement, &params, scroll).await.map_err(|error| {
            if error.state() == sqlstate::DUPLICATE_CURSOR { error } else { origin.attribute(self.source(), error) }
        })?;
        *self.frame.datum_mut(cursor) = Datum::Text(name.clone());
        Ok(name)
    }

    /// `None` if the variable is NULL.
    fn cursor_name(&self, cursor: VariableId) -> SqlResult<Option<Arc<str>>> {
        const REFCURSOR: types::Oid = types::Oid(1790);
        match self.frame.get(cursor) {
            Value { datum: Datum::Text(name), ty } if ty.oid == REFCURSOR => Ok(Some(name)),
            Value { ty, .. } if ty.oid == REFCURSOR => Ok(None),
            _ => {
                let name = &self.program.function().variables[cursor].name;
                Err(SqlError::new(
                    sqlstate::DATATYPE_MISMATCH,
                    format!("variable \"{name}\" must be of type cursor or refcursor"),
                ))
            }
        }
    }

    fn open_cursor_name(&self, cursor: VariableId) -> SqlResult<Arc<str>> {
        let name = &self.program.function().variables[cursor].name;
        let is_null = || SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, format!("cursor variable \"{name}\" is null"));
        self.cursor_name(cursor)?.ok_or_else(is_null)
    }

    async fn fetch_rows(&mut self, name: &str, direction: FetchDirection) -> SqlResult<(RowShape, Vec<Row>)> {
        self.invalidate();
        let _caller = self.runtime.call_stack().push(self.source(), self.position, None);
        self.runtime.fetch_cursor(name, direction).await
    }

    pub(super) async fn fetch(
        &mut self,
        cursor: VariableId,
        direction: Direction,
        targets: &[Target],
    ) -> SqlResult<()> {
        let name = self.open_cursor_name(cursor)?;
        let direction = match direction {
            Direction::Fixed(direction) => direction,
            Direction::Counted(make, count) => {
                make(self.evaluate_integer(count, "relative or absolute cursor position is null").await?.into())
            }
        };
        if targets.is_empty() {
            self.invalidate();
            let _caller = self.runtime.call_stack().push(self.source(), self.position, None);
            self.row_count = self.runtime.move_cursor(&name, direction).await?;
        } else {
            let (shape, mut rows) = self.fetch_rows(&name, direction).await?;
            self.row_count = rows.len() as u64;
            self.assign_row(targets, &shape, rows.pop()).await?;
        }
        self.set_found(self.row_count > 0);
        Ok(())
    }

    pub(super) fn close(&mut self, cursor: VariableId) -> SqlResult<()> {
        self.runtime.close_cursor(&self.open_cursor_name(cursor)?)
    }

    pub(super) async fn cursor_loop(
        &mut self,
        the_loop: &'a Loop,
        record: VariableId,
        cursor: VariableId,
        arguments: &[FragmentId],
    ) -> SqlResult<Flow> {
        let previous = self.frame.get(cursor);
        let (statement, scroll) = self.bound_statement(cursor, arguments).await?;
        let name = self.open_statement(cursor, statement, scroll).await?;
        let _pinned = self.runtime.pin_cursor(&name);
        let flow = self.iterate_over_cursor(the_loop, record, &name).await;
        let closed = self.runtime.close_cursor(&name);
        self.frame.set(cursor, previous);
        flow.and_then(|flow| closed.map(|()| flow))
    }

    /// Fetches one row at a time, because the body may use the cursor's position.
    async fn iterate_over_cursor(&mut self, the_loop: &'a Loop, record: VariableId, name: &str) -> SqlResult<Flow> {
        let mut has_iterated = false;
        loop {
            let (shape, mut rows) = self.fetch_rows(name, FetchDirection::Forward(1)).await?;
            let Some(row) = rows.pop() else { return Ok(self.end_loop(Break(Flow::Next), has_iterated)) };
            has_iterated = true;
            self.frame.set(record, shape.value(row)?);
            self.frame.declare_fields(record, shape.declaration);
            if let outcome @ Break(_) = self.iterate(the_loop).await? {
                return Ok(self.end_loop(outcome, true));
            }
        }
    }
}
