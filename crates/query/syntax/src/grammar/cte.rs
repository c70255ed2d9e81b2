//! Grammar of WITH.

use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn with_clause(&mut self) -> SyntaxResult<Option<With>> {
        let at = self.at();
        if !self.take_kw(Kw::With) {
            return Ok(None);
        }
        let recursive = self.could_be_name_at(1) && self.take_kw(Kw::Recursive);
        let ctes = self.list(Self::cte)?;
        Ok(Some(With { recursive, ctes, at }))
    }

    fn cte(&mut self) -> SyntaxResult<Cte> {
        let name = self.name()?;
        let columns = self.optional_names()?;
        self.expect_kw(Kw::As)?;
        let materialized = if self.take_kw(Kw::Materialized) {
            Some(true)
        } else if self.take_kws(&[Kw::Not, Kw::Materialized]) {
            Some(false)
        } else {
            None
        };
        self.expect(TokenKind::LeftParen)?;
        let statement = self.nested(Self::preparable_statement)?;
        self.expect(TokenKind::RightParen)?;
        let search = if self.is(Kw::Search) { Some(self.search_clause()?) } else { None };
        let cycle = if self.is(Kw::Cycle) { Some(Box::new(self.cycle_clause()?)) } else { None };
        Ok(Cte { name, columns, materialized, statement, search, cycle })
    }

    fn search_clause(&mut self) -> SyntaxResult<Search> {
        let at = self.advance().start;
        let breadth_first = self.either(Kw::Breadth, Kw::Depth)?;
        self.expect_kws(&[Kw::First, Kw::By])?;
        let columns = self.name_list()?;
        self.expect_kw(Kw::Set)?;
        Ok(Search { breadth_first, columns, sequence_column: self.name()?, at })
    }

    fn cycle_clause(&mut self) -> SyntaxResult<Cycle> {
        let at = self.advance().start;
        let columns = self.name_list()?;
        self.expect_kw(Kw::Set)?;
        let mark_column = self.name()?;
        let (mark_value, mark_default) = if self.take_kw(Kw::To) {
            let value = self.restricted_expression()?;
            self.expect_kw(Kw::Default)?;
            (value, self.restricted_expression()?)
        } else {
            (Expr::new(ExprKind::Bool(true), at), Expr::new(ExprKind::Bool(false), at))
        };
        self.expect_kw(Kw::Using)?;
        Ok(Cycle { columns, mark_column, mark_value, mark_default, path_column: self.name()?, at })
    }
}
