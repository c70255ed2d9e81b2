//! Compares the functions that have computed or checked the contents of a restored table with those that will from now on.
//!
//! The comparison follows calls to any depth. A body in a string is bound only when it runs, so it is taken to use every
//! function, operator, type, relation, collation and text search object whose name it contains.

use std::collections::BTreeSet;

use catalog::{
    BodyText, Catalog, Descriptor, DescriptorId, DescriptorKind, ObjectId, RelationKind, RoutineDescriptor, StoredExpr,
    Table, TypeDefinition,
};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::casts::{Cast, casts, definition_of};
use super::dependencies::{RESTORE_THE_DATABASE, fits, inputs, is_stricter, namesakes, without_oids};
use super::lookup::describe;
use super::oids::Renumbering;

/// Index entries and partitions are restored as they are, so whatever placed them must be unchanged. The function of a
/// check or of a generated column can be replaced under a table's rows at any time, so that is only returned as an omission.
/// So is whatever may have placed them and cannot be compared.
pub(super) fn compare(oids: &Renumbering<'_>, root: &Table, database: Oid) -> SqlResult<Vec<String>> {
    let (mut of_keys, mut of_rows) = (Vec::<ObjectId>::new(), Vec::<ObjectId>::new());
    for table in oids.source.partition_tree(root).into_iter().chain([root]) {
        let of_indexes = table.indexes.iter().flat_map(|index| index.expressions.iter().chain(&index.predicate));
        let of_partitions = table.partition_scheme().into_iter().flat_map(|scheme| &scheme.expressions);
        of_keys.extend(of_indexes.chain(of_partitions).flat_map(StoredExpr::objects));
        let generations = table.visible_columns().filter_map(|column| column.generated.as_ref());
        let conditions = table.checks.iter().map(|check| &check.condition);
        of_rows.extend(generations.chain(conditions).flat_map(StoredExpr::objects));
    }
    let mut changed = Vec::new();
    for (kind, oid) in oids.source.types_stored_in(root) {
        if let Some((_, old)) = oids.source.get(kind, oid)
            && let Descriptor::Type(ty) = &old
            && let TypeDefinition::Domain(domain) = &ty.kind
        {
            of_rows.extend(domain.checks.iter().flat_map(|check| check.condition.objects()));
            if namesakes(oids, &old, database).iter().any(|existing| is_stricter(&old, existing)) {
                changed.push(describe(&old));
            }
        }
    }
    let (mut keys, mut rows) = (Comparison::new(oids, root, database), Comparison::new(oids, root, database));
    if let Some(name) = keys.first_changed(of_keys) {
        return Err(changed_keys(&name));
    }
    changed.extend(rows.first_changed(of_rows));
    let of_rows = changed.iter().map(|name| format!("a check of the rows against the changed {name}"));
    Ok(keys.doubts.iter().map(|it| format!("a check of the keys against {it}")).chain(of_rows).collect())
}

pub(super) fn changed_keys(name: &str) -> SqlError {
    let message = format!("the table needs {name}, which has another definition than in the backup");
    SqlError::new(sqlstate::DATATYPE_MISMATCH, message)
        .with_detail("It has computed the keys of an index or of the partitions.")
        .with_hint(RESTORE_THE_DATABASE)
}

struct Comparison<'a> {
    oids: &'a Renumbering<'a>,
    root: &'a Table,
    /// The database into which the table is restored.
    database: Oid,
    seen: BTreeSet<DescriptorId>,
    /// Describes what may or may not have given other results.
    doubts: BTreeSet<String>,
}

impl<'a> Comparison<'a> {
    fn new(oids: &'a Renumbering<'a>, root: &'a Table, database: Oid) -> Comparison<'a> {
        let own = oids.source.partition_tree(root).into_iter().chain([root]);
        let seen = own.map(|table| (DescriptorKind::Relation, table.oid)).collect();
        Comparison { oids, root, database, seen, doubts: BTreeSet::new() }
    }

    /// Describes an object that `roots` use and whose counterpart differs. A missing one gives no wrong results.
    fn first_changed(&mut self, roots: Vec<ObjectId>) -> Option<String> {
        let mut pending: Vec<DescriptorId> = roots.into_iter().map(ObjectId::descriptor).collect();
        while !pending.is_empty() {
            while let Some(id) = pending.pop() {
                if let Err(changed) = self.visit(id, &mut pending) {
                    return Some(changed);
                }
            }
            if let Err(changed) = self.visit_casts(&mut pending) {
                return Some(changed);
            }
        }
        None
    }

    /// Compares one object, and adds those that it uses to `pending`.
    fn visit(&mut self, (kind, oid): DescriptorId, pending: &mut Vec<DescriptorId>) -> Result<(), String> {
        if !self.seen.insert((kind, oid)) {
            return Ok(());
        }
        let Some((_, old)) = self.oids.source.get(kind, oid).filter(|_| computes(kind)) else { return Ok(()) };
        if matches!(&old, Descriptor::Relation(table) if !matches!(table.kind, RelationKind::Composite)) {
            self.doubts.insert(describe(&old));
            return Ok(());
        }
        let wanted = without_oids(&old);
        let mut counterparts: Vec<_> = namesakes(self.oids, &old, self.database).iter().map(without_oids).collect();
        counterparts.retain(|it| inputs(it) == inputs(&wanted));
        if !counterparts.is_empty() && !counterparts.iter().any(|existing| is_equivalent(&wanted, existing)) {
            return Err(describe(&old));
        }
        // The conditions of a domain can refuse a value, but not change it.
        let is_type = kind == DescriptorKind::Type;
        let used = old.dependencies().into_iter().map(|edge| edge.referenced.descriptor());
        pending.extend(used.filter(|(kind, _)| !is_type || *kind != DescriptorKind::Routine));
        if let Descriptor::Routine(routine) = &old {
            pending.extend(named_in(self.oids.source, routine));
        }
        Ok(())
    }

    /// A body may use any cast between the types that it knows, without naming it.
    fn visit_casts(&mut self, pending: &mut Vec<DescriptorId>) -> Result<(), String> {
        if self.seen.iter().all(|(kind, _)| *kind != DescriptorKind::Routine) {
            return Ok(());
        }
        let (source, target) = (self.oids.source, self.oids.target);
        let (old, new) = (casts(source, self.root.database), casts(target, self.database));
        let used = self.seen.iter().filter_map(|(_, oid)| definition_of(source, *oid));
        let used: BTreeSet<String> = used.collect();
        let is_usable = |cast: &Cast| cast.user_types.iter().all(|ty| used.contains(ty));
        for (name, _) in old.iter().chain(&new).filter(|(_, cast)| is_usable(cast)) {
            match (old.get(name), new.get(name)) {
                (Some(old), Some(new)) if old.method != new.method => return Err(format!("the {name}")),
                (Some(old), Some(_)) => pending.extend(old.function.filter(|id| !self.seen.contains(id))),
                _ => self.doubts.extend([format!("the added or dropped {name}")]),
            }
        }
        Ok(())
    }
}

fn computes(kind: DescriptorKind) -> bool {
    use DescriptorKind::{Collation, Operator, Relation, Routine, TextSearch, Type};
    matches!(kind, Routine | Operator | Collation | TextSearch | Type | Relation)
}

fn is_equivalent(wanted: &Descriptor, existing: &Descriptor) -> bool {
    // A type that is not stored must only give the same results.
    if let (Descriptor::Type(old), Descriptor::Type(new)) = (wanted, existing) {
        match (&old.kind, &new.kind) {
            (TypeDefinition::Enum(old), TypeDefinition::Enum(new)) => {
                let mut labels = new.iter();
                return old.iter().all(|label| labels.any(|it| it.name == label.name));
            }
            (TypeDefinition::Domain(old), TypeDefinition::Domain(new)) => return old.base == new.base,
            _ => {}
        }
    }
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
    let mut text = BodyText::default();
    text.add(routine);
    let is_named = |descriptor: &&Descriptor| {
        let (database, name) = match descriptor {
            Descriptor::Routine(it) => (it.database, &it.name),
            Descriptor::Operator(it) => (it.database, &it.name),
            Descriptor::Collation(it) => (it.database, &it.name),
            Descriptor::TextSearch(it) => (it.database, &it.name),
            Descriptor::Type(it) => (it.database, &it.name),
            Descriptor::Relation(it) => (it.database, &it.name),
            _ => return false,
        };
        database == routine.database && text.contains(name)
    };
    catalog.descriptors().filter(is_named).map(Descriptor::id).collect()
}
