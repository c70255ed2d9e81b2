//! The definitions on which the copies of an online rewrite depend. All rows must be converted with the same ones.
//!
//! A function whose body is a string uses every function, type, view and table whose name occurs in it. A body with
//! EXECUTE uses all objects of the database. DDL on a used definition fails with 55006. If a transaction that was open
//! when the job began gives such a name a new meaning, the job fails with 55000.

use std::collections::BTreeSet;

use catalog::quote::split_identifiers;
use catalog::{Catalog, Descriptor, DescriptorKind, ObjectId, Table, TableRewrite};
use planner::optimise::incremental::UsedDefinitions;
use sqlstate::SqlResult;
use types::{Datum, Oid, SqlType};

/// See [`TableRewrite::uses`].
pub fn objects(catalog: &Catalog, rewrite: &TableRewrite) -> BTreeSet<ObjectId> {
    let of_target = Descriptor::Relation(rewrite.target.clone()).dependencies().into_iter().map(|edge| edge.referenced);
    let mut objects = BTreeSet::from_iter(direct_uses(catalog, rewrite));
    objects.extend(of_target.filter(|object| object.extension().is_some()));
    objects.extend(indirect_uses(catalog, rewrite));
    objects.extend(rewrite.sequences.iter().map(|(sequence, _)| ObjectId::Relation(*sequence)));
    objects
}

/// See [`TableRewrite::relations_hash`].
pub fn relations_hash(catalog: &Catalog, rewrite: &TableRewrite) -> SqlResult<i64> {
    let used = definitions(catalog, rewrite);
    let relations: Vec<String> = used.relations().map(|(oid, definition)| format!("{} {definition}", oid.0)).collect();
    types::hash::value(&Datum::text(relations.join("\n")), SqlType::TEXT, 0)
}

/// True if the functions of a rewrite may use an object that they did not use when it began, or if a relation that they name
/// has changed.
pub fn have_changed(catalog: &Catalog, rewrite: &TableRewrite) -> SqlResult<bool> {
    let hash = relations_hash(catalog, rewrite)?;
    Ok(rewrite.relations_hash.is_some_and(|known| known != hash)
        || indirect_uses(catalog, rewrite).iter().any(|object| !rewrite.uses.contains(object)))
}

/// The tables whose rows would be converted differently under `after`. That includes a new function or table that a name in a
/// function's body would mean.
pub fn redefined_by<'c>(before: &'c Catalog, after: &Catalog, database: Oid) -> Vec<&'c Table> {
    let is_redefined = |rewrite: &TableRewrite| {
        // The table may have gained a column of another type.
        let roots = direct_uses(before, rewrite);
        definitions_of(before, rewrite, roots.clone()) != definitions_of(after, rewrite, roots)
    };
    before.rewritten_tables(database).filter(|table| table.rewrite.as_deref().is_some_and(is_redefined)).collect()
}

fn direct_uses(catalog: &Catalog, rewrite: &TableRewrite) -> Vec<ObjectId> {
    let mut definitions = catalog.definitions_used_by(&rewrite.target);
    // A conversion can read the labels and fields of a type that only the old rows have.
    if let Some(source) = catalog.table(rewrite.target.oid) {
        definitions.extend(catalog.types_stored_in(source));
    }
    let of_tables = definitions.into_iter().filter_map(|(_, oid)| catalog.object(oid));
    let of_values = rewrite.values.iter().flat_map(|(_, value)| value.objects());
    let own = (DescriptorKind::Relation, rewrite.target.oid);
    of_tables.chain(of_values).filter(|object| object.descriptor() != own).collect()
}

/// Relations are left out. A view may depend on the table, and the table must not depend on it in turn.
fn indirect_uses(catalog: &Catalog, rewrite: &TableRewrite) -> Vec<ObjectId> {
    let definitions = definitions(catalog, rewrite);
    let objects = definitions.ids().filter_map(|(kind, oid)| match kind {
        DescriptorKind::Routine => Some(ObjectId::Routine(oid)),
        DescriptorKind::Operator => Some(ObjectId::Operator(oid)),
        DescriptorKind::Type => Some(ObjectId::Type(oid)),
        DescriptorKind::TextSearch => Some(ObjectId::TextSearch(oid)),
        _ => None,
    });
    objects.collect()
}

fn definitions(catalog: &Catalog, rewrite: &TableRewrite) -> UsedDefinitions {
    definitions_of(catalog, rewrite, direct_uses(catalog, rewrite))
}

fn definitions_of(catalog: &Catalog, rewrite: &TableRewrite, roots: Vec<ObjectId>) -> UsedDefinitions {
    let (table, setting) = (&rewrite.target, split_identifiers(rewrite.search_path(), ',').unwrap_or_default());
    let owner = catalog.role_by_oid(table.owner).map_or("", |role| role.name.as_str());
    UsedDefinitions::of(catalog, table.database, &catalog.search_path(table.database, owner, &setting).schemas, roots)
}
