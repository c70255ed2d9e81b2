//! The changes of one statement. They are made on a copy of the catalog, then locked, then written.

mod appearance;
pub mod bind;
mod collations;
pub mod comments;
mod departures;
mod dropped_columns;
mod key_formats;
pub mod kinds;
pub mod lookup;
mod nested;
mod phases;
mod presplit;
pub mod rewrite_uses;
pub mod rewrites;
pub mod roles;
mod temporary;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use catalog::{
    Catalog, Descriptor, DescriptorId, DescriptorKind, ObjectId, RelationKind, SearchPath, Table, TableDescriptor,
    builtin,
};
use catalog_store::rows::{descriptor_key, name_key, name_value};
use catalog_store::{rows, schema_diff};
use env::sync::Mutex;
use functions::PostponedChecks;
use keyspace::{IndexId, Key, TableId, index_span, table_span};
use sqlstate::{Notice, Retry, SCHEMA_CHANGED, SqlError, SqlResult, TRY_AGAIN};
use syntax::ast::DropBehavior;
use txn::{CommandId, LockMode, LockSpec, LockWait};
use types::Oid;

use self::rewrites::OnlineRewrite;
use crate::{AfterCommit, DdlContext, DdlOutcome, Report};

pub struct Editor<'a> {
    pub cx: DdlContext<'a>,
    /// The catalog with the statement's changes so far.
    pub catalog: Catalog,
    /// The session's search path. CREATE SCHEMA extends it for its elements.
    pub path: SearchPath,
    /// See [`DdlOutcome::unfinished`].
    pub unfinished: Vec<Oid>,
    /// See [`DdlOutcome::truncated`].
    pub truncated: Vec<Table>,
    /// All tables that TRUNCATE has reached, as it found them.
    pub emptied: Vec<Table>,
    /// See [`DdlOutcome::report`].
    pub report: Report,
    /// The number of rows that the statement stored from a query, for its command tag.
    pub selected: Option<u64>,
    /// The earlier descriptors of the tables that have lost their primary key, or a column of a whole row in an index.
    pub outdated_storage: Vec<Table>,
    /// The descriptors that were saved since access control last looked at them.
    pub saved: BTreeSet<DescriptorId>,
    /// The permanent objects that DROP has removed, with its behaviour towards their dependents.
    pub dropped: BTreeMap<ObjectId, DropBehavior>,
    /// Set in the steps of ALTER TABLE CONCURRENTLY.
    pub online: Option<OnlineRewrite>,
    locks: BTreeMap<Key, LockMode>,
    writes: BTreeMap<Key, Option<Bytes>>,
    /// See [`Editor::lock_with_dependents`].
    exclusive: BTreeSet<ObjectId>,
    /// The storage ids that temporary relations have claimed (true) or released (false).
    temporary_storage: BTreeMap<TableId, bool>,
    after_commit: Vec<AfterCommit>,
    /// The descriptors in `writes`.
    changed: BTreeSet<DescriptorId>,
    /// All descriptors that the statement has saved or deleted, including temporary ones.
    edited: BTreeSet<DescriptorId>,
    /// The foreign keys to check once all tables have been altered, by table and OID. True if the rows need validation too.
    pub unchecked_keys: BTreeMap<(Oid, Oid), bool>,
    /// A saved descriptor is beyond the limits of its format. Once committed, it would keep every node from loading the catalog.
    has_unreadable: bool,
    /// See [`Editor::check_literals`].
    literal_checks: Mutex<PostponedChecks>,
    /// See [`Editor::reserve`].
    reserved: BTreeSet<DescriptorId>,
    /// The session's catalog when the statement last looked at it.
    session_catalog: Arc<Catalog>,
    /// The transaction's command when the statement began. Nested statements have later ones.
    first_command: CommandId,
}

impl<'a> Editor<'a> {
    pub fn new(cx: DdlContext<'a>) -> Editor<'a> {
        Editor {
            catalog: Catalog::clone(cx.catalog),
            path: cx.path.clone(),
            session_catalog: cx.host.session_catalog(),
            first_command: cx.txn.snapshot().command,
            cx,
            unfinished: Vec::new(),
            truncated: Vec::new(),
            emptied: Vec::new(),
            report: Report::default(),
            selected: None,
            outdated_storage: Vec::new(),
            saved: BTreeSet::new(),
            dropped: BTreeMap::new(),
            online: None,
            locks: BTreeMap::new(),
            writes: BTreeMap::new(),
            exclusive: BTreeSet::new(),
            temporary_storage: BTreeMap::new(),
            after_commit: Vec::new(),
            changed: BTreeSet::new(),
            edited: BTreeSet::new(),
            unchecked_keys: BTreeMap::new(),
            has_unreadable: false,
            literal_checks: Mutex::default(),
            reserved: BTreeSet::new(),
        }
    }

    /// A shared copy of the catalog as changed so far.
    pub fn snapshot(&self) -> Arc<Catalog> {
        Arc::new(self.catalog.clone())
    }

    // ---- identifiers ----

    pub async fn oid(&self) -> SqlResult<Oid> {
        let oid = self.cx.ids.oid_for(self.cx.catalog).await?;
        if oid > types::OBJECT_OID_MAX {
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "the cluster has used all object identifiers"));
        }
        Ok(oid)
    }

    pub async fn storage(&self) -> SqlResult<TableId> {
        Ok(self.cx.ids.storage().await?)
    }

    /// A storage id for a table's rows. It is private until the commit, so rows can be written to it in advance.
    pub async fn table_storage(&self) -> SqlResult<TableId> {
        let storage = self.storage().await?;
        self.cx.txn.own(table_span(storage), Some(rows::ahead_rows(storage, None)));
        Ok(storage)
    }

    /// Declares a new index private until the commit, so that its entries can be written in advance.
    pub fn own_index(&self, storage: TableId, index: IndexId) {
        self.cx.txn.own(index_span(storage, index), Some(rows::ahead_rows(storage, Some(index))));
    }

    // ---- locks ----

    /// Keeps other transactions from changing a descriptor or depending on it.
    pub fn lock(&mut self, id: DescriptorId) {
        self.lock_descriptor(id, LockMode::Update);
    }

    /// Keeps other transactions from changing a descriptor. They may still depend on it.
    pub fn rely_on(&mut self, id: DescriptorId) {
        self.lock_descriptor(id, LockMode::KeyShare);
    }

    /// Like [`Editor::lock`], and restarts the statement if the object's dependents have changed since its snapshot.
    /// The lock alone cannot detect that, because adding a dependent does not write the object's row.
    pub fn lock_with_dependents(&mut self, object: ObjectId) {
        self.lock(object.descriptor());
        self.exclusive.insert(object);
    }

    fn lock_descriptor(&mut self, (kind, oid): DescriptorId, mode: LockMode) {
        if self.catalog.get(kind, oid).is_some_and(|(_, descriptor)| !self.catalog.is_temporary(&descriptor)) {
            self.lock_key(descriptor_key(kind, oid), mode);
        }
    }

    fn lock_key(&mut self, key: Key, mode: LockMode) {
        let held = self.locks.entry(key).or_insert(mode);
        *held = mode.max(*held);
    }

    // ---- changes ----

    pub fn descriptor(&self, (kind, oid): DescriptorId) -> Option<Descriptor> {
        self.catalog.get(kind, oid).map(|(_, descriptor)| descriptor)
    }

    pub fn is_temporary(&self, object: ObjectId) -> bool {
        self.descriptor(object.descriptor()).is_some_and(|descriptor| self.catalog.is_temporary(&descriptor))
    }

    /// The objects with descriptors of their own that `before` lacks, apart from the temporary schema.
    pub fn created_since(&self, before: &Catalog) -> Vec<ObjectId> {
        let is_new =
            |id: &&DescriptorId| before.get(id.0, id.1).is_none() && Some(id.1) != self.catalog.temporary_schema();
        self.edited.iter().filter(is_new).filter_map(|id| self.object_of(*id)).collect()
    }

    /// The objects of [`Editor::saved`].
    pub fn saved_objects(&self) -> Vec<ObjectId> {
        self.saved.iter().filter_map(|id| self.object_of(*id)).collect()
    }

    /// All descriptors that the statement has saved or deleted.
    pub fn edited(&self) -> &BTreeSet<DescriptorId> {
        &self.edited
    }

    /// The objects whose descriptors the statement has saved.
    pub fn edited_objects(&self) -> Vec<ObjectId> {
        self.edited.iter().filter_map(|id| self.object_of(*id)).collect()
    }

    fn object_of(&self, id: DescriptorId) -> Option<ObjectId> {
        self.catalog.object(id.1).filter(|object| object.descriptor() == id)
    }

    /// Adds or replaces a descriptor, and locks the objects on which it has come to depend.
    pub fn save(&mut self, descriptor: impl Into<Descriptor>) {
        let descriptor = descriptor.into();
        let (id, old) = (descriptor.id(), self.descriptor(descriptor.id()));
        self.lock(id);
        self.catalog.put_own(descriptor.clone());
        self.saved.insert(id);
        self.edited.insert(id);
        if self.catalog.is_temporary(&descriptor) {
            let encoded = descriptor.encode();
            self.has_unreadable |= Descriptor::decode(&encoded).is_none();
            self.catalog.set_temporary_size(id, encoded.len());
            self.record_dependent(id, old.as_ref(), Some(&descriptor));
            return self.move_temporary_storage(old.as_ref(), Some(&descriptor));
        }
        let known = old.as_ref().map(|old| self.referenced_by(old)).unwrap_or_default();
        self.referenced_by(&descriptor).difference(&known).for_each(|referenced| self.rely_on(*referenced));
        self.write_names(old.as_ref(), Some(&descriptor));
        self.write_descriptor(&descriptor, Some(self.catalog.encode(&descriptor).into()));
    }

    /// Adds the objects of a new database as they are. They refer to each other, and otherwise only to roles.
    pub fn save_copies(&mut self, descriptors: &[Descriptor]) {
        let mut mentioned = BTreeSet::new();
        for descriptor in descriptors {
            self.catalog.put_own(descriptor.clone());
            self.edited.insert(descriptor.id());
            descriptor.remapped(&mut |oid| {
                mentioned.insert(oid);
                oid
            });
        }
        for descriptor in descriptors {
            // No other transaction knows the parent of these names, so they need no locks.
            for name in descriptor.names() {
                self.write_row(name_key(name.class, name.parent, &name.name), name_value(name.oid));
            }
            // The OID of a linguistic collation is not allocated, so another transaction may choose the same.
            if descriptor.kind() == DescriptorKind::Collation {
                self.lock(descriptor.id());
            }
            self.write_descriptor(descriptor, Some(self.catalog.encode(descriptor).into()));
        }
        for oid in mentioned.split_off(&Oid(catalog::FIRST_USER_OID)) {
            self.rely_on((DescriptorKind::Role, oid));
        }
    }

    /// The other descriptors that must exist as long as this one does.
    fn referenced_by(&self, descriptor: &Descriptor) -> BTreeSet<DescriptorId> {
        let holder = |object: ObjectId| match object
            .extension()
            .and_then(|name| self.catalog.extension(self.database(), name))
        {
            Some(extension) => (DescriptorKind::Extension, extension.oid),
            None => object.descriptor(),
        };
        let owner =
            descriptor.owner().filter(|owner| *owner != builtin::ROOT).map(|owner| (DescriptorKind::Role, owner));
        let objects = descriptor.dependencies().into_iter().map(|edge| holder(edge.referenced));
        objects.chain(owner).filter(|id| *id != descriptor.id()).collect()
    }

    pub fn save_table(&mut self, mut table: TableDescriptor) -> Table {
        let before = self.catalog.table(table.oid).cloned();
        key_formats::record(&self.catalog, &mut table, before.as_deref());
        collations::record_versions(&mut table, before.as_deref());
        let table = Arc::new(table);
        self.after_commit.extend(presplit::of_table(&self.cx, &table, before.as_ref()));
        self.save(Descriptor::Relation(table.clone()));
        table
    }

    /// Splits the storage that an online rewrite will fill as that of a new table.
    pub fn presplit_target(&mut self, source: &Table, target: &Table) {
        self.after_commit.extend(presplit::of_table(&self.cx, target, Some(source)));
    }

    /// Saves the views on a relation again. Nodes of earlier releases read a view as text with current names in it, and
    /// a view that they wrote must be stored in bound form before those names change.
    pub fn resave_views_on(&mut self, relation: Oid) {
        for view in self.catalog.views_on(relation).into_iter().cloned().collect::<Vec<_>>() {
            self.save(Descriptor::Relation(view));
        }
    }

    /// Removes a descriptor and its names, if it exists.
    pub fn delete(&mut self, id: DescriptorId) {
        let Some(old) = self.descriptor(id) else { return };
        self.edited.insert(id);
        if self.catalog.is_temporary(&old) {
            self.catalog.set_temporary_size(id, 0);
            self.record_dependent(id, Some(&old), None);
            self.move_temporary_storage(Some(&old), None);
        } else {
            self.lock(id);
            self.write_names(Some(&old), None);
            self.write_descriptor(&old, None);
        }
        self.catalog.remove_own(id.0, id.1);
    }

    fn move_temporary_storage(&mut self, before: Option<&Descriptor>, after: Option<&Descriptor>) {
        let [before, after] = [before, after].map(|descriptor| match descriptor {
            Some(Descriptor::Relation(table)) => table.storage(),
            _ => None,
        });
        if before != after {
            self.temporary_storage.extend(before.map(|storage| (storage, false)));
            self.temporary_storage.extend(after.map(|storage| (storage, true)));
        }
    }

    fn write_descriptor(&mut self, descriptor: &Descriptor, value: Option<Bytes>) {
        if let Descriptor::Relation(table) = descriptor {
            self.cx.used.define(table);
        }
        self.has_unreadable |= value.as_ref().is_some_and(|row| Descriptor::decode(row).is_none());
        self.catalog.set_stored_size(descriptor.id(), value.as_ref().map_or(0, Bytes::len));
        self.writes.insert(descriptor_key(descriptor.kind(), descriptor.oid()), value);
        self.changed.insert(descriptor.id());
    }

    /// Name rows make two transactions that take the same name conflict.
    fn write_names(&mut self, before: Option<&Descriptor>, after: Option<&Descriptor>) {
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

    /// Writes a row that no other transaction writes, and that therefore needs no lock.
    pub fn write_row(&mut self, key: Key, value: Bytes) {
        self.writes.insert(key, Some(value));
    }

    /// Schedules the rows under a storage id for garbage collection (protocol rule 35).
    pub fn drop_storage(&mut self, storage: TableId) {
        self.write_row(rows::dropped_key(storage, None), rows::dropped_value());
    }

    /// Schedules the entries of one index for garbage collection.
    pub fn drop_index(&mut self, storage: TableId, index: IndexId) {
        self.write_row(rows::dropped_key(storage, Some(index)), rows::dropped_value());
    }

    /// Gives a table or materialized view new, empty storage.
    pub async fn replace_storage(&mut self, table: &mut TableDescriptor) -> SqlResult<()> {
        if let RelationKind::Table { storage } = &table.kind {
            self.cx.txn.note_replaced_table(table_span(*storage));
        }
        if let RelationKind::Table { storage } | RelationKind::MaterializedView { storage, .. } = &mut table.kind {
            self.drop_storage(*storage);
            *storage = self.table_storage().await?;
        }
        Ok(())
    }

    pub fn after_commit(&mut self, action: AfterCommit) {
        self.after_commit.push(action);
    }

    // ---- messages ----

    pub fn notice(&self, state: &'static str, message: impl Into<String>) {
        self.notice_error(SqlError::new(state, message));
    }

    pub fn notice_error(&self, error: SqlError) {
        self.cx.host.notice(Notice { severity: "NOTICE", error });
    }

    pub fn warning(&self, state: &'static str, message: impl Into<String>) {
        self.cx.host.notice(Notice { severity: "WARNING", error: SqlError::new(state, message) });
    }

    // ---- writing ----

    /// Takes the locks and writes the changes so far to the transaction's buffer.
    pub async fn flush(&mut self) -> SqlResult<()> {
        if self.has_unreadable {
            return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "the definition is too complex to be stored")
                .with_hint("Nest its expressions less deeply, including the default arguments of their functions."));
        }
        if !self.cx.catalog.is_superuser(self.cx.user) {
            self.catalog.check_growth(self.cx.catalog)?;
        }
        self.check_temporary_dependencies()?;
        self.check_running_rewrites()?;
        // This includes the relations that the statement reached through dependencies.
        self.changed
            .iter()
            .filter_map(|(_, oid)| self.cx.catalog.table(*oid))
            .try_for_each(|table| table.check_supported())?;
        let mut modes: BTreeMap<LockMode, Vec<Key>> = BTreeMap::new();
        for (key, mode) in std::mem::take(&mut self.locks) {
            modes.entry(mode).or_default().push(key);
        }
        for (mode, keys) in modes.into_iter().rev() {
            let lock = LockSpec { mode, wait: LockWait::Block { timeout: None }, absent_too: true };
            self.cx.txn.get(self.cx.txn.snapshot().with_own_writes(), &keys, Some(lock)).await?;
        }
        self.check_dependents().await?;
        for (key, value) in std::mem::take(&mut self.writes) {
            let is_deleted = value.is_none();
            self.cx.txn.put(key, value, is_deleted)?;
        }
        for (storage, is_claimed) in std::mem::take(&mut self.temporary_storage) {
            let record = if is_claimed { catalog_store::temporary::claim } else { catalog_store::temporary::release };
            record(self.cx.txn, self.cx.host.node(), storage)?;
        }
        if !self.changed.is_empty() {
            catalog_store::record_changes(self.cx.txn, std::mem::take(&mut self.changed)).await?;
        }
        Ok(())
    }

    /// Fails with 55006 if a change that is not flushed yet would invalidate the work of an online rewrite.
    pub fn check_running_rewrites(&self) -> SqlResult<()> {
        if self.changed.is_empty() {
            return Ok(());
        }
        let (before, own) = (self.cx.catalog, self.online.as_ref().and_then(OnlineRewrite::job));
        for id in &self.changed {
            let mut affected = rewrites::invalidated_by(before, &self.catalog, *id).into_iter();
            // Only DROP DATABASE changes the tables of another database.
            if let Some((table, job)) = affected.find(|(it, job)| it.database == self.database() && Some(*job) != own) {
                return Err(rewrites::in_use(table, job));
            }
        }
        let mut affected = rewrite_uses::redefined_by(before, &self.catalog, self.database()).into_iter();
        affected.find(|(_, job)| Some(*job) != own).map_or(Ok(()), |(table, job)| Err(rewrites::in_use(table, job)))
    }

    /// Other sessions could not resolve a reference to a temporary object.
    fn check_temporary_dependencies(&self) -> SqlResult<()> {
        if self.catalog.temporary_schema().is_none() {
            return Ok(());
        }
        let mut edges = self.changed.iter().filter_map(|id| self.descriptor(*id)).flat_map(|it| it.dependencies());
        let Some(edge) = edges.find(|edge| self.is_temporary(edge.referenced)) else { return Ok(()) };
        let [dependent, referenced] = [edge.dependent, edge.referenced].map(|object| self.describe(object));
        Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("permanent {dependent} cannot depend on temporary {referenced}"),
        ))
    }

    async fn check_dependents(&mut self) -> SqlResult<()> {
        let exclusive = std::mem::take(&mut self.exclusive);
        if exclusive.is_empty() {
            return Ok(());
        }
        let cache = self.cx.used.cache();
        let now = cache.at(cache.client().oracle().fresh().await?, None).await?;
        let then = cache.at(self.cx.txn.timestamp(), None).await?;
        if now.base() == then.base() {
            return Ok(());
        }
        let Some(changed) = exclusive.into_iter().find(|it| now.dependents(*it) != then.dependents(*it)) else {
            return Ok(());
        };
        let object = catalog::Deparser::new(&then, &self.path).describe(changed);
        Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED)
            .with_detail(format!("A concurrent transaction changed the objects that depend on {object}."))
            .with_hint(TRY_AGAIN)
            .retryable(Retry::Statement))
    }

    /// The earlier versions of the permanent descriptors that the statement has changed or dropped in the current database:
    /// schemas and their objects.
    fn replaced(&self) -> impl Iterator<Item = Descriptor> {
        let before = self.cx.catalog;
        let is_local = |old: &Descriptor| {
            let schema = before.schema_by_oid(old.schema().unwrap_or_else(|| old.oid()));
            schema.is_some_and(|schema| schema.database == self.database()) && !before.is_temporary(old)
        };
        self.edited.iter().filter_map(|id| before.get(id.0, id.1)).map(|(_, old)| old).filter(is_local)
    }

    pub async fn finish(mut self, tag: String) -> SqlResult<DdlOutcome> {
        Box::pin(self.check_literals()).await?;
        self.adopt_nested_changes()?;
        Box::pin(self.check_nested_writes()).await?;
        self.check_dropped_columns()?;
        self.flush().await?;
        self.check_other_sessions().await?;
        Box::pin(self.write_change_notes()).await?;
        let (mut locks, mut replaces_definitions) = (Vec::new(), false);
        for old in self.replaced() {
            if let Descriptor::Relation(old) = old {
                locks.extend(schema_diff::locks_for_change(&old, &self.catalog));
            } else {
                replaces_definitions = true;
            }
        }
        let Editor { catalog, after_commit, unfinished, truncated, report, .. } = self;
        Ok(DdlOutcome {
            tag,
            catalog: Arc::new(catalog),
            after_commit,
            unfinished,
            truncated,
            report,
            locks,
            replaces_definitions,
        })
    }
}
