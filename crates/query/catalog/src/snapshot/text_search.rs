//! Lookups of text search configurations and dictionaries. The built-in ones are returned as descriptors too.

use std::sync::Arc;

use types::{Oid, text_search};

use super::index::IndexKey;
use super::{Catalog, SearchPath};
use crate::builtin::ROOT;
use crate::descriptor::{ObjectId, TextSearchDescriptor, TextSearchKind};

type Object = Arc<TextSearchDescriptor>;

impl Catalog {
    pub fn text_search(&self, database: Oid, oid: Oid) -> Option<Object> {
        let Some((name, definition)) = text_search::built_in().get(&oid) else {
            return self.find::<TextSearchDescriptor>(oid).filter(|object| object.database == database).cloned();
        };
        let schema = self.builtin_schema(database, ObjectId::TextSearch(oid).extension())?;
        let (name, definition) = ((*name).to_owned(), definition.clone());
        Some(Arc::new(TextSearchDescriptor { oid, database, schema, name, owner: ROOT, definition }))
    }

    /// The kind of an object in any database.
    pub fn text_search_kind(&self, oid: Oid) -> Option<TextSearchKind> {
        match text_search::built_in().get(&oid) {
            Some((_, definition)) if definition.mappings().is_empty() => Some(TextSearchKind::Dictionary),
            Some(_) => Some(TextSearchKind::Configuration),
            None => self.find::<TextSearchDescriptor>(oid).map(|object| object.kind()),
        }
    }

    pub fn text_search_in(&self, database: Oid, kind: TextSearchKind, schema: Oid, name: &str) -> Option<Object> {
        let built_in = text_search::built_in().iter().filter(|(_, (known, _))| *known == name).map(|(oid, _)| oid);
        let oids = built_in.chain(self.named(kind.into(), schema, name));
        oids.filter_map(|oid| self.text_search(database, *oid)).find(|it| it.kind() == kind && it.schema == schema)
    }

    /// `schema` is the qualifier as written. The temporary schema is searched only if it is named.
    pub fn resolve_text_search(
        &self,
        path: &SearchPath,
        kind: TextSearchKind,
        schema: Option<&str>,
        name: &str,
    ) -> Option<Object> {
        let schemas = if schema.is_some() { self.searched(path, schema) } else { path.permanent().collect() };
        schemas.into_iter().find_map(|schema| self.text_search_in(path.database, kind, schema, name))
    }

    /// True if the unqualified name finds the object.
    pub fn is_text_search_visible(&self, path: &SearchPath, object: &TextSearchDescriptor) -> bool {
        self.resolve_text_search(path, object.kind(), None, &object.name).is_some_and(|found| found.oid == object.oid)
    }

    /// Sorted by OID.
    pub fn text_search_objects(&self, database: Oid, kind: TextSearchKind) -> Vec<Object> {
        let stored = self.find_by::<TextSearchDescriptor>(IndexKey::Database(database)).map(|object| object.oid);
        let oids = text_search::built_in().keys().copied().chain(stored);
        oids.filter_map(|oid| self.text_search(database, oid)).filter(|object| object.kind() == kind).collect()
    }
}
