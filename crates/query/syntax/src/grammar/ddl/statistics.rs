//! Grammar of CREATE STATISTICS and ALTER STATISTICS.

use super::ddl;
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn create_statistics(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Statistics)?;
        let if_not_exists = self.if_not_exists();
        let is_unnamed = self.is(Kw::On) || self.peek() == TokenKind::LeftParen;
        let name = if is_unnamed && !if_not_exists { None } else { Some(self.object_name()?) };
        let kinds = if self.peek() == TokenKind::LeftParen { self.parenthesized(Self::name)? } else { Vec::new() };
        self.expect_kw(Kw::On)?;
        let keys = self.list(Self::column_or_expression)?;
        self.expect_kw(Kw::From)?;
        let table = if self.peek() == TokenKind::LeftParen { None } else { Some(self.relation_name()?.0) };
        Ok(match table.filter(|_| self.at_end() || self.peek() == TokenKind::Semicolon) {
            Some(table) => ddl(Ddl::CreateStatistics(CreateStatistics { name, if_not_exists, kinds, keys, table })),
            None => self.skip_unsupported("CREATE STATISTICS on anything but the name of one table"),
        })
    }

    pub(crate) fn alter_statistics(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Statistics)?;
        let if_exists = self.if_exists();
        let name = self.object_name()?;
        if !if_exists && self.begins_generic_alter() {
            return self.alter_object(ObjectReference::new(ObjectKind::Statistics, name), false);
        }
        self.expect_kws(&[Kw::Set, Kw::Statistics])?;
        let target = if self.take_kw(Kw::Default) { -1 } else { self.signed_integer()? };
        Ok(ddl(Ddl::AlterStatistics { name, if_exists, target }))
    }
}
