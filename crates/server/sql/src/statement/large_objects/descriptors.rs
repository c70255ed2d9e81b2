//! `lo_open`, and the functions that take its descriptor. Privileges are checked only when an object is opened.

use catalog::Privileges;
use executor::large_objects::{LargeObjects, LockedObject};
use session_functions::{Call, Entry, Waiting, waiting};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Oid, SqlType};

use super::access::{Access, checked_offset, seek_target};
use crate::statement::StatementContext;
use crate::statement::open_objects::OpenObject;

pub(super) const FUNCTIONS: &[Entry<Waiting<StatementContext>>] = &[
    waiting!("be_lo_open", |call; oid: Oid, mode: i64| open(&Access::of(&call)?, oid, mode).await),
    waiting!("be_lo_close", |call; number: i64| Access::of(&call)?.descriptors(|it| it.close(number)).map(|()| 0_i32)),
    waiting!("be_loread", |call; number: i64, length: i64| Descriptor::of(&call, number)?.read(length).await),
    waiting!("be_lowrite", |call; number: i64, data: &[u8]| {
        let descriptor = Descriptor::of(&call, number)?;
        descriptor.lock().await?.write(descriptor.object.position, data).await?;
        descriptor.move_to(descriptor.object.position + data.len() as u64).map(|()| data.len() as i32)
    }),
    waiting!("be_lo_truncate*", |call; number: i64, length: i64| {
        let mut locked = Descriptor::of(&call, number)?.lock().await?;
        locked.truncate(checked_offset(length, "truncation")?).await.map(|()| 0_i32)
    }),
    waiting!("be_lo_lseek*", |call; number: i64, offset: i64, whence: i64| {
        Descriptor::of(&call, number)?.seek(offset, whence).await
    }),
    waiting!("be_lo_tell*", |call; number: i64| {
        let descriptor = Descriptor::of(&call, number)?;
        descriptor.position_result(descriptor.object.position)
    }),
];

const INV_WRITE: i64 = 0x20000;
const INV_READ: i64 = 0x40000;

const SEEK_SET: i64 = 0;
const SEEK_CUR: i64 = 1;
const SEEK_END: i64 = 2;

async fn open(access: &Access<'_>, oid: Oid, mode: i64) -> SqlResult<Datum> {
    let (is_writable, mut snapshot) = (mode & INV_WRITE != 0, None);
    if is_writable {
        access.require_read_write()?;
        access.find(oid, Privileges::SELECT | Privileges::UPDATE).await?;
    } else if mode & INV_READ != 0 {
        access.find(oid, Privileges::SELECT).await?;
        // The statement's snapshot does not show an object that the statement has created.
        let is_visible = access.store.at(access.ctx.snapshot()).find(oid).await?.is_some();
        snapshot = is_visible.then(|| access.ctx.txn().register(access.ctx.snapshot()).into());
    } else {
        let message = format!("invalid flags for opening a large object: {mode}");
        return Err(SqlError::invalid_parameter(message));
    }
    access.descriptors(|open| open.open(OpenObject { oid, position: 0, is_writable, snapshot })).map(Datum::Int4)
}

/// A call with an open descriptor.
struct Descriptor<'a> {
    access: Access<'a>,
    number: i64,
    object: OpenObject,
}

impl<'a> Descriptor<'a> {
    fn of(call: &Call<'a, StatementContext>, number: i64) -> SqlResult<Descriptor<'a>> {
        let access = Access::of(call)?;
        let object = access.descriptors(|open| open.get(number))?;
        Ok(Descriptor { access, number, object })
    }

    fn store(&self) -> LargeObjects<'a> {
        let store = self.access.store;
        self.object.snapshot.as_ref().map_or(store, |snapshot| store.at(snapshot.get()))
    }

    fn move_to(&self, position: u64) -> SqlResult<()> {
        self.access.descriptors(|open| open.seek(self.number, position))
    }

    /// An object that another transaction has removed since it was opened is empty.
    async fn size(&self) -> SqlResult<u64> {
        Ok(self.store().find(self.object.oid).await?.map_or(0, |metadata| metadata.size))
    }

    async fn lock(&self) -> SqlResult<LockedObject<'a>> {
        self.access.require_read_write()?;
        if !self.object.is_writable {
            let message = format!("large object descriptor {} was not opened for writing", self.number);
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        self.access.store.lock(self.object.oid).await
    }

    async fn read(&self, length: i64) -> SqlResult<Datum> {
        let OpenObject { oid, position, .. } = self.object;
        let end = self.size().await?.min(position + length.max(0).unsigned_abs());
        let data = self.store().read(oid, position..end).await?;
        self.move_to(position + data.len() as u64).map(|()| Datum::Bytea(data.into()))
    }

    async fn seek(&self, offset: i64, whence: i64) -> SqlResult<Datum> {
        let origin = match whence {
            SEEK_SET => 0,
            SEEK_CUR => self.object.position,
            SEEK_END => self.size().await?,
            other => {
                let message = format!("invalid whence setting: {other}");
                return Err(SqlError::invalid_parameter(message));
            }
        };
        let position = seek_target(offset.wrapping_add_unsigned(origin))?;
        self.move_to(position).and_then(|()| self.position_result(position))
    }

    fn position_result(&self, position: u64) -> SqlResult<Datum> {
        let function = self.access.function;
        if function.result == SqlType::INT8.oid {
            return Ok(Datum::Int8(position as i64));
        }
        i32::try_from(position).map(Datum::Int4).map_err(|_| {
            let message = format!("{} result out of range for large-object descriptor {}", function.name, self.number);
            SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message)
        })
    }
}
