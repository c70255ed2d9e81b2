//! A transaction's ties to the catalog: the schema that it uses, and whether it changes it.

use std::sync::{Arc, Weak};

use keyspace::Key;

use crate::{Announced, SchemaGuard};

#[derive(Default)]
pub(crate) struct Schema {
    pub guard: Option<Arc<dyn SchemaGuard>>,
    /// The catalog's version key, if the transaction changes the catalog.
    pub version_key: Option<Key>,
    /// True if the catalog has changes that [`Transaction::announce_changes`](crate::Transaction::announce_changes) has not covered.
    pub has_unexamined_changes: bool,
    /// Kept until the transaction can fetch no further commit timestamp.
    pub announced: Option<Announced>,
    /// Shared with the results of [`Schema::edit`].
    editors: Weak<()>,
}

impl Schema {
    pub fn is_changed(&self) -> bool {
        self.version_key.is_some()
    }

    /// The schema counts as being edited until the result is dropped.
    pub fn edit(&mut self) -> Arc<()> {
        let editor = self.editors.upgrade().unwrap_or_default();
        self.editors = Arc::downgrade(&editor);
        editor
    }

    pub fn is_being_edited(&self) -> bool {
        self.editors.strong_count() > 0
    }
}
