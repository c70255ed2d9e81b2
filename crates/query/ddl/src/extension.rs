//! CREATE EXTENSION. Extensions are built in; creating one makes its objects visible in a schema.

use std::sync::Arc;

use catalog::ExtensionDescriptor;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Name;
use types::Oid;

use crate::Editor;
use crate::editor::comments;

/// The extension that every database has from the start.
pub const PLPGSQL: &str = "plpgsql";
pub const PLPGSQL_OID: Oid = Oid(13_559);

pub async fn create(
    editor: &mut Editor<'_>,
    name: &Name,
    if_not_exists: bool,
    schema: Option<&Name>,
    version: Option<&str>,
) -> SqlResult<()> {
    if name.as_str() == PLPGSQL || named(editor, name.as_str()).is_ok() {
        return editor.skip_or_fail(
            if_not_exists,
            SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("extension \"{name}\" already exists")),
        );
    }
    let extension = available(name, version)?;
    let schema = match schema {
        Some(schema) => editor.schema_named(schema.as_str())?,
        None => editor.default_schema()?,
    };
    let (oid, database) = (editor.oid().await?, editor.database());
    editor.save(ExtensionDescriptor {
        oid,
        database,
        name: name.text.clone(),
        schema,
        version: extension.version.to_owned(),
    });
    comments::put(editor, (oid, 0), Some(extension.comment));
    Ok(())
}

/// ALTER EXTENSION … UPDATE.
pub fn update(editor: &mut Editor<'_>, name: &Name, version: Option<&str>) -> SqlResult<()> {
    let (old, version) = (named(editor, name.as_str())?, available(name, version)?.version);
    if old.version == version {
        editor.notice(
            sqlstate::SUCCESSFUL_COMPLETION,
            format!("version \"{version}\" of extension \"{name}\" is already installed"),
        );
    } else {
        editor.save(ExtensionDescriptor { version: version.to_owned(), ..Arc::unwrap_or_clone(old) });
    }
    Ok(())
}

pub fn named(editor: &Editor<'_>, name: &str) -> SqlResult<Arc<ExtensionDescriptor>> {
    let found = editor.catalog.extension(editor.database(), name).cloned();
    found.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist")))
}

/// A built-in extension. Each has only one version.
fn available(name: &Name, wanted: Option<&str>) -> SqlResult<&'static types::extensions::Extension> {
    let Some(extension) = types::extensions::ALL.iter().find(|extension| extension.name == name.text) else {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("extension \"{name}\" is not available"))
            .with_detail("PostgreSQL's extensions cannot be loaded; some are built in.")
            .with_hint("The view pg_available_extensions lists them."));
    };
    match wanted.filter(|wanted| *wanted != extension.version) {
        Some(wanted) => Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("extension \"{name}\" has no installation script nor update path for version \"{wanted}\""),
        )),
        None => Ok(extension),
    }
}
