//! The descriptors of extensions. The session reads their files, runs their scripts, and changes the catalog by
//! [`ExtensionStep`]s.

use std::sync::Arc;

use catalog::{ExtensionDescriptor, ObjectId};
use sqlstate::{Retry, SCHEMA_CHANGED, SqlError, SqlResult};
use types::Oid;

use crate::Editor;
use crate::editor::comments;

/// The extension that every database has from the start.
pub const PLPGSQL: &str = "plpgsql";
pub const PLPGSQL_OID: Oid = Oid(13_559);

/// Saves an extension before or after one of its scripts. The session has checked the privileges.
pub struct ExtensionStep {
    /// The descriptor on which the step is based; `None` for a new extension, which gets its OID here.
    pub previous: Option<ExtensionDescriptor>,
    pub extension: ExtensionDescriptor,
    pub comment: Option<String>,
}

impl ExtensionStep {
    pub(crate) async fn run(&self, editor: &mut Editor<'_>) -> SqlResult<()> {
        let mut extension = self.extension.clone();
        // Under READ COMMITTED each step has a snapshot of its own.
        if named(editor, &extension.name).ok().as_deref() != self.previous.as_ref()
            || editor.catalog.schema_by_oid(extension.schema).is_none()
        {
            return Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED).retryable(Retry::Statement));
        }
        if extension.owner.is_some() && editor.catalog.temporary_schema() == Some(extension.schema) {
            return Err(SqlError::not_supported("an extension in a temporary schema"));
        }
        if self.previous.is_none() {
            extension.oid = editor.oid().await?;
        }
        extension.dumped.retain(|(relation, _)| extension.members.contains(&ObjectId::Relation(*relation)));
        let oid = extension.oid;
        editor.save(extension);
        if let Some(comment) = &self.comment {
            comments::put(editor, (oid, 0), Some(comment.as_str()));
        }
        Ok(())
    }
}

pub fn named(editor: &Editor<'_>, name: &str) -> SqlResult<Arc<ExtensionDescriptor>> {
    let found = editor.catalog.extension(editor.database(), name).cloned();
    found.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist")))
}
