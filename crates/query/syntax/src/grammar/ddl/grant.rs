//! Grammar of GRANT, REVOKE and ALTER DEFAULT PRIVILEGES.

use super::{ddl, has_signature};
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn grant(&mut self) -> SyntaxResult<Statement> {
        let revoke = self.either(Kw::Revoke, Kw::Grant)?;
        let start = self.mark();
        let revokes_role_option = revoke && !self.is(Kw::Grant) && self.is_at(1, Kw::Option) && self.is_at(2, Kw::For);
        if !revokes_role_option {
            let mut change = self.privileges(revoke)?;
            if self.take_kw(Kw::On) {
                let objects = self.grant_objects()?;
                self.grantees(&mut change)?;
                let grantor = self.granted_by()?;
                change.behavior = self.revoke_behavior(revoke);
                return Ok(ddl(Ddl::Access(Access::Grant { change, objects, grantor })));
            }
            if change.privileges.is_empty() || change.grant_option {
                return Err(self.unexpected());
            }
        }
        self.back_to(start);
        self.membership_change(revoke).map(|change| ddl(Ddl::Access(Access::Membership(change))))
    }

    fn membership_change(&mut self, revoke: bool) -> SyntaxResult<MembershipChange> {
        let mut options = MembershipOptions::default();
        if revoke && self.is_at(1, Kw::Option) {
            *self.membership_option(&mut options)? = Some(false);
            self.expect_kws(&[Kw::Option, Kw::For])?;
        }
        let groups = self.list(|parser| parser.name().map(RoleName::Named))?;
        self.expect_kw(if revoke { Kw::From } else { Kw::To })?;
        let members = self.list(Self::role)?;
        let mut has_option = !revoke && self.take_kw(Kw::With);
        while has_option {
            let option = self.membership_option(&mut options)?;
            *option = Some(self.take_kw(Kw::Option) || self.either(Kw::True, Kw::False)?);
            has_option = self.take(TokenKind::Comma);
        }
        let grantor = self.granted_by()?;
        Ok(MembershipChange { revoke, options, groups, members, grantor, behavior: self.revoke_behavior(revoke) })
    }

    fn membership_option<'o>(&mut self, options: &'o mut MembershipOptions) -> SyntaxResult<&'o mut Option<bool>> {
        let name = self.label()?;
        match name.as_str() {
            "admin" => Ok(&mut options.admin),
            "inherit" => Ok(&mut options.inherit),
            "set" => Ok(&mut options.set),
            other => Err(self.error_at(format!("unrecognized role option \"{other}\""), name.at)),
        }
    }

    /// The part between GRANT or REVOKE and ON.
    fn privileges(&mut self, revoke: bool) -> SyntaxResult<PrivilegeChange> {
        let grant_option = revoke && self.take_kws(&[Kw::Grant, Kw::Option, Kw::For]);
        let privileges = if self.take_kw(Kw::All) {
            self.take_kw(Kw::Privileges);
            let columns = self.optional_names()?;
            if columns.is_empty() { Vec::new() } else { vec![Privilege { name: None, columns }] }
        } else {
            self.list(|parser| {
                let mut name = parser.label()?;
                if name.text == "alter" && parser.take_kw(Kw::System) {
                    name.text.push_str(" system");
                }
                Ok(Privilege { name: Some(name), columns: parser.optional_names()? })
            })?
        };
        Ok(PrivilegeChange { revoke, grant_option, privileges, grantees: Vec::new(), behavior: DropBehavior::Restrict })
    }

    /// `TO roles [WITH GRANT OPTION]` or `FROM roles`.
    fn grantees(&mut self, change: &mut PrivilegeChange) -> SyntaxResult<()> {
        self.expect_kw(if change.revoke { Kw::From } else { Kw::To })?;
        change.grantees = self.list(|parser| {
            parser.take_kw(Kw::Group);
            parser.role()
        })?;
        change.grant_option |= !change.revoke && self.take_kws(&[Kw::With, Kw::Grant, Kw::Option]);
        Ok(())
    }

    fn granted_by(&mut self) -> SyntaxResult<Option<RoleName>> {
        self.take_kws(&[Kw::Granted, Kw::By]).then(|| self.role()).transpose()
    }

    fn revoke_behavior(&mut self, revoke: bool) -> DropBehavior {
        if revoke { self.drop_behavior() } else { DropBehavior::Restrict }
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
        // These keywords are not reserved, so they can also be the name of a table.
        let is_followed_by_name =
            !self.is_one_of_at(1, &[Kw::To, Kw::From]) && !matches!(self.peek_at(1), TokenKind::Comma | TokenKind::Dot);
        if is_followed_by_name && self.take_kw(Kw::Parameter) {
            let dotted = |names: Vec<Name>| names.iter().map(Name::as_str).collect::<Vec<_>>().join(".");
            return self.list(|parser| parser.any_name().map(dotted)).map(GrantObjects::Parameters);
        }
        if self.take_kws(&[Kw::Foreign, Kw::Server]) {
            return Ok(GrantObjects::Named(ObjectKind::Server, self.list(Self::object_name)?));
        }
        let explicit = is_followed_by_name
            && self.is_one_of(&[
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
        if has_signature(kind) {
            return self.list(|parser| parser.routine_reference(kind)).map(GrantObjects::Routines);
        }
        let names = self.list(|parser| {
            if kind == ObjectKind::LargeObject {
                let at = parser.at();
                return Ok(ObjectName::unqualified(Name::new(parser.number_text()?, at)));
            }
            parser.name_of(kind)
        })?;
        Ok(GrantObjects::Named(kind, names))
    }

    pub(crate) fn alter_default_privileges(&mut self) -> SyntaxResult<Statement> {
        self.expect_kws(&[Kw::Default, Kw::Privileges])?;
        let (mut roles, mut schemas) = (Vec::new(), Vec::new());
        loop {
            let at = self.at();
            let is_repeated = if self.take_kw(Kw::For) {
                self.either(Kw::Role, Kw::User)?;
                !std::mem::replace(&mut roles, self.list(Self::role)?).is_empty()
            } else if self.take_kws(&[Kw::In, Kw::Schema]) {
                !std::mem::replace(&mut schemas, self.name_list()?).is_empty()
            } else {
                break;
            };
            if is_repeated {
                return Err(self.error_at("conflicting or redundant options", at));
            }
        }
        let revoke = self.either(Kw::Revoke, Kw::Grant)?;
        let mut change = self.privileges(revoke)?;
        self.expect_kw(Kw::On)?;
        let kind = if !self.take_kw(Kw::Large) {
            self.plural_kind()?
        } else if self.is_word("objects") {
            self.advance();
            ObjectKind::LargeObject
        } else {
            return Err(self.unexpected());
        };
        self.grantees(&mut change)?;
        change.behavior = self.revoke_behavior(revoke);
        Ok(ddl(Ddl::Access(Access::DefaultPrivileges { change, kind, roles, schemas })))
    }
}
