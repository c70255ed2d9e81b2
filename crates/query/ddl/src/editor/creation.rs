//! Chooses the schema and the persistence of a new object, and begins the descriptor of a new relation.

use catalog::{OnCommit, Persistence, RelationKind, SchemaDescriptor, TableDescriptor, builtin};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ObjectName};
use types::Oid;

use super::Editor;
use super::lookup::schema_of;

/// Where a new relation goes.
pub struct Destination {
    pub schema: Oid,
    pub persistence: Persistence,
}

/// The schema of a new object. The temporary schema is created on its first use.
pub async fn schema(editor: &mut Editor<'_>, name: &ObjectName) -> SqlResult<Oid> {
    editor.lookup().check_database(name)?;
    if names_temporary_schema(editor, name) {
        return temporary_schema(editor).await;
    }
    let schema = match schema_of(name) {
        Some(schema) => editor.lookup().schema_named(schema)?,
        None => editor.lookup().default_schema()?,
    };
    if builtin::is_builtin_schema(schema) {
        return Err(SqlError::permission_denied(format!("permission denied to create \"{name}\""))
            .with_detail("System catalog modifications are currently disallowed."));
    }
    editor.current_role().require_create(schema)?;
    Ok(schema)
}

/// The schema and persistence of a new relation. Either can imply the other.
pub async fn destination(
    editor: &mut Editor<'_>,
    name: &ObjectName,
    written: ast::Persistence,
) -> SqlResult<Destination> {
    let schema = match written {
        ast::Persistence::Temporary if name.schema.is_none() => temporary_schema(editor).await?,
        _ => schema(editor, name).await?,
    };
    let persistence = match (written, Some(schema) == editor.catalog.temporary_schema()) {
        (ast::Persistence::Unlogged, true) => {
            return Err(SqlError::new(
                sqlstate::INVALID_TABLE_DEFINITION,
                "only temporary relations may be created in temporary schemas",
            ));
        }
        (ast::Persistence::Temporary, false) => {
            return Err(SqlError::new(
                sqlstate::INVALID_TABLE_DEFINITION,
                "cannot create temporary relation in non-temporary schema",
            ));
        }
        (_, true) => Persistence::Temporary(OnCommit::PreserveRows),
        (ast::Persistence::Unlogged, false) => Persistence::Unlogged,
        (ast::Persistence::Permanent, false) => Persistence::Permanent,
    };
    Ok(Destination { schema, persistence })
}

fn names_temporary_schema(editor: &Editor<'_>, name: &ObjectName) -> bool {
    schema_of(name).map_or(editor.path.creates_temporary, |schema| schema == "pg_temp")
}

async fn temporary_schema(editor: &mut Editor<'_>) -> SqlResult<Oid> {
    editor.current_role().require_temporary()?;
    if let Some(schema) = editor.catalog.temporary_schema() {
        return Ok(schema);
    }
    // The OID is unique in the cluster, so it also serves as the number in the schema's name.
    let oid = editor.cx.new_oid().await?;
    editor.save(SchemaDescriptor::temporary(oid, editor.database(), oid.0, editor.cx.user));
    Ok(oid)
}

/// A relation without columns, owned by the current role. Fails if its name is taken.
pub async fn new_relation(
    editor: &Editor<'_>,
    destination: &Destination,
    name: &str,
    kind: RelationKind,
) -> SqlResult<TableDescriptor> {
    editor.lookup().check_free(destination.schema, name)?;
    let mut relation =
        TableDescriptor::empty(editor.cx.new_oid().await?, editor.database(), destination.schema, name, kind);
    (relation.owner, relation.persistence) = (editor.cx.user, destination.persistence);
    if relation.row_type().is_some() {
        editor.lookup().check_type_free(destination.schema, name).map_err(|error| {
            error.with_hint(
                "A relation has an associated type of the same name, so you must use a name that doesn't conflict \
                 with any existing type.",
            )
        })?;
    }
    Ok(relation)
}

/// True, after a notice, if IF NOT EXISTS applies to a new relation.
pub fn skips_existing(editor: &Editor<'_>, schema: Oid, name: &str, if_not_exists: bool) -> SqlResult<bool> {
    match editor.lookup().check_free(schema, name) {
        Ok(()) => Ok(false),
        Err(error) => editor.notices().skip_or_fail(if_not_exists, error).map(|()| true),
    }
}
