//! Grammar of CREATE TABLE and CREATE TABLE AS.

use super::ddl;
use crate::SyntaxResult;
use crate::ast::*;
use crate::grammar::Parser;
use crate::keyword::Kw;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(crate) fn create_table(&mut self, persistence: Persistence) -> SyntaxResult<Statement> {
        self.expect_kw(Kw::Table)?;
        let if_not_exists = self.if_not_exists();
        let name = self.object_name()?;
        let mut table = CreateTable {
            name,
            if_not_exists,
            persistence,
            elements: Vec::new(),
            inherits: Vec::new(),
            partition_by: None,
            partition_of: None,
            storage: TableStorage::default(),
        };
        if self.is(Kw::Of) {
            return Ok(self.skip_unsupported("CREATE TABLE ... OF"));
        }
        if self.take_kws(&[Kw::Partition, Kw::Of]) {
            self.partition_of(&mut table)?;
        } else if self.peek() != TokenKind::LeftParen || self.is_as_column_list() {
            return self.create_table_as(table).map(ddl);
        } else {
            table.elements = self.possibly_empty_list(Self::table_element)?;
            if self.take_kw(Kw::Inherits) {
                table.inherits = self.parenthesized(Self::object_name)?;
            }
        }
        table.partition_by = self.partition_by()?;
        table.storage = self.table_storage()?;
        Ok(ddl(Ddl::CreateTable(table)))
    }

    /// `(a, b) AS SELECT …`: names without types.
    fn is_as_column_list(&self) -> bool {
        self.could_be_name_at(1) && matches!(self.peek_at(2), TokenKind::Comma | TokenKind::RightParen)
    }

    pub(crate) fn table_storage(&mut self) -> SyntaxResult<TableStorage> {
        let mut storage = TableStorage::default();
        if self.take_kw(Kw::Using) {
            storage.access_method = Some(self.name()?);
        }
        storage.options = self.with_options()?;
        if self.take_kw(Kw::Without) {
            self.expect_kw(Kw::Oids)?;
        }
        if self.take_kws(&[Kw::On, Kw::Commit]) {
            storage.on_commit = Some(if self.take_kw(Kw::Drop) {
                OnCommit::Drop
            } else if self.take_kws(&[Kw::Delete, Kw::Rows]) {
                OnCommit::DeleteRows
            } else {
                self.expect_kws(&[Kw::Preserve, Kw::Rows])?;
                OnCommit::PreserveRows
            });
        }
        if self.take_kw(Kw::Tablespace) {
            storage.tablespace = Some(self.name()?);
        }
        Ok(storage)
    }

    fn create_table_as(&mut self, table: CreateTable) -> SyntaxResult<Ddl> {
        let columns = self.optional_names()?;
        let storage = self.table_storage()?;
        self.expect_kw(Kw::As)?;
        if !self.take_kw(Kw::Execute) {
            let query = self.source_query()?;
            return Ok(Ddl::CreateTableAs(self.table_from(table, columns, storage, query)?));
        }
        let name = self.name()?;
        let args = if self.peek() == TokenKind::LeftParen { self.parenthesized(Self::expression)? } else { Vec::new() };
        Ok(Ddl::CreateTableAsExecute(self.table_from(table, columns, storage, PreparedQuery { name, args })?))
    }

    /// The end of CREATE TABLE AS.
    fn table_from<Query>(
        &mut self,
        CreateTable { name, if_not_exists, persistence, .. }: CreateTable,
        columns: Vec<Name>,
        storage: TableStorage,
        query: Query,
    ) -> SyntaxResult<CreateTableAs<Query>> {
        let with_data = self.with_data()?;
        Ok(CreateTableAs {
            name,
            if_not_exists,
            persistence,
            materialized: false,
            is_select_into: false,
            columns,
            storage,
            query,
            with_data,
        })
    }

    pub(crate) fn with_data(&mut self) -> SyntaxResult<bool> {
        if !self.take_kw(Kw::With) {
            return Ok(true);
        }
        let with_data = !self.take_kw(Kw::No);
        self.expect_kw(Kw::Data)?;
        Ok(with_data)
    }

    fn table_element(&mut self) -> SyntaxResult<TableElement> {
        if self.take_kw(Kw::Like) {
            let table = self.object_name()?;
            let mut options = Vec::new();
            while self.is_one_of(&[Kw::Including, Kw::Excluding]) {
                options.push(self.like_option()?);
            }
            return Ok(TableElement::Like { table, options });
        }
        if self.begins_table_constraint() {
            return self.table_constraint().map(TableElement::Constraint);
        }
        self.column_definition().map(TableElement::Column)
    }

    fn like_option(&mut self) -> SyntaxResult<LikeOption> {
        const PROPERTIES: [Kw; 10] = [
            Kw::All,
            Kw::Comments,
            Kw::Compression,
            Kw::Constraints,
            Kw::Defaults,
            Kw::Generated,
            Kw::Identity,
            Kw::Indexes,
            Kw::Statistics,
            Kw::Storage,
        ];
        let including = self.is(Kw::Including);
        self.advance();
        if !self.is_one_of(&PROPERTIES) {
            return Err(self.unexpected());
        }
        Ok(LikeOption { including, property: self.label()?.text })
    }

    pub(crate) fn column_definition(&mut self) -> SyntaxResult<ColumnDefinition> {
        let name = self.name()?;
        let ty = self.type_name()?;
        let storage = if self.take_kw(Kw::Storage) { Some(self.label()?) } else { None };
        let compression = if self.take_kw(Kw::Compression) { Some(self.label()?) } else { None };
        let (collation, constraints) = self.column_qualifiers()?;
        Ok(ColumnDefinition { name, ty, storage, compression, collation, constraints })
    }

    /// `SELECT … INTO t` is CREATE TABLE t AS; the binder rejects INTO anywhere but at the top level.
    pub(crate) fn select_into(&self, mut statement: Statement, start: At) -> Statement {
        let Statement::Query(query) = &mut statement else { return statement };
        let mut first = &mut query.body;
        while let QueryBody::SetOperation { left, .. } = first {
            first = &mut left.body;
        }
        let QueryBody::Select(select) = first else { return statement };
        let Some(name) = select.into.take() else { return statement };
        let persistence = select.into_persistence;
        let text = self.text_from(start).to_owned();
        let Statement::Query(query) = statement else { return statement };
        let create = CreateTableAs {
            is_select_into: true,
            name,
            if_not_exists: false,
            persistence,
            materialized: false,
            columns: Vec::new(),
            storage: TableStorage::default(),
            query: SourceQuery { query: *query, text },
            with_data: true,
        };
        Statement::Ddl(Box::new(Ddl::CreateTableAs(create)))
    }
}
