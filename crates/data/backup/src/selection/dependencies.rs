//! Finds the types, functions, sequences and other objects that a restored table uses. They are matched by schema and
//! name, because the backup may come from another cluster, and must still fit the table's rows and expressions.
//!
//! A function that the table calls must keep its kind, its result and result columns, and the defaults that the calls
//! use. No parameter may have taken the former name of another, because a stored call does not record which arguments
//! it passed by name. A composite type may have gained attributes, unless that changes an indexed expression or the
//! bounds of a range.

use std::collections::BTreeMap;

use catalog::{
    Descriptor, DescriptorKind, EnumLabel, FIRST_USER_OID, ObjectId, Parameter, RoutineDescriptor, StoredExpr, Table,
    TableDescriptor, TypeDefinition,
};
use sqlstate::{SqlError, SqlResult};
use types::{Oid, SqlType};

use super::lookup::describe;
use super::oids::{Renumbering, defining_object, mentions, translate};

const RESTORE_THE_DATABASE: &str = "Create it as it was, or restore the whole database under a new name.";

/// Maps an object of the backup to its counterpart in `database`.
pub(super) fn identify(oids: &mut Renumbering<'_>, oid: Oid, database: Oid) -> SqlResult<()> {
    let Some(object) = oids.source.object(oid) else { return Ok(()) };
    let (kind, holder) = object.descriptor();
    let Some((_, old)) = oids.source.get(kind, holder) else { return Ok(()) };
    for ty in signature(&old) {
        if oids.is_open(ty) {
            identify(oids, ty, database)?;
        }
    }
    let wanted = oids.apply(&old);
    let namesakes = namesakes(oids, &old, database);
    match namesakes.iter().find(|existing| fits(&wanted, existing)) {
        Some(existing) => map(oids, object, &old, existing),
        None if namesakes.is_empty() => {
            let message = format!("the table needs {}, which does not exist", describe(&old));
            Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message).with_hint(RESTORE_THE_DATABASE))
        }
        None => Err(redefined(&describe(&old))),
    }
}

fn map(oids: &mut Renumbering<'_>, object: ObjectId, old: &Descriptor, existing: &Descriptor) -> SqlResult<()> {
    if object.oid() != old.oid() {
        let message = format!("restoring a table that refers to an index or constraint of {}", describe(old));
        return Err(SqlError::not_supported(message).with_hint("Restore the whole database under a new name."));
    }
    oids.identify(old.oid(), existing.id());
    Ok(())
}

/// The mapped row types that have gained fields since the backup.
pub(super) fn widened_row_types<'c>(oids: &Renumbering<'c>) -> Vec<&'c Table> {
    let widened = oids.counterparts().iter().filter_map(|(old, new)| {
        let (old, new) = oids.source.table(Oid(*old)).zip(oids.target.table(Oid(*new)))?;
        (columns(new).len() > columns(old).len()).then_some(new)
    });
    widened.collect()
}

/// Fails if a mapped range type has bounds of one of the `widened` types. Those are stored without the ids of their fields.
pub(super) fn refuse_widened_bounds(oids: &Renumbering<'_>, widened: &[&Table]) -> SqlResult<()> {
    let target = oids.target;
    let contains_widened = |ty: Oid| {
        let mut pending = Vec::from_iter(ObjectId::of_type(ty));
        while let Some((kind, oid)) = pending.pop().map(ObjectId::descriptor) {
            if widened.iter().any(|it| it.oid == oid) {
                return true;
            }
            let parts = target.get(kind, oid).map(|(_, it)| signature(&it)).unwrap_or_default();
            pending.extend(parts.into_iter().filter_map(ObjectId::of_type));
        }
        false
    };
    for descriptor in target.descriptors().filter(|_| !widened.is_empty()) {
        if let Descriptor::Type(ty) = descriptor
            && let TypeDefinition::Range(range) = &ty.kind
            && oids.is_existing(defining_object(ty.oid))
            && contains_widened(range.subtype)
        {
            return Err(redefined(&describe(descriptor)));
        }
    }
    Ok(())
}

/// Fails unless the calls in the restored `members` suit the parameters that their mapped functions have now.
pub(super) fn check_calls(oids: &Renumbering<'_>, members: &[Descriptor]) -> SqlResult<()> {
    let originals: BTreeMap<u32, u32> = oids.counterparts().iter().map(|(old, new)| (*new, *old)).collect();
    let routines = oids.counterparts().iter().filter_map(|(old, new)| {
        oids.source.routine(Oid(*old)).zip(oids.target.get(DescriptorKind::Routine, Oid(*new)))
    });
    for (old, (_, existing)) in routines {
        let Descriptor::Routine(new) = existing.remapped(&mut |oid| translate(&originals, oid)) else { continue };
        let mut tables = members.iter().filter_map(|member| oids.source.table(member.oid()));
        if let Some(table) = tables.find(|table| !ddl::calls_fit(oids.source, table, old, &new.parameters)) {
            let detail =
                format!("A call in table \"{}\" may rely on the names or defaults of its parameters.", table.name);
            return Err(redefined(&describe(&existing)).with_detail(detail));
        }
    }
    Ok(())
}

pub(super) fn redefined(name: &str) -> SqlError {
    let message = format!("the table needs {name}, which has another definition than in the backup");
    SqlError::new(sqlstate::DATATYPE_MISMATCH, message).with_hint(RESTORE_THE_DATABASE)
}

pub(super) fn require_extensions(oids: &mut Renumbering<'_>, member: &Descriptor, database: Oid) -> SqlResult<()> {
    for name in member.dependencies().into_iter().filter_map(|edge| edge.referenced.extension()) {
        let extension = oids.target.extension(database, name).ok_or_else(|| {
            SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("the table needs extension \"{name}\""))
                .with_hint("Create the extension first.")
        })?;
        oids.depend_on((DescriptorKind::Extension, extension.oid));
    }
    Ok(())
}

/// The types, collations and dictionaries that must be mapped before the object can be compared. They form no cycle.
pub(super) fn signature(descriptor: &Descriptor) -> Vec<Oid> {
    match descriptor {
        Descriptor::Relation(table) => {
            table.visible_columns().flat_map(|column| [column.ty.oid, column.ty.collation.oid()]).collect()
        }
        Descriptor::Type(ty) => match &ty.kind {
            TypeDefinition::Enum(_) | TypeDefinition::Shell => Vec::new(),
            TypeDefinition::Domain(domain) => vec![domain.base.oid],
            TypeDefinition::Range(range) => {
                let collation = range.collation.map(|id| types::Collation::from_oid(id).oid());
                [range.subtype].into_iter().chain(collation).collect()
            }
        },
        Descriptor::TextSearch(object) => {
            object.definition.mappings().iter().flat_map(|(_, dictionaries)| dictionaries).copied().collect()
        }
        Descriptor::Routine(routine) => routine_types(routine),
        Descriptor::Operator(operator) => operator.left.into_iter().chain([operator.right, operator.result]).collect(),
        _ => Vec::new(),
    }
}

/// The types that tell overloads apart: the signature without the result.
pub(super) fn inputs(descriptor: &Descriptor) -> Vec<Oid> {
    if !matches!(descriptor, Descriptor::Routine(_) | Descriptor::Operator(_)) {
        return Vec::new();
    }
    let mut types = signature(descriptor);
    types.pop();
    types
}

fn routine_types(routine: &RoutineDescriptor) -> Vec<Oid> {
    routine.parameters.iter().map(|parameter| parameter.ty).chain([routine.result]).collect()
}

/// The objects of `database` with the same kind, schema name and name.
pub(super) fn namesakes(oids: &Renumbering<'_>, old: &Descriptor, database: Oid) -> Vec<Descriptor> {
    let parent = match old.schema() {
        Some(schema) => oids.target.schema(database, oids.source.schema_name(schema)).map(|schema| schema.oid),
        None => Some(database),
    };
    let place = |descriptor: &Descriptor| descriptor.names().into_iter().next().map(|it| (it.parent, it.name));
    let wanted = parent.zip(place(old).map(|(_, name)| name));
    let same_kind = oids.target.descriptors().filter(|existing| existing.kind() == old.kind());
    same_kind.filter(|existing| wanted.is_some() && place(existing) == wanted).cloned().collect()
}

/// True if values and expressions that were made for `wanted` are valid under `existing`. See also [`check_calls`].
pub(super) fn fits(wanted: &Descriptor, existing: &Descriptor) -> bool {
    match (wanted, existing) {
        (Descriptor::Type(old), Descriptor::Type(new)) => {
            let held_then = conditions(wanted, false);
            type_fits(&old.kind, &new.kind) && conditions(existing, false).iter().all(|it| held_then.contains(it))
        }
        (Descriptor::Relation(wanted), Descriptor::Relation(existing)) => {
            wanted.kind_name() == existing.kind_name()
                && columns(existing).starts_with(&columns(wanted))
                && keeps_fields(wanted, existing)
        }
        (Descriptor::Collation(wanted), Descriptor::Collation(existing)) => {
            (wanted.is_icu, &wanted.locale, wanted.deterministic)
                == (existing.is_icu, &existing.locale, existing.deterministic)
        }
        (Descriptor::TextSearch(wanted), Descriptor::TextSearch(existing)) => wanted.definition == existing.definition,
        (Descriptor::Routine(old), Descriptor::Routine(new)) => {
            (old.kind_name(), old.returns_set, routine_types(old))
                == (new.kind_name(), new.returns_set, routine_types(new))
                && old.parameters.iter().map(Parameter::is_input).eq(new.parameters.iter().map(Parameter::is_input))
        }
        _ => signature(wanted) == signature(existing),
    }
}

/// A copy in which all user-defined objects have the same OID, because theirs differ between databases.
pub(super) fn without_oids(descriptor: &Descriptor) -> Descriptor {
    let objects =
        mentions(descriptor).into_iter().filter(|oid| !oid.is_extension_type()).map(|oid| defining_object(oid).0);
    let blanks: BTreeMap<u32, u32> =
        objects.filter(|oid| *oid >= FIRST_USER_OID).map(|oid| (oid, FIRST_USER_OID)).collect();
    descriptor.remapped(&mut |oid| translate(&blanks, oid))
}

/// True if a type promises a condition that the values in the backup may violate.
pub(super) fn is_stricter(old: &Descriptor, existing: &Descriptor) -> bool {
    if let (Descriptor::Relation(old), Descriptor::Relation(new)) = (old, existing) {
        return old
            .visible_columns()
            .zip(new.visible_columns())
            .any(|(old, new)| old.domain.is_none() && new.domain.is_some());
    }
    let held_then = conditions(old, true);
    conditions(existing, true).iter().any(|it| !held_then.contains(it))
}

/// The conditions of a domain.
fn conditions(descriptor: &Descriptor, only_valid: bool) -> Vec<StoredExpr> {
    let Descriptor::Type(ty) = without_oids(descriptor) else { return Vec::new() };
    let TypeDefinition::Domain(domain) = &ty.kind else { return Vec::new() };
    domain.checks.iter().filter(|check| check.validated || !only_valid).map(|check| check.condition.clone()).collect()
}

fn columns(table: &TableDescriptor) -> Vec<(u32, SqlType)> {
    table.visible_columns().map(|column| (column.id.0, column.ty)).collect()
}

/// A stored composite value has its fields by position, the dropped ones too. A field may have a new name, but not another's.
fn keeps_fields(wanted: &TableDescriptor, existing: &TableDescriptor) -> bool {
    wanted.columns.iter().filter(|field| !field.hidden).all(|field| match field.dropped {
        true => existing.columns.iter().any(|it| it.id == field.id && it.dropped),
        false => existing.visible_columns().all(|it| it.name != field.name || it.id == field.id),
    })
}

fn type_fits(wanted: &TypeDefinition, existing: &TypeDefinition) -> bool {
    match (wanted, existing) {
        (TypeDefinition::Enum(wanted), TypeDefinition::Enum(existing)) => {
            let is_kept =
                |label: &EnumLabel| existing.iter().any(|it| (&it.key, &it.name) == (&label.key, &label.name));
            wanted.iter().all(is_kept)
        }
        (TypeDefinition::Domain(wanted), TypeDefinition::Domain(existing)) => {
            wanted.base == existing.base && wanted.not_null >= existing.not_null
        }
        (TypeDefinition::Range(wanted), TypeDefinition::Range(existing)) => {
            (wanted.subtype, wanted.collation) == (existing.subtype, existing.collation)
        }
        _ => false,
    }
}
