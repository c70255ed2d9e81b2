//! Grammar of the FROM clause.

use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::{Category, Kw};
use crate::lexer::TokenKind;

/// The contents of `(…)` in FROM.
enum TableParentheses {
    Query(Query),
    Table(TableRef),
}

impl Parser<'_> {
    pub(crate) fn table_ref(&mut self) -> SyntaxResult<TableRef> {
        self.nested(|parser| {
            let left = parser.table_primary()?;
            parser.joins(left)
        })
    }

    fn begins_join(&self) -> bool {
        self.is_one_of(&[Kw::Join, Kw::Inner, Kw::Left, Kw::Right, Kw::Full, Kw::Cross, Kw::Natural])
    }

    fn joins(&mut self, mut left: TableRef) -> SyntaxResult<TableRef> {
        while self.begins_join() {
            left = self.join(left)?;
            self.grow()?;
        }
        Ok(left)
    }

    fn join(&mut self, left: TableRef) -> SyntaxResult<TableRef> {
        let at = self.at();
        let natural = self.take_kw(Kw::Natural);
        let join = match self.peek() {
            TokenKind::Keyword(Kw::Cross) if !natural => JoinType::Cross,
            TokenKind::Keyword(Kw::Left) => JoinType::Left,
            TokenKind::Keyword(Kw::Right) => JoinType::Right,
            TokenKind::Keyword(Kw::Full) => JoinType::Full,
            _ => JoinType::Inner,
        };
        if join == JoinType::Inner {
            self.take_kw(Kw::Inner);
        } else {
            self.advance();
            if join != JoinType::Cross {
                self.take_kw(Kw::Outer);
            }
        }
        self.expect_kw(Kw::Join)?;
        let mut right = self.table_primary()?;
        if natural || join == JoinType::Cross {
            let constraint = if natural { JoinConstraint::Natural } else { JoinConstraint::None };
            return Ok(TableRef::Join(Box::new(JoinRef { join, left, right, constraint, alias: None, at })));
        }
        // `a JOIN b JOIN c ON … ON …`: the condition of the outer join comes last.
        while self.begins_join() {
            right = self.nested(|parser| parser.join(right))?;
        }
        let constraint = if self.take_kw(Kw::On) {
            JoinConstraint::On(self.expression()?)
        } else {
            self.expect_kw(Kw::Using)?;
            let columns = self.parenthesized_names()?;
            let alias = if self.take_kw(Kw::As) { Some(self.name()?) } else { None };
            JoinConstraint::Using { columns, alias }
        };
        Ok(TableRef::Join(Box::new(JoinRef { join, left, right, constraint, alias: None, at })))
    }

    fn table_primary(&mut self) -> SyntaxResult<TableRef> {
        let at = self.at();
        let lateral = self.take_kw(Kw::Lateral);
        if self.peek() == TokenKind::LeftParen {
            let inside = self.table_parentheses()?;
            return self.after_table_parentheses(inside, lateral, at);
        }
        if self.is(Kw::Rows) && self.is_at(1, Kw::From) && self.peek_at(2) == TokenKind::LeftParen {
            self.expect_kws(&[Kw::Rows, Kw::From])?;
            let calls = self.parenthesized(|parser| {
                let function = parser.table_function()?;
                let has_columns = parser.take_kw(Kw::As);
                let columns = if has_columns { parser.parenthesized(Self::attribute_definition)? } else { Vec::new() };
                Ok(FunctionRef { columns, ..function })
            })?;
            return self.functions(calls, lateral, at);
        }
        if self.is(Kw::Xmltable) && self.peek_at(1) == TokenKind::LeftParen {
            return Err(self.locate(crate::SyntaxError::not_supported("XMLTABLE"), self.at()));
        }
        if self.begins_function() || self.begins_keyword_function() {
            let function = self.table_function()?;
            return self.functions(vec![function], lateral, at);
        }
        if lateral {
            return Err(self.unexpected());
        }
        self.relation(true)
    }

    /// `func_expr_windowless`
    fn table_function(&mut self) -> SyntaxResult<FunctionRef> {
        let at = self.at();
        let expr = if self.begins_keyword_function() {
            self.primary()?
        } else {
            let name = self.function_name()?;
            Expr::new(ExprKind::Call(Box::new(self.plain_call(name)?)), at)
        };
        Ok(FunctionRef { expr, columns: Vec::new(), at })
    }

    /// `func_expr_common_subexpr`: `CAST(…)`, `COALESCE(…)`, `CURRENT_DATE` and the like.
    fn begins_keyword_function(&self) -> bool {
        use Kw::*;
        let calls = [Cast, Coalesce, Greatest, Least, Nullif, Extract, Overlay, Position, Substring, Trim, Normalize];
        let times = [CurrentDate, CurrentTime, CurrentTimestamp, Localtime, Localtimestamp];
        let names = [CurrentUser, CurrentRole, SessionUser, User, CurrentCatalog, CurrentSchema];
        self.is_one_of(&calls) && self.peek_at(1) == TokenKind::LeftParen
            || self.is_one_of(&times)
            || self.is_one_of(&names)
            || self.is(Collation) && self.is_at(1, For)
    }

    fn begins_function(&self) -> bool {
        let mut ahead = 0;
        loop {
            let word = match self.peek_at(ahead) {
                TokenKind::Word | TokenKind::Quoted | TokenKind::UnicodeQuoted => true,
                TokenKind::Keyword(keyword) => ahead > 0 || keyword.category() != Category::Reserved,
                _ => false,
            };
            match self.peek_at(ahead + 1) {
                TokenKind::Dot if word => ahead += 2,
                TokenKind::LeftParen => return word && !self.is(Kw::Only),
                _ => return false,
            }
        }
    }

    pub(crate) fn function_name(&mut self) -> SyntaxResult<Vec<Name>> {
        let first = self.non_reserved()?;
        self.attributes(first)
    }

    fn functions(&mut self, calls: Vec<FunctionRef>, lateral: bool, at: At) -> SyntaxResult<TableRef> {
        let mut functions =
            FunctionsRef { lateral, calls, ordinality: false, alias: None, trailing_definitions: None, at };
        functions.ordinality = self.take_kws(&[Kw::With, Kw::Ordinality]);
        let with_as = self.take_kw(Kw::As);
        if with_as && self.peek() == TokenKind::LeftParen {
            self.define_columns(&mut functions)?;
        } else if with_as || self.could_be_name() && !self.begins_json_format() {
            let name = self.name()?;
            let mut columns = Vec::new();
            if self.peek() == TokenKind::LeftParen {
                let is_definition = !matches!(self.peek_at(2), TokenKind::Comma | TokenKind::RightParen);
                if is_definition {
                    self.define_columns(&mut functions)?;
                } else {
                    columns = self.parenthesized_names()?;
                }
            }
            functions.alias = Some(Alias { name, columns });
        }
        Ok(TableRef::Functions(Box::new(functions)))
    }

    fn define_columns(&mut self, functions: &mut FunctionsRef) -> SyntaxResult<()> {
        let at = self.at();
        let columns = self.parenthesized(Self::attribute_definition)?;
        if let Some(call) = functions.calls.first_mut() {
            functions.trailing_definitions = Some(TrailingDefinitions { replaces_own: !call.columns.is_empty(), at });
            call.columns = columns;
        }
        Ok(())
    }

    fn table_parentheses(&mut self) -> SyntaxResult<TableParentheses> {
        self.nested(|parser| {
            parser.expect(TokenKind::LeftParen)?;
            let inside = if parser.begins_query() {
                TableParentheses::Query(parser.query()?)
            } else if parser.peek() == TokenKind::LeftParen {
                let at = parser.at();
                match parser.table_parentheses()? {
                    TableParentheses::Query(query)
                        if parser.peek() == TokenKind::RightParen || parser.continues_query() =>
                    {
                        TableParentheses::Query(parser.query_from(query, at)?)
                    }
                    inner => {
                        let left = parser.after_table_parentheses(inner, false, at)?;
                        TableParentheses::Table(parser.joins(left)?)
                    }
                }
            } else {
                TableParentheses::Table(parser.table_ref()?)
            };
            parser.expect(TokenKind::RightParen)?;
            Ok(inside)
        })
    }

    fn after_table_parentheses(&mut self, inside: TableParentheses, lateral: bool, at: At) -> SyntaxResult<TableRef> {
        let alias = self.alias()?;
        match inside {
            TableParentheses::Query(query) => {
                let alias = alias.or_else(|| Some(self.unused_alias(at)));
                Ok(TableRef::Query { query: Box::new(query), lateral, alias, at })
            }
            TableParentheses::Table(TableRef::Join(mut join)) if !lateral => {
                if alias.is_some() {
                    join.alias = alias;
                }
                Ok(TableRef::Join(join))
            }
            TableParentheses::Table(_) => Err(self.unexpected()),
        }
    }

    /// The alias that PostgreSQL prints for a subquery without one. The text does not contain it, so nothing refers to it.
    fn unused_alias(&mut self, at: At) -> Alias {
        loop {
            interrupt::advance(self.source.len());
            let name = match self.unnamed_subqueries {
                0 => "unnamed_subquery".to_owned(),
                number => format!("unnamed_subquery_{number}"),
            };
            self.unnamed_subqueries += 1;
            if !self.source.contains(&name) {
                return Alias { name: Name::new(name, at), columns: Vec::new() };
            }
        }
    }

    fn alias(&mut self) -> SyntaxResult<Option<Alias>> {
        if self.begins_system_time() || self.begins_json_format() || !self.take_kw(Kw::As) && !self.could_be_name() {
            return Ok(None);
        }
        let name = self.name()?;
        let columns = self.optional_names()?;
        Ok(Some(Alias { name, columns }))
    }

    /// `relation_expr`, with alias and TABLESAMPLE where they may follow.
    pub(crate) fn relation(&mut self, with_alias: bool) -> SyntaxResult<TableRef> {
        let (name, only) = self.relation_name()?;
        let alias = if with_alias { self.alias()? } else { None };
        let sampled = if self.take_kw(Kw::Tablesample) { Some(Box::new(self.table_sample()?)) } else { None };
        Ok(TableRef::Relation { name, only, alias, sampled })
    }

    /// `name`, `name *`, `ONLY name`, `ONLY (name)`
    pub(crate) fn relation_name(&mut self) -> SyntaxResult<(ObjectName, bool)> {
        if self.take_kw(Kw::Only) {
            let parenthesis = self.take(TokenKind::LeftParen);
            let name = self.object_name()?;
            if parenthesis {
                self.expect(TokenKind::RightParen)?;
            }
            return Ok((name, true));
        }
        let name = self.object_name()?;
        self.take_operator("*");
        Ok((name, false))
    }

    fn table_sample(&mut self) -> SyntaxResult<TableSample> {
        let at = self.at();
        let method = self.function_name()?;
        let args = self.parenthesized(Self::expression)?;
        let mut seed = None;
        if self.take_kw(Kw::Repeatable) {
            self.expect(TokenKind::LeftParen)?;
            seed = Some(self.expression()?);
            self.expect(TokenKind::RightParen)?;
        }
        Ok(TableSample { method, args, seed, at })
    }
}
