//! Grammar of GRANT, REVOKE and ALTER DEFAULT PRIVILEGES.

use super::{ddl, has_signature};
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn grant(&mut self) -> SyntaxResult<Statement> {
        let revoke = !self.take_kw(Kw::Grant);
        if revoke {
            self.expect_kw(Kw::Revoke)?;
        }
        self.grant_body(revoke, false).map(|grant| ddl(Ddl::Grant(grant)))
    }

    /// After GRANT or REVOKE; `defaults`: in ALTER DEFAULT PRIVILEGES, whose objects are kinds.
    fn grant_body(&mut self, revoke: bool, defaults: bool) -> SyntaxResult<Grant> {
        let mut grant = Grant {
            revoke,
            grant_option: false,
            privileges: Vec::new(),
            objects: None,
            grantees: Vec::new(),
            behavior: DropBehavior::Restrict,
        };
        if revoke {
            grant.grant_option =
                self.take_kws(&[Kw::Grant, Kw::Option, Kw::For]) || self.take_kws(&[Kw::Admin, Kw::Option, Kw::For]);
        }
        if self.take_kw(Kw::All) {
            self.take_kw(Kw::Privileges);
            if self.peek() == TokenKind::LeftParen {
                grant.privileges.push(("all".to_owned(), self.parenthesized_names()?));
            }
        } else {
            grant.privileges = self.list(|parser| {
                let mut privilege = parser.label()?.text;
                if privilege == "alter" && parser.take_kw(Kw::System) {
                    privilege.push_str(" system");
                }
                let columns = parser.optional_names()?;
                Ok((privilege, columns))
            })?;
        }
        if self.take_kw(Kw::On) {
            grant.objects =
                Some(if defaults { GrantObjects::Default(self.plural_kind()?) } else { self.grant_objects()? });
        }
        self.expect_kw(if revoke { Kw::From } else { Kw::To })?;
        grant.grantees = self.list(|parser| {
            parser.take_kw(Kw::Group);
            parser.role()
        })?;
        if !revoke {
            grant.grant_option =
                self.take_kws(&[Kw::With, Kw::Grant, Kw::Option]) || self.take_kws(&[Kw::With, Kw::Admin, Kw::Option]);
        }
        if self.take_kws(&[Kw::Granted, Kw::By]) {
            self.role()?;
        }
        grant.behavior = self.drop_behavior();
        Ok(grant)
    }

    fn plural_kind(&mut self) -> SyntaxResult<ObjectKind> {
        let kind = match self.peek() {
            TokenKind::Keyword(Kw::Tables) => ObjectKind::Table,
            TokenKind::Keyword(Kw::Sequences) => ObjectKind::Sequence,
            TokenKind::Keyword(Kw::Functions) => ObjectKind::Function,
            TokenKind::Keyword(Kw::Procedures) => ObjectKind::Procedure,
            TokenKind::Keyword(Kw::Routines) => ObjectKind::Routine,
            TokenKind::Keyword(Kw::Types) => ObjectKind::Type,
            TokenKind::Keyword(Kw::Schemas) => ObjectKind::Schema,
            _ => return Err(self.unexpected()),
        };
        self.advance();
        Ok(kind)
    }

    fn grant_objects(&mut self) -> SyntaxResult<GrantObjects> {
        if self.take_kw(Kw::All) {
            let kind = self.plural_kind()?;
            self.expect_kws(&[Kw::In, Kw::Schema])?;
            return Ok(GrantObjects::AllInSchema(kind, self.name_list()?));
        }
        let explicit = self.is_one_of(&[
            Kw::Table,
            Kw::Sequence,
            Kw::Database,
            Kw::Domain,
            Kw::Foreign,
            Kw::Function,
            Kw::Procedure,
            Kw::Routine,
            Kw::Language,
            Kw::Large,
            Kw::Schema,
            Kw::Tablespace,
            Kw::Type,
        ]);
        let kind = if explicit { self.object_kind()? } else { ObjectKind::Table };
        if kind == ObjectKind::ForeignTable {
            self.expect_kw(Kw::Server)?;
        }
        if has_signature(kind) {
            return self.list(|parser| parser.routine_reference(kind)).map(GrantObjects::Routines);
        }
        let names = self.list(|parser| {
            if kind == ObjectKind::LargeObject {
                let at = parser.at();
                return Ok(ObjectName::unqualified(Name::new(parser.number_text()?, at)));
            }
            parser.object_name()
        })?;
        Ok(GrantObjects::Named(kind, names))
    }

    pub(crate) fn alter_default_privileges(&mut self) -> SyntaxResult<Statement> {
        self.expect_kws(&[Kw::Default, Kw::Privileges])?;
        loop {
            if self.take_kw(Kw::For) {
                let _ = self.take_kw(Kw::Role) || self.take_kw(Kw::User);
                self.list(Self::role)?;
            } else if self.take_kws(&[Kw::In, Kw::Schema]) {
                self.name_list()?;
            } else {
                break;
            }
        }
        let revoke = !self.take_kw(Kw::Grant);
        if revoke {
            self.expect_kw(Kw::Revoke)?;
        }
        let grant = self.grant_body(revoke, true)?;
        Ok(ddl(Ddl::Grant(grant)))
    }
}
