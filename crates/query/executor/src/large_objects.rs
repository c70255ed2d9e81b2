//! The storage of a database's large objects. The callers check privileges.
//!
//! ```text
//! /storage/METADATA/oid        → owner, ACL, size
//! /storage/COMMENTS/oid        → text
//! /storage/PAGES/oid/number    → up to 2,048 bytes; a short or absent page continues with zeros
//! ```
//!
//! Every change locks and rewrites the metadata. The writers of one object therefore wait for each other and conflict as those
//! of one row do, and pages need no locks. No page has data beyond the size.

use std::ops::Range;

use bytes::Bytes;
use catalog::{Acl, Catalog, LargeObject};
use keyspace::encoding::{put_uint, take_uint};
use keyspace::{IndexId, Key, Span, TableId, index_span};
use sqlstate::{SqlError, SqlResult};
use txn::{LockMode, LockSpec, LockWait, ScanSpec, Snapshot, Transaction};
use types::Oid;

use crate::row_format::malformed;

/// PostgreSQL's page size, which `pg_largeobject` shows, and its limit on an object.
const PAGE_BYTES: u64 = 2048;
pub const SIZE_MAX: u64 = i32::MAX as u64 * PAGE_BYTES;

/// A long write yields after so many pages.
const PAGES_PER_YIELD: u64 = 512;

/// The large objects that one snapshot shows.
#[derive(Clone, Copy)]
pub struct LargeObjects<'t> {
    txn: &'t Transaction,
    snapshot: Snapshot,
    storage: TableId,
}

/// An object that the transaction has locked. Each change is buffered at once.
pub struct LockedObject<'t> {
    store: LargeObjects<'t>,
    pub oid: Oid,
    pub metadata: LargeObject,
}

pub fn no_such_object(oid: Oid) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("large object {} does not exist", oid.0))
}

/// The OID in a key of any of the indexes, and the page number if it has one.
pub fn parse_key(key: &Key) -> SqlResult<(Oid, u64)> {
    let mut rest = &key[..];
    let mut numbers = std::iter::from_fn(|| take_uint(&mut rest)).skip(2);
    let oid = numbers.next().and_then(|oid| u32::try_from(oid).ok()).ok_or_else(|| malformed(key))?;
    Ok((Oid(oid), numbers.next().unwrap_or(0)))
}

impl<'t> LargeObjects<'t> {
    pub fn of(
        catalog: &Catalog,
        database: Oid,
        txn: &'t Transaction,
        snapshot: Snapshot,
    ) -> SqlResult<LargeObjects<'t>> {
        let missing = || SqlError::new(sqlstate::INVALID_CATALOG_NAME, "the current database does not exist");
        let storage = catalog.database_by_oid(database).ok_or_else(missing)?.large_object_storage();
        Ok(LargeObjects { txn, snapshot, storage })
    }

    #[must_use]
    pub fn at(self, snapshot: Snapshot) -> LargeObjects<'t> {
        LargeObjects { snapshot, ..self }
    }

    fn key(self, index: IndexId, oid: Oid, page: Option<u64>) -> Key {
        let mut key = Vec::with_capacity(24);
        [self.storage.0, index.0, u64::from(oid.0)].into_iter().chain(page).for_each(|it| put_uint(&mut key, it));
        key.into()
    }

    /// A scan of one of the indexes, for one object or for all.
    pub fn entries(self, index: IndexId, oid: Option<Oid>) -> ScanSpec {
        let span = oid.map_or_else(|| index_span(self.storage, index), |oid| Span::prefix(self.key(index, oid, None)));
        ScanSpec::new(self.snapshot, span)
    }

    fn pages(self, oid: Oid, numbers: Range<u64>) -> txn::Scan {
        let [start, end] = [numbers.start, numbers.end].map(|number| self.key(LargeObject::PAGES, oid, Some(number)));
        self.txn.reads().scan(ScanSpec::new(self.snapshot, Span::new(start, end)))
    }

    async fn get(self, key: Key, lock: Option<LockSpec>) -> SqlResult<Option<Bytes>> {
        Ok(self.txn.reads().get(self.snapshot, &[key], lock).await?.pop().flatten())
    }

    fn put(self, key: Key, value: Option<Bytes>) -> SqlResult<()> {
        let is_deleted = value.is_none();
        Ok(self.txn.writes().put(key, value, is_deleted)?)
    }

    pub async fn find(self, oid: Oid) -> SqlResult<Option<LargeObject>> {
        let stored = self.get(self.key(LargeObject::METADATA, oid, None), None).await?;
        stored.as_deref().map(LargeObject::from_bytes).transpose()
    }

    pub async fn comment(self, oid: Oid) -> SqlResult<Option<Bytes>> {
        self.get(self.key(LargeObject::COMMENTS, oid, None), None).await
    }

    /// The bytes of a range that is within the object's size.
    pub async fn read(self, oid: Oid, range: Range<u64>) -> SqlResult<Vec<u8>> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let length = (range.end - range.start) as usize;
        types::size::reserve_length(length)?;
        let mut data = vec![0; length];
        let mut scan = self.pages(oid, range.start / PAGE_BYTES..range.end.div_ceil(PAGE_BYTES));
        loop {
            for page in scan.next_page().await? {
                copy_overlap(&page.value, parse_key(&page.key)?.1 * PAGE_BYTES, &mut data, range.start);
            }
            if scan.has_ended() {
                return Ok(data);
            }
            txn::yield_now().await;
        }
    }

    /// Creates an empty object. `None` if the OID is taken.
    pub async fn create(self, oid: Oid, owner: Oid, acl: Acl) -> SqlResult<Option<LockedObject<'t>>> {
        let store = self.at(self.snapshot.with_own_writes());
        let claim = LockSpec { absent_too: true, ..EXCLUSIVE };
        if store.get(self.key(LargeObject::METADATA, oid, None), Some(claim)).await?.is_some() {
            return Ok(None);
        }
        let object = LockedObject { store, oid, metadata: LargeObject { owner, acl, size: 0 } };
        object.save().map(|()| Some(object))
    }

    /// Fails with 42704 if the object does not exist.
    pub async fn lock(self, oid: Oid) -> SqlResult<LockedObject<'t>> {
        let (store, key) = (self.at(self.snapshot.with_own_writes()), self.key(LargeObject::METADATA, oid, None));
        // A stream of writes to one object sends no request after the first.
        let lock = self.txn.writes().first_writer(&key)?.is_none().then_some(EXCLUSIVE);
        let stored = store.get(key, lock).await?.ok_or_else(|| no_such_object(oid))?;
        Ok(LockedObject { store, oid, metadata: LargeObject::from_bytes(&stored)? })
    }
}

const EXCLUSIVE: LockSpec =
    LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: false };

impl LockedObject<'_> {
    /// Stores the metadata.
    pub fn save(&self) -> SqlResult<()> {
        self.store.put(self.store.key(LargeObject::METADATA, self.oid, None), Some(self.metadata.to_bytes()))
    }

    pub fn set_comment(&self, text: Option<&str>) -> SqlResult<()> {
        let value = text.map(|text| Bytes::copy_from_slice(text.as_bytes()));
        self.store.put(self.store.key(LargeObject::COMMENTS, self.oid, None), value)?;
        self.save()
    }

    pub async fn write(&mut self, offset: u64, data: &[u8]) -> SqlResult<()> {
        if data.is_empty() {
            return Ok(());
        }
        let end = offset + data.len() as u64;
        if end > SIZE_MAX {
            let message = format!("invalid large object write request size: {}", data.len());
            return Err(SqlError::invalid_parameter(message));
        }
        for number in offset / PAGE_BYTES..end.div_ceil(PAGE_BYTES) {
            let start = number * PAGE_BYTES;
            let is_replaced = offset <= start && start + PAGE_BYTES <= end;
            let mut page = if is_replaced { Vec::new() } else { self.page(number).await? };
            page.resize(page.len().max((end - start).min(PAGE_BYTES) as usize), 0);
            copy_overlap(data, offset, &mut page, start);
            self.store.put(self.page_key(number), Some(page.into()))?;
            if (number + 1).is_multiple_of(PAGES_PER_YIELD) {
                txn::yield_now().await;
            }
        }
        self.metadata.size = self.metadata.size.max(end);
        self.save()
    }

    /// Shortens the object, or extends it with zeros. As in PostgreSQL, the page at the new end exists afterwards.
    pub async fn truncate(&mut self, size: u64) -> SqlResult<()> {
        assert!(size <= SIZE_MAX, "the caller has checked the size");
        let last = size / PAGE_BYTES;
        let mut page = self.page(last).await?;
        page.resize((size % PAGE_BYTES) as usize, 0);
        self.delete_pages(last + 1).await?;
        self.store.put(self.page_key(last), Some(page.into()))?;
        self.metadata.size = size;
        self.save()
    }

    pub async fn unlink(self) -> SqlResult<()> {
        self.delete_pages(0).await?;
        self.store.put(self.store.key(LargeObject::COMMENTS, self.oid, None), None)?;
        self.store.put(self.store.key(LargeObject::METADATA, self.oid, None), None)
    }

    fn page_key(&self, number: u64) -> Key {
        self.store.key(LargeObject::PAGES, self.oid, Some(number))
    }

    async fn page(&self, number: u64) -> SqlResult<Vec<u8>> {
        if number * PAGE_BYTES >= self.metadata.size {
            return Ok(Vec::new());
        }
        Ok(self.store.get(self.page_key(number), None).await?.map(|page| page.to_vec()).unwrap_or_default())
    }

    /// The pages are found by a scan, because a sparse object has few of its two billion.
    async fn delete_pages(&self, first: u64) -> SqlResult<()> {
        let mut scan = self.store.pages(self.oid, first..self.metadata.size / PAGE_BYTES + 1);
        while !scan.has_ended() {
            for page in scan.next_page().await? {
                self.store.put(page.key, None)?;
            }
            txn::yield_now().await;
        }
        Ok(())
    }
}

/// Copies the bytes that two parts of an object have in common. Each part is given with its offset.
fn copy_overlap(source: &[u8], source_at: u64, target: &mut [u8], target_at: u64) {
    let start = source_at.max(target_at);
    let end = (source_at + source.len() as u64).min(target_at + target.len() as u64);
    if start < end {
        let within = |at: u64| (start - at) as usize..(end - at) as usize;
        target[within(target_at)].copy_from_slice(&source[within(source_at)]);
    }
}
