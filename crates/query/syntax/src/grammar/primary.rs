//! Grammar of the operands of expressions: literals, names, parentheses and keyword constructs.

use super::expression::{LOOSEST, Parenthesized, sql_call};
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::{Category, Kw};
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    pub(crate) fn primary(&mut self) -> SyntaxResult<Expr> {
        let token = self.token();
        let at = token.start;
        let kind = match token.kind {
            TokenKind::Integer | TokenKind::Decimal => {
                self.advance();
                ExprKind::Number(token.number(self.source).into_owned())
            }
            TokenKind::Bits | TokenKind::Hex => {
                self.advance();
                let text = token.text(self.source);
                let digits: String = crate::lexer::pieces(text, false).collect();
                ExprKind::Bits(format!("{}{digits}", text[..1].to_ascii_lowercase()))
            }
            TokenKind::Param => {
                self.advance();
                let number = token.text(self.source)[1..].parse().ok().filter(|&number| (1..=65_535).contains(&number));
                let Some(number) = number else {
                    let message = format!("there is no parameter {}", token.text(self.source));
                    return Err(SyntaxError::new(sqlstate::UNDEFINED_PARAMETER, message)
                        .at(Some(crate::position(self.source, at))));
                };
                self.parameter.get_or_insert((number, at));
                return self.indirection(Expr::new(ExprKind::Param(number), at));
            }
            _ if token.is_string() => ExprKind::Text(self.string()?),
            TokenKind::LeftParen => return self.parenthesized_primary(),
            TokenKind::Keyword(keyword) => return self.keyword_primary(keyword, at),
            TokenKind::Operator if token.text(self.source) == "*" => return Err(self.unexpected()),
            _ => return self.name_primary(),
        };
        Ok(Expr::new(kind, at))
    }

    /// `(…)`: an expression, a row, or a query, with any field selections and subscripts after it.
    fn parenthesized_primary(&mut self) -> SyntaxResult<Expr> {
        let at = self.at();
        let expr = match self.parentheses()? {
            Parenthesized::Query(query) => Expr::new(ExprKind::Subquery(query), at),
            Parenthesized::Exprs(mut list) if list.len() == 1 => match list.pop() {
                Some(expr) => expr,
                None => return Err(self.unexpected()),
            },
            Parenthesized::Exprs(list) => return Ok(Expr::new(ExprKind::Row(list), at)),
        };
        self.indirection(expr)
    }

    /// Parses `(…)`. In `((SELECT 1) + 1)` it becomes clear only after the inner parenthesis that the content is not a
    /// query.
    pub(crate) fn parentheses(&mut self) -> SyntaxResult<Parenthesized> {
        self.nested(|parser| {
            parser.expect(TokenKind::LeftParen)?;
            let content = parser.parenthesis_content()?;
            parser.expect(TokenKind::RightParen)?;
            Ok(content)
        })
    }

    fn parenthesis_content(&mut self) -> SyntaxResult<Parenthesized> {
        let mark = self.mark();
        let subquery = |query, parser: &Self| Box::new(Subquery { query, fingerprint: parser.fingerprint(mark) });
        if self.begins_query() {
            return Ok(Parenthesized::Query(subquery(self.query()?, self)));
        }
        if self.peek() != TokenKind::LeftParen {
            return Ok(Parenthesized::Exprs(self.expressions()?));
        }
        let at = self.at();
        let first = match self.parentheses()? {
            Parenthesized::Query(query) => {
                if self.peek() == TokenKind::RightParen || self.continues_query() {
                    return Ok(Parenthesized::Query(subquery(self.query_from(query.query, at)?, self)));
                }
                Expr::new(ExprKind::Subquery(query), at)
            }
            Parenthesized::Exprs(mut list) if list.len() == 1 => match list.pop() {
                Some(expr) => expr,
                None => return Err(self.unexpected()),
            },
            Parenthesized::Exprs(list) => Expr::new(ExprKind::Row(list), at),
        };
        let first = self.indirection(first)?;
        let mut list = vec![self.infix(first, LOOSEST, false)?];
        while self.take(TokenKind::Comma) {
            list.push(self.expression()?);
        }
        Ok(Parenthesized::Exprs(list))
    }

    /// `.name`, `.*`, `[i]`, `[a:b]` after an expression.
    pub(crate) fn indirection(&mut self, mut expr: Expr) -> SyntaxResult<Expr> {
        loop {
            let at = self.at();
            match self.peek() {
                TokenKind::Dot => {
                    self.advance();
                    self.grow()?;
                    let kind = if self.take_operator("*") {
                        ExprKind::FieldStar(Box::new(expr))
                    } else {
                        ExprKind::Field(Box::new(expr), self.label()?)
                    };
                    expr = Expr::new(kind, at);
                }
                TokenKind::LeftBracket => {
                    let mut subscripts = Vec::new();
                    while self.peek() == TokenKind::LeftBracket {
                        subscripts.push(self.subscript()?);
                    }
                    self.grow()?;
                    expr = Expr::new(ExprKind::Subscript(Box::new(expr), subscripts), at);
                }
                _ => return Ok(expr),
            }
        }
    }

    pub(crate) fn subscript(&mut self) -> SyntaxResult<Subscript> {
        self.expect(TokenKind::LeftBracket)?;
        let lower = if self.peek() == TokenKind::Colon { None } else { Some(self.expression()?) };
        let subscript = if self.take(TokenKind::Colon) {
            let upper = if self.peek() == TokenKind::RightBracket { None } else { Some(self.expression()?) };
            Subscript::Slice(lower, upper)
        } else {
            Subscript::Index(lower.ok_or_else(|| self.unexpected())?)
        };
        self.expect(TokenKind::RightBracket)?;
        Ok(subscript)
    }

    fn keyword_primary(&mut self, keyword: Kw, at: At) -> SyntaxResult<Expr> {
        // Most of these keywords are not reserved. Without a parenthesis they are names.
        let is_called = self.peek_at(1) == TokenKind::LeftParen;
        let kind = match keyword {
            Kw::Null => self.literal(ExprKind::Null),
            Kw::True => self.literal(ExprKind::Bool(true)),
            Kw::False => self.literal(ExprKind::Bool(false)),
            Kw::Case => return self.case(),
            Kw::Cast => return self.cast(),
            Kw::Array if self.peek_at(1) == TokenKind::LeftBracket => {
                self.advance();
                let array = self.array_literal()?;
                return self.indirection(Expr::new(array.kind, at));
            }
            Kw::Array => {
                self.advance();
                match self.parentheses()? {
                    Parenthesized::Query(query) => ExprKind::ArrayQuery(query),
                    Parenthesized::Exprs(_) => return Err(self.unexpected()),
                }
            }
            Kw::Exists if is_called => {
                self.advance();
                let inside = self.at();
                match self.parentheses()? {
                    Parenthesized::Query(query) => ExprKind::Exists(query),
                    Parenthesized::Exprs(_) => return Err(self.error_at("syntax error at or near \"(\"", inside)),
                }
            }
            Kw::Row if is_called => {
                self.advance();
                self.advance();
                let fields = if self.peek() == TokenKind::RightParen { Vec::new() } else { self.expressions()? };
                self.expect(TokenKind::RightParen)?;
                ExprKind::Row(fields)
            }
            Kw::Grouping if is_called => {
                self.advance();
                ExprKind::Grouping(self.parenthesized(Self::expression)?)
            }
            Kw::Coalesce if is_called => {
                self.advance();
                ExprKind::Coalesce(self.parenthesized(Self::expression)?)
            }
            Kw::Greatest if is_called => {
                self.advance();
                ExprKind::Greatest(self.parenthesized(Self::expression)?)
            }
            Kw::Least if is_called => {
                self.advance();
                ExprKind::Least(self.parenthesized(Self::expression)?)
            }
            Kw::Nullif if is_called => {
                self.advance();
                self.expect(TokenKind::LeftParen)?;
                let left = self.expression()?;
                self.expect(TokenKind::Comma)?;
                let right = self.expression()?;
                self.expect(TokenKind::RightParen)?;
                ExprKind::NullIf(Box::new((left, right)))
            }
            Kw::CurrentDate => self.literal(ExprKind::Special(SpecialValue::CurrentDate, None)),
            Kw::CurrentTime => self.special_time(SpecialValue::CurrentTime)?,
            Kw::CurrentTimestamp => self.special_time(SpecialValue::CurrentTimestamp)?,
            Kw::Localtime => self.special_time(SpecialValue::LocalTime)?,
            Kw::Localtimestamp => self.special_time(SpecialValue::LocalTimestamp)?,
            Kw::CurrentUser => self.literal(ExprKind::Special(SpecialValue::CurrentUser, None)),
            Kw::CurrentRole => self.literal(ExprKind::Special(SpecialValue::CurrentRole, None)),
            Kw::SessionUser => self.literal(ExprKind::Special(SpecialValue::SessionUser, None)),
            Kw::User => self.literal(ExprKind::Special(SpecialValue::User, None)),
            Kw::CurrentCatalog => self.literal(ExprKind::Special(SpecialValue::CurrentCatalog, None)),
            Kw::CurrentSchema if !is_called => self.literal(ExprKind::Special(SpecialValue::CurrentSchema, None)),
            Kw::Extract | Kw::Overlay | Kw::Position | Kw::Substring | Kw::Trim | Kw::Normalize | Kw::Treat
                if is_called =>
            {
                return self.sql_function(keyword);
            }
            Kw::Collation if self.is_at(1, Kw::For) => {
                self.expect_kws(&[Kw::Collation, Kw::For])?;
                let args = self.parenthesized(Self::expression)?;
                return Ok(sql_call("pg_collation_for", args, at));
            }
            Kw::Xmlconcat
            | Kw::Xmlelement
            | Kw::Xmlexists
            | Kw::Xmlforest
            | Kw::Xmlparse
            | Kw::Xmlpi
            | Kw::Xmlroot
            | Kw::Xmlserialize
                if is_called =>
            {
                let at = Some(crate::position(self.source, at));
                return Err(SyntaxError::not_supported(keyword.text()).at(at));
            }
            _ => {
                if let Some(literal) = self.typed_literal()? {
                    return Ok(literal);
                }
                return self.name_primary();
            }
        };
        Ok(Expr::new(kind, at))
    }

    fn literal(&mut self, kind: ExprKind) -> ExprKind {
        self.advance();
        kind
    }

    fn special_time(&mut self, value: SpecialValue) -> SyntaxResult<ExprKind> {
        self.advance();
        if !self.take(TokenKind::LeftParen) {
            return Ok(ExprKind::Special(value, None));
        }
        let precision = self.small_integer()?;
        self.expect(TokenKind::RightParen)?;
        Ok(ExprKind::Special(value, Some(precision)))
    }

    /// `integer '1'`, `timestamp with time zone '…'`, `interval '1' day`: a type that SQL spells with keywords,
    /// before a string. Those words are names of columns elsewhere.
    fn typed_literal(&mut self) -> SyntaxResult<Option<Expr>> {
        let mark = self.mark();
        let at = self.at();
        let is_interval = self.is(Kw::Interval);
        let Ok(Some(mut ty)) = self.sql_type() else {
            self.back_to(mark);
            return Ok(None);
        };
        if !self.token().is_string() {
            self.back_to(mark);
            return Ok(None);
        }
        let has_length = self.text_from(at).ends_with(')');
        let literal = Expr { at: self.at(), kind: ExprKind::Text(self.string()?) };
        if !has_length && matches!(ty.names[1].as_str(), "bit" | "bpchar") {
            // The default length of 1 does not apply to a literal.
            ty.modifiers.clear();
        }
        if is_interval && ty.modifiers.is_empty() {
            ty.modifiers = self.interval_fields()?;
        }
        Ok(Some(Expr::new(ExprKind::Cast(Box::new(literal), Box::new(ty)), at)))
    }

    /// A column, a function call, or a type name before a string.
    fn name_primary(&mut self) -> SyntaxResult<Expr> {
        let at = self.at();
        let first_category = match self.peek() {
            TokenKind::Keyword(keyword) => Some(keyword.category()),
            TokenKind::Word | TokenKind::Quoted | TokenKind::UnicodeQuoted => None,
            _ => return Err(self.unexpected()),
        };
        if first_category == Some(Category::Reserved) && !self.is(Kw::CurrentSchema) {
            return Err(self.unexpected());
        }
        let mut names = vec![self.label()?];
        while self.peek() == TokenKind::Dot {
            if self.peek_at(1) == TokenKind::Operator && first_category != Some(Category::TypeOrFunction) {
                self.advance();
                self.expect_operator("*")?;
                return Ok(Expr::new(ExprKind::Star(names), at));
            }
            self.advance();
            names.push(self.label()?);
        }
        let may_be_function = names.len() > 1 || first_category != Some(Category::ColumnName);
        if self.peek() == TokenKind::LeftParen && may_be_function {
            let call = self.call(names)?;
            if self.token().is_string() && call.over.is_none() && call.filter.is_none() && !call.star {
                return self.literal_of_type(call.name, call.args, at);
            }
            return self.indirection(Expr::new(ExprKind::Call(Box::new(call)), at));
        }
        if self.token().is_string() && may_be_function {
            return self.literal_of_type(names, Vec::new(), at);
        }
        if first_category == Some(Category::TypeOrFunction) {
            return Err(self.unexpected());
        }
        self.indirection(Expr::new(ExprKind::Column(names), at))
    }

    fn literal_of_type(&mut self, names: Vec<Name>, modifiers: Vec<Expr>, at: At) -> SyntaxResult<Expr> {
        let inside = self.at();
        let literal = Expr::new(ExprKind::Text(self.string()?), inside);
        let ty = TypeName { names, modifiers, dimensions: 0, setof: false, of_column: false, at };
        Ok(Expr::new(ExprKind::Cast(Box::new(literal), Box::new(ty)), at))
    }

    fn case(&mut self) -> SyntaxResult<Expr> {
        let at = self.at();
        self.expect_kw(Kw::Case)?;
        let operand = if self.is(Kw::When) { None } else { Some(self.expression()?) };
        let mut whens = Vec::new();
        while self.take_kw(Kw::When) {
            let condition = self.expression()?;
            self.expect_kw(Kw::Then)?;
            whens.push((condition, self.expression()?));
        }
        if whens.is_empty() {
            return Err(self.unexpected());
        }
        let otherwise = if self.take_kw(Kw::Else) { Some(self.expression()?) } else { None };
        self.expect_kw(Kw::End)?;
        Ok(Expr::new(ExprKind::Case(Box::new(Case { operand, whens, otherwise })), at))
    }

    fn cast(&mut self) -> SyntaxResult<Expr> {
        let at = self.at();
        self.expect_kw(Kw::Cast)?;
        self.expect(TokenKind::LeftParen)?;
        let arg = self.expression()?;
        self.expect_kw(Kw::As)?;
        let ty = self.type_name()?;
        self.expect(TokenKind::RightParen)?;
        Ok(Expr::new(ExprKind::Cast(Box::new(arg), Box::new(ty)), at))
    }

    /// `[a, b]`, `[[a], [b]]`
    fn array_literal(&mut self) -> SyntaxResult<Expr> {
        self.nested(|parser| {
            let at = parser.at();
            parser.expect(TokenKind::LeftBracket)?;
            let mut elements = Vec::new();
            if parser.peek() == TokenKind::LeftBracket {
                elements = parser.list(Self::array_literal)?;
            } else if parser.peek() != TokenKind::RightBracket {
                elements = parser.expressions()?;
            }
            parser.expect(TokenKind::RightBracket)?;
            Ok(Expr::new(ExprKind::Array(elements), at))
        })
    }
}
