//! Grammar of function calls, including those that SQL writes with keywords.

use super::expression::{OPERATOR, sql_call};
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    /// `(args)` after a function's name.
    pub(crate) fn plain_call(&mut self, name: Vec<Name>) -> SyntaxResult<Call> {
        let mut call = Call::new(name, Vec::new());
        self.nested(|parser| parser.call_arguments(&mut call))?;
        Ok(call)
    }

    /// `(args) [WITHIN GROUP …] [FILTER …] [OVER …]` after a function's name.
    pub(crate) fn call(&mut self, name: Vec<Name>) -> SyntaxResult<Call> {
        let mut call = self.plain_call(name)?;
        if self.take_kws(&[Kw::Within, Kw::Group]) {
            self.expect(TokenKind::LeftParen)?;
            call.replaced_order = call.order_by.first().map(|item| item.expr.at);
            call.order_by = self.order_by()?;
            call.within_group = true;
            self.expect(TokenKind::RightParen)?;
        }
        if self.is(Kw::Filter) && self.peek_at(1) == TokenKind::LeftParen {
            self.advance();
            self.advance();
            self.expect_kw(Kw::Where)?;
            call.filter = Some(self.expression()?);
            self.expect(TokenKind::RightParen)?;
        }
        if self.is(Kw::Over) && (self.peek_at(1) == TokenKind::LeftParen || self.could_be_name_at(1)) {
            self.advance();
            call.over = Some(self.over()?);
        }
        Ok(call)
    }

    fn call_arguments(&mut self, call: &mut Call) -> SyntaxResult<()> {
        self.expect(TokenKind::LeftParen)?;
        match &call.name[..] {
            [name] if let Some(construct) = JsonConstruct::named(name.as_str()) => {
                self.json_arguments(construct, call)?
            }
            _ => self.ordinary_arguments(call)?,
        }
        self.expect(TokenKind::RightParen).map(drop)
    }

    pub(super) fn ordinary_arguments(&mut self, call: &mut Call) -> SyntaxResult<()> {
        if self.peek() == TokenKind::RightParen {
            return Ok(());
        }
        if self.is_operator("*") && self.peek_at(1) == TokenKind::RightParen {
            self.advance();
            call.star = true;
            return Ok(());
        }
        if !self.take_kw(Kw::All) {
            call.distinct = self.take_kw(Kw::Distinct);
        }
        loop {
            call.variadic |= self.take_kw(Kw::Variadic);
            let named = matches!(self.peek_at(1), TokenKind::ColonEquals | TokenKind::Arrow);
            if named {
                let name = self.label()?;
                if call.arg_names.contains(&name) {
                    return Err(self.error_at(format!("argument name \"{name}\" used more than once"), name.at));
                }
                call.arg_names.push(name);
                self.advance();
            } else if !call.arg_names.is_empty() {
                return Err(self.error_at("positional argument cannot follow named argument", self.at()));
            }
            call.args.push(self.expression()?);
            if call.variadic || !self.take(TokenKind::Comma) {
                break;
            }
        }
        if self.is(Kw::Order) {
            call.order_by = self.order_by()?;
        }
        Ok(())
    }

    /// Functions whose arguments SQL separates with words.
    pub(crate) fn sql_function(&mut self, keyword: Kw) -> SyntaxResult<Expr> {
        let at = self.at();
        let mark = self.mark();
        self.advance();
        self.expect(TokenKind::LeftParen)?;
        let (name, args) = match keyword {
            Kw::Extract => ("extract", self.extract_arguments()?),
            Kw::Position => {
                let what = self.restricted_expression()?;
                self.expect_kw(Kw::In)?;
                ("position", vec![self.restricted_expression()?, what])
            }
            Kw::Trim => self.trim_arguments()?,
            Kw::Overlay | Kw::Substring => {
                let name = if keyword == Kw::Overlay { "overlay" } else { "substring" };
                match self.word_separated_arguments(keyword)? {
                    Some(args) => (name, args),
                    None => {
                        // With commas it is an ordinary call.
                        self.back_to(mark + 1);
                        let call = self.call(vec![Name::new(name, at)])?;
                        return self.indirection(Expr::new(ExprKind::Call(Box::new(call)), at));
                    }
                }
            }
            Kw::Normalize => {
                let mut args = vec![self.expression()?];
                if self.take(TokenKind::Comma) {
                    if !self.is_one_of(&[Kw::Nfc, Kw::Nfd, Kw::Nfkc, Kw::Nfkd]) {
                        return Err(self.unexpected());
                    }
                    args.push(Expr::new(ExprKind::Text(self.text().to_ascii_uppercase()), self.at()));
                    self.advance();
                }
                ("normalize", args)
            }
            _ => {
                return Err(SyntaxError::not_supported(keyword.text().to_uppercase())
                    .at(Some(crate::position(self.source, at))));
            }
        };
        self.expect(TokenKind::RightParen)?;
        Ok(sql_call(name, args, at))
    }

    fn extract_arguments(&mut self) -> SyntaxResult<Vec<Expr>> {
        let at = self.at();
        let field = if self.token().is_string() { self.string()? } else { self.label()?.text };
        self.expect_kw(Kw::From)?;
        Ok(vec![Expr::new(ExprKind::Text(field), at), self.expression()?])
    }

    fn trim_arguments(&mut self) -> SyntaxResult<(&'static str, Vec<Expr>)> {
        let name = if self.take_kw(Kw::Leading) {
            "ltrim"
        } else if self.take_kw(Kw::Trailing) {
            "rtrim"
        } else {
            self.take_kw(Kw::Both);
            "btrim"
        };
        if self.take_kw(Kw::From) {
            return Ok((name, self.expressions()?));
        }
        let first = self.expression()?;
        if self.take_kw(Kw::From) {
            let mut args = self.expressions()?;
            args.push(first);
            return Ok((name, args));
        }
        let mut args = vec![first];
        while self.take(TokenKind::Comma) {
            args.push(self.expression()?);
        }
        Ok((name, args))
    }

    /// `a PLACING b FROM c [FOR d]`; `a FROM b FOR c`, `a FOR b`, `a SIMILAR b ESCAPE c`. `None`: with commas.
    fn word_separated_arguments(&mut self, keyword: Kw) -> SyntaxResult<Option<Vec<Expr>>> {
        if self.peek() == TokenKind::RightParen {
            return Ok(None);
        }
        // SIMILAR separates arguments here: the first one is read without operators of its level.
        let mut args = vec![self.operand(OPERATOR, false)?];
        if keyword == Kw::Overlay {
            if !self.take_kw(Kw::Placing) {
                return Ok(None);
            }
            args.push(self.expression()?);
            self.expect_kw(Kw::From)?;
            args.push(self.expression()?);
            if self.take_kw(Kw::For) {
                args.push(self.expression()?);
            }
            return Ok(Some(args));
        }
        if self.take_kw(Kw::Similar) {
            args.push(self.expression()?);
            self.expect_kw(Kw::Escape)?;
            args.push(self.expression()?);
            return Ok(Some(args));
        }
        let (mut from, mut length) = (None, None);
        loop {
            if from.is_none() && self.take_kw(Kw::From) {
                from = Some(self.expression()?);
            } else if length.is_none() && self.take_kw(Kw::For) {
                length = Some(self.expression()?);
            } else {
                break;
            }
        }
        match (from, length) {
            (None, None) => return Ok(None),
            (Some(from), length) => {
                args.push(from);
                args.extend(length);
            }
            (None, Some(length)) => {
                let at = length.at;
                args.push(Expr::new(ExprKind::Number("1".into()), at));
                let ty = TypeName::builtin("int4", at);
                args.push(Expr::new(ExprKind::Cast(Box::new(length), Box::new(ty)), at));
            }
        }
        Ok(Some(args))
    }
}
