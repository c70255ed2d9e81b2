//! Finds the extent of embedded SQL, and parses the statements that run it.

use super::ast::*;
use super::parser::BodyParser;
use crate::SyntaxResult;
use crate::ast::At;
use crate::lexer::{self, TokenKind};

impl BodyParser<'_> {
    /// An expression that ends before one of `terminators`. Errors name the first of them.
    pub(super) fn expression(&mut self, terminators: &[&str]) -> SyntaxResult<FragmentId> {
        let start = self.skip_to(terminators, "expression")?;
        Ok(self.add_fragment(
            format!("{EXPRESSION_PREFIX}{}", self.sql.text_from(start)),
            FragmentKind::Expression,
            start,
        ))
    }

    /// A statement that ends before one of `terminators`.
    pub(super) fn query(&mut self, terminators: &[&str]) -> SyntaxResult<FragmentId> {
        let start = self.skip_to(terminators, "statement")?;
        Ok(self.add_fragment(self.sql.text_from(start).to_owned(), FragmentKind::Statement, start))
    }

    fn add_fragment(&mut self, sql: String, kind: FragmentKind, at: At) -> FragmentId {
        let sql = quote_result_variable(sql);
        let variables = self.variables_named_in(&sql);
        self.fragments.push(Fragment { sql, kind, scope: self.scope, variables, at });
        self.fragments.len() - 1
    }

    fn variables_named_in(&self, sql: &str) -> Vec<VariableId> {
        let mut variables = Vec::new();
        let mut qualifier = String::new();
        for token in lexer::tokens(sql).unwrap_or_default() {
            let name = match token.name(sql) {
                Ok(Some(name)) => name,
                _ if token.kind == TokenKind::Param => token.text(sql).to_owned(),
                _ => continue,
            };
            for parts in [&[name.as_str()][..], &[&qualifier, &name]] {
                variables.extend(self.namespace.variable(self.scope, parts, |_| false).map(|(id, _)| id));
            }
            qualifier = name;
        }
        variables.sort_unstable();
        variables.dedup();
        variables
    }

    /// Advances to the first terminator outside parentheses. Returns the offset of the first skipped token.
    fn skip_to(&mut self, terminators: &[&str], what: &str) -> SyntaxResult<At> {
        let start = self.sql.at();
        let mut open = 0u32;
        while open > 0 || !self.is_one_of(terminators) {
            match self.sql.peek() {
                TokenKind::LeftParen | TokenKind::LeftBracket => open += 1,
                TokenKind::RightParen | TokenKind::RightBracket if open > 0 => open -= 1,
                TokenKind::RightParen | TokenKind::RightBracket => {
                    return Err(self.sql.error_near("mismatched parentheses"));
                }
                TokenKind::Semicolon | TokenKind::End if open > 0 => {
                    return Err(self.sql.error_near("mismatched parentheses"));
                }
                TokenKind::Semicolon | TokenKind::End => {
                    let message = format!("missing \"{}\" at end of SQL {what}", terminators[0].to_ascii_uppercase());
                    return Err(self.sql.error_at(message, self.sql.at()));
                }
                _ => {}
            }
            self.sql.advance();
        }
        if self.sql.at() == start {
            return Err(self.sql.error_near(if what == "expression" {
                "missing expression"
            } else {
                "missing SQL statement"
            }));
        }
        Ok(start)
    }

    /// Whether `word` occurs outside parentheses before `terminator`.
    pub(super) fn has_ahead(&mut self, word: &str, terminator: &str) -> bool {
        let mark = self.sql.mark();
        let found = self.skip_to(&[terminator, word], "expression").is_ok() && self.is(word);
        self.sql.back_to(mark);
        found
    }

    /// `query` or `EXECUTE text [USING …]`, up to the semicolon.
    pub(super) fn any_query(&mut self) -> SyntaxResult<Query> {
        if self.take("execute") { self.dynamic_query(&[";"]) } else { self.query(&[";"]).map(Query::Static) }
    }

    /// `text [USING argument, …]`
    pub(super) fn dynamic_query(&mut self, terminators: &[&str]) -> SyntaxResult<Query> {
        let text = self.expression(&[terminators, &["using"]].concat())?;
        Ok(Query::Dynamic { text, arguments: self.using_clause(terminators)? })
    }

    fn using_clause(&mut self, terminators: &[&str]) -> SyntaxResult<Vec<FragmentId>> {
        let terminators = [terminators, &[","]].concat();
        if self.take("using") { self.list(|parser| parser.expression(&terminators)) } else { Ok(Vec::new()) }
    }

    /// EXECUTE as a statement. INTO and USING may come in either order.
    pub(super) fn execute(&mut self) -> SyntaxResult<StatementKind> {
        let mut query = self.dynamic_query(&[";", "into"])?;
        let into = if self.take("into") { Some(self.destination()?) } else { None };
        if let Query::Dynamic { arguments, .. } = &mut query
            && arguments.is_empty()
        {
            *arguments = self.using_clause(&[";"])?;
        }
        Ok(StatementKind::Sql { query, into })
    }

    fn destination(&mut self) -> SyntaxResult<IntoClause> {
        Ok(IntoClause { strict: self.take("strict"), targets: self.list(Self::target)? })
    }

    /// PERFORM, CALL, DO, or any other SQL statement.
    pub(super) fn sql_statement(&mut self) -> SyntaxResult<StatementKind> {
        if self.is("perform") {
            let query = self.query(&[";"])?;
            let fragment = &mut self.fragments[query];
            fragment.sql.replace_range(.."perform".len(), "SELECT");
            fragment.at += 1;
            return Ok(StatementKind::Perform(query));
        }
        if self.is_one_of(&["call", "do"]) {
            let is_do = self.is("do");
            return Ok(StatementKind::Call { statement: self.query(&[";"])?, is_do });
        }
        if !self.is_identifier() {
            return Err(self.sql.unexpected());
        }
        self.statement_with_into()
    }

    fn statement_with_into(&mut self) -> SyntaxResult<StatementKind> {
        let start = self.sql.at();
        let creates_routine =
            self.is("create") && (1..=3).any(|ahead| self.is_at(ahead, "function") || self.is_at(ahead, "procedure"));
        let allows_into = !self.is("import");
        let (mut into, mut removed) = (None, 0..0);
        // Semicolons do not end the statement inside parentheses or inside a BEGIN ATOMIC body.
        let mut open = 0u32;
        while open > 0 || !self.is(";") {
            if self.sql.at_end() {
                return Err(self.sql.error_near("unexpected end of function definition"));
            }
            if allows_into && self.is("into") {
                if into.is_some() {
                    return Err(self.sql.error_near("INTO specified more than once"));
                }
                let from = self.sql.advance().start;
                into = Some(self.destination()?);
                removed = (from - start) as usize..(self.sql.previous_end() - start) as usize;
                continue;
            }
            if self.sql.peek() == TokenKind::LeftParen || creates_routine && self.is_one_of(&["begin", "case"]) {
                open += 1;
            } else if self.is(")") || creates_routine && self.is("end") {
                open = open.saturating_sub(1);
            } else if self.is_one_of(&["insert", "merge"]) && self.is_at(1, "into") {
                self.sql.advance();
            }
            self.sql.advance();
        }
        let mut sql = self.sql.text_from(start).to_owned();
        sql.replace_range(removed.clone(), &" ".repeat(sql[removed].chars().count()));
        sql.truncate(sql.trim_end().len());
        Ok(StatementKind::Sql { query: Query::Static(self.add_fragment(sql, FragmentKind::Statement, start)), into })
    }
}

/// Turns `$0`, the result of a polymorphic function, into an identifier, because SQL has no such parameter.
fn quote_result_variable(mut sql: String) -> String {
    let tokens = if sql.contains("$0") { lexer::tokens(&sql).unwrap_or_default() } else { Vec::new() };
    for token in tokens.iter().rev().filter(|token| token.kind == TokenKind::Param) {
        if token.text(&sql) == "$0" {
            sql.replace_range(token.start as usize..token.end as usize, "\"$0\"");
        }
    }
    sql
}
