//! Splits a text into statements and dispatches each by its first keyword.

use crate::ParsedStatement;
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn statements(&mut self) -> SyntaxResult<Vec<ParsedStatement>> {
        let mut statements = Vec::with_capacity(1);
        loop {
            while self.take(TokenKind::Semicolon) {}
            if self.at_end() {
                return Ok(statements);
            }
            let start = self.at() as usize;
            let statement = self.statement()?;
            if !self.at_end() && self.peek() != TokenKind::Semicolon {
                return Err(self.unexpected());
            }
            let range = start..self.previous_end() as usize;
            statements.push(ParsedStatement { statement, range, parameter: self.parameter.take() });
        }
    }

    pub(crate) fn statement(&mut self) -> SyntaxResult<Statement> {
        let keyword = match self.peek() {
            TokenKind::Keyword(keyword) => keyword,
            TokenKind::LeftParen => return self.preparable(),
            TokenKind::Word => return self.job_statement().map(|job| utility(Utility::Job(job))),
            _ => return Err(self.unexpected()),
        };
        match keyword {
            Kw::Select | Kw::Values | Kw::Table | Kw::With | Kw::Insert | Kw::Update | Kw::Delete | Kw::Merge => {
                let start = self.at();
                let statement = self.preparable()?;
                Ok(self.select_into(statement, start))
            }
            Kw::Create => self.create(),
            Kw::Alter => self.alter(),
            Kw::Drop => self.drop_statement(),
            Kw::Truncate => self.truncate(),
            Kw::Reindex => self.reindex().map(|reindex| Statement::Ddl(Box::new(Ddl::Reindex(reindex)))),
            Kw::Comment => self.comment(),
            Kw::Grant | Kw::Revoke => self.grant(),
            Kw::Refresh => self.refresh(),
            Kw::Explain => self.explain(),
            Kw::Begin | Kw::Start | Kw::Commit | Kw::End | Kw::Rollback | Kw::Abort | Kw::Savepoint | Kw::Release => {
                self.transaction(keyword).map(utility)
            }
            Kw::Set => self.set_statement().map(utility),
            Kw::Reset => self.reset().map(utility),
            Kw::Show => self.show().map(utility),
            Kw::Prepare => self.prepare().map(utility),
            Kw::Execute => self.execute().map(utility),
            Kw::Deallocate => self.deallocate().map(utility),
            Kw::Declare => self.declare().map(utility),
            Kw::Fetch | Kw::Move => self.fetch().map(utility),
            Kw::Close => {
                self.advance();
                let name = if self.take_kw(Kw::All) { None } else { Some(self.name()?) };
                Ok(utility(Utility::CloseCursor(name)))
            }
            Kw::Copy => self.copy().map(utility),
            Kw::Import => Ok(self.skip_unsupported("IMPORT FOREIGN SCHEMA")),
            Kw::Reassign => self.reassign_owned(),
            _ => self.maintenance(keyword).map(utility),
        }
    }
}

pub(super) fn utility(utility: Utility) -> Statement {
    Statement::Utility(Box::new(utility))
}
