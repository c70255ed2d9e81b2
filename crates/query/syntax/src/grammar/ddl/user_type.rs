//! Grammar of CREATE and ALTER for types and domains.

use super::ddl;
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn create_type(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Type)?;
        let name = self.object_name()?;
        if matches!(self.peek(), TokenKind::End | TokenKind::Semicolon) {
            return Ok(ddl(Ddl::CreateShellType(name)));
        }
        if !self.take_kw(Kw::As) {
            return Ok(self.skip_unsupported("CREATE TYPE of a base type"));
        }
        Ok(ddl(if self.take_kw(Kw::Enum) {
            Ddl::CreateEnum { name, labels: self.possibly_empty_list(Self::string)? }
        } else if self.take_kw(Kw::Range) {
            Ddl::CreateRange { name, definitions: self.definitions()? }
        } else {
            Ddl::CreateComposite { name, attributes: self.possibly_empty_list(Self::attribute_definition)? }
        }))
    }

    /// `TableFuncElement`: `name type [COLLATE collation]`
    pub(crate) fn attribute_definition(&mut self) -> SyntaxResult<ColumnDefinition> {
        let name = self.name()?;
        self.attribute_type(name)
    }

    fn attribute_type(&mut self, name: Name) -> SyntaxResult<ColumnDefinition> {
        Ok(ColumnDefinition {
            name,
            ty: self.type_name()?,
            storage: None,
            compression: None,
            collation: self.collate_clause()?,
            constraints: Vec::new(),
        })
    }

    pub(crate) fn create_domain(&mut self) -> SyntaxResult<Ddl> {
        self.expect_kw(Kw::Domain)?;
        let name = self.object_name()?;
        self.take_kw(Kw::As);
        let ty = self.type_name()?;
        let (collation, constraints) = self.column_qualifiers()?;
        Ok(Ddl::CreateDomain(CreateDomain { name, ty, collation, constraints }))
    }

    pub(crate) fn alter_type(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Type)?;
        let name = self.object_name()?;
        if self.take_kws(&[Kw::Add, Kw::Value]) {
            return Ok(ddl(Ddl::AlterEnum(AlterEnum { name, change: self.new_enum_value()? })));
        }
        if self.take_kws(&[Kw::Rename, Kw::Value]) {
            let from = self.string()?;
            self.expect_kw(Kw::To)?;
            let change = EnumChange::Rename { from, to: self.string()? };
            return Ok(ddl(Ddl::AlterEnum(AlterEnum { name, change })));
        }
        if self.take_kws(&[Kw::Rename, Kw::Attribute]) {
            let rename = self.rename_member(ObjectKind::Attribute, name, false)?;
            // CASCADE concerns typed tables, which cannot exist.
            self.drop_behavior();
            return Ok(rename);
        }
        if self.begins_generic_alter() {
            return self.alter_object(ObjectReference::new(ObjectKind::Type, name), false);
        }
        if self.is(Kw::Set) {
            return Ok(self.skip_unsupported("ALTER TYPE ... SET"));
        }
        Ok(ddl(Ddl::AlterComposite { name, changes: self.list(Self::attribute_change)? }))
    }

    fn new_enum_value(&mut self) -> SyntaxResult<EnumChange> {
        let if_not_exists = self.if_not_exists();
        let label = self.string()?;
        let before = if self.take_kw(Kw::Before) { Some(self.string()?) } else { None };
        let after = if before.is_none() && self.take_kw(Kw::After) { Some(self.string()?) } else { None };
        Ok(EnumChange::Add { label, if_not_exists, before, after })
    }

    fn attribute_change(&mut self) -> SyntaxResult<AttributeChange> {
        let action = if self.take_kw(Kw::Add) {
            self.expect_kw(Kw::Attribute)?;
            AttributeAction::Add(self.attribute_definition()?)
        } else if self.take_kw(Kw::Drop) {
            self.expect_kw(Kw::Attribute)?;
            let if_exists = self.if_exists();
            AttributeAction::Drop { name: self.name()?, if_exists }
        } else {
            self.expect_kws(&[Kw::Alter, Kw::Attribute])?;
            let name = self.name()?;
            self.take_kws(&[Kw::Set, Kw::Data]);
            self.expect_kw(Kw::Type)?;
            AttributeAction::SetType(self.attribute_type(name)?)
        };
        Ok(AttributeChange { action, behavior: self.drop_behavior() })
    }

    pub(crate) fn alter_domain(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Domain)?;
        let name = self.object_name()?;
        if self.take_kws(&[Kw::Rename, Kw::Constraint]) {
            return self.rename_member(ObjectKind::DomainConstraint, name, false);
        }
        if self.begins_generic_alter() {
            return self.alter_object(ObjectReference::new(ObjectKind::Domain, name), false);
        }
        Ok(ddl(Ddl::AlterDomain { name, change: self.domain_change()? }))
    }

    fn domain_change(&mut self) -> SyntaxResult<DomainChange> {
        if self.take_kw(Kw::Add) {
            let start = self.mark();
            // As in CREATE DOMAIN, a not-null constraint does not keep its name.
            if self.take_kw(Kw::Constraint) {
                self.name()?;
            }
            if self.take_kws(&[Kw::Not, Kw::Null]) {
                return Ok(DomainChange::SetNotNull);
            }
            self.back_to(start);
            return self.table_constraint().map(DomainChange::AddConstraint);
        }
        if self.take_kws(&[Kw::Validate, Kw::Constraint]) {
            return self.name().map(DomainChange::ValidateConstraint);
        }
        if self.take_kws(&[Kw::Drop, Kw::Constraint]) {
            let if_exists = self.if_exists();
            return Ok(DomainChange::DropConstraint { name: self.name()?, if_exists, behavior: self.drop_behavior() });
        }
        let is_set = self.either(Kw::Set, Kw::Drop)?;
        if self.take_kw(Kw::Default) {
            return if is_set {
                self.source_expression().map(DomainChange::SetDefault)
            } else {
                Ok(DomainChange::DropDefault)
            };
        }
        self.expect_kws(&[Kw::Not, Kw::Null])?;
        Ok(if is_set { DomainChange::SetNotNull } else { DomainChange::DropNotNull })
    }
}
