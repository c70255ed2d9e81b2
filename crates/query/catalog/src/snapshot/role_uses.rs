//! The places in the catalog that name a role (`pg_shdepend`).

use std::collections::BTreeSet;

use types::Oid;

use super::Catalog;
use crate::descriptor::*;

#[derive(Clone, Debug)]
pub enum RoleUse {
    Owner(DescriptorId),
    /// The role is a grantee or a grantor in the ACL of an object that it does not own.
    Privileges(Securable),
    ColumnPrivileges {
        table: Oid,
        column: ColumnId,
    },
    Policy {
        table: Oid,
        policy: Oid,
    },
    DefaultOwner(DefaultAcl),
    DefaultPrivileges(DefaultAcl),
}

/// A role, the database of the object that names it (`None` for a shared object), and the place.
type Found = (Oid, Option<Oid>, RoleUse);

impl Catalog {
    /// The default privileges of a database, without those of schemas that have been dropped.
    pub fn default_acls(&self, database: Oid) -> impl Iterator<Item = &DefaultAcl> {
        let entries = self.database_by_oid(database).into_iter().flat_map(|database| &database.default_acls);
        entries.filter(|entry| entry.schema.is_none_or(|schema| self.schema_by_oid(schema).is_some()))
    }

    pub fn default_acl(&self, database: Oid, class: AclClass, role: Oid, schema: Option<Oid>) -> Option<&DefaultAcl> {
        self.default_acls(database).find(|entry| (entry.class, entry.role, entry.schema) == (class, role, schema))
    }

    /// The ACL of a new object; `None` if it has the defaults of its class.
    pub fn acl_of_new_object(&self, database: Oid, class: AclClass, owner: Oid, schema: Option<Oid>) -> Option<Acl> {
        let entry = |schema: Option<Oid>| self.default_acl(database, class, owner, schema);
        let initial = class.default_items(owner);
        let mut items = entry(None).map_or_else(|| initial.clone(), |entry| entry.items.clone());
        items.extend(schema.and_then(|_| entry(schema)).into_iter().flat_map(|entry| &entry.items));
        AclItem::merge(&mut items);
        items.sort();
        (items != initial).then(|| Acl::of(items))
    }

    /// All uses of all roles, in all databases. It visits every descriptor.
    pub fn role_uses(&self) -> impl Iterator<Item = (Oid, Option<Oid>, RoleUse)> {
        // The session's temporary schema outlives its objects, and does not count.
        let counts =
            |descriptor: &&Descriptor| !matches!(descriptor, Descriptor::Schema(schema) if schema.is_temporary());
        self.descriptors().filter(counts).flat_map(|descriptor| self.role_uses_in(descriptor))
    }

    fn role_uses_in(&self, descriptor: &Descriptor) -> Vec<Found> {
        let Some(owner) = descriptor.owner() else {
            let Descriptor::Role(role) = descriptor else { return Vec::new() };
            return of_builtins(&role.builtin_acls, None).collect();
        };
        let database = self.database_containing(descriptor);
        let mut found = vec![(owner, database, RoleUse::Owner(descriptor.id()))];
        if let Some((object, protection)) = descriptor.securable().zip(descriptor.protection()) {
            found.extend(named_in(&protection.items(), owner, database, RoleUse::Privileges(object)));
        }
        match descriptor {
            Descriptor::Relation(table) => found.extend(of_parts(table)),
            Descriptor::Database(database) => {
                found.extend(of_builtins(&database.builtin_acls, Some(database.oid)));
                for entry in self.default_acls(database.oid) {
                    found.push((entry.role, Some(database.oid), RoleUse::DefaultOwner(entry.clone())));
                    found.extend(named_in(
                        &entry.items,
                        entry.role,
                        Some(database.oid),
                        RoleUse::DefaultPrivileges(entry.clone()),
                    ));
                }
            }
            _ => {}
        }
        found
    }
}

fn named_in(items: &[AclItem], owner: Oid, database: Option<Oid>, place: RoleUse) -> Vec<Found> {
    let roles: BTreeSet<Oid> = items.iter().flat_map(|item| [item.grantee, item.grantor]).collect();
    roles
        .into_iter()
        .filter(|role| ![owner, PUBLIC_ROLE].contains(role))
        .map(|role| (role, database, place.clone()))
        .collect()
}

fn of_builtins(acls: &BuiltinAcls, database: Option<Oid>) -> impl Iterator<Item = Found> {
    acls.iter().flat_map(move |(object, acl)| {
        named_in(
            acl.items.as_deref().unwrap_or_default(),
            crate::builtin::ROOT,
            database,
            RoleUse::Privileges(object.clone()),
        )
    })
}

fn of_parts(relation: &TableDescriptor) -> Vec<Found> {
    let (table, owner, database) = (relation.oid, relation.owner, Some(relation.database));
    let mut found = Vec::new();
    if let Some((ty, items)) = relation.row_type().zip(relation.row_type_acl.items.as_ref()) {
        found.extend(named_in(items, owner, database, RoleUse::Privileges(Securable::Type(ty))));
    }
    for (column, items) in relation.granted_columns() {
        found.extend(named_in(items, owner, database, RoleUse::ColumnPrivileges { table, column }));
    }
    for policy in &relation.policies {
        let roles = policy.roles.iter().filter(|role| **role != PUBLIC_ROLE);
        found.extend(roles.map(|role| (*role, database, RoleUse::Policy { table, policy: policy.oid })));
    }
    found
}
