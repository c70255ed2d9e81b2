//! Grammar of operators, by precedence climbing.
//!
//! Binding powers are the levels of `gram.y`, loosest first. Non-associative levels (comparisons, LIKE, IS) reject
//! a second operator of their own level, as PostgreSQL does: `a < b < c` is a syntax error.

use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

/// How tightly operators bind.
type Power = u8;

pub(super) const LOOSEST: Power = 0;
const OR: Power = 1;
const AND: Power = 2;
const NOT: Power = 3;
const IS: Power = 4;
const COMPARISON: Power = 5;
const LIKE: Power = 6;
pub(super) const OPERATOR: Power = 7;
const SUM: Power = 8;
const PRODUCT: Power = 9;
const POWER: Power = 10;
const AT_TIME_ZONE: Power = 11;
const COLLATE: Power = 12;
const SIGN: Power = 13;

/// The reserved words that can follow a select list. None of them can follow an operator.
const AFTER_TARGETS: [Kw; 17] = [
    Kw::Into,
    Kw::From,
    Kw::Where,
    Kw::Group,
    Kw::Having,
    Kw::Window,
    Kw::Union,
    Kw::Intersect,
    Kw::Except,
    Kw::Order,
    Kw::Limit,
    Kw::Offset,
    Kw::Fetch,
    Kw::For,
    Kw::On,
    Kw::Returning,
    Kw::With,
];

/// The contents of a pair of parentheses.
pub enum Parenthesized {
    Query(Box<Subquery>),
    Exprs(Vec<Expr>),
}

impl Parser<'_> {
    /// `a_expr`
    pub(crate) fn expression(&mut self) -> SyntaxResult<Expr> {
        self.nested(|parser| parser.climb(LOOSEST, false))
    }

    /// `a_expr` in a select list, where an alias may follow without AS.
    pub(crate) fn target_expression(&mut self) -> SyntaxResult<Expr> {
        let outer = self.target_depth.replace(self.depth + 1);
        let expr = self.expression();
        self.target_depth = outer;
        expr
    }

    /// Whether the next word is an alias although it could be an operator, as in `SELECT 1 and FROM t`.
    fn is_at_alias(&self) -> bool {
        if self.target_depth != Some(self.depth) || !self.could_be_bare_label() {
            return false;
        }
        matches!(self.peek_at(1), TokenKind::Comma | TokenKind::RightParen | TokenKind::Semicolon | TokenKind::End)
            || self.is_one_of_at(1, &AFTER_TARGETS)
    }

    /// `b_expr`: without AND, OR, NOT, IS NULL, IN, LIKE, BETWEEN.
    pub(crate) fn restricted_expression(&mut self) -> SyntaxResult<Expr> {
        self.nested(|parser| parser.climb(LOOSEST, true))
    }

    pub(crate) fn operand(&mut self, min: Power, restricted: bool) -> SyntaxResult<Expr> {
        self.nested(|parser| parser.climb(min, restricted))
    }

    fn climb(&mut self, min: Power, restricted: bool) -> SyntaxResult<Expr> {
        let left = self.prefix(restricted)?;
        self.infix(left, min, restricted)
    }

    fn prefix(&mut self, restricted: bool) -> SyntaxResult<Expr> {
        let at = self.at();
        match self.peek() {
            TokenKind::Keyword(Kw::Not) if !restricted => {
                self.advance();
                let arg = self.operand(NOT, false)?;
                Ok(Expr::new(ExprKind::Not(Box::new(arg)), at))
            }
            TokenKind::Keyword(Kw::Default) if !restricted => {
                self.advance();
                Ok(Expr::new(ExprKind::Default, at))
            }
            TokenKind::Operator => {
                let symbol = self.text();
                let sign = matches!(symbol, "+" | "-");
                if !sign && matches!(symbol, "*" | "/" | "%" | "^" | "<" | ">" | "=" | "<=" | ">=" | "<>" | "!=") {
                    return Err(self.unexpected());
                }
                self.advance();
                let arg = self.operand(if sign { SIGN } else { OPERATOR + 1 }, restricted)?;
                Ok(signed(symbol, arg, at))
            }
            TokenKind::Keyword(Kw::Operator) if self.peek_at(1) == TokenKind::LeftParen => {
                let operator = self.qualified_operator()?;
                let arg = self.operand(OPERATOR + 1, restricted)?;
                Ok(Expr::new(ExprKind::Prefix(operator, Box::new(arg)), at))
            }
            _ => self.primary(),
        }
    }

    /// Continues after `left` with operators that bind at least as tightly as `min`.
    pub(crate) fn infix(&mut self, mut left: Expr, min: Power, restricted: bool) -> SyntaxResult<Expr> {
        // The level of the operator that `left` ends with, where that level does not associate.
        let mut closed: Option<Power> = None;
        loop {
            let Some(power) = self.infix_power(restricted) else { return Ok(left) };
            if power < min || self.is_at_alias() {
                return Ok(left);
            }
            if closed == Some(power) {
                return Err(self.unexpected());
            }
            let open_ended;
            (left, open_ended) = self.infix_one(left, power, restricted)?;
            self.grow()?;
            closed = (open_ended && matches!(power, IS | COMPARISON | LIKE)).then_some(power);
        }
    }

    fn infix_power(&self, restricted: bool) -> Option<Power> {
        let keyword = match self.peek() {
            TokenKind::Operator => return Some(symbol_power(self.text())),
            TokenKind::ColonColon | TokenKind::LeftBracket => return Some(SIGN + 1),
            TokenKind::Keyword(keyword) => keyword,
            _ => return None,
        };
        if restricted && !matches!(keyword, Kw::Is | Kw::Operator) {
            return None;
        }
        match keyword {
            Kw::Or => Some(OR),
            Kw::And => Some(AND),
            Kw::Is if restricted => {
                (self.is_at(1, Kw::Distinct) || self.is_at(1, Kw::Not) && self.is_at(2, Kw::Distinct)).then_some(IS)
            }
            Kw::Is | Kw::Isnull | Kw::Notnull => Some(IS),
            Kw::Between | Kw::In | Kw::Like | Kw::Ilike | Kw::Similar => Some(LIKE),
            Kw::Not => [Kw::Between, Kw::In, Kw::Like, Kw::Ilike, Kw::Similar]
                .iter()
                .any(|&next| self.is_at(1, next))
                .then_some(LIKE),
            Kw::Operator if self.peek_at(1) == TokenKind::LeftParen => Some(OPERATOR),
            Kw::At => self.is_one_of_at(1, &[Kw::Time, Kw::Local]).then_some(AT_TIME_ZONE),
            Kw::Collate => Some(COLLATE),
            // OVERLAPS binds most tightly, because its operands are two rows, and no other operator may take one of
            // them.
            Kw::Overlaps => Some(SIGN + 1),
            _ => None,
        }
    }

    /// One operator and its right side. The flag says whether the result ends with an operand of that level.
    fn infix_one(&mut self, left: Expr, power: Power, restricted: bool) -> SyntaxResult<(Expr, bool)> {
        let at = self.at();
        let boxed = Box::new;
        match self.peek() {
            TokenKind::Operator | TokenKind::Keyword(Kw::Operator) => {
                let operator = self.operator()?;
                if !restricted && self.is_one_of(&[Kw::Any, Kw::Some, Kw::All]) {
                    return Ok((self.quantified(left, operator, at)?, false));
                }
                let right = self.operand(power + 1, restricted)?;
                Ok((Expr::new(ExprKind::Binary(Box::new(Binary { operator, left, right })), at), true))
            }
            TokenKind::ColonColon => {
                self.advance();
                let ty = self.type_name()?;
                Ok((Expr::new(ExprKind::Cast(boxed(left), Box::new(ty)), at), false))
            }
            TokenKind::LeftBracket => Ok((self.indirection(left)?, false)),
            TokenKind::Keyword(Kw::Or) => Ok((self.chain(left, Kw::Or, OR, ExprKind::Or)?, false)),
            TokenKind::Keyword(Kw::And) => Ok((self.chain(left, Kw::And, AND, ExprKind::And)?, false)),
            TokenKind::Keyword(Kw::Isnull) => {
                self.advance();
                Ok((Expr::new(ExprKind::IsNull { arg: boxed(left), negated: false }, at), false))
            }
            TokenKind::Keyword(Kw::Notnull) => {
                self.advance();
                Ok((Expr::new(ExprKind::IsNull { arg: boxed(left), negated: true }, at), false))
            }
            TokenKind::Keyword(Kw::Is) => self.is_test(left, restricted),
            TokenKind::Keyword(Kw::At) => {
                if self.take_kws(&[Kw::At, Kw::Local]) {
                    return Ok((sql_call("timezone", vec![left], at), false));
                }
                self.expect_kws(&[Kw::At, Kw::Time, Kw::Zone])?;
                let zone = self.operand(AT_TIME_ZONE + 1, restricted)?;
                Ok((sql_call("timezone", vec![zone, left], at), false))
            }
            TokenKind::Keyword(Kw::Collate) => {
                self.advance();
                let name = self.any_name()?;
                Ok((Expr::new(ExprKind::Collate(boxed(left), name), at), false))
            }
            TokenKind::Keyword(Kw::Overlaps) => self.overlaps(left).map(|expr| (expr, false)),
            _ => self.like_level(left),
        }
    }

    /// `a AND b AND c` as one list.
    fn chain(&mut self, left: Expr, keyword: Kw, power: Power, make: fn(Vec<Expr>) -> ExprKind) -> SyntaxResult<Expr> {
        let at = self.at();
        let mut list = vec![left];
        while !self.is_at_alias() && self.take_kw(keyword) {
            list.push(self.operand(power + 1, false)?);
        }
        Ok(Expr::new(make(list), at))
    }

    fn is_test(&mut self, left: Expr, restricted: bool) -> SyntaxResult<(Expr, bool)> {
        let at = self.at();
        self.expect_kw(Kw::Is)?;
        let negated = self.take_kw(Kw::Not);
        let arg = Box::new(left);
        let kind = match self.peek() {
            TokenKind::Keyword(Kw::Distinct) => {
                self.expect_kws(&[Kw::Distinct, Kw::From])?;
                let right = Box::new(self.operand(IS + 1, restricted)?);
                return Ok((Expr::new(ExprKind::IsDistinct { left: arg, right, negated }, at), true));
            }
            TokenKind::Keyword(Kw::Null) => ExprKind::IsNull { arg, negated },
            TokenKind::Keyword(Kw::True) => ExprKind::IsBool { arg, value: Some(true), negated },
            TokenKind::Keyword(Kw::False) => ExprKind::IsBool { arg, value: Some(false), negated },
            TokenKind::Keyword(Kw::Unknown) => ExprKind::IsBool { arg, value: None, negated },
            TokenKind::Keyword(Kw::Document) => {
                return Err(SyntaxError::not_supported("IS DOCUMENT").at(Some(crate::position(self.source, at))));
            }
            _ if self.is_word("json") => return Ok((self.json_predicate(*arg, negated, at), false)),
            _ => return Ok((self.is_normalized(*arg, negated, at)?, false)),
        };
        self.advance();
        Ok((Expr::new(kind, at), false))
    }

    fn is_normalized(&mut self, arg: Expr, negated: bool, at: At) -> SyntaxResult<Expr> {
        let mut args = vec![arg];
        if self.is_one_of(&[Kw::Nfc, Kw::Nfd, Kw::Nfkc, Kw::Nfkd]) {
            let form = self.text().to_ascii_uppercase();
            args.push(Expr::new(ExprKind::Text(form), self.at()));
            self.advance();
        }
        self.expect_kw(Kw::Normalized)?;
        let call = sql_call("is_normalized", args, at);
        Ok(if negated { Expr::new(ExprKind::Not(Box::new(call)), at) } else { call })
    }

    /// `[NOT] BETWEEN | IN | LIKE | ILIKE | SIMILAR TO`
    fn like_level(&mut self, left: Expr) -> SyntaxResult<(Expr, bool)> {
        let at = self.at();
        let negated = self.take_kw(Kw::Not);
        let TokenKind::Keyword(keyword) = self.advance().kind else { return Err(self.unexpected()) };
        let kind = match keyword {
            Kw::Between => return self.between(left, negated, at).map(|expr| (expr, true)),
            Kw::In => return self.in_list(left, negated, at).map(|expr| (expr, false)),
            Kw::Like => LikeKind::Like,
            Kw::Ilike => LikeKind::ILike,
            _ => {
                self.expect_kw(Kw::To)?;
                LikeKind::SimilarTo
            }
        };
        if kind != LikeKind::SimilarTo && self.is_one_of(&[Kw::Any, Kw::Some, Kw::All]) {
            let symbol = match (kind, negated) {
                (LikeKind::ILike, false) => "~~*",
                (LikeKind::ILike, true) => "!~~*",
                (_, false) => "~~",
                (_, true) => "!~~",
            };
            return Ok((self.quantified(left, OperatorName::plain(symbol), at)?, false));
        }
        let pattern = self.operand(LIKE + 1, false)?;
        let escape = if self.take_kw(Kw::Escape) { Some(self.operand(LIKE + 1, false)?) } else { None };
        Ok((Expr::new(ExprKind::Like(Box::new(Like { kind, arg: left, pattern, escape, negated })), at), true))
    }

    fn between(&mut self, arg: Expr, negated: bool, at: At) -> SyntaxResult<Expr> {
        let symmetric = self.take_kw(Kw::Symmetric);
        if !symmetric {
            self.take_kw(Kw::Asymmetric);
        }
        let low = self.restricted_expression()?;
        self.expect_kw(Kw::And)?;
        let high = self.operand(LIKE + 1, false)?;
        Ok(Expr::new(ExprKind::Between(Box::new(Between { arg, low, high, negated, symmetric })), at))
    }

    fn in_list(&mut self, arg: Expr, negated: bool, at: At) -> SyntaxResult<Expr> {
        let arg = Box::new(arg);
        let kind = match self.parentheses()? {
            Parenthesized::Query(query) => ExprKind::InQuery { arg, query, negated },
            Parenthesized::Exprs(list) => ExprKind::InList { arg, list, negated },
        };
        Ok(Expr::new(kind, at))
    }

    /// After `left op`: `ANY (…)`, `SOME (…)`, `ALL (…)`.
    fn quantified(&mut self, left: Expr, operator: OperatorName, at: At) -> SyntaxResult<Expr> {
        let all = self.advance().kind == TokenKind::Keyword(Kw::All);
        let left = Box::new(left);
        let kind = match self.parentheses()? {
            Parenthesized::Query(query) => ExprKind::AnyQuery { left, operator, query, all },
            Parenthesized::Exprs(mut list) => match (list.pop(), list.is_empty()) {
                (Some(array), true) => ExprKind::AnyArray { left, operator, array: Box::new(array), all },
                _ => return Err(self.unexpected()),
            },
        };
        Ok(Expr::new(kind, at))
    }

    fn overlaps(&mut self, left: Expr) -> SyntaxResult<Expr> {
        let at = self.at();
        self.advance();
        let right = self.primary()?;
        let mut args = Vec::with_capacity(4);
        for (side, what) in [(left, "left"), (right, "right")] {
            match side.kind {
                ExprKind::Row(fields) if fields.len() == 2 => args.extend(fields),
                _ => {
                    let message = format!("wrong number of parameters on {what} side of OVERLAPS expression");
                    return Err(self.error_at(message, side.at));
                }
            }
        }
        Ok(sql_call("overlaps", args, at))
    }

    /// `qual_all_Op`: an operator symbol or `OPERATOR(schema.symbol)`.
    pub(crate) fn operator(&mut self) -> SyntaxResult<OperatorName> {
        if self.is(Kw::Operator) {
            return self.qualified_operator();
        }
        if self.peek() != TokenKind::Operator {
            return Err(self.unexpected());
        }
        let token = self.advance();
        let symbol = token.text(self.source);
        Ok(OperatorName::plain(if symbol == "!=" { "<>" } else { symbol }))
    }

    fn qualified_operator(&mut self) -> SyntaxResult<OperatorName> {
        self.expect_kw(Kw::Operator)?;
        self.expect(TokenKind::LeftParen)?;
        let mut schema = None;
        while self.peek() != TokenKind::Operator {
            schema = Some(self.name()?);
            self.expect(TokenKind::Dot)?;
        }
        let mut operator = self.operator()?;
        operator.schema = schema;
        self.expect(TokenKind::RightParen)?;
        Ok(operator)
    }

    /// `a_expr`, with its text.
    pub(crate) fn source_expression(&mut self) -> SyntaxResult<SourceExpr> {
        let start = self.at();
        let expr = self.expression()?;
        Ok(SourceExpr { expr, text: self.text_from(start).to_owned() })
    }

    pub(crate) fn parenthesized_source_expression(&mut self) -> SyntaxResult<SourceExpr> {
        self.expect(TokenKind::LeftParen)?;
        let source = self.source_expression()?;
        self.expect(TokenKind::RightParen)?;
        Ok(source)
    }

    /// `b_expr`, with its text.
    pub(crate) fn restricted_source_expression(&mut self) -> SyntaxResult<SourceExpr> {
        let start = self.at();
        let expr = self.restricted_expression()?;
        Ok(SourceExpr { expr, text: self.text_from(start).to_owned() })
    }
}

fn symbol_power(symbol: &str) -> Power {
    match symbol {
        "<" | ">" | "=" | "<=" | ">=" | "<>" | "!=" => COMPARISON,
        "+" | "-" => SUM,
        "*" | "/" | "%" => PRODUCT,
        "^" => POWER,
        _ => OPERATOR,
    }
}

/// `-5` is one literal, as it is in PostgreSQL: `-9223372036854775808` is a bigint.
fn signed(symbol: &str, mut arg: Expr, at: At) -> Expr {
    if symbol == "-"
        && let ExprKind::Number(digits) = &mut arg.kind
    {
        match digits.strip_prefix('-') {
            Some(positive) => *digits = positive.to_owned(),
            None => digits.insert(0, '-'),
        }
        arg.at = at;
        return arg;
    }
    Expr::new(ExprKind::Prefix(OperatorName::plain(symbol), Box::new(arg)), at)
}

pub(super) fn sql_call(name: &str, args: Vec<Expr>, at: At) -> Expr {
    let mut call = Call::new(vec![Name::new("pg_catalog", at), Name::new(name, at)], args);
    call.sql_syntax = true;
    Expr::new(ExprKind::Call(Box::new(call)), at)
}
