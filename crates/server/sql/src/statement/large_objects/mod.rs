//! The functions of large objects, and their system catalogs. `executor::large_objects` stores them.

mod access;
mod catalogs;
mod descriptors;
mod files;

use catalog::Privileges;
use env::BoxFuture;
use executor::Context;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, FunctionId, Oid};

use self::access::{Access, bytes, seek_target};
pub(super) use self::catalogs::stored_rows;
use super::StatementContext;
use crate::session_functions::{integer, oid, text};

/// The `prosrc` of `obj_description` with the name of a catalog.
const OBJ_DESCRIPTION: &str = "sql1215";

/// Starts the call if the function is one of these and has no NULL argument. All of them are strict.
pub(super) fn call<'a>(
    cx: &'a StatementContext,
    ctx: &'a Context,
    function: FunctionId,
    args: &'a [Datum],
) -> Option<BoxFuture<'a, SqlResult<Datum>>> {
    let entry = functions::by_id(function).filter(|_| !args.iter().any(Datum::is_null))?;
    let applies = entry.source.starts_with("be_lo")
        || entry.name == "has_largeobject_privilege"
        || entry.source == OBJ_DESCRIPTION && text(&args[1]) == "pg_largeobject";
    if !applies {
        return None;
    }
    Some(Box::pin(async move { run(&Access::new(cx, ctx, entry)?, args).await }))
}

async fn run(access: &Access<'_>, args: &[Datum]) -> SqlResult<Datum> {
    let first = Oid(oid(&args[0]));
    Ok(match access.function.name {
        "lo_creat" => Datum::Oid(access.create(Oid(0)).await?.oid.0),
        "lo_create" => Datum::Oid(access.create(first).await?.oid.0),
        "lo_from_bytea" => {
            let mut object = access.create(first).await?;
            object.write(0, bytes(&args[1])).await?;
            Datum::Oid(object.oid.0)
        }
        "lo_get" => get(access, first, args.get(1).map_or(0, integer), args.get(2).map(integer)).await?,
        "lo_put" => {
            access.require_read_write()?;
            access.find(first, Privileges::SELECT | Privileges::UPDATE).await?;
            let offset = seek_target(integer(&args[1]))?;
            access.store.lock(first).await?.write(offset, bytes(&args[2])).await?;
            Datum::text("")
        }
        "lo_unlink" => {
            access.unlink(first).await?;
            Datum::Int4(1)
        }
        "lo_import" => files::import(access, text(&args[0]), Oid(args.get(1).map_or(0, oid))).await?,
        "lo_export" => files::export(access, first, text(&args[1])).await?,
        "obj_description" => {
            access.store.comment(first).await?.map_or(Datum::Null, |text| Datum::text(&*String::from_utf8_lossy(&text)))
        }
        "has_largeobject_privilege" => has_privilege(access, args).await?,
        "lo_open" => descriptors::open(access, first, integer(&args[1])).await?,
        _ => descriptors::call(access, integer(&args[0]), &args[1..]).await?,
    })
}

async fn get(access: &Access<'_>, object: Oid, offset: i64, length: Option<i64>) -> SqlResult<Datum> {
    let Ok(length) = u64::try_from(length.unwrap_or(i64::MAX)) else {
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "requested length cannot be negative"));
    };
    let size = access.find(object, Privileges::SELECT).await?.size;
    let start = seek_target(offset)?;
    Ok(Datum::Bytea(access.store.read(object, start..size.min(start + length)).await?.into()))
}

async fn has_privilege(access: &Access<'_>, args: &[Datum]) -> SqlResult<Datum> {
    let [role @ .., object, wanted] = args else { unreachable!("the function has two or three arguments") };
    let metadata = access.store.find(Oid(oid(object))).await?;
    access.functions().has_large_object_privilege(role.first(), metadata.as_ref(), text(wanted), access.is_unchecked())
}
