//! Linguistic collations in saved descriptors. Index keys hold their sort keys, which can change between releases.

use catalog::{
    Catalog, Descriptor, IndexColumn, IndexDescriptor, Referent, RelationKind, StoredExpr, TableDescriptor,
    TypeDefinition,
};
use functions::Expr;
use keyspace::cluster_version::{V5, V8};
use types::{Collation, Oid};

/// Records the version of the sort keys in each index whose entries the statement writes. `before` is the previous
/// descriptor.
pub fn record_versions(table: &mut TableDescriptor, before: Option<&TableDescriptor>) {
    let unmoved = before.filter(|before| before.storage() == table.storage());
    let versions = table.indexes.iter().map(|index| {
        let current = table.current_collation_version(index)?;
        let recorded = unmoved.and_then(|before| before.index(index.id)?.collation_version.as_deref());
        Some(recorded.unwrap_or(current).to_owned())
    });
    let versions: Vec<Option<String>> = versions.collect();
    table.indexes.iter_mut().zip(versions).for_each(|(index, version)| index.collation_version = version);
}

/// The cluster version that the linguistic collations of an object need. An older node would compare the text by its bytes.
pub fn required_version(catalog: &Catalog, descriptor: &Descriptor) -> Option<u32> {
    match descriptor {
        Descriptor::Relation(table) if table.kind == RelationKind::Composite => in_relation(table).then_some(V8),
        Descriptor::Type(ty) if let TypeDefinition::Range(range) = &ty.kind => {
            catalog.bound_type(range).collation.is_linguistic().then_some(V8)
        }
        _ => is_linguistic(descriptor).then_some(V5),
    }
}

/// True if the object is, or uses, a linguistic collation.
fn is_linguistic(descriptor: &Descriptor) -> bool {
    match descriptor {
        Descriptor::Collation(collation) => names_linguistic(collation.oid),
        Descriptor::Type(ty) => ty.domain().is_some_and(|domain| {
            domain.collation.is_some_and(names_linguistic)
                || domain.checks.iter().any(|it| in_expression(&it.condition))
        }),
        Descriptor::Relation(table) => in_relation(table),
        _ => false,
    }
}

fn in_relation(table: &TableDescriptor) -> bool {
    let in_key = |part: &IndexColumn| part.collation.is_some_and(names_linguistic);
    let in_index = |index: &IndexDescriptor| {
        index.columns.iter().any(in_key) || index.expressions.iter().chain(&index.predicate).any(in_expression)
    };
    let generated = table.columns.iter().filter_map(|column| column.generated.as_ref());
    let mut references = table.query().into_iter().flat_map(|query| &query.references);
    table.columns.iter().any(|column| column.ty.collation.is_linguistic())
        || table.indexes.iter().any(in_index)
        || table.checks.iter().map(|check| &check.condition).chain(generated).any(in_expression)
        || references.any(|it| matches!(it.target, Referent::Collation(oid) if names_linguistic(oid)))
}

fn in_expression(stored: &StoredExpr) -> bool {
    stored.to_expr().is_ok_and(|expr| expr.any(&mut |node: &Expr| node.ty().collation.is_linguistic()))
}

fn names_linguistic(collation: Oid) -> bool {
    Collation::from_oid(collation).is_linguistic()
}
