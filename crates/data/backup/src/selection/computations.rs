//! Compares the functions that have computed or checked the contents of a restored table with those that will from now on.
//!
//! The comparison follows calls to any depth. A body in a string is bound only when it runs, so it is taken to use every
//! function, operator, type, relation, collation and text search object whose name it contains.
//!
//! The functions of indexes and partition keys must be unchanged, and so must the functions, types and casts that they
//! use. The result of the restore reports changes that only may have moved a key: a function that can read a table, a
//! name in a body that now resolves differently, or a changed cast, composite type or text search configuration. It
//! also reports changed functions of checks and generated columns, and domains whose constraints the rows may violate.

use std::collections::BTreeSet;

use catalog::{
    BodyText, Catalog, Descriptor, DescriptorId, DescriptorKind, ObjectId, Parameter, RelationKind, RoutineDescriptor,
    StoredExpr, Table, TextSearchKind, TypeDefinition,
};
use sqlstate::{SqlError, SqlResult};
use types::{Oid, SqlType};

use super::casts::{Cast, casts, definition_of};
use super::dependencies::{fits, inputs, is_stricter, namesakes, redefined, without_oids};
use super::lookup::describe;
use super::oids::Renumbering;

/// Index entries and partitions are restored as they are, so whatever placed them must be unchanged. The function of a
/// check or of a generated column can be replaced under a table's rows at any time, so that is only returned as an omission.
/// So is each change that may or may not have moved a key.
pub(super) fn compare(oids: &Renumbering<'_>, root: &Table, database: Oid) -> SqlResult<Vec<String>> {
    let (mut of_keys, mut of_rows) = (Vec::<StoredExpr>::new(), Vec::<StoredExpr>::new());
    for table in oids.source.partition_tree(root).into_iter().chain([root]) {
        let of_indexes = table.indexes.iter().flat_map(|index| index.expressions.iter().chain(&index.predicate));
        let of_partitions = table.partition_scheme().into_iter().flat_map(|scheme| &scheme.expressions);
        of_keys.extend(of_indexes.chain(of_partitions).cloned());
        let generations = table.visible_columns().filter_map(|column| column.generated.as_ref());
        of_rows.extend(generations.chain(table.checks.iter().map(|check| &check.condition)).cloned());
    }
    let mut changed = Vec::new();
    for (_, old) in oids.source.types_stored_in(root).into_iter().filter_map(|(kind, oid)| oids.source.get(kind, oid)) {
        if let Descriptor::Type(ty) = &old
            && let TypeDefinition::Domain(domain) = &ty.kind
        {
            of_rows.extend(domain.checks.iter().map(|check| check.condition.clone()));
        }
        if namesakes(oids, &old, database).iter().any(|existing| is_stricter(&old, existing)) {
            changed.push(describe(&old));
        }
    }
    let comparison = |certainty| Comparison::new(oids, root, database, certainty);
    let mut keys = comparison(Certainty::Certain);
    if let Some(name) = keys.first_changed(&of_keys) {
        return Err(changed_keys(&name));
    }
    keys.doubts
        .extend(comparison(Certainty::Possible).first_changed(&of_keys).map(|name| format!("the changed {name}")));
    changed.extend(comparison(Certainty::Possible).first_changed(&of_rows));
    let of_rows = changed.iter().map(|name| format!("a check of the rows against the changed {name}"));
    Ok(keys.doubts.iter().map(|it| format!("a check of the keys against {it}")).chain(of_rows).collect())
}

pub(super) fn changed_keys(name: &str) -> SqlError {
    redefined(name).with_detail("It has computed the keys of an index or of the partitions.")
}

/// The changes that a comparison finds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Certainty {
    /// An object that is used computes something else.
    Certain,
    /// Also those that matter only to some uses: the fields of a row type, what a name in a body may mean, and the text search
    /// objects that a row may name.
    Possible,
}

struct Comparison<'a> {
    oids: &'a Renumbering<'a>,
    root: &'a Table,
    /// The database into which the table is restored.
    database: Oid,
    certainty: Certainty,
    seen: BTreeSet<DescriptorId>,
    /// Describes what may or may not have given other results.
    doubts: BTreeSet<String>,
}

impl<'a> Comparison<'a> {
    fn new(oids: &'a Renumbering<'a>, root: &'a Table, database: Oid, certainty: Certainty) -> Comparison<'a> {
        let own = oids.source.partition_tree(root).into_iter().chain([root]);
        let seen = own.map(|table| (DescriptorKind::Relation, table.oid)).collect();
        Comparison { oids, root, database, certainty, seen, doubts: BTreeSet::new() }
    }

    /// Describes an object that the expressions use and whose counterpart differs. A missing one gives no wrong results.
    fn first_changed(&mut self, expressions: &[StoredExpr]) -> Option<String> {
        let mut roots: Vec<ObjectId> = expressions.iter().flat_map(StoredExpr::objects).collect();
        if self.certainty == Certainty::Possible {
            roots
                .extend(expressions.iter().flat_map(StoredExpr::operand_types).flat_map(|ty| self.reached_through(ty)));
        }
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

    /// The definition of a type, or the text search objects that its values may name.
    fn reached_through(&self, ty: SqlType) -> Vec<ObjectId> {
        let Some(kind) = TextSearchKind::of_type(ty) else { return Vec::from_iter(ObjectId::of_type(ty.oid)) };
        let objects = self.oids.source.text_search_objects(self.root.database, kind);
        objects.iter().map(|it| ObjectId::TextSearch(it.oid)).collect()
    }

    /// Compares one object, and adds those that it uses to `pending`.
    fn visit(&mut self, (kind, oid): DescriptorId, pending: &mut Vec<DescriptorId>) -> Result<(), String> {
        if !self.seen.insert((kind, oid)) {
            return Ok(());
        }
        let Some((_, old)) = self.oids.source.get(kind, oid).filter(|_| computes(kind)) else { return Ok(()) };
        let (wanted, counterparts) = (without_oids(&old), self.counterparts(&old));
        let has_other_fields =
            |existing: &Descriptor| self.certainty == Certainty::Possible && fields(&old) != fields(existing);
        if !counterparts.is_empty() && counterparts.iter().all(has_other_fields) {
            return Err(describe(&old));
        }
        if matches!(&old, Descriptor::Relation(table) if !matches!(table.kind, RelationKind::Composite)) {
            self.doubts.insert(describe(&old));
            return Ok(());
        }
        let is_same = |existing: &Descriptor| {
            is_equivalent(&wanted, &without_oids(existing), self.oids.source) && !self.is_rebound(&old, existing)
        };
        if !counterparts.is_empty() && !counterparts.iter().any(is_same) {
            return Err(describe(&old));
        }
        pending.extend(bound_to(&old).into_iter().chain(named_in(self.oids.source, &old)));
        Ok(())
    }

    /// The objects of the cluster that have the name of one in the backup, and may be the same overload.
    fn counterparts(&self, old: &Descriptor) -> Vec<Descriptor> {
        let (wanted, mut found) = (inputs(&without_oids(old)), namesakes(self.oids, old, self.database));
        found.retain(|it| inputs(&without_oids(it)) == wanted);
        found
    }

    /// True if a routine or an operator uses other objects than in the backup, which an equal text does not rule out.
    fn is_rebound(&self, old: &Descriptor, existing: &Descriptor) -> bool {
        if !matches!(old, Descriptor::Routine(_) | Descriptor::Operator(_)) {
            return false;
        }
        let (source, target) = (self.oids.source, self.oids.target);
        let counterparts = |(kind, oid): DescriptorId| -> Vec<DescriptorId> {
            source.get(kind, oid).iter().flat_map(|(_, it)| self.counterparts(it)).map(|it| it.id()).collect()
        };
        let bound = bound_to(existing);
        match self.certainty {
            Certainty::Certain => {
                let mut before = bound_to(old).into_iter().map(counterparts);
                before.any(|it| !it.is_empty() && !it.iter().any(|id| bound.contains(id)))
            }
            Certainty::Possible => {
                let before = bound_to(old).into_iter().chain(named_in(source, old));
                let before: BTreeSet<DescriptorId> = before.flat_map(counterparts).collect();
                let mut now = bound.into_iter().chain(named_in(target, existing));
                now.any(|(kind, oid)| target.get(kind, oid).is_some() && !before.contains(&(kind, oid)))
            }
        }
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

/// The objects that take part in the results of another one. The conditions of a domain can refuse a value, but not change it.
fn bound_to(descriptor: &Descriptor) -> Vec<DescriptorId> {
    let is_type = descriptor.kind() == DescriptorKind::Type;
    let used = descriptor.dependencies().into_iter().map(|edge| edge.referenced.descriptor());
    used.filter(|(kind, _)| computes(*kind) && (!is_type || *kind != DescriptorKind::Routine)).collect()
}

/// The names of the fields of a row type. Any other object has none.
fn fields(descriptor: &Descriptor) -> Vec<&str> {
    let Descriptor::Relation(relation) = descriptor else { return Vec::new() };
    relation.visible_columns().map(|field| field.name.as_str()).collect()
}

fn is_equivalent(wanted: &Descriptor, existing: &Descriptor, source: &Catalog) -> bool {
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
                // Only a call in a string does not record whether it needs a default.
                let keeps = |(then, now): (&Parameter, &Parameter)| {
                    then == now
                        || *now == Parameter { default: None, ..then.clone() } && !is_in_a_body(source, &old.name)
                };
                keeps_settings
                    && (body(old), old.strict) == (body(new), new.strict)
                    && old.parameters.iter().zip(&new.parameters).all(keeps)
            }
            (Descriptor::Operator(old), Descriptor::Operator(new)) => old.function == new.function,
            _ => true,
        }
}

fn body(routine: &RoutineDescriptor) -> Vec<&str> {
    let statements = routine.standard_body.iter().flat_map(|body| &body.statements);
    statements.map(|statement| statement.text.as_str()).chain([routine.source.trim()]).collect()
}

/// True if the name occurs in the body of any routine.
fn is_in_a_body(catalog: &Catalog, name: &str) -> bool {
    let mut text = BodyText::default();
    for descriptor in catalog.descriptors() {
        if let Descriptor::Routine(routine) = descriptor {
            text.add(routine);
        }
    }
    text.contains(name)
}

/// The objects whose names occur in the body of a routine.
fn named_in(catalog: &Catalog, user: &Descriptor) -> Vec<DescriptorId> {
    let Descriptor::Routine(routine) = user else { return Vec::new() };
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
