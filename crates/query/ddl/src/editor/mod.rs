//! Collects the catalog changes of one statement.
//!
//! An [`Editor`] holds a private copy of the catalog. Saving or deleting a descriptor changes that copy, and records the rows and
//! locks that the change needs. [`Editor::flush`] takes the locks and writes the rows.
//!
//! The editor lends its state to types that only read it:
//!
//! * [`Lookup`] resolves names, and [`DefinitionBinder`] binds types, expressions and queries.
//! * [`CurrentRole`] checks privileges, and [`Notices`] sends messages to the client.
//! * [`Changes`] compares the copy with the catalog that the statement found. The checks of [`finish`] and the notes for
//!   change streams work from it.

mod appearance;
pub mod bind;
mod catalog_writes;
pub mod changes;
mod collations;
pub mod comments;
pub mod creation;
pub mod current_role;
mod departures;
mod dropped_columns;
mod effects;
pub mod enclosing;
pub mod finish;
mod key_formats;
pub mod kinds;
pub mod lookup;
pub mod nested;
pub mod notices;
pub mod phases;
pub mod presplit;
mod references;
pub mod residency;
pub mod rewrite_uses;
pub mod rewrites;
pub mod roles;
pub mod storage;
pub mod temporary;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use catalog::{
    Catalog, Descriptor, DescriptorId, DescriptorKind, ObjectId, Principal, SearchPath, Table, TableDescriptor,
};
use catalog_store::rows::{descriptor_key, name_key, name_value};
use catalog_store::temporary::dependent_key;
use env::sync::Mutex;
use functions::PostponedChecks;
use sqlstate::{SqlError, SqlResult};
use txn::LockMode;
use types::Oid;

use self::bind::DefinitionBinder;
use self::catalog_writes::CatalogWrites;
use self::changes::Changes;
use self::current_role::CurrentRole;
use self::effects::{Effects, PendingWork};
use self::lookup::Lookup;
use self::nested::Nesting;
use self::notices::Notices;
use self::rewrites::OnlineRewrite;
use crate::DdlContext;

pub struct Editor<'a> {
    pub cx: DdlContext<'a>,
    /// The catalog with the statement's changes so far.
    pub catalog: Catalog,
    /// The session's search path. CREATE SCHEMA extends it for its elements.
    pub path: SearchPath,
    pub catalog_writes: CatalogWrites,
    pub effects: Effects,
    pub pending: PendingWork,
    pub nesting: Nesting,
    /// Set in the steps of ALTER TABLE CONCURRENTLY.
    pub online: Option<OnlineRewrite>,
    /// See [`Changes::edited`].
    edited: BTreeSet<DescriptorId>,
    /// A saved descriptor is beyond the limits of its format. Once committed, it would keep every node from loading the catalog.
    has_unreadable: bool,
    literal_checks: Mutex<PostponedChecks>,
}

impl<'a> Editor<'a> {
    pub fn new(cx: DdlContext<'a>) -> Editor<'a> {
        Editor {
            cx,
            catalog: Catalog::clone(cx.catalog),
            path: cx.path.clone(),
            catalog_writes: CatalogWrites::default(),
            effects: Effects::default(),
            pending: PendingWork::default(),
            nesting: Nesting::new(&cx),
            online: None,
            edited: BTreeSet::new(),
            has_unreadable: false,
            literal_checks: Mutex::default(),
        }
    }

    // ---- reading ----

    pub fn lookup(&self) -> Lookup<'_> {
        Lookup { catalog: &self.catalog, path: &self.path }
    }

    pub fn binder(&self) -> DefinitionBinder<'_> {
        DefinitionBinder {
            cx: &self.cx,
            catalog: &self.catalog,
            path: &self.path,
            literal_checks: &self.literal_checks,
        }
    }

    pub fn current_role(&self) -> CurrentRole<'_> {
        CurrentRole { catalog: &self.catalog, database: self.database(), oid: self.cx.user }
    }

    pub fn principal(&self) -> Principal<'_> {
        self.current_role().principal()
    }

    pub fn notices(&self) -> Notices<'a> {
        Notices(self.cx.client)
    }

    pub fn changes(&self) -> Changes<'_> {
        Changes {
            cx: &self.cx,
            path: &self.path,
            before: self.cx.catalog,
            after: &self.catalog,
            edited: &self.edited,
            unwritten: self.catalog_writes.descriptors(),
            effects: &self.effects,
            own_job: self.online.as_ref().and_then(OnlineRewrite::job),
        }
    }

    pub fn database(&self) -> Oid {
        self.path.database
    }

    pub fn descriptor(&self, (kind, oid): DescriptorId) -> Option<Descriptor> {
        self.catalog.get(kind, oid).map(|(_, descriptor)| descriptor)
    }

    pub fn is_temporary(&self, object: ObjectId) -> bool {
        self.descriptor(object.descriptor()).is_some_and(|descriptor| self.catalog.is_temporary(&descriptor))
    }

    /// The current descriptor of a relation that is known to exist.
    pub fn table(&self, oid: Oid) -> Table {
        self.catalog.table(oid).expect("the statement has resolved the relation").clone()
    }

    /// A copy of [`Editor::table`] to change and save.
    pub fn edit_table(&self, oid: Oid) -> TableDescriptor {
        TableDescriptor::clone(&self.table(oid))
    }

    /// A shared copy of the catalog as changed so far.
    pub fn snapshot(&self) -> Arc<Catalog> {
        Arc::new(self.catalog.clone())
    }

    /// The statement's execution context, over the catalog as changed so far.
    pub fn executor(&self) -> executor::Context {
        self.cx.executor.with_catalog(self.snapshot())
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
        self.catalog_writes.require_same_dependents(object);
    }

    fn lock_descriptor(&mut self, (kind, oid): DescriptorId, mode: LockMode) {
        if self.catalog.get(kind, oid).is_some_and(|(_, descriptor)| !self.catalog.is_temporary(&descriptor)) {
            self.catalog_writes.lock_key(descriptor_key(kind, oid), mode);
        }
    }

    // ---- changes ----

    /// Adds or replaces a descriptor, and locks the objects on which it has come to depend.
    pub fn save(&mut self, descriptor: impl Into<Descriptor>) {
        let descriptor = descriptor.into();
        let (id, old) = (descriptor.id(), self.descriptor(descriptor.id()));
        self.lock(id);
        self.catalog.put_own(descriptor.clone());
        self.pending.saved.insert(id);
        self.edited.insert(id);
        if self.catalog.is_temporary(&descriptor) {
            let encoded = descriptor.encode();
            self.has_unreadable |= Descriptor::decode(&encoded).is_none();
            self.catalog.set_temporary_size(id, encoded.len());
            self.record_dependent(id, old.as_ref(), Some(&descriptor));
            return self.catalog_writes.move_temporary_storage(old.as_ref(), Some(&descriptor));
        }
        let [known, needed] = [old.as_ref(), Some(&descriptor)]
            .map(|it| it.map(|it| references::of(&self.catalog, self.database(), it)).unwrap_or_default());
        needed.difference(&known).for_each(|referenced| self.rely_on(*referenced));
        self.catalog_writes.write_names(old.as_ref(), Some(&descriptor));
        self.write_descriptor(&descriptor, Some(descriptor.encode().into()));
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
                self.catalog_writes.write_row(name_key(name.class, name.parent, &name.name), name_value(name.oid));
            }
            // The OID of a linguistic collation is not allocated, so another transaction may choose the same.
            if descriptor.kind() == DescriptorKind::Collation {
                self.lock(descriptor.id());
            }
            self.write_descriptor(descriptor, Some(descriptor.encode().into()));
        }
        for oid in mentioned.split_off(&Oid(catalog::FIRST_USER_OID)) {
            self.rely_on((DescriptorKind::Role, oid));
        }
    }

    pub fn save_table(&mut self, mut table: TableDescriptor) -> Table {
        let before = self.catalog.table(table.oid).cloned();
        key_formats::record(&self.catalog, &mut table, before.as_deref());
        table.record_min_version();
        collations::record_versions(&mut table, before.as_deref());
        let table = Arc::new(table);
        self.effects.after_commit.extend(presplit::of_table(&self.cx, &table, before.as_ref()));
        self.save(Descriptor::Relation(table.clone()));
        table
    }

    /// Saves the views on a relation again. If the [conversion](catalog::upgrade) of a view has not been stored yet, its
    /// row has only a text with the current names, and must be replaced before those change.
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
            self.catalog_writes.move_temporary_storage(Some(&old), None);
        } else {
            self.lock(id);
            self.catalog_writes.write_names(Some(&old), None);
            self.write_descriptor(&old, None);
        }
        self.catalog.remove_own(id.0, id.1);
    }

    fn write_descriptor(&mut self, descriptor: &Descriptor, value: Option<Bytes>) {
        if let Descriptor::Relation(table) = descriptor {
            self.cx.used.define(table);
        }
        self.has_unreadable |= value.as_ref().is_some_and(|row| Descriptor::decode(row).is_none());
        self.catalog.set_stored_size(descriptor.id(), value.as_ref().map_or(0, Bytes::len));
        self.catalog_writes.write_descriptor(descriptor.id(), value);
    }

    /// Keeps the stored copy of a temporary descriptor in step, and locks the objects on which it has come to depend.
    fn record_dependent(&mut self, id: DescriptorId, old: Option<&Descriptor>, new: Option<&Descriptor>) {
        let [before, after] =
            [old, new].map(|it| it.map(|it| references::of_temporary(&self.catalog, it)).unwrap_or_default());
        after.difference(&before).for_each(|referenced| self.rely_on(*referenced));
        let key = || dependent_key(self.cx.node, self.cx.session, id);
        match new.filter(|_| !after.is_empty()) {
            Some(new) => self.catalog_writes.write_row(key(), new.encode().into()),
            None if !before.is_empty() => self.catalog_writes.delete_row(key()),
            None => {}
        }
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
        temporary::check_references(self.changes())?;
        rewrites::check_running(self.changes())?;
        // This includes the relations that the statement reached through dependencies.
        for (_, oid) in self.catalog_writes.descriptors() {
            self.cx.catalog.table(*oid).map_or(Ok(()), |table| table.check_supported())?;
        }
        self.catalog_writes.write(&self.cx, &self.path).await
    }
}
