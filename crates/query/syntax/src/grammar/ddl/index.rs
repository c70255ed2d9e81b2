//! Grammar of CREATE INDEX and REINDEX.

use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn create_index(&mut self, unique: bool) -> SyntaxResult<Ddl> {
        self.expect_kw(Kw::Index)?;
        let concurrently = self.take_kw(Kw::Concurrently);
        let if_not_exists = self.if_not_exists();
        let name = if self.is(Kw::On) && !if_not_exists { None } else { Some(self.name()?) };
        self.expect_kw(Kw::On)?;
        let (table, only) = self.relation_name()?;
        let method = if self.take_kw(Kw::Using) { Some(self.name()?) } else { None };
        let columns = self.parenthesized(Self::index_element)?;
        let include = self.include()?;
        let nulls_not_distinct = self.nulls_not_distinct()?;
        let options = self.with_options()?;
        let tablespace = if self.take_kw(Kw::Tablespace) { Some(self.name()?) } else { None };
        let filter = if self.take_kw(Kw::Where) { Some(self.source_expression()?) } else { None };
        Ok(Ddl::CreateIndex(CreateIndex {
            name,
            if_not_exists,
            unique,
            concurrently,
            table,
            only,
            method,
            columns,
            include,
            nulls_not_distinct,
            options,
            tablespace,
            filter,
        }))
    }

    pub(crate) fn index_element(&mut self) -> SyntaxResult<IndexElement> {
        let element = self.unordered_index_element()?;
        Ok(IndexElement { direction: self.direction(), nulls_first: self.nulls_order()?, ..element })
    }

    pub(crate) fn column_or_expression(&mut self) -> SyntaxResult<IndexExpr> {
        let plain_column = self.could_be_name() && !matches!(self.peek_at(1), TokenKind::LeftParen | TokenKind::Dot);
        Ok(if plain_column {
            IndexExpr::Column(self.name()?)
        } else if self.peek() == TokenKind::LeftParen {
            IndexExpr::Expr(self.parenthesized_source_expression()?)
        } else {
            IndexExpr::Expr(self.restricted_source_expression()?)
        })
    }

    /// A column or expression with its collation and operator class.
    pub(crate) fn unordered_index_element(&mut self) -> SyntaxResult<IndexElement> {
        let at = self.at();
        let expr = self.column_or_expression()?;
        let collation = self.collate_clause()?;
        let operator_class = if self.could_be_name() && !self.is(Kw::Nulls) { Some(self.any_name()?) } else { None };
        let has_options = operator_class.is_some() && self.peek() == TokenKind::LeftParen;
        let operator_class_options = if has_options { self.settings()? } else { Vec::new() };
        let direction = Direction::Default;
        Ok(IndexElement { expr, collation, operator_class, operator_class_options, direction, nulls_first: None, at })
    }

    pub(crate) fn reindex(&mut self) -> SyntaxResult<Reindex> {
        self.expect_kw(Kw::Reindex)?;
        let (mut concurrently, mut tablespace) = (false, None);
        if self.peek() == TokenKind::LeftParen {
            for option in self.parenthesized(Self::explain_option)? {
                match (option.name.as_str(), &option.value) {
                    ("concurrently", _) => concurrently = option.is_on()?,
                    ("tablespace", Some(value)) => tablespace = Some(Name::new(value.to_text(), option.name.at)),
                    ("tablespace", None) => {
                        return Err(self.error_at("tablespace requires a parameter", option.name.at));
                    }
                    ("verbose", _) => {}
                    _ => return Err(self.unrecognized_option("REINDEX", &option)),
                }
            }
        }
        let kind = match self.advance().kind {
            TokenKind::Keyword(Kw::Index) => ReindexKind::Index,
            TokenKind::Keyword(Kw::Table) => ReindexKind::Table,
            TokenKind::Keyword(Kw::Schema) => ReindexKind::Schema,
            TokenKind::Keyword(Kw::Database) => ReindexKind::Database,
            TokenKind::Keyword(Kw::System) => ReindexKind::System,
            _ => {
                self.back_to(self.mark() - 1);
                return Err(self.unexpected());
            }
        };
        concurrently |= self.take_kw(Kw::Concurrently);
        let name = match kind {
            ReindexKind::Database | ReindexKind::System if !self.could_be_name() => {
                ObjectName::unqualified(Name::new(String::new(), self.at()))
            }
            ReindexKind::Index | ReindexKind::Table => self.object_name()?,
            _ => ObjectName::unqualified(self.name()?),
        };
        Ok(Reindex { kind, name, concurrently, tablespace })
    }
}
