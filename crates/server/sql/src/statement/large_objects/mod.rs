//! The functions of large objects, and their system catalogs. `executor::large_objects` stores them.

mod access;
mod catalogs;
mod descriptors;
mod files;

use std::sync::LazyLock;

use catalog::Privileges;
use env::BoxFuture;
use executor::Context;
use session_functions::{Entry, Leading, NameOr, Table, Waiting, void, waiting};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, FunctionId, Oid};

use self::access::{Access, seek_target};
pub(super) use self::catalogs::stored_rows;
use super::StatementContext;

const FUNCTIONS: &[Entry<Waiting<StatementContext>>] = &[
    waiting!("be_lo_creat", |call| Datum::Oid(Access::of(&call)?.create(Oid(0)).await?.oid.0)),
    waiting!("be_lo_create", |call; oid: Oid| Datum::Oid(Access::of(&call)?.create(oid).await?.oid.0)),
    waiting!("be_lo_from_bytea", |call; oid: Oid, data: &[u8]| {
        let mut object = Access::of(&call)?.create(oid).await?;
        object.write(0, data).await?;
        Datum::Oid(object.oid.0)
    }),
    waiting!("be_lo_get*", |call; oid: Oid, offset: Option<i64>, length: Option<i64>| {
        get(&Access::at_start(&call)?, oid, offset.unwrap_or(0), length).await
    }),
    waiting!("be_lo_put", |call; oid: Oid, offset: i64, data: &[u8]| {
        let access = Access::of(&call)?;
        access.require_read_write()?;
        access.find(oid, Privileges::SELECT | Privileges::UPDATE).await?;
        let offset = seek_target(offset)?;
        access.store.lock(oid).await?.write(offset, data).await.map(void)
    }),
    waiting!("be_lo_unlink", |call; oid: Oid| Access::of(&call)?.unlink(oid).await.map(|()| 1_i32)),
    waiting!("be_lo_import*", |call; path: &str, oid: Option<Oid>| {
        files::import(&Access::of(&call)?, path, oid.unwrap_or_default()).await
    }),
    waiting!("be_lo_export", |call; oid: Oid, path: &str| files::export(&Access::at_start(&call)?, oid, path).await),
    waiting!("sql1215", |call; oid: Oid| {
        Access::of(&call)?.store.comment(oid).await?.map(|text| String::from_utf8_lossy(&text).into_owned())
    }),
    waiting!("has_largeobject_privilege_*", |call; role: Leading<NameOr<'_, Oid>, 2>, oid: Oid, wanted: &str| {
        let access = Access::of(&call)?;
        let metadata = access.store.find(oid).await?;
        access.functions().has_large_object_privilege(role.0, metadata.as_ref(), wanted, access.is_unchecked())
    }),
];

/// `obj_description` with the name of a catalog.
const OBJ_DESCRIPTION: FunctionId = FunctionId(1215);

/// Starts the call if the function is one of these and has no NULL argument. All of them are strict.
pub(super) fn call<'a>(
    cx: &'a StatementContext,
    ctx: &'a Context,
    function: FunctionId,
    args: &'a [Datum],
) -> Option<BoxFuture<'a, SqlResult<Datum>>> {
    static TABLE: LazyLock<Table<Waiting<StatementContext>>> =
        LazyLock::new(|| Table::new(&[FUNCTIONS, descriptors::FUNCTIONS]));
    let is_of_large_object = matches!(args, [_, Datum::Text(class)] if &**class == "pg_largeobject");
    if function == OBJ_DESCRIPTION && !is_of_large_object {
        return None;
    }
    TABLE.start(cx, ctx, function, args)
}

async fn get(access: &Access<'_>, object: Oid, offset: i64, length: Option<i64>) -> SqlResult<Datum> {
    let Ok(length) = u64::try_from(length.unwrap_or(i64::MAX)) else {
        return Err(SqlError::invalid_parameter("requested length cannot be negative"));
    };
    let size = access.find(object, Privileges::SELECT).await?.size;
    let start = seek_target(offset)?;
    Ok(Datum::Bytea(access.store.read(object, start..size.min(start + length)).await?.into()))
}
