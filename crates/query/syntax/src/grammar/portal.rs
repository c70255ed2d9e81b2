//! Grammar of prepared statements and cursors.

use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    pub(crate) fn prepare(&mut self) -> SyntaxResult<Utility> {
        self.expect_kw(Kw::Prepare)?;
        if self.is(Kw::Transaction) && self.peek_at(1) != TokenKind::LeftParen && !self.is_at(1, Kw::As) {
            self.advance();
            return Ok(Utility::PrepareTransaction(self.string()?));
        }
        let name = self.name()?;
        let types = if self.peek() == TokenKind::LeftParen { self.parenthesized(Self::type_name)? } else { Vec::new() };
        self.expect_kw(Kw::As)?;
        Ok(Utility::Prepare { name, types, statement: self.preparable()? })
    }

    pub(crate) fn execute(&mut self) -> SyntaxResult<Utility> {
        self.expect_kw(Kw::Execute)?;
        let name = self.name()?;
        let args = if self.peek() == TokenKind::LeftParen { self.parenthesized(Self::expression)? } else { Vec::new() };
        Ok(Utility::Execute { name, args })
    }

    pub(crate) fn deallocate(&mut self) -> SyntaxResult<Utility> {
        self.expect_kw(Kw::Deallocate)?;
        self.take_kw(Kw::Prepare);
        let name = if self.take_kw(Kw::All) { None } else { Some(self.name()?) };
        Ok(Utility::Deallocate(name))
    }

    pub(crate) fn declare(&mut self) -> SyntaxResult<Utility> {
        self.expect_kw(Kw::Declare)?;
        let name = self.name()?;
        let (mut binary, mut scroll, mut insensitive, mut hold) = (false, None, None, false);
        loop {
            let (option, value, pair) = if self.take_kw(Kw::Binary) {
                binary = true;
                continue;
            } else if self.is(Kw::Scroll) || self.is(Kw::No) && self.is_at(1, Kw::Scroll) {
                (&mut scroll, !self.take_kw(Kw::No), "SCROLL and NO SCROLL")
            } else if self.is_one_of(&[Kw::Insensitive, Kw::Asensitive]) {
                (&mut insensitive, self.is(Kw::Insensitive), "ASENSITIVE and INSENSITIVE")
            } else {
                break;
            };
            self.advance();
            if option.replace(value) == Some(!value) {
                let message = format!("cannot specify both {pair}");
                return Err(SyntaxError::new(sqlstate::INVALID_CURSOR_DEFINITION, message));
            }
        }
        self.expect_kw(Kw::Cursor)?;
        if self.take_kws(&[Kw::With, Kw::Hold]) {
            hold = true;
        } else {
            self.take_kws(&[Kw::Without, Kw::Hold]);
        }
        self.expect_kw(Kw::For)?;
        let at = self.at();
        let query = Box::new(self.query()?);
        Ok(Utility::DeclareCursor(DeclareCursor { name, binary, scroll, hold, query, at }))
    }

    pub(crate) fn fetch(&mut self) -> SyntaxResult<Utility> {
        let is_move = self.advance().kind == TokenKind::Keyword(Kw::Move);
        let direction = self.fetch_direction()?;
        let _ = self.take_kw(Kw::From) || self.take_kw(Kw::In);
        Ok(Utility::Fetch(Fetch { cursor: self.name()?, direction, is_move }))
    }

    fn fetch_direction(&mut self) -> SyntaxResult<FetchDirection> {
        let TokenKind::Keyword(keyword) = self.peek() else {
            if self.peek() == TokenKind::Integer || self.is_operator("-") || self.is_operator("+") {
                return Ok(FetchDirection::Forward(self.signed_integer()?));
            }
            return Ok(FetchDirection::Forward(1));
        };
        // A cursor may be called `next`: the word is a direction only if a name follows.
        let alone = matches!(self.peek_at(1), TokenKind::End | TokenKind::Semicolon);
        if alone {
            return Ok(FetchDirection::Forward(1));
        }
        let direction = match keyword {
            Kw::Next => FetchDirection::Forward(1),
            Kw::Prior => FetchDirection::Backward(1),
            Kw::First => FetchDirection::Absolute(1),
            Kw::Last => FetchDirection::Absolute(-1),
            Kw::All => FetchDirection::Forward(i64::MAX),
            Kw::Absolute | Kw::Relative => {
                self.advance();
                let count = self.signed_integer()?;
                return Ok(if keyword == Kw::Absolute {
                    FetchDirection::Absolute(count)
                } else {
                    FetchDirection::Relative(count)
                });
            }
            Kw::Forward | Kw::Backward => {
                self.advance();
                let count = if self.take_kw(Kw::All) {
                    i64::MAX
                } else if self.peek() == TokenKind::Integer || self.is_operator("-") || self.is_operator("+") {
                    self.signed_integer()?
                } else {
                    1
                };
                return Ok(if keyword == Kw::Forward {
                    FetchDirection::Forward(count)
                } else {
                    FetchDirection::Backward(count)
                });
            }
            _ => return Ok(FetchDirection::Forward(1)),
        };
        self.advance();
        Ok(direction)
    }
}
