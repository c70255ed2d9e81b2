//! Applies today's roles, privileges and policies to an older catalog.
//!
//! A transaction with a fixed snapshot, or a query AS OF SYSTEM TIME, reads the schema as it was. Access to it is decided by
//! the privileges that hold now, so that a revocation cannot be outlasted or bypassed by reading the past.
//!
//! Today's owner and grants must not apply to a definition that they were not meant for. Views and routines therefore have
//! today's definitions, and a grant does not open rows or columns that were removed before it.
//!
//! A read AS OF SYSTEM TIME needs each right both then and now: the grants on relations, schemas and the routines that lend
//! privileges are intersected, and a row must pass the policies of both times. So does an open transaction, for the tables that
//! have lost data since its snapshot.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use sqlstate::{SCHEMA_CHANGED, SqlError, SqlResult, TRY_AGAIN};
use types::Oid;

use super::{Catalog, Protection};
use crate::descriptor::*;

impl Catalog {
    /// This catalog with the roles, owners, ACLs and policies of the committed catalog `now`; `None` if it has them already.
    /// The transaction's own changes stay. `is_historic` is true for a read AS OF SYSTEM TIME.
    pub fn with_privileges_of(&self, now: &Catalog, is_historic: bool) -> Option<Catalog> {
        if self.later.privileges_version.unwrap_or(self.version) == now.version {
            return None;
        }
        let mut catalog = self.clone();
        (catalog.later.privileges_version, catalog.later.is_historic) = (Some(now.version), is_historic);
        catalog.later.moved.clear();
        let is_committed = |id: &DescriptorId| !self.own.contains_key(id);
        let mut outdated = self.relations_with_lost_data(now);
        let dropped = self.outdated_tables(now).filter(|table| table.stores_rows() && now.table(table.oid).is_none());
        let tables = outdated.iter().filter_map(|oid| self.table(*oid)).chain(dropped);
        let schemas: Vec<Oid> = tables.map(|table| table.schema).collect();
        outdated.extend(schemas);
        catalog.later.lost_data.extend(outdated.iter().copied());
        for (id, entry) in now.differences_from(self).filter(|(id, _)| is_committed(id)) {
            match self.objects.descriptors.get(id) {
                _ if let Descriptor::Role(role) = &entry.descriptor => {
                    catalog.later.earlier_roles.get_or_insert_with(|| Arc::new(self.clone()));
                    // A copy invalidates the plans that were authorised for the present alone.
                    let needs_both = is_historic || !outdated.is_empty();
                    let role = if needs_both { Arc::new(RoleDescriptor::clone(role)) } else { role.clone() };
                    catalog.put(entry.committed, Descriptor::Role(role));
                }
                Some(old) => {
                    let mut descriptor = with_privileges(&old.descriptor, &entry.descriptor);
                    if is_historic || outdated.contains(&id.1) {
                        catalog.keep_common_rights(&mut descriptor, &old.descriptor, now);
                    }
                    if let Some(schema) = entry.descriptor.schema()
                        && old.descriptor.schema() != Some(schema)
                        && let Some((_, schema)) = now.get(DescriptorKind::Schema, schema)
                    {
                        catalog.later.moved.insert(id.1, schema);
                    }
                    if is_reassigned(&old.descriptor, &entry.descriptor) {
                        catalog.later.reassigned.insert(id.1);
                    }
                    if is_redefined(&old.descriptor, &entry.descriptor) {
                        catalog.later.redefined.insert(id.1);
                        // The new text was not written for the data that has been removed.
                        match &descriptor {
                            Descriptor::Relation(view) if outdated.contains(&id.1) => descriptor = without_grants(view),
                            Descriptor::Routine(routine) if routine.security_definer && !outdated.is_empty() => {
                                catalog.later.reassigned.insert(id.1);
                            }
                            _ => {}
                        }
                    }
                    catalog.put(old.committed, descriptor);
                }
                None => {}
            }
        }
        for (id, entry) in self.differences_from(now) {
            if now.objects.descriptors.contains_key(id) || !is_committed(id) || self.temporary.contains_key(id) {
                continue;
            }
            match &entry.descriptor {
                dropped if self.lends_privileges(dropped) && !self.is_column_type(id.1) => catalog.remove(id.0, id.1),
                // The relation has been dropped since, and any of its grants may have been revoked first, so none is kept.
                Descriptor::Relation(table) if is_historic || self.lends_privileges(&entry.descriptor) => {
                    catalog.put(entry.committed, without_grants(table));
                }
                _ => {}
            }
        }
        Some(catalog)
    }

    /// Call it after this catalog has taken objects of the committed catalog `now` for reads at the snapshot of `then`. A new
    /// view or parent must not open rows that were removed before it, and a new definer must not run code that was dropped.
    pub fn withhold_newer_rights(&mut self, then: &Catalog, now: &Catalog) {
        if now.version() == Some(then.version) && !then.mixes_versions() {
            return;
        }
        for oid in self.relations_with_lost_data(now).into_iter().filter(|oid| then.table(*oid).is_none()) {
            if let Some((committed, Descriptor::Relation(table))) = self.get(DescriptorKind::Relation, oid) {
                self.put(committed, without_grants(&table));
            }
        }
        for (id, entry) in now.differences_from(then).filter(|(id, _)| id.0 == DescriptorKind::Routine) {
            let is_new = then.entry(*id).is_none_or(|old| is_reassigned(&old.descriptor, &entry.descriptor));
            if is_new && !now.own.contains_key(id) && !now.temporary.contains_key(id) {
                self.later.reassigned.insert(id.1);
            }
        }
    }

    /// True if [`Catalog::with_privileges_of`] has made this catalog.
    pub fn has_later_privileges(&self) -> bool {
        self.later.privileges_version.is_some()
    }

    /// True if the policies of the table, or those that it had in the snapshot, may restrict a role.
    pub fn has_row_security(&self, table: &TableDescriptor) -> bool {
        table.row_security || self.later.earlier_policies.get(&table.oid).is_some_and(|then| then.row_security)
    }

    /// Fails with 42501 if a read AS OF SYSTEM TIME cannot tell which rows the condition of a policy hid at that time, because
    /// a function or view in it has been replaced.
    pub fn check_earlier_policy(&self, table: &Table, condition: &Arc<StoredQuery>) -> SqlResult<()> {
        let is_replaced = |object: &ObjectId| self.later.redefined.contains(&object.descriptor().1);
        if !self.later.is_historic || !condition.depends_on.iter().any(is_replaced) {
            return Ok(());
        }
        let then = self.later.earlier_policies.get(&table.oid).unwrap_or(table);
        if !then.row_security || then.policies.iter().all(|policy| policy.using.as_ref() != Some(condition)) {
            return Ok(());
        }
        Err(SqlError::permission_denied(format!("permission denied for table {}", table.name))
            .with_detail("A function or view in one of its policies has been replaced since the time of the read."))
    }

    /// Fails with 42703 if the condition of one of today's policies reads a column that the snapshot lacks. In a subquery,
    /// the name would otherwise mean a column of the outer query.
    pub fn check_policy_columns(&self, condition: &StoredQuery) -> SqlResult<()> {
        if self.later.privileges_version.is_none() {
            return Ok(());
        }
        for object in &condition.depends_on {
            if let ObjectId::Column { table, column } = *object
                && let Some(table) = self.table(table)
                && table.column(column).is_none()
            {
                let message = format!("a column of relation \"{}\" does not exist in the snapshot", table.name);
                return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message)
                    .with_detail("A row-level security policy needs the column, which was added later."));
            }
        }
        Ok(())
    }

    /// The tables that have rows or columns here which `now` lacks, and the parents and views that show them.
    pub(super) fn relations_with_lost_data(&self, now: &Catalog) -> BTreeSet<Oid> {
        let tables = self.outdated_tables(now);
        let mut pending: Vec<&Table> =
            tables.filter(|then| now.table(then.oid).is_some_and(|present| has_lost_data(then, present))).collect();
        let mut found = BTreeSet::new();
        while let Some(table) = pending.pop() {
            if found.insert(table.oid) {
                // A view has today's definition. A materialized one has rows of its own.
                let views = now.views_on(table.oid).into_iter().filter(|view| !view.stores_rows());
                let present_parents = now.table(table.oid).into_iter().flat_map(|table| now.parent_tables(table));
                pending.extend(self.parent_tables(table).into_iter().chain(present_parents).chain(views));
            }
        }
        found
    }

    /// The committed relations that `now` lacks or has in another version.
    fn outdated_tables<'a>(&'a self, now: &'a Catalog) -> impl Iterator<Item = &'a Table> {
        let is_committed = |id: &DescriptorId| !self.own.contains_key(id) && !self.temporary.contains_key(id);
        let changed = self.differences_from(now).filter(move |(id, _)| is_committed(id));
        changed.filter_map(|(_, entry)| TableDescriptor::of(&entry.descriptor))
    }

    /// The role as which a referential action runs the table's code. Fails with 40001 if that code is older than the owner.
    pub fn owner_of_code(&self, table: &TableDescriptor) -> SqlResult<Oid> {
        if self.later.reassigned.contains(&table.oid) {
            return Err(schema_changed(format!("Table \"{}\" has a new owner.", table.name)));
        }
        Ok(table.owner)
    }

    /// The same for a SECURITY DEFINER routine, which could reach functions and triggers that were dropped since the snapshot.
    pub fn definer_of(&self, routine: &RoutineDescriptor) -> SqlResult<Oid> {
        if self.later.reassigned.contains(&routine.oid) || self.later.definitions.contains(&routine.oid) {
            return Err(schema_changed(format!("Function \"{}\" has a new definer.", routine.name)));
        }
        Ok(routine.owner)
    }

    /// The error that a failed call of a routine reports. A body that is newer than the snapshot may need objects that the
    /// snapshot lacks, and a retry finds them.
    pub fn error_of_call(&self, routine: Oid, error: SqlError) -> SqlError {
        use sqlstate::{UNDEFINED_COLUMN, UNDEFINED_FUNCTION, UNDEFINED_OBJECT, UNDEFINED_TABLE};
        let is_undefined =
            matches!(error.state(), UNDEFINED_COLUMN | UNDEFINED_FUNCTION | UNDEFINED_OBJECT | UNDEFINED_TABLE);
        if is_undefined && self.later.redefined.contains(&routine) {
            return schema_changed(format!("In the transaction's snapshot, {}.", error.0.message));
        }
        error
    }

    /// True if a column has the relation's row type, so that its values cannot be read without the relation.
    fn is_column_type(&self, relation: Oid) -> bool {
        self.dependents(ObjectId::Relation(relation))
            .iter()
            .any(|edge| matches!(edge.dependent, ObjectId::Column { table, .. } if table != relation))
    }

    /// True for an object whose use gives a role the privileges of another. A trigger function does not count: the old
    /// definition of its table still needs it.
    fn lends_privileges(&self, descriptor: &Descriptor) -> bool {
        match descriptor {
            Descriptor::Role(_) => true,
            Descriptor::Relation(table) => matches!(table.kind, RelationKind::View { .. }),
            Descriptor::Routine(routine) if routine.security_definer => {
                let mut triggers = self.find_all::<TableDescriptor>().flat_map(|table| &table.triggers);
                triggers.all(|trigger| trigger.function != routine.oid)
            }
            Descriptor::Routine(routine) => routine.aggregate().is_some(),
            _ => false,
        }
    }

    /// Limits `shown`, which has the privileges and policies of `now`, to what its earlier version `then` allowed too.
    fn keep_common_rights(&mut self, shown: &mut Descriptor, then: &Descriptor, now: &Catalog) {
        match (shown, then) {
            (Descriptor::Relation(shown), Descriptor::Relation(then)) => {
                now.keep_common_grants(Arc::make_mut(shown), then);
                // If an earlier statement has made an entry, `then` no longer has the snapshot's policies.
                if !has_same_policies(then, shown) && !self.later.earlier_policies.contains_key(&then.oid) {
                    self.later.earlier_policies.insert(then.oid, then.clone());
                }
            }
            (Descriptor::Schema(shown), Descriptor::Schema(then)) => {
                let [old, new] = [then, &*shown].map(|it| grants(AclClass::Schema, it.owner, &it.acl));
                if old != new {
                    Arc::make_mut(shown).acl = Acl::of(now.common_grants(then.database, &old, &new));
                }
            }
            (Descriptor::Routine(shown), Descriptor::Routine(then))
                if shown.security_definer || shown.aggregate().is_some() =>
            {
                let [old, new] = [then, &*shown].map(|it| grants(AclClass::Routine, it.owner, &it.acl));
                if old != new {
                    Arc::make_mut(shown).acl = Acl::of(now.common_grants(then.database, &old, &new));
                }
            }
            _ => {}
        }
    }

    /// Reduces the grants on `table` and its columns to those that held for `then` too.
    fn keep_common_grants(&self, table: &mut TableDescriptor, then: &TableDescriptor) {
        let items_of = |table: &TableDescriptor| grants(table.acl_class(), table.owner, &table.acl);
        let (database, old, new) = (table.database, items_of(then), items_of(table));
        let columns: Vec<ColumnId> = then.column_acls.iter().chain(&table.column_acls).map(|(id, _)| *id).collect();
        let mut column_acls = Vec::new();
        for column in columns {
            let (old_of_column, new_of_column) = (then.column_acl(column), table.column_acl(column));
            let mut items = self.common_grants(database, old_of_column, &[&new[..], new_of_column].concat());
            items.extend(self.common_grants(database, &old, new_of_column));
            AclItem::merge(&mut items);
            column_acls.push((column, items));
        }
        for (column, items) in column_acls {
            table.set_column_acl(column, items);
        }
        table.acl = Acl::of(self.common_grants(database, &old, &new));
    }

    /// The privileges that both lists give to a grantee of either one.
    fn common_grants(&self, database: Oid, old: &[AclItem], new: &[AclItem]) -> Vec<AclItem> {
        let includes = |group: Oid, member: Oid| {
            group == PUBLIC_ROLE || self.principal(database, member).inherited().contains(&group)
        };
        let mut items = Vec::new();
        for (old, new) in old.iter().flat_map(|old| new.iter().map(move |new| (old, new))) {
            let (privileges, grantable) = (old.privileges & new.privileges, old.grantable & new.grantable);
            if privileges.is_empty() {
                continue;
            }
            if includes(old.grantee, new.grantee) {
                items.push(AclItem { privileges, grantable, ..*new });
            } else if includes(new.grantee, old.grantee) {
                items.push(AclItem { privileges, grantable, ..*old });
            }
        }
        AclItem::merge(&mut items);
        items
    }
}

/// The items of an ACL, with the defaults of its class.
fn grants(class: AclClass, owner: Oid, acl: &Acl) -> Vec<AclItem> {
    Protection { class, owner, acl: Cow::Borrowed(acl) }.items().into_owned()
}

fn without_grants(table: &TableDescriptor) -> Descriptor {
    Descriptor::Relation(Arc::new(TableDescriptor { acl: Acl::default(), column_acls: Vec::new(), ..table.clone() }))
}

fn schema_changed(detail: String) -> SqlError {
    SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED).with_detail(detail).with_hint(TRY_AGAIN)
}

fn is_reassigned(then: &Descriptor, now: &Descriptor) -> bool {
    match (then, now) {
        (Descriptor::Relation(then), Descriptor::Relation(now)) => then.owner != now.owner,
        (Descriptor::Routine(then), Descriptor::Routine(now)) => {
            (then.owner, then.security_definer) != (now.owner, now.security_definer)
        }
        _ => false,
    }
}

fn is_redefined(then: &Descriptor, now: &Descriptor) -> bool {
    match (then, now) {
        (Descriptor::Relation(then), Descriptor::Relation(now)) => {
            then.query().map(|query| &query.text) != now.query().map(|query| &query.text)
        }
        (Descriptor::Routine(then), Descriptor::Routine(now)) => then.source != now.source,
        _ => false,
    }
}

/// True if both versions of a table restrict the same roles to the same rows.
fn has_same_policies(then: &TableDescriptor, now: &TableDescriptor) -> bool {
    (then.row_security, then.force_row_security, then.owner) == (now.row_security, now.force_row_security, now.owner)
        && then.policies == now.policies
}

/// True if a schema change has removed a column, or has replaced the storage or the partitions.
fn has_lost_data(then: &TableDescriptor, now: &TableDescriptor) -> bool {
    then.storage() != now.storage()
        || then.partition_scheme() != now.partition_scheme()
        || then.children != now.children
        || then.visible_columns().any(|column| now.column(column.id).is_none_or(|column| column.dropped))
}

/// Names stay as they were, because another object may have had today's name then.
fn with_privileges(then: &Descriptor, now: &Descriptor) -> Descriptor {
    let mut descriptor = then.clone();
    match (&mut descriptor, now) {
        (Descriptor::Database(then), Descriptor::Database(now)) => *then = now.clone(),
        (Descriptor::Schema(then), Descriptor::Schema(now)) => {
            let then = Arc::make_mut(then);
            (then.owner, then.acl) = (now.owner, now.acl.clone());
        }
        (Descriptor::Routine(then), Descriptor::Routine(now)) => {
            let (schema, name) = (then.schema, then.name.clone());
            *then = Arc::new(RoutineDescriptor { schema, name, ..RoutineDescriptor::clone(now) });
        }
        (Descriptor::Relation(then), Descriptor::Relation(now)) if matches!(now.kind, RelationKind::View { .. }) => {
            let (schema, name) = (then.schema, then.name.clone());
            *then = Arc::new(TableDescriptor { schema, name, ..TableDescriptor::clone(now) });
        }
        (Descriptor::Type(then), Descriptor::Type(now)) => {
            let then = Arc::make_mut(then);
            (then.owner, then.acl) = (now.owner, now.acl.clone());
        }
        (Descriptor::Relation(then), Descriptor::Relation(now)) => {
            let then = Arc::make_mut(then);
            (then.owner, then.acl, then.row_type_acl) = (now.owner, now.acl.clone(), now.row_type_acl.clone());
            (then.row_security, then.force_row_security) = (now.row_security, now.force_row_security);
            then.column_acls.clone_from(&now.column_acls);
            then.policies.clone_from(&now.policies);
        }
        _ => {}
    }
    descriptor
}
