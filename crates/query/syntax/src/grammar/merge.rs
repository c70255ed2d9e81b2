//! Grammar of MERGE.

use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn merge(&mut self, with: Option<With>) -> SyntaxResult<Merge> {
        self.expect_kws(&[Kw::Merge, Kw::Into])?;
        let (table, only) = self.relation_name()?;
        let alias = self.target_alias()?;
        self.expect_kw(Kw::Using)?;
        let source = self.table_ref()?;
        self.expect_kw(Kw::On)?;
        let condition = self.expression()?;
        let mut clauses = vec![self.merge_clause()?];
        while self.is(Kw::When) {
            clauses.push(self.merge_clause()?);
        }
        Ok(Merge { with, table, only, alias, source, condition, clauses, returning: self.returning()? })
    }

    fn merge_clause(&mut self) -> SyntaxResult<MergeClause> {
        let at = self.at();
        self.expect_kw(Kw::When)?;
        let matched = if self.take_phrase("not matched by source") {
            MergeMatch::NotMatchedBySource
        } else if self.take_phrase("not matched by target") || self.take_phrase("not matched") {
            MergeMatch::NotMatchedByTarget
        } else {
            self.expect_kw(Kw::Matched)?;
            MergeMatch::Matched
        };
        let condition = if self.take_kw(Kw::And) { Some(self.expression()?) } else { None };
        self.expect_kw(Kw::Then)?;
        let action = if self.take_kw(Kw::Do) {
            self.expect_kw(Kw::Nothing)?;
            MergeAction::DoNothing
        } else if matched == MergeMatch::NotMatchedByTarget {
            self.merge_insert()?
        } else if self.take_kw(Kw::Delete) {
            MergeAction::Delete
        } else {
            self.expect_kws(&[Kw::Update, Kw::Set])?;
            MergeAction::Update(self.list(Self::assignment)?)
        };
        Ok(MergeClause { matched, condition, action, at })
    }

    fn merge_insert(&mut self) -> SyntaxResult<MergeAction> {
        self.expect_kw(Kw::Insert)?;
        if self.take_kws(&[Kw::Default, Kw::Values]) {
            return Ok(MergeAction::Insert { columns: Vec::new(), overriding: None, values: None });
        }
        let columns =
            if self.peek() == TokenKind::LeftParen { self.parenthesized(Self::assign_target)? } else { Vec::new() };
        let overriding = self.overriding()?;
        self.expect_kw(Kw::Values)?;
        Ok(MergeAction::Insert { columns, overriding, values: Some(self.parenthesized(Self::expression)?) })
    }
}
