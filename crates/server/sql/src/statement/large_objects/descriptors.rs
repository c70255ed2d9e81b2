//! `lo_open`, and the functions that take its descriptor. Privileges are checked only when an object is opened.

use catalog::Privileges;
use executor::large_objects::{LargeObjects, LockedObject};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Oid};

use super::access::{Access, bytes, checked_offset, seek_target};
use crate::services::open_objects::OpenObject;
use crate::session_functions::integer;

const INV_WRITE: i64 = 0x20000;
const INV_READ: i64 = 0x40000;

const SEEK_SET: i64 = 0;
const SEEK_CUR: i64 = 1;
const SEEK_END: i64 = 2;

pub(super) async fn open(access: &Access<'_>, oid: Oid, mode: i64) -> SqlResult<Datum> {
    let (is_writable, mut snapshot) = (mode & INV_WRITE != 0, None);
    if is_writable {
        access.require_read_write()?;
        access.find(oid, Privileges::SELECT | Privileges::UPDATE).await?;
    } else if mode & INV_READ != 0 {
        access.find(oid, Privileges::SELECT).await?;
        // The statement's snapshot does not show an object that the statement has created.
        let is_visible = access.store.at(access.ctx.snapshot()).find(oid).await?.is_some();
        snapshot = is_visible.then(|| access.ctx.shared.snapshot.clone());
    } else {
        let message = format!("invalid flags for opening a large object: {mode}");
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
    }
    access.descriptors(|open| open.open(OpenObject { oid, position: 0, is_writable, snapshot })).map(Datum::Int4)
}

/// `args` are those after the descriptor.
pub(super) async fn call(access: &Access<'_>, descriptor: i64, args: &[Datum]) -> SqlResult<Datum> {
    let object = access.descriptors(|open| open.get(descriptor))?;
    let store = object.snapshot.as_ref().map_or(access.store, |snapshot| access.store.at(snapshot.get()));
    let seek = |position: u64| access.descriptors(|open| open.seek(descriptor, position));
    match access.function.name {
        "lo_close" => access.descriptors(|open| open.close(descriptor)).map(|()| Datum::Int4(0)),
        "loread" => {
            let end = size(store, &object).await?.min(object.position + integer(&args[0]).max(0).unsigned_abs());
            let data = store.read(object.oid, object.position..end).await?;
            seek(object.position + data.len() as u64).map(|()| Datum::Bytea(data.into()))
        }
        "lowrite" => {
            let data = bytes(&args[0]);
            lock(access, descriptor, &object).await?.write(object.position, data).await?;
            seek(object.position + data.len() as u64).map(|()| Datum::Int4(data.len() as i32))
        }
        "lo_truncate" | "lo_truncate64" => {
            let mut locked = lock(access, descriptor, &object).await?;
            locked.truncate(checked_offset(integer(&args[0]), "truncation")?).await.map(|()| Datum::Int4(0))
        }
        "lo_lseek" | "lo_lseek64" => {
            let origin = match integer(&args[1]) {
                SEEK_SET => 0,
                SEEK_CUR => object.position,
                SEEK_END => size(store, &object).await?,
                other => {
                    let message = format!("invalid whence setting: {other}");
                    return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
                }
            };
            let position = seek_target(integer(&args[0]).wrapping_add_unsigned(origin))?;
            seek(position).and_then(|()| position_result(access, descriptor, position))
        }
        "lo_tell" | "lo_tell64" => position_result(access, descriptor, object.position),
        other => Err(SqlError::not_supported(format!("function {other}"))),
    }
}

/// An object that another transaction has removed since it was opened is empty.
async fn size(store: LargeObjects<'_>, object: &OpenObject) -> SqlResult<u64> {
    Ok(store.find(object.oid).await?.map_or(0, |metadata| metadata.size))
}

async fn lock<'a>(access: &Access<'a>, descriptor: i64, object: &OpenObject) -> SqlResult<LockedObject<'a>> {
    access.require_read_write()?;
    if !object.is_writable {
        let message = format!("large object descriptor {descriptor} was not opened for writing");
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    access.store.lock(object.oid).await
}

fn position_result(access: &Access<'_>, descriptor: i64, position: u64) -> SqlResult<Datum> {
    let name = access.function.name;
    if name.ends_with("64") {
        return Ok(Datum::Int8(position as i64));
    }
    i32::try_from(position).map(Datum::Int4).map_err(|_| {
        let message = format!("{name} result out of range for large-object descriptor {descriptor}");
        SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message)
    })
}
