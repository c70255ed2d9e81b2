//! Finds out whether the rows of a database name its objects by values of type `oid`.
//!
//! In PostgreSQL a copy keeps the OIDs of its objects, but here they get new ones, which such values must follow. They may also be
//! mere numbers, so a column is refused if only some of its values name objects. Large objects and roles keep their OIDs.

use std::collections::{BTreeMap, BTreeSet};

use backup::Template;
use catalog::{Catalog, FIRST_USER_OID, Persistence, Table};
use executor::TableFormat;
use executor::large_objects::LargeObjects;
use executor::large_values::inline_at;
use keyspace::{IndexId, Span, index_span};
use sqlstate::{SqlError, SqlResult};
use txn::{ScanSpec, TxnClient};
use types::{Datum, Oid, Row, SqlType, UserTypeId};

/// Reads the tables that have such a column.
pub async fn name_objects(client: &TxnClient, template: Template<'_>) -> SqlResult<bool> {
    let Template { reader, catalog, database } = template;
    let has_oids = |table: &Table| table.visible_columns().any(|column| holds_oids(catalog, column.ty));
    let mut tables = catalog.relations(database.oid);
    tables.retain(|table| {
        table.stores_rows() && !matches!(table.persistence, Persistence::Temporary(_)) && has_oids(table)
    });
    if tables.is_empty() {
        return Ok(false);
    }
    let _untracked = reader.reads().untracked(&[Span::all()]);
    let objects = renumbered_objects(catalog, database.oid);
    let mut is_found = false;
    for table in tables {
        is_found |= check_table(client, template, table, &objects).await?;
    }
    Ok(is_found)
}

/// Returns whether the table names one of `objects`.
async fn check_table(
    client: &TxnClient,
    Template { reader, catalog, database }: Template<'_>,
    table: &Table,
    objects: &BTreeSet<Oid>,
) -> SqlResult<bool> {
    let Some(storage) = table.storage() else { return Ok(false) };
    let columns: Vec<_> = table.visible_columns().enumerate().filter(|(_, it)| holds_oids(catalog, it.ty)).collect();
    let large_objects = LargeObjects::of(catalog, database.oid, reader, reader.snapshot())?;
    let format = TableFormat::new(table, catalog)?;
    let layout = format.row_layout()?;
    let mut scan = reader.reads().scan(ScanSpec::new(reader.snapshot(), index_span(storage, IndexId::PRIMARY)));
    let (mut with_objects, mut with_numbers) = (BTreeMap::new(), BTreeSet::new());
    while !scan.has_ended() {
        for entry in scan.next_page().await? {
            let value = inline_at(client, reader.timestamp().at, &entry.key, entry.value).await?;
            let mut row = Row::new();
            layout.decode(&entry.key, &value, &mut row).map_err(|_| {
                SqlError::new(sqlstate::DATA_CORRUPTED, format!("the row at {} cannot be read", entry.key))
            })?;
            for (position, column) in &columns {
                for oid in oids_in(&row[*position]) {
                    if objects.contains(&defining_object(oid)) && large_objects.find(oid).await?.is_none() {
                        with_objects.insert(&column.name, oid);
                    } else if oid.0 >= FIRST_USER_OID && catalog.role_by_oid(oid).is_none() {
                        with_numbers.insert(&column.name);
                    }
                }
            }
        }
        txn::yield_now().await;
    }
    match with_objects.iter().find(|(column, _)| with_numbers.contains(*column)) {
        Some((column, oid)) => Err(refusal(&table.name, column, *oid)),
        None => Ok(!with_objects.is_empty()),
    }
}

fn refusal(table: &str, column: &str, oid: Oid) -> SqlError {
    SqlError::not_supported(format!("copying the OIDs in column \"{column}\" of \"{table}\""))
        .with_detail(format!("The value {} names an object that gets another OID, but other values name none.", oid.0))
        .with_hint(
            "Change the column to regclass or a similar type, whose values follow their objects. Or copy the values \
             unchanged, with KEEP_OIDS true or --keep-oids.",
        )
}

fn renumbered_objects(catalog: &Catalog, database: Oid) -> BTreeSet<Oid> {
    let mut objects = BTreeSet::new();
    for descriptor in catalog.descriptors_of(database) {
        descriptor.remapped(&mut |oid| {
            objects.extend((!oid.is_extension_type()).then(|| defining_object(oid)));
            oid
        });
    }
    objects.retain(|oid| oid.0 >= FIRST_USER_OID && catalog.role_by_oid(*oid).is_none());
    objects
}

/// The OID of a user-defined type is computed from that of its defining object.
fn defining_object(oid: Oid) -> Oid {
    UserTypeId::of(oid).map_or(oid, |ty| ty.object)
}

fn holds_oids(catalog: &Catalog, ty: SqlType) -> bool {
    let ty = catalog.base_type(ty);
    match (ty.element(), catalog.relation_of_type(ty.oid)) {
        (Some(element), _) => holds_oids(catalog, element),
        (_, Some(relation)) => relation.visible_columns().any(|field| holds_oids(catalog, field.ty)),
        _ => ty.base() == SqlType::OID,
    }
}

fn oids_in(value: &Datum) -> Vec<Oid> {
    match value {
        Datum::Oid(oid) => vec![Oid(*oid)],
        Datum::Array(array) => array.elements.iter().flat_map(oids_in).collect(),
        Datum::Record(record) => record.fields.iter().flat_map(oids_in).collect(),
        _ => Vec::new(),
    }
}
