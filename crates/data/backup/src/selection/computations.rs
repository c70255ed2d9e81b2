//! Compares the functions that have computed or checked the contents of a restored table with those that will from now on.
//!
//! The comparison follows calls to any depth. A body in a string is bound only when it runs, so it is taken to use every
//! function, operator, collation and text search object whose name it contains.

use std::collections::BTreeSet;

use catalog::{
    Catalog, Descriptor, DescriptorId, DescriptorKind, ObjectId, RoutineDescriptor, StoredExpr, Table, TypeDefinition,
};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::dependencies::{RESTORE_THE_DATABASE, fits, inputs, namesakes, without_oids};
use super::lookup::describe;
use super::oids::Renumbering;

/// Index entries and partitions are restored as they are, so whatever placed them must be unchanged. The function of a
/// check or of a generated column can be replaced under a table's rows at any time, so that is only returned as an omission.
pub(super) fn compare(oids: &Renumbering<'_>, root: &Table, database: Oid) -> SqlResult<Option<String>> {
    let (mut of_keys, mut of_rows) = (Vec::<ObjectId>::new(), Vec::<ObjectId>::new());
    for table in oids.source.partition_tree(root).into_iter().chain([root]) {
        let of_indexes = table.indexes.iter().flat_map(|index| index.expressions.iter().chain(&index.predicate));
        let of_partitions = table.partition_scheme().into_iter().flat_map(|scheme| &scheme.expressions);
        of_keys.extend(of_indexes.chain(of_partitions).flat_map(StoredExpr::objects));
        let generations = table.visible_columns().filter_map(|column| column.generated.as_ref());
        let conditions = table.checks.iter().map(|check| &check.condition);
        of_rows.extend(generations.chain(conditions).flat_map(StoredExpr::objects));
    }
    for (kind, oid) in oids.source.types_stored_in(root) {
        if let Some((_, Descriptor::Type(ty))) = oids.source.get(kind, oid)
            && let TypeDefinition::Domain(domain) = &ty.kind
        {
            of_rows.extend(domain.checks.iter().flat_map(|check| check.condition.objects()));
        }
    }
    if let Some(name) = first_changed(oids, of_keys, database) {
        let message = format!("the table needs {name}, which has another definition than in the backup");
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message)
            .with_detail("It has computed the keys of an index or of the partitions.")
            .with_hint(RESTORE_THE_DATABASE));
    }
    Ok(first_changed(oids, of_rows, database).map(|name| format!("a check of the rows against the changed {name}")))
}

/// Describes an object that `roots` use and whose counterpart in `database` differs. A missing one gives no wrong results.
fn first_changed(oids: &Renumbering<'_>, roots: Vec<ObjectId>, database: Oid) -> Option<String> {
    let mut pending: Vec<DescriptorId> = roots.into_iter().map(ObjectId::descriptor).collect();
    let mut seen = BTreeSet::new();
    while let Some((kind, oid)) = pending.pop() {
        if !computes(kind) || !seen.insert((kind, oid)) {
            continue;
        }
        let Some((_, old)) = oids.source.get(kind, oid) else { continue };
        let wanted = without_oids(&old);
        let mut counterparts: Vec<Descriptor> = namesakes(oids, &old, database).iter().map(without_oids).collect();
        counterparts.retain(|it| inputs(it) == inputs(&wanted));
        if !counterparts.is_empty() && !counterparts.iter().any(|existing| is_equivalent(&wanted, existing)) {
            return Some(describe(&old));
        }
        pending.extend(old.dependencies().into_iter().map(|edge| edge.referenced.descriptor()));
        if let Descriptor::Routine(routine) = &old {
            pending.extend(named_in(oids.source, routine));
        }
    }
    None
}

fn computes(kind: DescriptorKind) -> bool {
    use DescriptorKind::{Collation, Operator, Routine, TextSearch};
    matches!(kind, Routine | Operator | Collation | TextSearch)
}

fn is_equivalent(wanted: &Descriptor, existing: &Descriptor) -> bool {
    fits(wanted, existing)
        && match (wanted, existing) {
            (Descriptor::Routine(old), Descriptor::Routine(new)) => {
                // A search path is often added to an unchanged function, for safety.
                let keeps_settings = old.settings.iter().all(|it| new.settings.contains(it))
                    && new.settings.iter().all(|it| it.0 == "search_path" || old.settings.contains(it));
                keeps_settings && (body(old), old.strict, &old.parameters) == (body(new), new.strict, &new.parameters)
            }
            (Descriptor::Operator(old), Descriptor::Operator(new)) => old.function == new.function,
            _ => true,
        }
}

fn body(routine: &RoutineDescriptor) -> Vec<&str> {
    let statements = routine.standard_body.iter().flat_map(|body| &body.statements);
    statements.map(|statement| statement.text.as_str()).chain([routine.source.trim()]).collect()
}

fn named_in(catalog: &Catalog, routine: &RoutineDescriptor) -> Vec<DescriptorId> {
    let source = routine.source.to_lowercase();
    let is_named = |descriptor: &&Descriptor| {
        let (database, name) = match descriptor {
            Descriptor::Routine(it) => (it.database, &it.name),
            Descriptor::Operator(it) => (it.database, &it.name),
            Descriptor::Collation(it) => (it.database, &it.name),
            Descriptor::TextSearch(it) => (it.database, &it.name),
            _ => return false,
        };
        database == routine.database && contains_name(&source, &name.to_lowercase())
    };
    catalog.descriptors().filter(is_named).map(Descriptor::id).collect()
}

/// A part of a longer word does not count.
fn contains_name(text: &str, name: &str) -> bool {
    let is_letter = |letter: char| letter.is_alphanumeric() || letter == '_';
    let joins = |left: &str, right: &str| left.ends_with(is_letter) && right.starts_with(is_letter);
    text.match_indices(name).any(|(at, _)| !joins(&text[..at], name) && !joins(name, &text[at + name.len()..]))
}
