//! Grammar of CREATE and ALTER PUBLICATION.

use super::ddl;
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn create_publication(&mut self) -> SyntaxResult<Ddl> {
        self.expect_kw(Kw::Publication)?;
        let name = self.name()?;
        let all_tables = self.take_kws(&[Kw::For, Kw::All, Kw::Tables]);
        let objects = if !all_tables && self.take_kw(Kw::For) { self.publication_objects()? } else { Vec::new() };
        Ok(Ddl::CreatePublication(CreatePublication { name, all_tables, objects, options: self.with_options()? }))
    }

    pub(crate) fn alter_publication(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Publication)?;
        let name = self.name()?;
        if self.is_one_of(&[Kw::Rename, Kw::Owner]) {
            let object = ObjectReference::new(ObjectKind::Publication, ObjectName::unqualified(name));
            return self.alter_object(object, false);
        }
        let action = self.choice([
            (&[Kw::Add], PublicationListAction::Add),
            (&[Kw::Set], PublicationListAction::Set),
            (&[Kw::Drop], PublicationListAction::Drop),
        ]);
        let change = match action.ok_or_else(|| self.unexpected())? {
            PublicationListAction::Set if self.peek() == TokenKind::LeftParen => {
                PublicationChange::Options(self.settings()?)
            }
            action => PublicationChange::Objects(action, self.publication_objects()?),
        };
        Ok(ddl(Ddl::AlterPublication { name, change }))
    }

    /// An item without TABLE or TABLES IN SCHEMA is of the same kind as the one before it.
    fn publication_objects(&mut self) -> SyntaxResult<Vec<PublicationObject>> {
        let mut is_table = None;
        self.list(|parser| {
            is_table = parser.choice([(&[Kw::Table], true), (&[Kw::Tables, Kw::In, Kw::Schema], false)]).or(is_table);
            match is_table {
                Some(true) => parser.publication_table().map(PublicationObject::Table),
                Some(false) if parser.take_kw(Kw::CurrentSchema) => Ok(PublicationObject::Schema(None)),
                Some(false) => Ok(PublicationObject::Schema(Some(parser.name()?))),
                None => Err(parser.error_at("invalid publication object list", parser.at())),
            }
        })
    }

    fn publication_table(&mut self) -> SyntaxResult<PublicationTable> {
        let (name, only) = self.relation_name()?;
        let columns = self.optional_names()?;
        let filter = if self.take_kw(Kw::Where) { Some(self.parenthesized_source_expression()?.expr) } else { None };
        Ok(PublicationTable { name, only, columns, filter })
    }
}
