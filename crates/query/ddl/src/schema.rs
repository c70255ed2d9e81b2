//! CREATE SCHEMA, and renaming a schema.

use std::sync::Arc;

use catalog::{Descriptor, DescriptorKind, SchemaDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, CreateSchema, CreateSequence, CreateTable, CreateView, Ddl, Name, RoleName, Statement};
use types::Oid;

use crate::Editor;
use crate::editor::{lookup, roles};

/// Creates the schema without its elements. Returns `None` if IF NOT EXISTS applies.
pub async fn create(editor: &mut Editor<'_>, create: &CreateSchema) -> SqlResult<Option<Arc<SchemaDescriptor>>> {
    let owner = roles::find(editor, create.owner.as_ref().unwrap_or(&RoleName::CurrentUser))?;
    let name = create.name.as_ref().map_or(owner.name.as_str(), Name::as_str);
    check_not_reserved(name)?;
    if let Err(error) = check_free(editor, name) {
        return editor.notices().skip_or_fail(create.if_not_exists, error).map(|()| None);
    }
    let (oid, database) = (editor.cx.new_oid().await?, editor.database());
    editor.rely_on((DescriptorKind::Database, database));
    let schema = Arc::new(SchemaDescriptor::new(oid, database, name, owner.oid));
    editor.save(Descriptor::Schema(schema.clone()));
    Ok(Some(schema))
}

/// The elements of CREATE SCHEMA in the order in which they run, so that most forward references work.
pub fn elements<'a>(create: &'a CreateSchema, schema: &str) -> SqlResult<Vec<&'a Ddl>> {
    let mut elements = Vec::new();
    for element in &create.elements {
        let Statement::Ddl(element) = element else {
            return Err(SqlError::not_supported("this element of CREATE SCHEMA"));
        };
        let (rank, name) = match &**element {
            Ddl::CreateSequence(CreateSequence { persistence: ast::Persistence::Temporary, .. })
            | Ddl::CreateTable(CreateTable { persistence: ast::Persistence::Temporary, .. })
            | Ddl::CreateView(CreateView { persistence: ast::Persistence::Temporary, .. }) => {
                return Err(SqlError::new(
                    sqlstate::INVALID_TABLE_DEFINITION,
                    "cannot create temporary relation in non-temporary schema",
                ));
            }
            Ddl::CreateSequence(create) => (0, Some(&create.name)),
            Ddl::CreateTable(create) => (1, Some(&create.name)),
            Ddl::CreateView(create) => (2, Some(&create.name)),
            Ddl::CreateIndex(create) => (3, Some(&create.table)),
            Ddl::CreateTrigger(create) => (4, Some(&create.table)),
            _ => (5, None),
        };
        if let Some(other) = name.and_then(lookup::schema_of).filter(|other| *other != schema) {
            let message =
                format!("CREATE specifies a schema ({other}) different from the one being created ({schema})");
            return Err(SqlError::new(sqlstate::INVALID_SCHEMA_DEFINITION, message));
        }
        elements.push((rank, &**element));
    }
    elements.sort_by_key(|(rank, _)| *rank);
    Ok(elements.into_iter().map(|(_, element)| element).collect())
}

pub fn rename(editor: &mut Editor<'_>, oid: Oid, to: &str) -> SqlResult<()> {
    check_not_reserved(to)?;
    let Some(Descriptor::Schema(old)) =
        editor.descriptor((DescriptorKind::Schema, oid)).filter(|it| !editor.catalog.is_temporary(it))
    else {
        let message = format!("must be owner of schema {}", editor.catalog.schema_name(oid));
        return Err(SqlError::permission_denied(message));
    };
    check_free(editor, to)?;
    editor.save(SchemaDescriptor { name: to.to_owned(), ..Arc::unwrap_or_clone(old) });
    for relation in editor.catalog.relations_in(oid).into_iter().map(|table| table.oid).collect::<Vec<_>>() {
        editor.resave_views_on(relation);
    }
    Ok(())
}

fn check_free(editor: &Editor<'_>, name: &str) -> SqlResult<()> {
    match editor.catalog.schema(editor.database(), name) {
        Some(_) => Err(SqlError::new(sqlstate::DUPLICATE_SCHEMA, format!("schema \"{name}\" already exists"))),
        None => Ok(()),
    }
}

fn check_not_reserved(name: &str) -> SqlResult<()> {
    if name.starts_with("pg_") {
        return Err(SqlError::new(sqlstate::RESERVED_NAME, format!("unacceptable schema name \"{name}\""))
            .with_detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    Ok(())
}
