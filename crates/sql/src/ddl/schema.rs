//! Schemas and extensions, and the names of databases.

use std::sync::Arc;

use crate::ddl::Editor;
use crate::ddl::role;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{DatabaseDescriptor, Descriptor, DescriptorKind, ExtensionDescriptor, SchemaDescriptor};
use syntax::ast::{CreateSchema, DropObjects, Name};

pub async fn create_schema(editor: &mut Editor<'_>, create: &CreateSchema) -> SqlResult<()> {
    let owner = match &create.owner {
        Some(owner) => role::find(editor, owner)?.oid,
        None => editor.cx.user,
    };
    let name = match &create.name {
        Some(name) => name.text.clone(),
        None => editor.catalog.role_by_oid(owner).map_or_else(String::new, |role| role.name.clone()),
    };
    check_schema_name(&name)?;
    if editor.catalog.schema(editor.database(), &name).is_some() {
        let message = format!("schema \"{name}\" already exists");
        if create.if_not_exists {
            editor.notice(sqlstate::DUPLICATE_SCHEMA, format!("{message}, skipping"));
            return Ok(());
        }
        return Err(SqlError::new(sqlstate::DUPLICATE_SCHEMA, message));
    }
    if !create.elements.is_empty() {
        return Err(SqlError::not_supported("CREATE SCHEMA with schema elements"));
    }
    let (oid, database) = (editor.oid().await?, editor.database());
    editor.rely_on((DescriptorKind::Database, database));
    editor.save(Descriptor::Schema(Arc::new(SchemaDescriptor { oid, database, name, owner })));
    Ok(())
}

pub fn check_schema_name(name: &str) -> SqlResult<()> {
    if name.starts_with("pg_") {
        return Err(SqlError::new(sqlstate::RESERVED_NAME, format!("unacceptable schema name \"{name}\""))
            .with_detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    Ok(())
}

pub fn check_database_free(editor: &Editor<'_>, name: &str) -> SqlResult<()> {
    if editor.catalog.database(name).is_some() || matches!(name, "template0" | "template1") {
        return Err(SqlError::new(sqlstate::DUPLICATE_DATABASE, format!("database \"{name}\" already exists")));
    }
    Ok(())
}

pub fn database_named(editor: &Editor<'_>, name: &str) -> SqlResult<Arc<DatabaseDescriptor>> {
    let database = editor.catalog.database(name).cloned();
    database.ok_or_else(|| SqlError::new(sqlstate::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist")))
}

/// What these extensions offer is built in, as far as it is there at all.
pub const EXTENSIONS: [(&str, &str); 3] = [("plpgsql", "1.0"), ("uuid-ossp", "1.1"), ("pgcrypto", "1.3")];

pub async fn create_extension(
    editor: &mut Editor<'_>,
    name: &Name,
    if_not_exists: bool,
    schema: Option<&Name>,
) -> SqlResult<()> {
    let Some((_, version)) = EXTENSIONS.iter().find(|(known, _)| *known == name.text) else {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("extension \"{name}\" is not available"))
            .with_detail("Extensions of PostgreSQL cannot be loaded; a few are built in.")
            .with_hint(format!("Available: {}.", EXTENSIONS.map(|(name, _)| name).join(", "))));
    };
    let database = editor.database();
    let exists = name.text == "plpgsql" || editor.catalog.extensions(database).iter().any(|e| e.name == name.text);
    if exists {
        let message = format!("extension \"{name}\" already exists");
        if if_not_exists {
            editor.notice(sqlstate::DUPLICATE_OBJECT, format!("{message}, skipping"));
            return Ok(());
        }
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
    }
    let no_schema = || SqlError::new(sqlstate::INVALID_SCHEMA_NAME, "no schema has been selected to create in");
    let schema = match schema {
        Some(schema) => editor.schema_named(&schema.text)?,
        None => editor.cx.path.creation().ok_or_else(no_schema)?,
    };
    editor.rely_on((DescriptorKind::Schema, schema));
    let (oid, version) = (editor.oid().await?, (*version).to_owned());
    let extension = ExtensionDescriptor { oid, database, name: name.text.clone(), schema, version };
    editor.save(Descriptor::Extension(Arc::new(extension)));
    Ok(())
}

pub fn drop_extensions(editor: &mut Editor<'_>, drop: &DropObjects) -> SqlResult<()> {
    for name in &drop.names {
        let name = &name.name.text;
        let found = editor.catalog.extensions(editor.database()).into_iter().find(|e| e.name == *name).map(|e| e.oid);
        match found {
            Some(oid) => editor.delete((DescriptorKind::Extension, oid)),
            None if drop.if_exists => {
                editor.notice(sqlstate::SUCCESSFUL_COMPLETION, format!("extension \"{name}\" does not exist, skipping"))
            }
            None => {
                return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist")));
            }
        }
    }
    Ok(())
}
