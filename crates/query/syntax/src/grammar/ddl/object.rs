//! Grammar of the statements that apply to objects of any kind: DROP, COMMENT, RENAME, OWNER TO, SET SCHEMA.

use super::{ddl, has_signature};
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn drop_statement(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Drop)?;
        if self.is(Kw::Owned) {
            return self.drop_owned();
        }
        let kind = self.object_kind()?;
        if kind == ObjectKind::Role && self.is(Kw::Mapping) {
            return Ok(self.skip_unsupported("DROP USER MAPPING"));
        }
        if has_signature(kind) {
            return self.drop_routines(kind);
        }
        match kind {
            ObjectKind::OperatorClass | ObjectKind::OperatorFamily => {
                return Ok(self.skip_unsupported("DROP OPERATOR CLASS or FAMILY"));
            }
            ObjectKind::Transform => return Ok(self.skip_unsupported("DROP TRANSFORM")),
            _ => {}
        }
        let concurrently = kind == ObjectKind::Index && self.take_kw(Kw::Concurrently);
        let if_exists = self.if_exists();
        let mut drop = DropObjects {
            kind,
            names: Vec::new(),
            member: None,
            if_exists,
            concurrently,
            behavior: DropBehavior::Restrict,
            force: false,
        };
        if matches!(kind, ObjectKind::Trigger | ObjectKind::Rule | ObjectKind::Policy) {
            drop.member = Some(self.name()?);
            self.expect_kw(Kw::On)?;
            drop.names = vec![self.object_name()?];
        } else if kind == ObjectKind::Role {
            drop.names = self.list(|parser| parser.non_reserved().map(ObjectName::unqualified))?;
        } else {
            drop.names = self.list(|parser| parser.name_of(kind))?;
        }
        if kind == ObjectKind::Database && (self.take_kw(Kw::With) || self.peek() == TokenKind::LeftParen) {
            self.parenthesized(|parser| parser.expect_kw(Kw::Force))?;
            drop.force = true;
        }
        drop.behavior = self.drop_behavior();
        Ok(ddl(Ddl::Drop(drop)))
    }

    /// The name of an object. It can be qualified only if objects of that kind belong to a schema.
    pub(crate) fn name_of(&mut self, kind: ObjectKind) -> SyntaxResult<ObjectName> {
        match kind {
            ObjectKind::AccessMethod
            | ObjectKind::Database
            | ObjectKind::EventTrigger
            | ObjectKind::Extension
            | ObjectKind::ForeignDataWrapper
            | ObjectKind::Language
            | ObjectKind::Publication
            | ObjectKind::Role
            | ObjectKind::Schema
            | ObjectKind::Server
            | ObjectKind::Subscription
            | ObjectKind::Tablespace => self.name().map(ObjectName::unqualified),
            _ => self.object_name(),
        }
    }

    pub(crate) fn drop_behavior(&mut self) -> DropBehavior {
        if self.take_kw(Kw::Cascade) {
            return DropBehavior::Cascade;
        }
        self.take_kw(Kw::Restrict);
        DropBehavior::Restrict
    }

    /// TABLE, MATERIALIZED VIEW, …
    pub(crate) fn object_kind(&mut self) -> SyntaxResult<ObjectKind> {
        let TokenKind::Keyword(keyword) = self.peek() else { return Err(self.unexpected()) };
        let kind = match keyword {
            Kw::Table => ObjectKind::Table,
            Kw::View => ObjectKind::View,
            Kw::Materialized => {
                self.advance();
                ObjectKind::MaterializedView
            }
            Kw::Foreign if self.is_at(1, Kw::Data) => {
                self.expect_kws(&[Kw::Foreign, Kw::Data])?;
                ObjectKind::ForeignDataWrapper
            }
            Kw::Foreign => {
                self.advance();
                ObjectKind::ForeignTable
            }
            Kw::Index => ObjectKind::Index,
            Kw::Sequence => ObjectKind::Sequence,
            Kw::Schema => ObjectKind::Schema,
            Kw::Database => ObjectKind::Database,
            Kw::Role | Kw::User | Kw::Group => ObjectKind::Role,
            Kw::Type => ObjectKind::Type,
            Kw::Domain => ObjectKind::Domain,
            Kw::Extension => ObjectKind::Extension,
            Kw::Function => ObjectKind::Function,
            Kw::Procedure => ObjectKind::Procedure,
            Kw::Aggregate => ObjectKind::Aggregate,
            Kw::Routine => ObjectKind::Routine,
            Kw::Trigger => ObjectKind::Trigger,
            Kw::Rule => ObjectKind::Rule,
            Kw::Policy => ObjectKind::Policy,
            Kw::Column => ObjectKind::Column,
            Kw::Constraint => ObjectKind::Constraint,
            Kw::Cast => ObjectKind::Cast,
            Kw::Collation => ObjectKind::Collation,
            Kw::Conversion => ObjectKind::Conversion,
            Kw::Operator if self.is_at(1, Kw::Class) => {
                self.advance();
                ObjectKind::OperatorClass
            }
            Kw::Operator if self.is_at(1, Kw::Family) => {
                self.advance();
                ObjectKind::OperatorFamily
            }
            Kw::Operator => ObjectKind::Operator,
            Kw::Procedural => {
                self.advance();
                ObjectKind::Language
            }
            Kw::Language => ObjectKind::Language,
            Kw::Tablespace => ObjectKind::Tablespace,
            Kw::Publication => ObjectKind::Publication,
            Kw::Subscription => ObjectKind::Subscription,
            Kw::Statistics => ObjectKind::Statistics,
            Kw::Event => {
                self.advance();
                ObjectKind::EventTrigger
            }
            Kw::Access => {
                self.advance();
                ObjectKind::AccessMethod
            }
            Kw::Server => ObjectKind::Server,
            Kw::Transform => ObjectKind::Transform,
            Kw::Text => return self.text_search_kind(),
            Kw::Large => {
                self.advance();
                ObjectKind::LargeObject
            }
            _ => return Err(self.unexpected()),
        };
        self.advance();
        Ok(kind)
    }

    pub(crate) fn truncate(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Truncate)?;
        self.take_kw(Kw::Table);
        let (tables, only) = self.list(Self::relation_name)?.into_iter().unzip();
        let restart_identity = self.take_kws(&[Kw::Restart, Kw::Identity]);
        if !restart_identity {
            self.take_kws(&[Kw::Continue, Kw::Identity]);
        }
        Ok(ddl(Ddl::Truncate(Truncate { tables, only, restart_identity, behavior: self.drop_behavior() })))
    }

    pub(crate) fn comment(&mut self) -> SyntaxResult<Statement> {
        self.expect_kws(&[Kw::Comment, Kw::On])?;
        let object = self.object_reference()?;
        self.expect_kw(Kw::Is)?;
        let text = if self.take_kw(Kw::Null) { None } else { Some(self.string()?) };
        Ok(ddl(Ddl::Comment { object, text }))
    }

    /// `TABLE t`, `COLUMN t.c`, `CONSTRAINT c ON t`, …
    pub(crate) fn object_reference(&mut self) -> SyntaxResult<ObjectReference> {
        let kind = self.object_kind()?;
        if has_signature(kind) {
            return self.routine_reference(kind);
        }
        let mut member = None;
        let name = match kind {
            ObjectKind::Column => {
                let mut names = self.any_name()?;
                member = names.pop();
                if names.is_empty() {
                    return Err(self.error_at("column name must be qualified", self.at()));
                }
                self.object_name_from(names)?
            }
            ObjectKind::Constraint | ObjectKind::Trigger | ObjectKind::Rule | ObjectKind::Policy => {
                member = Some(self.name()?);
                self.expect_kw(Kw::On)?;
                if self.take_kw(Kw::Domain) {
                    let name = self.object_name()?;
                    return Ok(ObjectReference {
                        kind: ObjectKind::DomainConstraint,
                        name,
                        member,
                        only: false,
                        signature: None,
                    });
                }
                self.object_name()?
            }
            ObjectKind::OperatorClass | ObjectKind::OperatorFamily | ObjectKind::Transform => {
                let at = self.at();
                while !self.at_end() && !self.is(Kw::Is) && self.peek() != TokenKind::Semicolon {
                    self.advance();
                }
                ObjectName::unqualified(Name::new("", at))
            }
            ObjectKind::LargeObject => {
                let at = self.at();
                ObjectName::unqualified(Name::new(self.number_text()?, at))
            }
            _ => self.name_of(kind)?,
        };
        Ok(ObjectReference { kind, name, member, only: false, signature: None })
    }

    fn drop_routines(&mut self, kind: ObjectKind) -> SyntaxResult<Statement> {
        let if_exists = self.if_exists();
        let objects = self.list(|parser| parser.routine_reference(kind))?;
        Ok(ddl(Ddl::DropRoutines(DropRoutines { kind, objects, if_exists, behavior: self.drop_behavior() })))
    }

    pub(crate) fn begins_generic_alter(&self) -> bool {
        self.is_one_of(&[Kw::Rename, Kw::Owner])
            || self.is(Kw::Set) && self.is_at(1, Kw::Schema) && self.could_be_name_at(2)
    }

    /// `RENAME TO`, `OWNER TO`, `SET SCHEMA`, which most objects have.
    pub(crate) fn alter_object(&mut self, object: ObjectReference, if_exists: bool) -> SyntaxResult<Statement> {
        if self.take_kw(Kw::Rename) {
            self.expect_kw(Kw::To)?;
            return Ok(ddl(Ddl::Rename(Rename { object, if_exists, to: self.name()? })));
        }
        if self.take_kw(Kw::Owner) {
            self.expect_kw(Kw::To)?;
            return Ok(ddl(Ddl::OwnerTo { object, if_exists, owner: self.role()? }));
        }
        self.expect_kw(Kw::Set)?;
        if object.kind == ObjectKind::Sequence && self.is_one_of(&[Kw::Logged, Kw::Unlogged]) {
            let options = self.sequence_options()?;
            return Ok(ddl(Ddl::AlterSequence { name: object.name, if_exists, options }));
        }
        self.expect_kw(Kw::Schema)?;
        Ok(ddl(Ddl::SetSchema { object, if_exists, schema: self.name()? }))
    }

    pub(crate) fn alter_named(&mut self, kind: ObjectKind) -> SyntaxResult<Statement> {
        self.advance();
        let name = self.name_of(kind)?;
        self.alter_object(ObjectReference::new(kind, name), false)
    }

    /// `member TO new_name`, for a member of the table or type `name`.
    pub(crate) fn rename_member(
        &mut self,
        kind: ObjectKind,
        name: ObjectName,
        if_exists: bool,
    ) -> SyntaxResult<Statement> {
        let object = ObjectReference { member: Some(self.name()?), ..ObjectReference::new(kind, name) };
        self.expect_kw(Kw::To)?;
        Ok(ddl(Ddl::Rename(Rename { object, if_exists, to: self.name()? })))
    }
}
