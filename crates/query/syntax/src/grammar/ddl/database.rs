//! Grammar of databases, schemas and extensions.

use super::ddl;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::{SyntaxError, SyntaxResult};

impl Parser<'_> {
    pub(crate) fn create_database(&mut self) -> SyntaxResult<Ddl> {
        self.expect_kw(Kw::Database)?;
        let name = self.name()?;
        self.take_kw(Kw::With);
        let mut options = self.database_options()?;
        let system_time = self.system_time()?;
        options.extend(self.database_options()?);
        Ok(Ddl::CreateDatabase(CreateDatabase { name, options, system_time }))
    }

    fn database_options(&mut self) -> SyntaxResult<Vec<(String, SettingValueOrDefault)>> {
        let mut options = Vec::new();
        while self.could_be_label() && !self.begins_system_time() {
            let mut name = self.label()?.text;
            if name == "connection" {
                self.expect_kw(Kw::Limit)?;
                name.push_str(" limit");
            }
            self.take_operator("=");
            let value = if self.take_kw(Kw::Default) { None } else { Some(self.setting_value()?) };
            options.push((name, value));
        }
        Ok(options)
    }

    pub(crate) fn alter_database(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Database)?;
        let name = self.name()?;
        if self.is_one_of(&[Kw::Rename, Kw::Owner]) {
            let name = ObjectName::unqualified(name);
            return self.alter_object(ObjectReference::new(ObjectKind::Database, name), false);
        }
        if self.is(Kw::Set) && self.is_at(1, Kw::Tablespace) {
            return Ok(self.skip_unsupported("ALTER DATABASE SET TABLESPACE"));
        }
        if self.take_kws(&[Kw::Reset, Kw::From]) {
            if !self.is_word("parent") {
                return Err(self.unexpected());
            }
            self.advance();
            return Ok(ddl(Ddl::AlterDatabase { name, change: DatabaseChange::ResetFromParent }));
        }
        if self.is_one_of(&[Kw::Set, Kw::Reset]) {
            let change = DatabaseChange::Set(self.set_or_reset()?);
            return Ok(ddl(Ddl::AlterDatabase { name, change }));
        }
        // A database's own collation has no version, so this changes nothing.
        self.take_kws(&[Kw::Refresh, Kw::Collation, Kw::Version]);
        self.take_kw(Kw::With);
        let change = DatabaseChange::Options(self.database_options()?);
        Ok(ddl(Ddl::AlterDatabase { name, change }))
    }

    pub(crate) fn create_schema(&mut self) -> SyntaxResult<Ddl> {
        self.expect_kw(Kw::Schema)?;
        let if_not_exists = self.if_not_exists();
        let name = if self.is(Kw::Authorization) { None } else { Some(self.name()?) };
        let owner = if self.take_kw(Kw::Authorization) { Some(self.role()?) } else { None };
        let mut elements = Vec::new();
        while self.is_one_of(&[Kw::Create, Kw::Grant]) {
            if if_not_exists {
                let message = "CREATE SCHEMA IF NOT EXISTS cannot include schema elements";
                return Err(self.locate(SyntaxError::new(sqlstate::FEATURE_NOT_SUPPORTED, message), self.at()));
            }
            elements.push(self.nested(Self::schema_element)?);
        }
        Ok(Ddl::CreateSchema(CreateSchema { name, if_not_exists, owner, elements }))
    }

    fn schema_element(&mut self) -> SyntaxResult<Statement> {
        let mark = self.mark();
        let statement = self.statement()?;
        if let Statement::Ddl(ddl) = &statement
            && let Ddl::CreateTable(_)
            | Ddl::CreateIndex(_)
            | Ddl::CreateSequence(_)
            | Ddl::CreateTrigger(_)
            | Ddl::CreateView(_)
            | Ddl::Access(Access::Grant { .. }) = **ddl
        {
            return Ok(statement);
        }
        self.back_to(mark + 1);
        Err(self.unexpected())
    }

    pub(crate) fn create_extension(&mut self) -> SyntaxResult<Ddl> {
        self.expect_kw(Kw::Extension)?;
        let if_not_exists = self.if_not_exists();
        let name = self.name()?;
        self.take_kw(Kw::With);
        let (mut schema, mut version, mut cascade) = (None, None, false);
        loop {
            let at = self.at();
            let is_repeated = if self.take_kw(Kw::Schema) {
                schema.replace(self.name()?).is_some()
            } else if self.take_kw(Kw::Version) {
                version.replace(self.word_or_string()?.text).is_some()
            } else if self.take_kw(Kw::Cascade) {
                std::mem::replace(&mut cascade, true)
            } else {
                return Ok(Ddl::CreateExtension { name, if_not_exists, schema, version, cascade });
            };
            if is_repeated {
                return Err(self.error_at("conflicting or redundant options", at));
            }
        }
    }

    /// Without a handler, CREATE LANGUAGE means CREATE EXTENSION.
    pub(crate) fn create_language(&mut self, or_replace: bool) -> SyntaxResult<Statement> {
        self.take_kw(Kw::Trusted);
        self.take_kw(Kw::Procedural);
        self.expect_kw(Kw::Language)?;
        let name = self.word_or_string()?;
        if self.is(Kw::Handler) {
            return Ok(self.skip_unsupported("CREATE LANGUAGE with a handler"));
        }
        Ok(ddl(Ddl::CreateExtension { name, if_not_exists: or_replace, schema: None, version: None, cascade: false }))
    }

    pub(crate) fn alter_extension(&mut self) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Extension)?;
        let name = self.name()?;
        if self.take_kw(Kw::Update) {
            let version = if self.take_kw(Kw::To) { Some(self.word_or_string()?.text) } else { None };
            return Ok(ddl(Ddl::UpdateExtension { name, version }));
        }
        if self.is_one_of(&[Kw::Add, Kw::Drop]) {
            let adds = self.either(Kw::Add, Kw::Drop)?;
            return Ok(ddl(Ddl::AlterExtension { name, adds, member: self.object_reference()? }));
        }
        self.expect_kws(&[Kw::Set, Kw::Schema])?;
        let object = ObjectReference::new(ObjectKind::Extension, ObjectName::unqualified(name));
        Ok(ddl(Ddl::SetSchema { object, if_exists: false, schema: self.name()? }))
    }
}
