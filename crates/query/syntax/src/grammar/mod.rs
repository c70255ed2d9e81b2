//! The SQL grammar. This file has the parser's position in the token list, its depth limit and its errors.

mod call;
mod copy;
mod cte;
mod ddl;
mod dml;
mod explain;
mod expression;
mod from;
mod job;
mod json;
mod maintenance;
mod merge;
mod names;
mod options;
mod portal;
mod primary;
mod query;
mod settings;
mod statement;
mod transaction;
mod types;
mod window;

use std::hash::{DefaultHasher, Hasher};

use crate::ast::*;
use crate::keyword::Kw;
use crate::lexer::{Token, TokenKind, syntax_error};
use crate::{SyntaxError, SyntaxResult};

/// How high a syntax tree may be, counted in nested expressions and queries.
pub const DEPTH_MAX: u32 = 1000;

pub struct Parser<'a> {
    pub(crate) source: &'a str,
    tokens: &'a [Token],
    next: usize,
    /// How many productions that may nest are open.
    depth: u32,
    /// The `depth` of the outermost operators of the select list item that is being parsed.
    target_depth: Option<u32>,
    /// The height of the tallest tree built since the current production began.
    height: u32,
    /// The number of names that have been made up for subqueries without an alias.
    unnamed_subqueries: u32,
    /// [`ParsedStatement::parameter`] of the current statement.
    pub(crate) parameter: Option<(u32, At)>,
    /// The positions of the values of settings and options that are no strings. They may be spelled like names.
    pub(crate) setting_values: Vec<At>,
}

impl<'a> Parser<'a> {
    /// `tokens` are those of `source`, `End` last.
    pub(crate) fn new(source: &'a str, tokens: &'a [Token]) -> Parser<'a> {
        assert!(tokens.last().is_some_and(|token| token.kind == TokenKind::End), "the token list has an end");
        Parser {
            source,
            tokens,
            next: 0,
            depth: 0,
            target_depth: None,
            height: 0,
            unnamed_subqueries: 0,
            parameter: None,
            setting_values: Vec::new(),
        }
    }

    /// Runs a production that may contain itself: limits the recursion depth and the height of the tree.
    pub(crate) fn nested<T>(&mut self, production: impl FnOnce(&mut Self) -> SyntaxResult<T>) -> SyntaxResult<T> {
        if self.depth >= DEPTH_MAX {
            return Err(too_deep());
        }
        self.depth += 1;
        let outer = std::mem::take(&mut self.height);
        let result = stacker::maybe_grow(96 << 10, 1 << 20, || production(self));
        self.depth -= 1;
        self.height = outer.max(self.height + 1);
        if self.height > DEPTH_MAX {
            return Err(too_deep());
        }
        result
    }

    /// Accounts for a node added above the trees built so far (`a + b + c` grows to the left without nesting).
    pub(crate) fn grow(&mut self) -> SyntaxResult<()> {
        self.height += 1;
        if self.height > DEPTH_MAX { Err(too_deep()) } else { Ok(()) }
    }

    pub(crate) fn token(&self) -> Token {
        interrupt::advance(16);
        self.tokens[self.next]
    }

    pub(crate) fn peek(&self) -> TokenKind {
        self.token().kind
    }

    pub(crate) fn peek_at(&self, ahead: usize) -> TokenKind {
        self.tokens.get(self.next + ahead).map_or(TokenKind::End, |token| token.kind)
    }

    pub(crate) fn at(&self) -> At {
        self.token().start
    }

    pub(crate) fn at_end(&self) -> bool {
        self.peek() == TokenKind::End
    }

    pub(crate) fn previous_end(&self) -> At {
        self.next.checked_sub(1).map_or(0, |previous| self.tokens[previous].end)
    }

    pub(crate) fn is(&self, keyword: Kw) -> bool {
        self.peek() == TokenKind::Keyword(keyword)
    }

    pub(crate) fn is_at(&self, ahead: usize, keyword: Kw) -> bool {
        self.peek_at(ahead) == TokenKind::Keyword(keyword)
    }

    pub(crate) fn is_one_of(&self, keywords: &[Kw]) -> bool {
        matches!(self.peek(), TokenKind::Keyword(keyword) if keywords.contains(&keyword))
    }

    /// An unquoted word that PostgreSQL's grammar has no keyword for (`SPLIT`, names of options).
    pub(crate) fn is_word(&self, word: &str) -> bool {
        self.peek() == TokenKind::Word && self.text().eq_ignore_ascii_case(word)
    }

    pub(crate) fn is_operator(&self, symbol: &str) -> bool {
        self.peek() == TokenKind::Operator && self.text() == symbol
    }

    pub(crate) fn text(&self) -> &'a str {
        self.token().text(self.source)
    }

    pub(crate) fn mark(&self) -> usize {
        self.next
    }

    /// A hash of the tokens taken since `mark`, without the parentheses at either end. Unquoted words are folded.
    pub(crate) fn fingerprint(&self, mark: usize) -> u64 {
        let tokens = &self.tokens[mark..self.next];
        let first = tokens.iter().position(|token| token.kind != TokenKind::LeftParen).unwrap_or(0);
        let last = tokens.iter().rposition(|token| token.kind != TokenKind::RightParen).unwrap_or(0);
        let mut hasher = DefaultHasher::new();
        for token in tokens.iter().take(last + 1).skip(first) {
            let is_word = matches!(token.kind, TokenKind::Word | TokenKind::Keyword(_));
            for byte in token.text(self.source).bytes() {
                hasher.write_u8(if is_word { byte.to_ascii_lowercase() } else { byte });
            }
            hasher.write_u8(0);
        }
        hasher.finish()
    }

    pub(crate) fn back_to(&mut self, mark: usize) {
        self.next = mark;
    }

    pub(crate) fn advance(&mut self) -> Token {
        let token = self.token();
        if token.kind != TokenKind::End {
            self.next += 1;
        }
        token
    }

    pub(crate) fn take(&mut self, kind: TokenKind) -> bool {
        let found = self.peek() == kind;
        if found {
            self.advance();
        }
        found
    }

    pub(crate) fn take_kw(&mut self, keyword: Kw) -> bool {
        self.take(TokenKind::Keyword(keyword))
    }

    /// All of these in a row, or none.
    pub(crate) fn take_kws(&mut self, keywords: &[Kw]) -> bool {
        let found = keywords.iter().enumerate().all(|(ahead, &keyword)| self.is_at(ahead, keyword));
        if found {
            self.next += keywords.len();
        }
        found
    }

    pub(crate) fn take_operator(&mut self, symbol: &str) -> bool {
        let found = self.is_operator(symbol);
        if found {
            self.advance();
        }
        found
    }

    pub(crate) fn expect(&mut self, kind: TokenKind) -> SyntaxResult<Token> {
        if self.peek() == kind { Ok(self.advance()) } else { Err(self.unexpected()) }
    }

    pub(crate) fn expect_kw(&mut self, keyword: Kw) -> SyntaxResult<()> {
        self.expect(TokenKind::Keyword(keyword)).map(|_| ())
    }

    pub(crate) fn expect_kws(&mut self, keywords: &[Kw]) -> SyntaxResult<()> {
        keywords.iter().try_for_each(|&keyword| self.expect_kw(keyword))
    }

    pub(crate) fn expect_operator(&mut self, symbol: &str) -> SyntaxResult<()> {
        if self.take_operator(symbol) { Ok(()) } else { Err(self.unexpected()) }
    }

    pub(crate) fn expect_end(&mut self) -> SyntaxResult<()> {
        if self.at_end() { Ok(()) } else { Err(self.unexpected()) }
    }

    /// Skips to the end of the statement, or of the parentheses that enclose it.
    fn skip_statement(&mut self) {
        let mut open = 0;
        loop {
            match self.peek() {
                TokenKind::End => return,
                TokenKind::Semicolon if open == 0 => return,
                TokenKind::LeftParen => open += 1,
                TokenKind::RightParen if open == 0 => return,
                TokenKind::RightParen => open -= 1,
                _ => {}
            }
            self.advance();
        }
    }

    /// `syntax error at or near "…"` for the current token.
    pub(crate) fn unexpected(&self) -> SyntaxError {
        self.error_near("syntax error")
    }

    /// 42601 at a byte offset.
    pub(crate) fn error_at(&self, message: impl Into<String>, at: At) -> SyntaxError {
        syntax_error(message, at, self.source)
    }

    /// 42601 with `message` followed by the current token.
    pub(crate) fn error_near(&self, message: &str) -> SyntaxError {
        match self.peek() {
            TokenKind::End => self.error_at(format!("{message} at end of input"), self.at()),
            _ => self.error_at(format!("{message} at or near \"{}\"", self.text()), self.at()),
        }
    }

    pub(crate) fn locate(&self, error: SyntaxError, at: At) -> SyntaxError {
        error.at(Some(crate::position(self.source, at)))
    }

    pub(crate) fn text_at(&self, ahead: usize) -> &'a str {
        self.tokens.get(self.next + ahead).map_or("", |token| token.text(self.source))
    }

    /// The source text from `start` to the end of the last consumed token.
    pub(crate) fn text_from(&self, start: At) -> &'a str {
        &self.source[start as usize..self.previous_end().max(start) as usize]
    }

    /// Consumes the first keyword sequence that matches, and returns its value.
    pub(crate) fn choice<T, const N: usize>(&mut self, choices: [(&[Kw], T); N]) -> Option<T> {
        choices.into_iter().find(|(keywords, _)| self.take_kws(keywords)).map(|(_, value)| value)
    }

    /// Consumes one of two keywords. Returns true for the first.
    pub(crate) fn either(&mut self, first: Kw, second: Kw) -> SyntaxResult<bool> {
        if self.take_kw(first) { Ok(true) } else { self.expect_kw(second).map(|()| false) }
    }

    /// Skips the rest of a statement that is recognised but not supported.
    pub(crate) fn skip_unsupported(&mut self, what: impl Into<String>) -> Statement {
        self.skip_statement();
        Statement::NotSupported { what: what.into() }
    }

    pub(crate) fn is_one_of_at(&self, ahead: usize, keywords: &[Kw]) -> bool {
        keywords.iter().any(|&keyword| self.is_at(ahead, keyword))
    }
}

fn too_deep() -> SyntaxError {
    SyntaxError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
        .with_hint(format!("A statement may nest at most {DEPTH_MAX} expressions or queries into each other."))
}
