//! The rows of `pg_largeobject` and `pg_largeobject_metadata`, and those of `pg_description` for large objects.

use catalog::{Catalog, LargeObject};
use executor::large_objects::{LargeObjects, parse_key};
use executor::{Context, StoredRows};
use planner::plan::view_request::{Restriction, ViewRequest};
use sqlstate::SqlResult;
use txn::KeyValue;
use types::{Datum, Oid, Row};

const PG_DESCRIPTION: Oid = Oid(2609);
const PG_LARGEOBJECT: Oid = Oid(2613);
const PG_LARGEOBJECT_METADATA: Oid = Oid(2995);

/// See [`executor::host::SystemViews::stored_rows`].
pub fn stored_rows(ctx: &Context, database: Oid, table: Oid, request: &ViewRequest) -> SqlResult<Option<StoredRows>> {
    let catalog = &ctx.shared.catalog;
    let has_comments = || catalog.database_by_oid(database).is_some_and(|it| it.has_large_object_comments);
    let scan = |index| -> SqlResult<txn::Scan> {
        // The object's OID is the first column of all three.
        let column = catalog.table(table).map(|table| table.columns[0].id);
        let oid = request.restrictions.iter().find_map(|(id, restriction)| match restriction {
            Restriction::Listed(values)
                if Some(*id) == column
                    && let [Datum::Oid(oid)] = values[..] =>
            {
                Some(Oid(oid))
            }
            _ => None,
        });
        Ok(ctx.txn().reads().scan(LargeObjects::of(catalog, database, ctx.txn(), ctx.snapshot())?.entries(index, oid)))
    };
    Ok(Some(match table {
        PG_LARGEOBJECT => StoredRows { scan: scan(LargeObject::PAGES)?, decode: page },
        PG_LARGEOBJECT_METADATA => StoredRows { scan: scan(LargeObject::METADATA)?, decode: metadata },
        PG_DESCRIPTION if has_comments() => StoredRows { scan: scan(LargeObject::COMMENTS)?, decode: comment },
        _ => return Ok(None),
    }))
}

fn page(_: &Catalog, entry: &KeyValue) -> SqlResult<Row> {
    let (oid, number) = parse_key(&entry.key)?;
    Ok(vec![Datum::Oid(oid.0), Datum::Int4(number as i32), Datum::Bytea(entry.value[..].into())])
}

fn metadata(catalog: &Catalog, entry: &KeyValue) -> SqlResult<Row> {
    let ((oid, _), object) = (parse_key(&entry.key)?, LargeObject::from_bytes(&entry.value)?);
    let acl = object.acl.items.map_or(Datum::Null, |items| system_views::acl_array(catalog, &items));
    Ok(vec![Datum::Oid(oid.0), Datum::Oid(object.owner.0), acl])
}

fn comment(_: &Catalog, entry: &KeyValue) -> SqlResult<Row> {
    let ((oid, _), text) = (parse_key(&entry.key)?, String::from_utf8_lossy(&entry.value));
    Ok(vec![Datum::Oid(oid.0), Datum::Oid(PG_LARGEOBJECT.0), Datum::Int4(0), Datum::text(text)])
}
