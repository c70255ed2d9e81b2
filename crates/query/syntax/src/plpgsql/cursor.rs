//! Grammar of cursors: declarations, OPEN, FETCH and MOVE.

use super::ast::*;
use super::namespace::Item;
use super::parser::BodyParser;
use crate::SyntaxResult;
use crate::ast::{FetchDirection, Name};
use crate::lexer::TokenKind;

impl BodyParser<'_> {
    pub(super) fn cursor_declaration(&mut self, name: &Name) -> SyntaxResult<VariableId> {
        let scroll = self.scroll()?;
        self.expect("cursor")?;
        let outer = self.scope;
        self.open_scope(Some(name), Item::Block);
        let mut arguments = Vec::new();
        if self.sql.take(TokenKind::LeftParen) {
            arguments = self.list(|parser| {
                let name = parser.new_name()?;
                let ty = parser.variable_type()?;
                Ok(parser.declare(name.as_str(), ty))
            })?;
            self.expect(")")?;
        }
        if !self.take("is") {
            self.expect("for")?;
        }
        let query = self.query(&[";"])?;
        self.scope = outer;
        let id = self.declare_builtin(name.as_str(), "refcursor");
        self.variables[id].cursor = Some(BoundCursor { scroll, arguments, query });
        Ok(id)
    }

    fn scroll(&mut self) -> SyntaxResult<Option<bool>> {
        if self.take("no") {
            return self.expect("scroll").map(|()| Some(false));
        }
        Ok(self.take("scroll").then_some(true))
    }

    pub(super) fn cursor_variable(&mut self) -> SyntaxResult<VariableId> {
        let names = self.dotted_name()?;
        match self.find_variable(&names) {
            Some((id, [])) if self.sql.peek() != TokenKind::LeftBracket => Ok(id),
            Some(_) => {
                Err(self.error(sqlstate::DATATYPE_MISMATCH, "cursor variable must be a simple variable", names[0].at))
            }
            None => Err(self.unknown_variable(&names)),
        }
    }

    /// Consumes the name of a bound cursor, if one follows.
    pub(super) fn take_bound_cursor(&mut self) -> SyntaxResult<Option<VariableId>> {
        let (mark, at) = (self.sql.mark(), self.sql.at());
        match self.cursor_variable() {
            Ok(id) if self.variables[id].cursor.is_some() => return Ok(Some(id)),
            Ok(_) if self.is("loop") => {
                return Err(self.sql.error_at("cursor FOR loop must use a bound cursor variable", at));
            }
            _ => self.sql.back_to(mark),
        }
        Ok(None)
    }

    /// The arguments of a bound cursor, by position or by name, in the order of their declaration.
    pub(super) fn cursor_arguments(&mut self, cursor: VariableId) -> SyntaxResult<Vec<FragmentId>> {
        let name = self.variables[cursor].name.clone();
        let declared = self.variables[cursor].cursor.as_ref().map_or(Vec::new(), |cursor| cursor.arguments.clone());
        let error = |parser: &Self, message: String| Err(parser.sql.error_at(message, parser.sql.at()));
        match (declared.is_empty(), self.sql.peek() == TokenKind::LeftParen) {
            (true, false) => return Ok(Vec::new()),
            (true, true) => return error(self, format!("cursor \"{name}\" has no arguments")),
            (false, false) => return error(self, format!("cursor \"{name}\" has arguments")),
            (false, true) => {}
        }
        let mut values = vec![None; declared.len()];
        for position in 0..declared.len() {
            if self.is(")") {
                return error(self, format!("not enough arguments for cursor \"{name}\""));
            }
            self.sql.advance();
            let at = self.sql.at();
            let index = self.named_cursor_argument(&name, &declared)?.unwrap_or(position);
            if values[index].is_some() {
                let parameter = &self.variables[declared[index]].name;
                let message =
                    format!("value for parameter \"{parameter}\" of cursor \"{name}\" specified more than once");
                return Err(self.sql.error_at(message, at));
            }
            values[index] = Some(self.expression(&[")", ","])?);
        }
        if !self.take(")") {
            return error(self, format!("too many arguments for cursor \"{name}\""));
        }
        Ok(values.into_iter().flatten().collect())
    }

    /// Consumes `name :=` or `name =>`, if it follows, and returns the position of that argument.
    fn named_cursor_argument(&mut self, cursor: &str, declared: &[VariableId]) -> SyntaxResult<Option<usize>> {
        if !matches!(self.sql.peek_at(1), TokenKind::ColonEquals | TokenKind::Arrow) {
            return Ok(None);
        }
        let name = self.identifier()?;
        self.sql.advance();
        let position = declared.iter().position(|&id| self.variables[id].name == name.text);
        let missing = || self.sql.error_at(format!("cursor \"{cursor}\" has no argument named \"{name}\""), name.at);
        position.map(Some).ok_or_else(missing)
    }

    pub(super) fn open(&mut self) -> SyntaxResult<StatementKind> {
        let cursor = self.cursor_variable()?;
        if self.variables[cursor].cursor.is_some() {
            return Ok(StatementKind::Open { cursor, source: CursorSource::Bound(self.cursor_arguments(cursor)?) });
        }
        let scroll = self.scroll()?;
        self.require("for")?;
        Ok(StatementKind::Open { cursor, source: CursorSource::Query { scroll, query: self.any_query()? } })
    }

    pub(super) fn fetch(&mut self, is_move: bool) -> SyntaxResult<StatementKind> {
        let at = self.sql.at();
        let (direction, is_single_row) = self.fetch_direction()?;
        let cursor = self.cursor_variable()?;
        if is_move {
            return Ok(StatementKind::Fetch { cursor, direction, targets: Vec::new() });
        }
        self.expect("into")?;
        let targets = self.list(Self::target)?;
        if !is_single_row {
            return Err(self.error(sqlstate::FEATURE_NOT_SUPPORTED, "FETCH statement cannot return multiple rows", at));
        }
        Ok(StatementKind::Fetch { cursor, direction, targets })
    }

    /// The direction with its FROM or IN, and whether it yields at most one row.
    fn fetch_direction(&mut self) -> SyntaxResult<(Direction, bool)> {
        use FetchDirection::{Absolute, Backward, Forward, Relative};
        const FROM: &[&str] = &["from", "in"];
        // A direction takes precedence over a variable of the same name.
        let is_direction =
            self.is_one_of(&["next", "prior", "first", "last", "absolute", "relative", "forward", "backward"]);
        if (self.is_variable_expression() && !is_direction) || self.sql.peek() == TokenKind::Quoted {
            return Ok((Direction::Fixed(Forward(1)), true));
        }
        let fixed = [("next", Forward(1)), ("prior", Backward(1)), ("first", Absolute(1)), ("last", Absolute(-1))];
        let direction = if let Some(direction) = self.choice(&fixed) {
            (Direction::Fixed(direction), true)
        } else if let Some(make) = self.choice::<fn(i64) -> _>(&[("absolute", Absolute), ("relative", Relative)]) {
            (Direction::Counted(make, self.expression(FROM)?), true)
        } else {
            let make = self.choice::<fn(i64) -> _>(&[("forward", Forward), ("backward", Backward)]).unwrap_or(Forward);
            match self.take("all") {
                true => (Direction::Fixed(make(i64::MAX)), false),
                false if self.is_one_of(FROM) => (Direction::Fixed(make(1)), true),
                false => (Direction::Counted(make, self.expression(FROM)?), false),
            }
        };
        if !FROM.iter().any(|word| self.take(word)) {
            return Err(self.sql.error_near("expected FROM or IN"));
        }
        Ok(direction)
    }
}
