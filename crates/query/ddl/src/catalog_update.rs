//! The schema changes that an UPDATE of a system catalog stands for.
//!
//! PostgreSQL only stores the new flag. Here no flag can make a query wrong: a constraint or an unfinished index becomes valid only by
//! its validation or its build, and writers maintain an index whatever its marks are.

use std::fmt;

use catalog::{Catalog, DatabaseDescriptor, IndexState, TableDescriptor, TypeDefinition, TypeDescriptor};
use planner::bind::CatalogColumn;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{
    AlterTable, AlterTableAction, Ddl, DomainChange, Name, ObjectKind, ObjectName, Reindex, ReindexKind,
};
use types::{Datum, Oid};

use crate::Editor;

/// The new value of one column in the row of one object.
#[derive(PartialEq, Eq)]
pub struct CatalogUpdate {
    column: CatalogColumn,
    object: Oid,
    /// A Boolean is 0 or 1.
    value: i32,
}

impl CatalogUpdate {
    pub fn new(column: CatalogColumn, object: Oid, value: &Datum) -> SqlResult<CatalogUpdate> {
        let value = match *value {
            Datum::Bool(flag) => i32::from(flag),
            Datum::Int4(number) => number,
            _ => {
                let (table, column) = column.names();
                let message =
                    format!("null value in column \"{column}\" of relation \"{table}\" violates not-null constraint");
                return Err(SqlError::new(sqlstate::NOT_NULL_VIOLATION, message));
            }
        };
        Ok(CatalogUpdate { column, object, value })
    }

    /// The statement to run instead of [`catalog_step`](crate::catalog_step), if the change has to read the rows of a table.
    pub fn statement(&self, catalog: &Catalog) -> Option<Ddl> {
        let qualified = |schema: Oid, name: &str| ObjectName {
            schema: Some(Name::new(catalog.schema_name(schema), 0)),
            ..ObjectName::unqualified(Name::new(name, 0))
        };
        match (self.column, self.value != 0) {
            (CatalogColumn::ConstraintValidated, true) => {
                if let Some((domain, check)) = catalog.domain_constraint(self.object) {
                    let change = DomainChange::ValidateConstraint(Name::new(check.name.as_str(), 0));
                    return Some(Ddl::AlterDomain { name: qualified(domain.schema, &domain.name), change });
                }
                let table = catalog.constraint(self.object)?;
                let name = Name::new(table.constraint_name(self.object)?, 0);
                Some(Ddl::AlterTable(AlterTable {
                    kind: ObjectKind::Table,
                    name: qualified(table.schema, &table.name),
                    if_exists: false,
                    only: false,
                    concurrently: false,
                    is_for_cluster: false,
                    actions: vec![AlterTableAction::ValidateConstraint { name }],
                }))
            }
            (CatalogColumn::IndexIsValid, true) => {
                let (table, index) = catalog.index(self.object)?;
                let name = qualified(table.schema, &index.name);
                let reindex = Reindex { kind: ReindexKind::Index, name, concurrently: false, tablespace: None };
                (index.state == IndexState::WriteOnly && table.stores_rows()).then_some(Ddl::Reindex(reindex))
            }
            _ => None,
        }
    }

    pub(crate) fn run(&self, editor: &mut Editor<'_>) -> SqlResult<()> {
        editor.current_role().require_superuser("update a system catalog")?;
        let (value, is_set) = (self.value, self.value != 0);
        match self.column {
            CatalogColumn::ConstraintValidated => self.invalidate_constraint(editor),
            CatalogColumn::DatabaseIsTemplate => self.change_database(editor, |it| it.is_template = is_set),
            CatalogColumn::DatabaseAllowsConnections => {
                let is_open = |it: &DatabaseDescriptor| it.oid != self.object && !it.refuses_connections;
                // There is no single-user mode in which to undo that.
                if !is_set && !editor.catalog.databases().into_iter().any(|it| is_open(it)) {
                    return Err(SqlError::invalid_parameter("cannot disallow connections for all databases"));
                }
                self.change_database(editor, |it| it.refuses_connections = !is_set)
            }
            CatalogColumn::DatabaseConnectionLimit if value < -1 => {
                Err(SqlError::invalid_parameter(format!("invalid connection limit: {value}")))
            }
            CatalogColumn::DatabaseConnectionLimit => {
                self.change_database(editor, |it| it.connection_limit = (value >= 0).then_some(value))
            }
            CatalogColumn::IndexIsValid | CatalogColumn::IndexIsReady => self.mark_index(editor, !is_set),
        }
    }

    fn invalidate_constraint(&self, editor: &mut Editor<'_>) -> SqlResult<()> {
        let unsupported =
            || SqlError::not_supported("changing convalidated of a key, a trigger or a not-null constraint");
        if let Some((ty, _)) = editor.catalog.domain_constraint(self.object) {
            let mut ty = TypeDescriptor::clone(ty);
            if let TypeDefinition::Domain(domain) = &mut ty.kind {
                domain.checks.iter_mut().for_each(|check| check.validated &= check.oid != self.object);
            }
            editor.save(ty);
            return Ok(());
        }
        let mut table = TableDescriptor::clone(editor.catalog.constraint(self.object).ok_or_else(unsupported)?);
        let checks = table.checks.iter_mut().filter(|it| !it.not_null).map(|it| (it.oid, &mut it.validated));
        let keys = table.foreign_keys.iter_mut().map(|it| (it.oid, &mut it.validated));
        let (_, validated) = checks.chain(keys).find(|(oid, _)| *oid == self.object).ok_or_else(unsupported)?;
        *validated = false;
        editor.save_table(table);
        Ok(())
    }

    fn change_database(&self, editor: &mut Editor<'_>, change: impl FnOnce(&mut DatabaseDescriptor)) -> SqlResult<()> {
        let found = editor.catalog.database_by_oid(self.object);
        let mut database = DatabaseDescriptor::clone(found.ok_or_else(|| self.missing("database"))?);
        change(&mut database);
        editor.save(database);
        Ok(())
    }

    fn mark_index(&self, editor: &mut Editor<'_>, is_marked: bool) -> SqlResult<()> {
        let (table, _) = editor.catalog.index(self.object).ok_or_else(|| self.missing("index"))?;
        let mut table = TableDescriptor::clone(table);
        for index in table.indexes.iter_mut().filter(|index| index.oid == self.object) {
            if self.column == CatalogColumn::IndexIsReady {
                index.marked_unready = is_marked;
            } else if is_marked || index.state != IndexState::WriteOnly {
                index.marked_invalid = is_marked;
            } else {
                return Err(SqlError::not_supported("setting indisvalid of an incomplete partitioned index")
                    .with_hint("Attach an index of each partition with ALTER INDEX … ATTACH PARTITION."));
            }
        }
        editor.save_table(table);
        Ok(())
    }

    fn missing(&self, kind: &str) -> SqlError {
        SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{kind} with OID {} does not exist", self.object.0))
    }
}

/// The change as the audit log shows it.
impl fmt::Display for CatalogUpdate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (table, column) = self.column.names();
        let key = if table == "pg_index" { "indexrelid" } else { "oid" };
        write!(f, "UPDATE {table} SET {column} = '{}' WHERE {key} = {}", self.value, self.object.0)
    }
}
