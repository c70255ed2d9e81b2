//! Names what was linked to a table in the backup, and is not linked to the restored table.

use std::collections::BTreeSet;

use catalog::{Catalog, Deparser, ObjectId, SchemaDescriptor, SearchPath, TableDescriptor};
use types::{Oid, SqlType};

/// `own` are the relations that are restored with `root`, into `schema` of `target`.
pub(super) fn links_to(
    source: &Catalog,
    root: &TableDescriptor,
    own: &BTreeSet<Oid>,
    target: &Catalog,
    schema: &SchemaDescriptor,
) -> Vec<String> {
    let path = SearchPath::empty(root.database);
    let describe = |object: ObjectId| Deparser::new(source, &path).describe(object);
    let mut links: Vec<String> = dependents(source, own).into_iter().map(describe).collect();
    links.extend(root.parents().map(|parent| format!("its place in {}", describe(ObjectId::Relation(parent)))));
    // A publication may also include a table through its schema or its parent.
    for publication in source.publications(root.database) {
        let mut tables = own.iter().filter_map(|oid| source.table(*oid));
        let namesake = target.publication(schema.database, &publication.name);
        let is_included_again = namesake.is_some_and(|it| it.all_tables || it.has_schema(schema.oid));
        if !is_included_again && tables.any(|table| source.published(publication, table).is_some()) {
            links.push(format!("its place in publication {}", publication.name));
        }
    }
    for subscription in source.subscriptions(root.database) {
        if subscription.tables.iter().any(|subscribed| own.contains(&subscribed.table)) {
            links.push(format!("its place in subscription {}", subscription.name));
        }
    }
    links
}

/// Large objects belong to the database, and a table has only their OIDs.
pub(super) fn large_objects(table: &TableDescriptor) -> Vec<String> {
    let columns = table.visible_columns().filter(|it| it.ty.element().unwrap_or(it.ty).oid == SqlType::OID.oid);
    columns.map(|column| format!("any large objects of column \"{}\"", column.name)).collect()
}

/// The other objects that DROP … CASCADE would remove with the relations, except entries of publications.
fn dependents(source: &Catalog, own: &BTreeSet<Oid>) -> BTreeSet<ObjectId> {
    let mut pending: Vec<ObjectId> = own.iter().copied().map(ObjectId::Relation).collect();
    let mut found = BTreeSet::new();
    while let Some(object) = pending.pop() {
        for dependent in source.dependents(object).into_iter().map(|edge| edge.dependent) {
            let is_entry = matches!(dependent, ObjectId::PublicationMember { .. });
            if !is_entry && !own.contains(&dependent.descriptor().1) && found.insert(dependent) {
                pending.push(dependent);
            }
        }
    }
    found
}
