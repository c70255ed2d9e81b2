//! Grammar of roles.

use super::ddl;
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn role(&mut self) -> SyntaxResult<RoleName> {
        if self.take_kw(Kw::CurrentUser) || self.take_kw(Kw::CurrentRole) {
            return Ok(RoleName::CurrentUser);
        }
        if self.take_kw(Kw::SessionUser) {
            return Ok(RoleName::SessionUser);
        }
        let name = self.non_reserved()?;
        Ok(if name.text == "public" { RoleName::Public } else { RoleName::Named(name) })
    }

    pub(crate) fn create_role(&mut self, login: bool) -> SyntaxResult<Ddl> {
        self.advance();
        let name = self.non_reserved()?;
        self.take_kw(Kw::With);
        Ok(Ddl::CreateRole(CreateRole { name, login, options: self.role_options()? }))
    }

    fn role_options(&mut self) -> SyntaxResult<Vec<RoleOption>> {
        let mut options = Vec::new();
        loop {
            let at = self.at();
            let option = match self.peek() {
                TokenKind::Keyword(Kw::Password) => {
                    self.advance();
                    RoleOption::Password(if self.take_kw(Kw::Null) { None } else { Some(self.string()?) })
                }
                TokenKind::Keyword(Kw::Encrypted) => {
                    self.expect_kws(&[Kw::Encrypted, Kw::Password])?;
                    RoleOption::Password(Some(self.string()?))
                }
                TokenKind::Keyword(Kw::Connection) => {
                    self.expect_kws(&[Kw::Connection, Kw::Limit])?;
                    RoleOption::ConnectionLimit(self.signed_integer()?)
                }
                TokenKind::Keyword(Kw::Valid) => {
                    self.expect_kws(&[Kw::Valid, Kw::Until])?;
                    RoleOption::ValidUntil(self.string()?)
                }
                TokenKind::Keyword(Kw::Inherit) => {
                    self.advance();
                    RoleOption::Inherit(true)
                }
                TokenKind::Keyword(Kw::In) => {
                    self.advance();
                    if !self.take_kw(Kw::Role) {
                        self.expect_kw(Kw::Group)?;
                    }
                    RoleOption::InRole(self.list(Self::role)?)
                }
                TokenKind::Keyword(Kw::Role | Kw::User) => {
                    self.advance();
                    RoleOption::Role(self.list(Self::role)?)
                }
                TokenKind::Keyword(Kw::Admin) => {
                    self.advance();
                    RoleOption::Admin(self.list(Self::role)?)
                }
                TokenKind::Keyword(Kw::Sysid) => {
                    self.advance();
                    self.small_integer()?;
                    continue;
                }
                TokenKind::Word => {
                    let word = self.text().to_ascii_lowercase();
                    self.advance();
                    match word.as_str() {
                        "superuser" => RoleOption::Superuser(true),
                        "nosuperuser" => RoleOption::Superuser(false),
                        "createdb" => RoleOption::CreateDb(true),
                        "nocreatedb" => RoleOption::CreateDb(false),
                        "createrole" => RoleOption::CreateRole(true),
                        "nocreaterole" => RoleOption::CreateRole(false),
                        "noinherit" => RoleOption::Inherit(false),
                        "login" => RoleOption::Login(true),
                        "nologin" => RoleOption::Login(false),
                        "replication" => RoleOption::Replication(true),
                        "noreplication" => RoleOption::Replication(false),
                        "bypassrls" => RoleOption::BypassRls(true),
                        "nobypassrls" => RoleOption::BypassRls(false),
                        _ => return Err(self.error_at(format!("unrecognized role option \"{word}\""), at)),
                    }
                }
                _ => return Ok(options),
            };
            options.push(option);
        }
    }

    pub(crate) fn reassign_owned(&mut self) -> SyntaxResult<Statement> {
        self.expect_kws(&[Kw::Reassign, Kw::Owned, Kw::By])?;
        let roles = self.list(Self::role)?;
        self.expect_kw(Kw::To)?;
        Ok(ddl(Ddl::Access(Access::ReassignOwned { roles, to: self.role()? })))
    }

    /// After DROP.
    pub(crate) fn drop_owned(&mut self) -> SyntaxResult<Statement> {
        self.expect_kws(&[Kw::Owned, Kw::By])?;
        let roles = self.list(Self::role)?;
        Ok(ddl(Ddl::Access(Access::DropOwned { roles, behavior: self.drop_behavior() })))
    }

    pub(crate) fn alter_role(&mut self) -> SyntaxResult<Statement> {
        let is_group = self.is(Kw::Group);
        self.advance();
        let name = if self.is(Kw::All) {
            let at = self.at();
            self.advance();
            RoleName::Named(Name::new("all", at))
        } else {
            self.role()?
        };
        if is_group && self.is_one_of(&[Kw::Add, Kw::Drop]) {
            let revoke = self.either(Kw::Drop, Kw::Add)?;
            self.expect_kw(Kw::User)?;
            let change = RoleChange::Members { revoke, members: self.list(Self::role)? };
            return Ok(ddl(Ddl::AlterRole(AlterRole { name, change })));
        }
        if self.take_kw(Kw::Rename) {
            self.expect_kw(Kw::To)?;
            let RoleName::Named(name) = name else { return Err(self.unexpected()) };
            let name = ObjectName::unqualified(name);
            let object = ObjectReference::new(ObjectKind::Role, name);
            return Ok(ddl(Ddl::Rename(Rename { object, if_exists: false, to: self.non_reserved()? })));
        }
        let database = if self.take_kws(&[Kw::In, Kw::Database]) { Some(self.name()?) } else { None };
        if database.is_some() || self.is_one_of(&[Kw::Set, Kw::Reset]) {
            let change = RoleChange::Set { database, variable: self.set_or_reset()? };
            return Ok(ddl(Ddl::AlterRole(AlterRole { name, change })));
        }
        self.take_kw(Kw::With);
        let change = RoleChange::Options(self.role_options()?);
        Ok(ddl(Ddl::AlterRole(AlterRole { name, change })))
    }
}
