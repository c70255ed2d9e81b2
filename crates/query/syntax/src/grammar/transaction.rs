//! Grammar of transaction control.

use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn transaction(&mut self, keyword: Kw) -> SyntaxResult<Utility> {
        self.advance();
        match keyword {
            Kw::Begin => {
                self.work();
                let (modes, system_time) = self.transaction_modes(false)?;
                Ok(Utility::Begin { modes, system_time, is_start: false })
            }
            Kw::Start => {
                self.expect_kw(Kw::Transaction)?;
                let (modes, system_time) = self.transaction_modes(false)?;
                Ok(Utility::Begin { modes, system_time, is_start: true })
            }
            Kw::Commit if self.take_kw(Kw::Prepared) => Ok(Utility::CommitPrepared(self.string()?)),
            Kw::Commit | Kw::End => {
                self.work();
                Ok(Utility::Commit { chain: self.chain_clause()? })
            }
            Kw::Rollback if self.take_kw(Kw::Prepared) => Ok(Utility::RollbackPrepared(self.string()?)),
            Kw::Rollback | Kw::Abort => {
                self.work();
                if keyword == Kw::Rollback && self.take_kw(Kw::To) {
                    self.take_kw(Kw::Savepoint);
                    return Ok(Utility::RollbackTo(self.name()?));
                }
                Ok(Utility::Rollback { chain: self.chain_clause()? })
            }
            Kw::Savepoint => Ok(Utility::Savepoint(self.name()?)),
            _ => {
                self.take_kw(Kw::Savepoint);
                Ok(Utility::Release(self.name()?))
            }
        }
    }

    fn work(&mut self) {
        let _ = self.take_kw(Kw::Work) || self.take_kw(Kw::Transaction);
    }

    fn chain_clause(&mut self) -> SyntaxResult<bool> {
        if !self.take_kw(Kw::And) {
            return Ok(false);
        }
        let chain = !self.take_kw(Kw::No);
        self.expect_kw(Kw::Chain)?;
        Ok(chain)
    }

    /// `ISOLATION LEVEL …`, `READ ONLY`, `DEFERRABLE`, `AS OF SYSTEM TIME …`, with or without commas between them.
    pub(crate) fn transaction_modes(
        &mut self,
        required: bool,
    ) -> SyntaxResult<(Vec<TransactionMode>, Option<SourceExpr>)> {
        let mut modes = Vec::new();
        let mut system_time = None;
        loop {
            if system_time.is_none()
                && let Some(written) = self.system_time()?
            {
                system_time = Some(written);
                self.take(TokenKind::Comma);
                continue;
            }
            let mode = if self.take_kws(&[Kw::Isolation, Kw::Level]) {
                TransactionMode::Isolation(self.isolation_level()?)
            } else if self.take_kws(&[Kw::Read, Kw::Only]) {
                TransactionMode::ReadOnly(true)
            } else if self.take_kws(&[Kw::Read, Kw::Write]) {
                TransactionMode::ReadOnly(false)
            } else if self.take_kw(Kw::Deferrable) {
                TransactionMode::Deferrable(true)
            } else if self.take_kws(&[Kw::Not, Kw::Deferrable]) {
                TransactionMode::Deferrable(false)
            } else if required && modes.is_empty() && system_time.is_none() {
                return Err(self.unexpected());
            } else {
                return Ok((modes, system_time));
            };
            modes.push(mode);
            let words = [Kw::Isolation, Kw::Read, Kw::Deferrable, Kw::Not, Kw::As];
            if self.take(TokenKind::Comma) && !self.is_one_of(&words) {
                return Err(self.unexpected());
            }
        }
    }

    fn isolation_level(&mut self) -> SyntaxResult<IsolationLevel> {
        if self.take_kw(Kw::Serializable) {
            return Ok(IsolationLevel::Serializable);
        }
        if self.take_kws(&[Kw::Repeatable, Kw::Read]) {
            return Ok(IsolationLevel::RepeatableRead);
        }
        if self.take_kws(&[Kw::Read, Kw::Committed]) {
            return Ok(IsolationLevel::ReadCommitted);
        }
        self.expect_kws(&[Kw::Read, Kw::Uncommitted])?;
        Ok(IsolationLevel::ReadUncommitted)
    }
}
