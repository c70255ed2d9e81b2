//! Grammar of text search configurations and dictionaries.

use super::ddl;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    pub(crate) fn text_search_kind(&mut self) -> SyntaxResult<ObjectKind> {
        self.expect_kws(&[Kw::Text, Kw::Search])?;
        if self.is_one_of(&[Kw::Parser, Kw::Template]) {
            let message = "text search parsers and templates cannot be changed, because they consist of C functions";
            return Err(SyntaxError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(match self.either(Kw::Configuration, Kw::Dictionary)? {
            true => ObjectKind::TextSearchConfiguration,
            false => ObjectKind::TextSearchDictionary,
        })
    }

    pub(crate) fn create_text_search(&mut self) -> SyntaxResult<Ddl> {
        Ok(Ddl::CreateTextSearch { object: self.object_reference()?, definitions: self.definitions()? })
    }

    pub(crate) fn alter_text_search(&mut self) -> SyntaxResult<Statement> {
        let object = self.object_reference()?;
        let change = match object.kind {
            _ if self.begins_generic_alter() => return self.alter_object(object, false),
            ObjectKind::TextSearchDictionary => TextSearchChange::Options(self.definitions()?),
            _ => self.mapping_change()?,
        };
        Ok(ddl(Ddl::AlterTextSearch { object, change: Box::new(change) }))
    }

    fn mapping_change(&mut self) -> SyntaxResult<TextSearchChange> {
        if self.take_kws(&[Kw::Drop, Kw::Mapping]) {
            return Ok(TextSearchChange::DropMapping { if_exists: self.if_exists(), tokens: self.token_types()? });
        }
        let overrides = self.either(Kw::Alter, Kw::Add)?;
        self.expect_kw(Kw::Mapping)?;
        let tokens = if overrides && self.is(Kw::Replace) { Vec::new() } else { self.token_types()? };
        if overrides && self.take_kw(Kw::Replace) {
            let old = self.object_name()?;
            self.expect_kw(Kw::With)?;
            return Ok(TextSearchChange::Replace { tokens, old, new: self.object_name()? });
        }
        self.expect_kw(Kw::With)?;
        Ok(TextSearchChange::Map { tokens, dictionaries: self.list(Self::object_name)?, overrides })
    }

    fn token_types(&mut self) -> SyntaxResult<Vec<Name>> {
        self.expect_kw(Kw::For)?;
        self.name_list()
    }
}
