//! Moves the descriptors and the rows of a restore, or of the copy of a database, to their new storage.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use catalog::{Descriptor, FIRST_USER_OID, LargeObject, RelationKind, Table, TableDescriptor, builtin};
use keyspace::encoding::{put_uint, take_uint};
use keyspace::{IndexId, Key, TableId};
use sqlstate::{SqlError, SqlResult};
use types::keys::{self, KeyColumn};
use types::stored::{self, Malformed, remap_row};
use types::{Datum, Oid, references, rows};

use crate::protocol::{KeptOids, KeyPart, OidColumns, Relocation, RestorePlan};
use crate::selection::{Restored, foreign_oids, translate};

/// `None` deletes.
pub(crate) type Write = (Key, Option<Bytes>);

/// The indexes under which a relation stores keys. A sequence keeps its value under the primary one.
pub(crate) fn stored_indexes(table: &TableDescriptor) -> Vec<IndexId> {
    match table.kind {
        RelationKind::Sequence(_) => vec![IndexId::PRIMARY],
        _ => table.indexes.iter().map(|index| index.id).chain([IndexId::LARGE_VALUES]).collect(),
    }
}

/// The new storage ids are consecutive, in the order of the old ones.
pub(crate) fn relocations(restored: &Restored, with_large_objects: bool, first_storage: u64) -> Vec<Relocation> {
    let of_descriptor = |descriptor: &Descriptor| match descriptor {
        Descriptor::Relation(table) => Some(Relocation {
            old_storage: table.storage()?.0,
            indexes: stored_indexes(table).into_iter().map(|index| index.0).collect(),
            has_user_types: table.stores_rows() && has_user_types(table),
            oids: restored.stored_oids.tables.get(&table.storage()?).cloned(),
            kept_oids: restored.stored_oids.kept_in(table.storage()?),
            ..Relocation::default()
        }),
        Descriptor::Database(database) if with_large_objects => Some(Relocation {
            old_storage: database.large_object_storage().0,
            indexes: LargeObject::INDEXES.map(|index| index.0).to_vec(),
            roles: restored.roles.clone(),
            ..Relocation::default()
        }),
        _ => None,
    };
    let mut all: Vec<Relocation> = restored.descriptors.iter().filter_map(of_descriptor).collect();
    all.sort_by_key(|relocation| relocation.old_storage);
    all.iter_mut().zip(first_storage..).for_each(|(relocation, new)| relocation.new_storage = new);
    all
}

/// An index may store the value of a key expression, which can have a type that no column has.
fn has_user_types(table: &Table) -> bool {
    let expressions = table.indexes.iter().flat_map(|index| &index.expressions).map(|expression| expression.ty());
    table.columns.iter().map(|column| column.ty).chain(expressions).any(|ty| ty.user_id().is_some())
}

pub(crate) fn relocation_of(relocations: &[Relocation], old: TableId) -> Option<&Relocation> {
    relocations.binary_search_by_key(&old.0, |relocation| relocation.old_storage).ok().map(|found| &relocations[found])
}

pub(crate) fn move_storage(descriptors: &mut [Descriptor], relocations: &[Relocation]) {
    let new = |old: TableId| relocation_of(relocations, old).map(|relocation| TableId(relocation.new_storage));
    for descriptor in descriptors {
        if let Descriptor::Database(database) = descriptor {
            let database = Arc::make_mut(database);
            database.large_objects = new(database.large_object_storage());
            // A restored branch must not be dropped because its original has expired.
            database.expires_at = None;
        }
        let Descriptor::Relation(table) = descriptor else { continue };
        let storage = match &mut Arc::make_mut(table).kind {
            RelationKind::Table { storage } | RelationKind::MaterializedView { storage, .. } => storage,
            RelationKind::Sequence(sequence) => &mut sequence.storage,
            _ => continue,
        };
        *storage = new(*storage).expect("every stored relation has a relocation");
    }
}

/// `None` for a row of a relation or an index that is not restored.
pub(crate) fn relocate(old_key: &[u8], value: Option<&Bytes>, plan: &RestorePlan) -> SqlResult<Option<Write>> {
    let malformed = || SqlError::new(sqlstate::DATA_CORRUPTED, "a row that is being copied cannot be decoded");
    let mut rest = old_key;
    let storage = TableId(take_uint(&mut rest).ok_or_else(malformed)?);
    let index = take_uint(&mut { rest }).ok_or_else(malformed)?;
    let Some(relocation) = relocation_of(&plan.relocations, storage).filter(|it| it.indexes.contains(&index)) else {
        return Ok(None);
    };
    if let Some((kept, row)) = relocation.kept_oids.as_ref().zip(value)
        && index == IndexId::PRIMARY.0
        && needs_new_oids(rest, row, kept, &plan.objects).ok_or_else(malformed)?
    {
        return Err(foreign_oids(&kept.obstacle));
    }
    let mut key = Vec::with_capacity(old_key.len() + 1);
    put_uint(&mut key, relocation.new_storage);
    if let Some(layout) = relocation.oids.iter().flat_map(|oids| &oids.keys).find(|it| it.index == index) {
        put_uint(&mut key, take_uint(&mut rest).ok_or_else(malformed)?);
        copy_key_parts(&mut rest, &mut key, &layout.parts, &plan.objects).ok_or_else(malformed)?;
    }
    key.extend_from_slice(rest);
    let value: Option<Bytes> = match value {
        // The references in the rows translate the types within large values.
        chunk if index == IndexId::LARGE_VALUES.0 => chunk.cloned(),
        Some(metadata) if !relocation.roles.is_empty() && index == LargeObject::METADATA.0 => {
            Some(with_new_roles(LargeObject::from_bytes(metadata)?, &relocation.roles).to_bytes())
        }
        Some(row) if relocation.has_user_types && !plan.types.is_empty() && !row.is_empty() => {
            Some(remap_row(row, &mut |oid| translate(&plan.types, oid)).map_err(|_| malformed())?.into())
        }
        value => value.cloned(),
    };
    let value = match (value, &relocation.oids) {
        (Some(row), Some(oids)) if index != IndexId::LARGE_VALUES.0 && !row.is_empty() => {
            if let Some(table) = oids.refused_table.as_ref().filter(|_| has_oids_outside(&row, oids)) {
                return Err(foreign_oids(&format!("a large array of \"{table}\"")));
            }
            Some(with_new_oids(&row, &oids.columns, &plan.objects).map_err(|_| malformed())?)
        }
        (value, _) => value,
    };
    Ok(Some((key.into(), value)))
}

/// True if the row may name one of the `objects`. `key` begins with the index id. `None` if the row is malformed.
fn needs_new_oids(mut key: &[u8], row: &[u8], kept: &KeptOids, objects: &BTreeMap<u32, u32>) -> Option<bool> {
    let Some(layout) = &kept.primary_key else { return Some(true) };
    take_uint(&mut key)?;
    let mut new_key = Vec::new();
    copy_key_parts(&mut { key }, &mut new_key, &layout.parts, objects)?;
    let (outside, mut rest) = if row.is_empty() { (Vec::new(), row) } else { references::split(row).ok()? };
    let mut is_found = !key.starts_with(&new_key) || outside.iter().any(|value| kept.columns.contains(&value.column));
    while !is_found && !rest.is_empty() {
        let (id, mut bytes) = rows::take_column(&mut rest).ok()?;
        is_found = kept.columns.iter().any(|column| u64::from(*column) == id)
            && may_name(&stored::take(&mut bytes).ok()?, objects);
    }
    Some(is_found)
}

fn may_name(value: &Datum, objects: &BTreeMap<u32, u32>) -> bool {
    match value {
        Datum::Oid(oid) => translate(objects, Oid(*oid)).0 != *oid,
        Datum::Array(array) => array.elements.iter().any(|it| may_name(it, objects)),
        Datum::Record(record) => record.fields.iter().any(|it| may_name(it, objects)),
        // It may be a range of OIDs.
        Datum::Custom(_) => true,
        _ => false,
    }
}

/// The key of a unique index may end before the parts of the primary key.
fn copy_key_parts(input: &mut &[u8], out: &mut Vec<u8>, parts: &[KeyPart], objects: &BTreeMap<u32, u32>) -> Option<()> {
    for part in parts {
        let start = *input;
        if start.is_empty() {
            break;
        }
        let column = KeyColumn { ty: Oid(part.ty).into(), descending: part.descending, nulls_first: part.nulls_first };
        let mut value = keys::take(input, &column)?;
        if part.is_replaced {
            replace_oids(&mut value, objects);
            keys::put(out, &value, &column).ok()?;
        } else {
            out.extend_from_slice(&start[..start.len() - input.len()]);
        }
    }
    Some(())
}

/// True if one of the columns is stored outside the row.
pub(crate) fn has_oids_outside(row: &[u8], oids: &OidColumns) -> bool {
    references::split(row).is_ok_and(|(outside, _)| outside.iter().any(|value| oids.columns.contains(&value.column)))
}

/// A value that is stored outside the row stays as it is.
fn with_new_oids(row: &[u8], columns: &[u32], objects: &BTreeMap<u32, u32>) -> Result<Bytes, Malformed> {
    let (_, mut rest) = references::split(row)?;
    let mut out = row[..row.len() - rest.len()].to_vec();
    while !rest.is_empty() {
        let (id, mut bytes) = rows::take_column(&mut rest)?;
        stored::put_uint(&mut out, id);
        if columns.iter().any(|column| u64::from(*column) == id) {
            let mut value = stored::take(&mut bytes)?;
            replace_oids(&mut value, objects);
            stored::put(&mut out, &value);
        } else {
            out.extend_from_slice(bytes);
        }
    }
    Ok(out.into())
}

fn replace_oids(value: &mut Datum, objects: &BTreeMap<u32, u32>) {
    match value {
        Datum::Oid(oid) => *oid = translate(objects, Oid(*oid)).0,
        Datum::Array(array) => Arc::make_mut(array).elements.iter_mut().for_each(|it| replace_oids(it, objects)),
        _ => {}
    }
}

/// An object whose owner does not exist passes to the bootstrap superuser. That cannot be an error, because a later layer of
/// the backup may replace this version.
fn with_new_roles(mut object: LargeObject, roles: &BTreeMap<u32, u32>) -> LargeObject {
    let map = |role: Oid| if role.0 < FIRST_USER_OID { Some(role) } else { roles.get(&role.0).copied().map(Oid) };
    if map(object.owner).is_none() {
        object.set_owner(builtin::ROOT);
    }
    object.replace_roles(&map);
    object
}
