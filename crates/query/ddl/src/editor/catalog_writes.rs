//! The catalog rows that a statement will lock and write. They are collected first, so that the locks are taken in key order.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use catalog::{Descriptor, DescriptorId, ObjectId, SearchPath};
use catalog_store::rows::{descriptor_key, name_key, name_value};
use keyspace::{Key, TableId};
use sqlstate::{Retry, SCHEMA_CHANGED, SqlError, SqlResult, TRY_AGAIN};
use txn::{LockMode, LockSpec, LockWait};
use types::Oid;

use crate::DdlContext;

#[derive(Default)]
pub struct CatalogWrites {
    locks: BTreeMap<Key, LockMode>,
    writes: BTreeMap<Key, Option<Bytes>>,
    /// The descriptors in `writes`.
    changed: BTreeSet<DescriptorId>,
    /// The objects whose dependents must not have changed since the statement's snapshot.
    exclusive: BTreeSet<ObjectId>,
    /// The storage ids that temporary relations have claimed (true) or released (false).
    temporary_storage: BTreeMap<TableId, bool>,
}

impl CatalogWrites {
    pub(super) fn descriptors(&self) -> &BTreeSet<DescriptorId> {
        &self.changed
    }

    pub(super) fn require_same_dependents(&mut self, object: ObjectId) {
        self.exclusive.insert(object);
    }

    /// `None` deletes the descriptor.
    pub(super) fn write_descriptor(&mut self, id: DescriptorId, value: Option<Bytes>) {
        self.writes.insert(descriptor_key(id.0, id.1), value);
        self.changed.insert(id);
    }

    pub(super) fn lock_key(&mut self, key: Key, mode: LockMode) {
        let held = self.locks.entry(key).or_insert(mode);
        *held = mode.max(*held);
    }

    /// Name rows make two transactions that take the same name conflict.
    pub(super) fn write_names(&mut self, before: Option<&Descriptor>, after: Option<&Descriptor>) {
        let [before, after] = [before, after].map(|descriptor| {
            let names = descriptor.map(Descriptor::names).unwrap_or_default().into_iter();
            names.map(|it| (name_key(it.class, it.parent, &it.name), it.oid)).collect::<BTreeMap<Key, Oid>>()
        });
        for (key, oid) in after.iter().filter(|(key, oid)| before.get(*key) != Some(oid)) {
            self.lock_key(key.clone(), LockMode::Update);
            self.writes.insert(key.clone(), Some(name_value(*oid)));
        }
        for key in before.keys().filter(|key| !after.contains_key(*key)) {
            self.lock_key(key.clone(), LockMode::Update);
            self.writes.insert(key.clone(), None);
        }
    }

    /// Writes a row that needs no lock, because no other transaction writes it or the last write may win.
    pub fn write_row(&mut self, key: Key, value: Bytes) {
        self.writes.insert(key, Some(value));
    }

    pub(super) fn move_temporary_storage(&mut self, before: Option<&Descriptor>, after: Option<&Descriptor>) {
        let [before, after] = [before, after].map(|descriptor| match descriptor {
            Some(Descriptor::Relation(table)) => table.storage(),
            _ => None,
        });
        if before != after {
            self.temporary_storage.extend(before.map(|storage| (storage, false)));
            self.temporary_storage.extend(after.map(|storage| (storage, true)));
        }
    }

    /// Deletes a row that needs no lock.
    pub(super) fn delete_row(&mut self, key: Key) {
        self.writes.insert(key, None);
    }

    /// Takes the locks, and moves the rows to the transaction's write buffer.
    pub(super) async fn write(&mut self, cx: &DdlContext<'_>, path: &SearchPath) -> SqlResult<()> {
        let mut modes: BTreeMap<LockMode, Vec<Key>> = BTreeMap::new();
        for (key, mode) in std::mem::take(&mut self.locks) {
            modes.entry(mode).or_default().push(key);
        }
        for (mode, keys) in modes.into_iter().rev() {
            let lock = LockSpec { mode, wait: LockWait::Block { timeout: None }, absent_too: true };
            cx.txn.reads().get(cx.txn.snapshot().with_own_writes(), &keys, Some(lock)).await?;
        }
        check_dependents(cx, path, std::mem::take(&mut self.exclusive)).await?;
        for (key, value) in std::mem::take(&mut self.writes) {
            let is_deleted = value.is_none();
            cx.txn.writes().put(key, value, is_deleted)?;
        }
        for (storage, is_claimed) in std::mem::take(&mut self.temporary_storage) {
            let record = if is_claimed { catalog_store::temporary::claim } else { catalog_store::temporary::release };
            record(cx.txn, cx.node, storage)?;
        }
        if !self.changed.is_empty() {
            catalog_store::record_changes(cx.txn, std::mem::take(&mut self.changed)).await?;
        }
        Ok(())
    }
}

/// Restarts the statement if the dependents of one of the objects have changed since its snapshot.
async fn check_dependents(cx: &DdlContext<'_>, path: &SearchPath, exclusive: BTreeSet<ObjectId>) -> SqlResult<()> {
    if exclusive.is_empty() {
        return Ok(());
    }
    let cache = cx.used.cache();
    let now = cache.at(cache.client().oracle().fresh().await?, None).await?;
    let then = cache.at(cx.txn.timestamp(), None).await?;
    if now.base() == then.base() {
        return Ok(());
    }
    let Some(changed) = exclusive.into_iter().find(|it| now.dependents(*it) != then.dependents(*it)) else {
        return Ok(());
    };
    let object = catalog::Deparser::new(&then, path).describe(changed);
    Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED)
        .with_detail(format!("A concurrent transaction changed the objects that depend on {object}."))
        .with_hint(TRY_AGAIN)
        .retryable(Retry::Statement))
}
