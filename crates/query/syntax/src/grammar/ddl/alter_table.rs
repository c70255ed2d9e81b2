//! Grammar of ALTER TABLE.

use super::ddl;
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn alter_relation(&mut self) -> SyntaxResult<Statement> {
        let kind = self.object_kind()?;
        if self.take_kws(&[Kw::All, Kw::In]) {
            return Ok(self.skip_unsupported("ALTER … ALL IN TABLESPACE"));
        }
        let concurrently = kind == ObjectKind::Table && self.take_kw(Kw::Concurrently);
        let if_exists = self.if_exists();
        let (name, only) = self.relation_name()?;
        if concurrently && (self.take_kw(Kw::Rename) || self.take_kws(&[Kw::Set, Kw::Schema])) {
            return Ok(self.skip_unsupported("RENAME or SET SCHEMA in ALTER TABLE CONCURRENTLY"));
        }
        if self.take_kw(Kw::Rename) {
            return self.rename_relation(ObjectReference { only, ..ObjectReference::new(kind, name) }, if_exists);
        }
        if self.take_kws(&[Kw::Set, Kw::Schema]) {
            let object = ObjectReference::new(kind, name);
            return Ok(ddl(Ddl::SetSchema { object, if_exists, schema: self.name()? }));
        }
        let actions = self.list(|parser| parser.alter_table_action(kind))?;
        let alter = AlterTable { kind, name, if_exists, only, concurrently, is_for_cluster: false, actions };
        Ok(ddl(Ddl::AlterTable(alter)))
    }

    fn rename_relation(&mut self, mut object: ObjectReference, if_exists: bool) -> SyntaxResult<Statement> {
        if !self.is(Kw::To) {
            object.kind = if self.take_kw(Kw::Constraint) {
                ObjectKind::Constraint
            } else {
                self.take_kw(Kw::Column);
                ObjectKind::Column
            };
            object.member = Some(self.name()?);
        }
        self.expect_kw(Kw::To)?;
        Ok(ddl(Ddl::Rename(Rename { object, if_exists, to: self.name()? })))
    }

    fn alter_table_action(&mut self, kind: ObjectKind) -> SyntaxResult<AlterTableAction> {
        if let Some(action) = self.set_trigger_state()? {
            return Ok(action);
        }
        let row_security: [(&[Kw], AlterTableAction); 4] = [
            (&[Kw::Enable, Kw::Row], AlterTableAction::SetRowSecurity(true)),
            (&[Kw::Disable, Kw::Row], AlterTableAction::SetRowSecurity(false)),
            (&[Kw::Force, Kw::Row], AlterTableAction::ForceRowSecurity(true)),
            (&[Kw::No, Kw::Force, Kw::Row], AlterTableAction::ForceRowSecurity(false)),
        ];
        if let Some(action) = self.choice(row_security) {
            self.expect_kws(&[Kw::Level, Kw::Security])?;
            return Ok(action);
        }
        if self.take_kw(Kw::Inherit) {
            return self.object_name().map(AlterTableAction::Inherit);
        }
        if self.take_kws(&[Kw::No, Kw::Inherit]) {
            return self.object_name().map(AlterTableAction::NoInherit);
        }
        let TokenKind::Keyword(keyword) = self.peek() else {
            if self.is_word("split") {
                return self.split_at();
            }
            return Err(self.unexpected());
        };
        match keyword {
            Kw::Add => {
                self.advance();
                if self.begins_table_constraint() {
                    return self.table_constraint().map(AlterTableAction::AddConstraint);
                }
                self.take_kw(Kw::Column);
                let if_not_exists = self.if_not_exists();
                Ok(AlterTableAction::AddColumn { if_not_exists, column: self.column_definition()? })
            }
            Kw::Drop => self.alter_table_drop(),
            Kw::Alter => self.alter_column_or_constraint(),
            Kw::Validate => {
                self.expect_kws(&[Kw::Validate, Kw::Constraint])?;
                Ok(AlterTableAction::ValidateConstraint { name: self.name()? })
            }
            Kw::Owner => {
                self.expect_kws(&[Kw::Owner, Kw::To])?;
                Ok(AlterTableAction::OwnerTo(self.role()?))
            }
            Kw::Set => self.alter_table_set(),
            Kw::Reset => {
                self.advance();
                Ok(AlterTableAction::ResetOptions(self.settings()?))
            }
            Kw::Cluster => {
                self.expect_kws(&[Kw::Cluster, Kw::On])?;
                Ok(AlterTableAction::ClusterOn(self.name()?))
            }
            Kw::Attach => self.attach_partition(kind),
            Kw::Detach => self.detach_partition(),
            Kw::Replica => self.replica_identity().map(AlterTableAction::ReplicaIdentity),
            _ => self.alter_table_unsupported(keyword),
        }
    }

    fn replica_identity(&mut self) -> SyntaxResult<ReplicaIdentityClause> {
        self.expect_kws(&[Kw::Replica, Kw::Identity])?;
        if self.take_kw(Kw::Default) {
            return Ok(ReplicaIdentityClause::Default);
        }
        if self.take_kw(Kw::Full) {
            return Ok(ReplicaIdentityClause::Full);
        }
        if self.take_kw(Kw::Nothing) {
            return Ok(ReplicaIdentityClause::Nothing);
        }
        self.expect_kws(&[Kw::Using, Kw::Index])?;
        self.name().map(ReplicaIdentityClause::Index)
    }

    fn alter_table_unsupported(&mut self, keyword: Kw) -> SyntaxResult<AlterTableAction> {
        let what = match keyword {
            Kw::Enable | Kw::Disable => "a rule",
            Kw::Of | Kw::Not => "a typed table",
            Kw::Options => "a foreign table",
            Kw::No | Kw::Depends => "DEPENDS ON EXTENSION",
            _ => return Err(self.unexpected()),
        };
        let mut open = 0;
        loop {
            match self.peek() {
                TokenKind::End | TokenKind::Semicolon => break,
                TokenKind::Comma if open == 0 => break,
                TokenKind::LeftParen => open += 1,
                TokenKind::RightParen => open -= 1,
                _ => {}
            }
            self.advance();
        }
        Ok(AlterTableAction::NotSupported(what))
    }

    fn split_at(&mut self) -> SyntaxResult<AlterTableAction> {
        self.advance();
        if !self.take_kw(Kw::At) {
            return Err(self.unexpected());
        }
        self.expect_kw(Kw::Values)?;
        let mut rows = vec![self.parenthesized(Self::expression)?];
        while self.peek() == TokenKind::Comma && self.peek_at(1) == TokenKind::LeftParen {
            self.advance();
            rows.push(self.parenthesized(Self::expression)?);
        }
        Ok(AlterTableAction::SplitAt(rows))
    }

    fn alter_table_drop(&mut self) -> SyntaxResult<AlterTableAction> {
        self.expect_kw(Kw::Drop)?;
        if self.take_kw(Kw::Constraint) {
            let if_exists = self.if_exists();
            let name = self.name()?;
            return Ok(AlterTableAction::DropConstraint { name, if_exists, behavior: self.drop_behavior() });
        }
        self.take_kw(Kw::Column);
        let if_exists = self.if_exists();
        let name = self.name()?;
        Ok(AlterTableAction::DropColumn { name, if_exists, behavior: self.drop_behavior() })
    }

    fn alter_column_or_constraint(&mut self) -> SyntaxResult<AlterTableAction> {
        self.expect_kw(Kw::Alter)?;
        if self.take_kw(Kw::Constraint) {
            let name = self.name()?;
            return Ok(AlterTableAction::AlterConstraint { name, change: self.constraint_change()? });
        }
        self.take_kw(Kw::Column);
        if self.peek() == TokenKind::Integer {
            // ALTER INDEX … ALTER COLUMN 1 SET STATISTICS n
            let at = self.at();
            let name = Name::new(self.number_text()?, at);
            return Ok(AlterTableAction::AlterColumn { name, change: self.column_change()? });
        }
        let name = self.name()?;
        Ok(AlterTableAction::AlterColumn { name, change: self.column_change()? })
    }

    fn column_change(&mut self) -> SyntaxResult<ColumnChange> {
        if self.is(Kw::Type) || self.is(Kw::Set) && self.is_at(1, Kw::Data) {
            if self.take_kw(Kw::Set) {
                self.advance();
            }
            self.expect_kw(Kw::Type)?;
            let ty = self.type_name()?;
            let collation = self.collate_clause()?;
            let using = if self.take_kw(Kw::Using) { Some(self.source_expression()?) } else { None };
            return Ok(ColumnChange::SetType { ty, collation, using });
        }
        if self.take_kws(&[Kw::Add]) {
            self.expect_kw(Kw::Generated)?;
            let always = self.generated_when()?;
            self.expect_kws(&[Kw::As, Kw::Identity])?;
            return Ok(ColumnChange::AddIdentity { always, options: self.parenthesized_sequence_options()? });
        }
        if self.take_kw(Kw::Drop) {
            return self.column_drop();
        }
        if self.is(Kw::Restart) {
            return self.identity_changes();
        }
        if self.take_kw(Kw::Reset) {
            return Ok(ColumnChange::Hint(ColumnHint::ResetOptions(self.settings()?)));
        }
        if self.is(Kw::Set)
            && self.is_one_of_at(
                1,
                &[
                    Kw::Generated,
                    Kw::Increment,
                    Kw::Minvalue,
                    Kw::Maxvalue,
                    Kw::No,
                    Kw::Start,
                    Kw::Restart,
                    Kw::Cache,
                    Kw::Cycle,
                ],
            )
        {
            return self.identity_changes();
        }
        self.expect_kw(Kw::Set)?;
        if self.take_kw(Kw::Default) {
            return self.source_expression().map(ColumnChange::SetDefault);
        }
        if self.take_kws(&[Kw::Not, Kw::Null]) {
            return Ok(ColumnChange::SetNotNull);
        }
        if self.take_kws(&[Kw::Expression, Kw::As]) {
            return self.parenthesized_source_expression().map(ColumnChange::SetExpression);
        }
        Ok(ColumnChange::Hint(if self.take_kw(Kw::Statistics) {
            ColumnHint::Statistics(if self.take_kw(Kw::Default) { -1 } else { self.signed_integer()? })
        } else if self.take_kw(Kw::Storage) {
            ColumnHint::Storage(self.label()?)
        } else if self.take_kw(Kw::Compression) {
            ColumnHint::Compression(self.label()?)
        } else {
            ColumnHint::Options(self.settings()?)
        }))
    }

    fn column_drop(&mut self) -> SyntaxResult<ColumnChange> {
        if self.take_kw(Kw::Default) {
            return Ok(ColumnChange::DropDefault);
        }
        if self.take_kw(Kw::Identity) {
            return Ok(ColumnChange::DropIdentity { if_exists: self.if_exists() });
        }
        if self.take_kw(Kw::Expression) {
            return Ok(ColumnChange::DropExpression { if_exists: self.if_exists() });
        }
        self.expect_kws(&[Kw::Not, Kw::Null])?;
        Ok(ColumnChange::DropNotNull)
    }

    /// `SET GENERATED …`, `SET increment …`, `RESTART …`, any number of them.
    fn identity_changes(&mut self) -> SyntaxResult<ColumnChange> {
        let (mut always, mut options) = (None, Vec::new());
        loop {
            if self.is(Kw::Restart) {
                options.extend(self.sequence_option()?);
            } else if self.take_kw(Kw::Set) {
                if self.take_kw(Kw::Generated) {
                    always = Some(self.generated_when()?);
                } else {
                    options.push(self.sequence_option()?.ok_or_else(|| self.unexpected())?);
                }
            } else {
                return Ok(ColumnChange::SetIdentity { always, options });
            }
        }
    }

    fn alter_table_set(&mut self) -> SyntaxResult<AlterTableAction> {
        self.expect_kw(Kw::Set)?;
        if self.peek() == TokenKind::LeftParen {
            return Ok(AlterTableAction::SetOptions(self.settings()?));
        }
        if self.take_kw(Kw::Tablespace) {
            return Ok(AlterTableAction::SetTablespace(self.name()?));
        }
        if self.take_kw(Kw::Logged) {
            return Ok(AlterTableAction::SetLogged(true));
        }
        if self.take_kw(Kw::Unlogged) {
            return Ok(AlterTableAction::SetLogged(false));
        }
        if self.take_kws(&[Kw::Access, Kw::Method]) {
            let method = if self.take_kw(Kw::Default) { None } else { Some(self.name()?) };
            return Ok(AlterTableAction::SetAccessMethod(method));
        }
        let is_without = self.take_kw(Kw::Without);
        if self.is_word("tenants") {
            self.advance();
            return Ok(match is_without {
                true => AlterTableAction::SetWithoutTenants,
                false if self.peek() == TokenKind::LeftParen => AlterTableAction::SetTenants(self.settings()?),
                false => AlterTableAction::SetTenants(Vec::new()),
            });
        }
        if !is_without {
            return Err(self.unexpected());
        }
        let is_cluster = self.either(Kw::Cluster, Kw::Oids)?;
        Ok(if is_cluster { AlterTableAction::SetWithoutCluster } else { AlterTableAction::SetWithoutOids })
    }
}
