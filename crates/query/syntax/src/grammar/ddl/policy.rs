//! Grammar of CREATE POLICY and ALTER POLICY.

use super::ddl;
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn create_policy(&mut self) -> SyntaxResult<Statement> {
        let (name, table) = self.policy_name()?;
        let permissive = !self.take_kw(Kw::As) || self.is_permissive()?;
        let command = if self.take_kw(Kw::For) { self.policy_command()? } else { PolicyCommand::All };
        Ok(ddl(Ddl::Access(Access::CreatePolicy { policy: self.policy_clauses(name, table)?, permissive, command })))
    }

    pub(crate) fn alter_policy(&mut self) -> SyntaxResult<Statement> {
        let (name, table) = self.policy_name()?;
        if self.take_kws(&[Kw::Rename, Kw::To]) {
            return Ok(ddl(Ddl::Access(Access::RenamePolicy { name, table, to: self.name()? })));
        }
        Ok(ddl(Ddl::Access(Access::AlterPolicy(self.policy_clauses(name, table)?))))
    }

    /// `POLICY name ON table`
    fn policy_name(&mut self) -> SyntaxResult<(Name, ObjectName)> {
        self.expect_kw(Kw::Policy)?;
        let name = self.name()?;
        self.expect_kw(Kw::On)?;
        Ok((name, self.object_name()?))
    }

    fn is_permissive(&mut self) -> SyntaxResult<bool> {
        let word = self.name()?;
        match word.as_str() {
            "permissive" => Ok(true),
            "restrictive" => Ok(false),
            _ => Err(self
                .error_at(format!("unrecognized row security option \"{word}\""), word.at)
                .with_hint("Only PERMISSIVE or RESTRICTIVE policies are supported currently.")),
        }
    }

    fn policy_command(&mut self) -> SyntaxResult<PolicyCommand> {
        let command = self.choice([
            (&[Kw::All], PolicyCommand::All),
            (&[Kw::Select], PolicyCommand::Select),
            (&[Kw::Insert], PolicyCommand::Insert),
            (&[Kw::Update], PolicyCommand::Update),
            (&[Kw::Delete], PolicyCommand::Delete),
        ]);
        command.ok_or_else(|| self.unexpected())
    }

    fn policy_clauses(&mut self, name: Name, table: ObjectName) -> SyntaxResult<PolicyClauses> {
        let roles = if self.take_kw(Kw::To) { self.list(Self::role)? } else { Vec::new() };
        let using = self.policy_condition(&[Kw::Using])?;
        Ok(PolicyClauses { name, table, roles, using, with_check: self.policy_condition(&[Kw::With, Kw::Check])? })
    }

    fn policy_condition(&mut self, keywords: &[Kw]) -> SyntaxResult<Option<SourceExpr>> {
        if !self.take_kws(keywords) {
            return Ok(None);
        }
        self.expect(TokenKind::LeftParen)?;
        let condition = self.source_expression()?;
        self.expect(TokenKind::RightParen)?;
        Ok(Some(condition))
    }
}
