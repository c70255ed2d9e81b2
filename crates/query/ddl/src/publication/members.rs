//! The tables and schemas of a publication, with their column lists and row filters.

use catalog::{
    ColumnId, FIRST_USER_OID, Persistence, PublicationDescriptor, PublishedSchema, PublishedTable, RelationKind,
    StoredExpr, SystemColumn, Table, Volatility, builtin,
};
use functions::Expr;
use planner::bind::Definition;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, Name, PublicationObject, PublicationTable};
use types::Oid;

use crate::Editor;
use crate::options::invalid;
use crate::relation::{columns, inheritance};

/// The objects that a statement lists.
#[derive(Default)]
pub struct Members {
    tables: Vec<PublishedTable>,
    schemas: Vec<PublishedSchema>,
}

impl Members {
    pub async fn resolve(editor: &Editor<'_>, objects: &[PublicationObject]) -> SqlResult<Members> {
        let mut members = Members::default();
        for object in objects {
            match object {
                PublicationObject::Table(written) => {
                    for table in tables_of(editor, written)? {
                        members.push_table(editor, editor.cx.new_oid().await?, &table, written)?;
                    }
                }
                PublicationObject::Schema(name) => {
                    members.push_schema(editor, editor.cx.new_oid().await?, name.as_ref())?
                }
            }
        }
        Ok(members)
    }

    fn push_table(
        &mut self,
        editor: &Editor<'_>,
        oid: Oid,
        table: &Table,
        written: &PublicationTable,
    ) -> SqlResult<()> {
        editor.current_role().require_owner(table.owner, || format!("{} {}", table.kind_name(), table.name))?;
        check_publishable(table)?;
        let filter = written.filter.as_ref().map(|filter| row_filter(editor, table, filter)).transpose()?;
        let entry = PublishedTable { oid, table: table.oid, columns: column_list(table, &written.columns)?, filter };
        let redundant = match self.tables.iter().find(|earlier| earlier.table == table.oid) {
            Some(earlier) if earlier.filter.is_some() || entry.filter.is_some() => "WHERE clauses",
            Some(earlier) if !earlier.columns.is_empty() || !entry.columns.is_empty() => "column lists",
            Some(_) => return Ok(()),
            None => {
                self.tables.push(entry);
                return Ok(());
            }
        };
        let message = format!("conflicting or redundant {redundant} for table \"{}\"", table.name);
        Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message))
    }

    fn push_schema(&mut self, editor: &Editor<'_>, oid: Oid, name: Option<&Name>) -> SqlResult<()> {
        let schema = schema_of(editor, name)?;
        let is_temporary = editor.catalog.temporary_schema() == Some(schema);
        if is_temporary || builtin::is_builtin_schema(schema) {
            let detail = match is_temporary {
                true => "Temporary schemas cannot be replicated.",
                false => "This operation is not supported for system schemas.",
            };
            let message = format!("cannot add schema \"{}\" to publication", editor.catalog.schema_name(schema));
            return Err(invalid(message).with_detail(detail));
        }
        if self.schemas.iter().all(|earlier| earlier.schema != schema) {
            self.schemas.push(PublishedSchema { oid, schema });
        }
        Ok(())
    }

    pub fn add_to(self, editor: &Editor<'_>, publication: &mut PublicationDescriptor) -> SqlResult<()> {
        let is_member = |kind: &str, name: &str| {
            let message = format!("{kind} \"{name}\" is already member of publication \"{}\"", publication.name);
            Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message))
        };
        if let Some(entry) = self.schemas.iter().find(|entry| publication.has_schema(entry.schema)) {
            return is_member("schema", editor.catalog.schema_name(entry.schema));
        }
        if let Some(entry) = self.tables.iter().find(|entry| publication.entry(entry.table).is_some()) {
            return is_member("relation", &editor.table(entry.table).name);
        }
        if !self.schemas.is_empty() && publication.tables.iter().any(|entry| !entry.columns.is_empty()) {
            return Err(invalid(format!("cannot add schema to publication \"{}\"", publication.name)).with_detail(
                "Schemas cannot be added if any tables that specify a column list are already part of the publication.",
            ));
        }
        publication.schemas.extend(self.schemas);
        self.tables.iter().try_for_each(|entry| check_entry(editor, publication, entry))?;
        publication.tables.extend(self.tables);
        Ok(())
    }

    pub fn replace_in(self, editor: &Editor<'_>, publication: &mut PublicationDescriptor) -> SqlResult<()> {
        (publication.tables, publication.schemas) = Default::default();
        self.add_to(editor, publication)
    }
}

pub fn remove(
    editor: &Editor<'_>,
    objects: &[PublicationObject],
    publication: &mut PublicationDescriptor,
) -> SqlResult<()> {
    let stored = publication.clone();
    let missing = |what: String| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{what} part of the publication"));
    for object in objects {
        match object {
            PublicationObject::Table(PublicationTable { filter: Some(_), .. }) => {
                let message = "cannot use a WHERE clause when removing a table from a publication";
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
            }
            PublicationObject::Table(written) if !written.columns.is_empty() => {
                let message = "column list must not be specified in ALTER PUBLICATION ... DROP";
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
            }
            PublicationObject::Table(written) => {
                for table in tables_of(editor, written)? {
                    stored.entry(table.oid).ok_or_else(|| missing(format!("relation \"{}\" is not", table.name)))?;
                    publication.tables.retain(|entry| entry.table != table.oid);
                }
            }
            PublicationObject::Schema(name) => {
                let schema = schema_of(editor, name.as_ref())?;
                if !stored.has_schema(schema) {
                    return Err(missing(format!(
                        "tables from schema \"{}\" are not",
                        editor.catalog.schema_name(schema)
                    )));
                }
                publication.schemas.retain(|entry| entry.schema != schema);
            }
        }
    }
    Ok(())
}

/// The filter and the column list of a partitioned table apply only to changes that are published as its own.
pub fn check_via_root(editor: &Editor<'_>, publication: &PublicationDescriptor) -> SqlResult<()> {
    let is_restricted = |entry: &&PublishedTable| entry.filter.is_some() || !entry.columns.is_empty();
    let mut restricted = publication.tables.iter().filter(is_restricted);
    let Some(entry) = restricted.find(|entry| !publication.via_root && !editor.table(entry.table).stores_rows()) else {
        return Ok(());
    };
    let (option, clause) =
        ("\"publish_via_partition_root\"", if entry.filter.is_some() { "WHERE clause" } else { "column list" });
    let message = format!("cannot set parameter {option} to false for publication \"{}\"", publication.name);
    Err(invalid(message).with_detail(format!(
        "The publication contains a {clause} for partitioned table \"{}\", which is not allowed when {option} is false.",
        editor.table(entry.table).name
    )))
}

fn check_entry(editor: &Editor<'_>, publication: &PublicationDescriptor, entry: &PublishedTable) -> SqlResult<()> {
    let table = editor.table(entry.table);
    let has_no_own_changes = !table.stores_rows() && !publication.via_root;
    if entry.filter.is_some() && has_no_own_changes {
        return Err(invalid(format!("cannot use publication WHERE clause for relation \"{}\"", table.name))
            .with_detail(
                "WHERE clause cannot be used for a partitioned table when publish_via_partition_root is false.",
            ));
    }
    let detail = if entry.columns.is_empty() {
        return Ok(());
    } else if !publication.schemas.is_empty() {
        "Column lists cannot be specified in publications containing FOR TABLES IN SCHEMA elements."
    } else if has_no_own_changes {
        "Column lists cannot be specified for partitioned tables when publish_via_partition_root is false."
    } else {
        return Ok(());
    };
    let name = format!("{}.{}", editor.catalog.schema_name(table.schema), table.name);
    let message = format!("cannot use column list for relation \"{name}\" in publication \"{}\"", publication.name);
    Err(invalid(message).with_detail(detail))
}

/// The named table and, without ONLY, those that inherit from it now.
fn tables_of(editor: &Editor<'_>, written: &PublicationTable) -> SqlResult<Vec<Table>> {
    let table = editor.lookup().relation(&written.name)?;
    Ok(if table.had_children && !written.only { inheritance::tree(editor, &table) } else { vec![table] })
}

fn schema_of(editor: &Editor<'_>, name: Option<&Name>) -> SqlResult<Oid> {
    match name {
        Some(name) => editor.lookup().schema_named(name.as_str()),
        None => editor.path.creation().ok_or_else(|| {
            SqlError::new(sqlstate::INVALID_SCHEMA_NAME, "no schema has been selected for CURRENT_SCHEMA")
        }),
    }
}

fn check_publishable(table: &Table) -> SqlResult<()> {
    let kind = match table.persistence {
        _ if table.kind == RelationKind::Virtual => "system table",
        _ if !table.is_table() => table.kind_name(),
        Persistence::Temporary(_) => "temporary table",
        Persistence::Unlogged => "unlogged table",
        Persistence::Permanent => return Ok(()),
    };
    Err(invalid(format!("cannot add relation \"{}\" to publication", table.name))
        .with_detail(format!("This operation is not supported for {kind}s.")))
}

fn column_list(table: &Table, names: &[Name]) -> SqlResult<Vec<ColumnId>> {
    let mut listed = Vec::new();
    for name in names {
        let refusal = |state, what: &str| {
            Err(SqlError::new(state, format!("{what} column \"{name}\" in publication column list")))
        };
        if SystemColumn::named(name.as_str()).is_some() {
            return refusal(sqlstate::INVALID_COLUMN_REFERENCE, "cannot use system");
        }
        let column = columns::named(table, name.as_str())?;
        if column.generated.is_some() {
            return refusal(sqlstate::INVALID_COLUMN_REFERENCE, "cannot use generated");
        }
        if listed.contains(&column.id) {
            return refusal(sqlstate::DUPLICATE_OBJECT, "duplicate");
        }
        listed.push(column.id);
    }
    Ok(table.visible_columns().map(|column| column.id).filter(|id| listed.contains(id)).collect())
}

/// A filter is evaluated long after the change and without a session, so it may use only the row and built-in objects.
fn row_filter(editor: &Editor<'_>, table: &Table, written: &ast::Expr) -> SqlResult<StoredExpr> {
    let refusal = |detail: &str| {
        SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "invalid publication WHERE expression").with_detail(detail)
    };
    let filter = editor.binder().bind_expr(written, Definition::IndexPredicate(table)).map_err(|mut error| {
        if error.0.message.starts_with("cannot use subquery") {
            return refusal(
                "Only columns, constants, built-in operators, built-in data types, built-in collations, and immutable \
                 built-in functions are allowed.",
            );
        }
        error.0.message = error.0.message.replace("index predicates", "WHERE");
        error
    })?;
    if filter.any(&mut |part| part.ty().oid.stored() >= FIRST_USER_OID || matches!(part, Expr::CheckDomain { .. })) {
        return Err(refusal("User-defined types are not allowed."));
    }
    if filter.names_routine() || filter.volatility() != Volatility::Immutable {
        return Err(refusal("User-defined or built-in mutable functions are not allowed."));
    }
    Ok(StoredExpr::of_row(table, filter))
}
