//! Grammar of assignments and control flow, and the dispatch of statements by their first word.

use super::ResultKind;
use super::ast::*;
use super::block::{NESTING_MAX, too_deep};
use super::namespace::Item;
use super::parser::BodyParser;
use crate::SyntaxResult;
use crate::ast::Name;
use crate::lexer::TokenKind;

impl BodyParser<'_> {
    /// A statement with its semicolon. Returns `None` for `NULL;`.
    pub(super) fn statement(&mut self) -> SyntaxResult<Option<Statement>> {
        let label = self.label()?;
        let line = self.line();
        let statement = if self.is_one_of(&["declare", "begin"]) {
            Some(self.block(label)?)
        } else if label.is_some() || self.is_one_of(&["loop", "while", "for", "foreach"]) {
            Some(Statement { kind: StatementKind::Loop(self.loop_statement(label)?), line })
        } else if self.take("null") {
            None
        } else {
            Some(Statement { kind: self.unlabeled_statement()?, line })
        };
        self.expect(";")?;
        Ok(statement)
    }

    fn unlabeled_statement(&mut self) -> SyntaxResult<StatementKind> {
        if self.begins_assignment() {
            return self.assignment().map(StatementKind::Assign);
        }
        if !matches!(self.sql.peek(), TokenKind::Word | TokenKind::Keyword(_)) {
            return Err(self.sql.unexpected());
        }
        let mark = self.sql.mark();
        let word = self.sql.advance().text(self.sql.source).to_ascii_lowercase();
        match word.as_str() {
            "if" => self.if_statement(),
            "case" => self.case_statement(),
            "exit" | "continue" => self.exit_statement(word == "exit"),
            "return" => self.return_statement(),
            "raise" => self.raise().map(StatementKind::Raise),
            "assert" => self.assert_statement(),
            "get" => self.get_diagnostics(),
            "execute" => self.execute(),
            "open" => self.open(),
            "fetch" | "move" => self.fetch(word == "move"),
            "close" => self.cursor_variable().map(StatementKind::Close),
            "commit" | "rollback" => self.end_transaction(word == "commit"),
            _ => {
                self.sql.back_to(mark);
                self.sql_statement()
            }
        }
    }

    fn assignment(&mut self) -> SyntaxResult<Assignment> {
        let names = self.dotted_name()?;
        let (variable, fields) = self.assignable(&names)?;
        let mut path: Vec<_> = fields.iter().map(|field| PathStep::Field(field.text.clone())).collect();
        while !self.take_assignment_operator() {
            if self.sql.take(TokenKind::Dot) {
                path.push(PathStep::Field(self.sql.label()?.text));
                continue;
            }
            let subscript = self.subscript()?;
            match path.last_mut() {
                Some(PathStep::Subscripts(subscripts)) => subscripts.push(subscript),
                _ => path.push(PathStep::Subscripts(vec![subscript])),
            }
        }
        // The interpreter follows the path recursively.
        if path.len() > NESTING_MAX as usize {
            return Err(too_deep());
        }
        Ok(Assignment { variable, path, value: self.expression(&[";"])? })
    }

    fn subscript(&mut self) -> SyntaxResult<Subscript> {
        self.sql.expect(TokenKind::LeftBracket)?;
        let lower = if self.is(":") { None } else { Some(self.expression(&["]", ":"])?) };
        let subscript = match (self.take(":"), lower) {
            (false, Some(index)) => Subscript::Index(index),
            _ => Subscript::Slice(lower, if self.is("]") { None } else { Some(self.expression(&["]"])?) }),
        };
        self.expect("]")?;
        Ok(subscript)
    }

    fn if_statement(&mut self) -> SyntaxResult<StatementKind> {
        let mut branches = Vec::new();
        while branches.is_empty() || self.take("elsif") || self.take("elseif") {
            let condition = self.expression(&["then"])?;
            self.expect("then")?;
            branches.push(Branch { condition, body: self.statements()? });
        }
        let otherwise = if self.take("else") { self.statements()? } else { Vec::new() };
        self.expect("end")?;
        self.expect("if")?;
        Ok(StatementKind::If { branches, otherwise })
    }

    fn case_statement(&mut self) -> SyntaxResult<StatementKind> {
        let outer = self.scope;
        let value = if self.is("when") { None } else { Some(self.expression(&["when"])?) };
        let name = format!("__Case__Variable_{}__", self.variables.len());
        let operand = value.map(|value| (self.declare(&name, VariableType::Inferred), value));
        let mut branches = Vec::new();
        while branches.is_empty() || self.is("when") {
            self.expect("when")?;
            let condition = self.expression(&["then"])?;
            if let Some((variable, _)) = operand {
                let fragment = &mut self.fragments[condition];
                fragment.sql = format!("{EXPRESSION_PREFIX}\"{name}\" IN ({})", fragment.text());
                fragment.variables.push(variable);
            }
            self.expect("then")?;
            branches.push(Branch { condition, body: self.statements()? });
        }
        let otherwise = if self.take("else") { Some(self.statements()?) } else { None };
        self.expect("end")?;
        self.expect("case")?;
        self.scope = outer;
        Ok(StatementKind::Case { operand, branches, otherwise })
    }

    fn loop_statement(&mut self, name: Option<Name>) -> SyntaxResult<Loop> {
        let outer = self.scope;
        let label = self.open_scope(name.as_ref(), Item::Loop);
        let kind = if self.take("while") {
            LoopKind::While(self.expression(&["loop"])?)
        } else if self.take("for") {
            self.for_control()?
        } else if self.take("foreach") {
            self.foreach_control()?
        } else {
            LoopKind::Forever
        };
        self.expect("loop")?;
        let body = self.statements()?;
        self.expect("end")?;
        self.expect("loop")?;
        self.end_label(name.as_ref())?;
        self.scope = outer;
        Ok(Loop { label, kind, body })
    }

    fn for_control(&mut self) -> SyntaxResult<LoopKind> {
        let names = self.list(Self::dotted_name)?;
        self.expect("in")?;
        if self.take("execute") {
            let query = self.dynamic_query(&["loop"])?;
            return Ok(LoopKind::Query { targets: self.row_targets(&names)?, query });
        }
        if let Some(cursor) = self.take_bound_cursor()? {
            let name = self.only_name(&names, "cursor FOR loop must have only one target variable")?;
            let arguments = self.cursor_arguments(cursor)?;
            return Ok(LoopKind::Cursor { record: self.declare_builtin(name.as_str(), "record"), cursor, arguments });
        }
        let at = self.sql.at();
        let reverse = self.take("reverse");
        if self.has_ahead("..", "loop") {
            let name = self.only_name(&names, "integer FOR loop must have only one target variable")?;
            return self.integer_range(name, reverse).map(LoopKind::Integer);
        }
        if reverse {
            return Err(self.sql.error_at("cannot specify REVERSE in query FOR loop", at));
        }
        let query = Query::Static(self.query(&["loop"])?);
        Ok(LoopKind::Query { targets: self.row_targets(&names)?, query })
    }

    fn only_name<'n>(&self, names: &'n [Vec<Name>], message: &str) -> SyntaxResult<&'n Name> {
        match names {
            [only] if only.len() == 1 => Ok(&only[0]),
            _ => Err(self.sql.error_at(message, names[0][0].at)),
        }
    }

    fn row_targets(&self, names: &[Vec<Name>]) -> SyntaxResult<Vec<Target>> {
        if names.len() == 1 && self.find_variable(&names[0]).is_none() {
            let message = "loop variable of loop over rows must be a record variable or list of scalar variables";
            return Err(self.sql.error_at(message, names[0][0].at));
        }
        names.iter().map(|name| self.target_named(name)).collect()
    }

    fn integer_range(&mut self, name: &Name, reverse: bool) -> SyntaxResult<IntegerRange> {
        let first = self.expression(&[".."])?;
        self.expect("..")?;
        let last = self.expression(&["loop", "by"])?;
        let step = if self.take("by") { Some(self.expression(&["loop"])?) } else { None };
        Ok(IntegerRange { variable: self.declare_builtin(name.as_str(), "int4"), first, last, step, reverse })
    }

    fn foreach_control(&mut self) -> SyntaxResult<LoopKind> {
        let names = self.list(Self::dotted_name)?;
        let slice = if self.take("slice") { self.sql.small_integer()? as usize } else { 0 };
        self.expect("in")?;
        self.expect("array")?;
        if names.len() == 1 && self.find_variable(&names[0]).is_none() {
            let message = "loop variable of FOREACH must be a known variable or list of variables";
            return Err(self.sql.error_at(message, names[0][0].at));
        }
        Ok(LoopKind::Array { targets: self.row_targets(&names)?, slice, array: self.expression(&["loop"])? })
    }

    fn exit_statement(&mut self, is_exit: bool) -> SyntaxResult<StatementKind> {
        let target = if self.is_identifier() {
            let name = self.identifier()?;
            let found = match self.namespace.label(self.scope, name.as_str()) {
                Some((_, Item::Block)) if !is_exit => Err(format!("block label \"{name}\" cannot be used in CONTINUE")),
                Some((label, _)) => Ok(label),
                None => {
                    Err(format!("there is no label \"{name}\" attached to any block or loop enclosing this statement"))
                }
            };
            found.map_err(|message| self.sql.error_at(message, name.at))?
        } else {
            let (word, message) = match is_exit {
                true => ("exit", "EXIT cannot be used outside a loop, unless it has a label"),
                false => ("continue", "CONTINUE cannot be used outside a loop"),
            };
            let at = self.sql.previous_end() - word.len() as u32;
            self.namespace.innermost_loop(self.scope).ok_or_else(|| self.sql.error_at(message, at))?
        };
        let condition = if self.take("when") { Some(self.expression(&[";"])?) } else { None };
        Ok(if is_exit {
            StatementKind::Exit { target, condition }
        } else {
            StatementKind::Continue { target, condition }
        })
    }

    fn return_statement(&mut self) -> SyntaxResult<StatementKind> {
        if self.is_one_of(&["next", "query"]) && self.sql.peek_at(1) != TokenKind::Dot {
            return self.return_rows();
        }
        let at = self.sql.at();
        let refuse = |state, message: &str| Err(self.error(state, message, at));
        match self.header.result {
            ResultKind::Value if !self.header.returns_set => Ok(StatementKind::Return(Some(self.expression(&[";"])?))),
            _ if self.is(";") => Ok(StatementKind::Return(None)),
            _ if self.header.returns_set => {
                let error = self.error(
                    sqlstate::DATATYPE_MISMATCH,
                    "RETURN cannot have a parameter in function returning set",
                    at,
                );
                Err(error.with_hint("Use RETURN NEXT or RETURN QUERY."))
            }
            ResultKind::Procedure => refuse(sqlstate::SYNTAX_ERROR, "RETURN cannot have a parameter in a procedure"),
            ResultKind::Void => {
                refuse(sqlstate::DATATYPE_MISMATCH, "RETURN cannot have a parameter in function returning void")
            }
            _ => refuse(sqlstate::DATATYPE_MISMATCH, "RETURN cannot have a parameter in function with OUT parameters"),
        }
    }

    /// Whether the current word is a variable.
    pub(super) fn is_variable_expression(&self) -> bool {
        self.namespace.variable(self.scope, &[&self.sql.text().to_ascii_lowercase()], |_| true).is_some()
    }

    fn return_rows(&mut self) -> SyntaxResult<StatementKind> {
        let is_next = self.is("next");
        if !self.header.returns_set {
            let message =
                format!("cannot use RETURN {} in a non-SETOF function", if is_next { "NEXT" } else { "QUERY" });
            return Err(self.error(
                sqlstate::DATATYPE_MISMATCH,
                message,
                self.sql.previous_end() - "return".len() as u32,
            ));
        }
        self.sql.advance();
        if !is_next {
            return self.any_query().map(StatementKind::ReturnQuery);
        }
        if self.header.result != ResultKind::OutParameters {
            return Ok(StatementKind::ReturnNext(Some(self.expression(&[";"])?)));
        }
        if !self.is(";") {
            let message = "RETURN NEXT cannot have a parameter in function with OUT parameters";
            return Err(self.error(sqlstate::DATATYPE_MISMATCH, message, self.sql.at()));
        }
        Ok(StatementKind::ReturnNext(None))
    }

    fn end_transaction(&mut self, commit: bool) -> SyntaxResult<StatementKind> {
        let mut chain = self.take("and");
        if chain {
            chain = !self.take("no");
            self.expect("chain")?;
        }
        Ok(StatementKind::EndTransaction { commit, chain })
    }
}
