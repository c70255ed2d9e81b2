//! What a role may do, by its attributes, its memberships and the ACLs of objects.

use smallvec::{SmallVec, smallvec};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::Catalog;
use crate::builtin::{self, roles};
use crate::descriptor::*;

type Roles = SmallVec<[Oid; 4]>;

/// A role in one database. A role that has been dropped has the privileges of PUBLIC.
///
/// All lookups are recorded, so a plan that depends on a result becomes invalid when the result may change.
#[derive(Clone)]
pub struct Principal<'a> {
    pub catalog: &'a Catalog,
    pub database: Oid,
    pub role: Oid,
    descriptor: Option<&'a RoleDescriptor>,
    /// The role itself, then those whose privileges it inherits.
    inherited: Roles,
}

impl Catalog {
    pub fn principal(&self, database: Oid, role: Oid) -> Principal<'_> {
        let descriptor = self.role_by_oid(role).map(|role| &**role);
        let mut principal = Principal { catalog: self, database, role, descriptor, inherited: smallvec![role] };
        if !principal.is_superuser() {
            principal.inherited = principal.reachable(Membership::is_inherited_by);
        }
        principal
    }

    pub fn is_superuser(&self, role: Oid) -> bool {
        self.role_by_oid(role).is_some_and(|role| role.superuser)
    }
}

impl<'a> Principal<'a> {
    /// The role with these attributes and memberships, and the objects of another catalog.
    pub(super) fn applied_to(self, catalog: &'a Catalog) -> Principal<'a> {
        Principal { catalog, ..self }
    }

    // ---- attributes and memberships ----

    pub fn is_superuser(&self) -> bool {
        self.descriptor.is_some_and(|role| role.superuser)
    }

    /// True if the role has an attribute such as CREATEDB. A superuser has all.
    pub fn has_attribute(&self, attribute: impl FnOnce(&RoleDescriptor) -> bool) -> bool {
        self.descriptor.is_some_and(|role| role.superuser || attribute(role))
    }

    /// The role and its groups at any depth, reached through memberships that pass `follows`.
    fn reachable(&self, follows: impl Fn(&Membership, &RoleDescriptor) -> bool) -> Roles {
        let database_owner = self.catalog.database_by_oid(self.database).map(|database| database.owner);
        let mut found: Roles = smallvec![self.role];
        let mut next = 0;
        while let Some(member) = found.get(next).copied() {
            next += 1;
            let Some(member) = self.catalog.role_by_oid(member) else { continue };
            let implicit =
                (database_owner == Some(member.oid)).then(|| Membership::new(roles::DATABASE_OWNER, builtin::ROOT));
            for group in member.member_of.iter().chain(&implicit).filter(|it| follows(it, member)).map(|it| it.role) {
                if !found.contains(&group) {
                    found.push(group);
                }
            }
        }
        found
    }

    /// The role and all roles that it is a member of, whether it inherits from them or not.
    pub fn memberships(&self) -> impl Iterator<Item = Oid> + use<> {
        self.reachable(|_, _| true).into_iter()
    }

    /// The role and the roles from which it inherits. Only the role itself if it is a superuser.
    pub fn inherited(&self) -> &[Oid] {
        &self.inherited
    }

    /// True if the role can use the privileges of `role` without SET ROLE. That includes acting as the owner of its objects.
    pub fn has_privileges_of(&self, role: Oid) -> bool {
        self.is_superuser() || self.inherited.contains(&role)
    }

    /// True if the role may SET ROLE to `role`.
    pub fn may_set_role(&self, role: Oid) -> bool {
        self.is_superuser() || self.reachable(|membership, _| !membership.forbids_set).contains(&role)
    }

    /// True if the role is a member of `role` at any depth, with any options.
    pub fn is_member_of(&self, role: Oid) -> bool {
        self.has_privileges_of(role) || self.memberships().any(|group| group == role)
    }

    /// True if the role has ADMIN OPTION on `role`.
    pub fn is_admin_of(&self, role: Oid) -> bool {
        let mut memberships =
            self.memberships().filter_map(|oid| self.catalog.role_by_oid(oid)).flat_map(|it| &it.member_of);
        self.is_superuser() || memberships.any(|membership| membership.role == role && membership.admin)
    }

    // ---- privileges ----

    /// The privileges that a list gives to the role, and those among them that it may grant.
    pub fn granted_by(&self, items: &[AclItem]) -> (Privileges, Privileges) {
        let own = items.iter().filter(|item| item.grantee == PUBLIC_ROLE || self.inherited.contains(&item.grantee));
        own.fold(Default::default(), |(held, grantable), item| (held | item.privileges, grantable | item.grantable))
    }

    /// The role's privileges on an object; none if the object does not exist.
    pub fn privileges(&self, object: &Securable) -> Privileges {
        let Some(protection) = self.catalog.protection(self.database, object) else { return Privileges::NONE };
        if self.is_superuser() {
            return protection.class.valid();
        }
        let mut held = self.granted_by(&protection.items()).0 | self.implicit_privileges(object);
        if self.has_privileges_of(protection.owner) || self.has_privileges_of(roles::MAINTAIN) {
            held |= Privileges::MAINTAIN;
        }
        held & protection.class.valid()
    }

    /// True if the role may run VACUUM, ANALYZE, CLUSTER, REINDEX and REFRESH on the relation.
    pub fn may_maintain(&self, table: &TableDescriptor) -> bool {
        self.has_privileges_of(table.owner) || self.has(&Securable::Relation(table.oid), Privileges::MAINTAIN)
    }

    /// The privileges that come from predefined roles, and those on the session's temporary schema.
    fn implicit_privileges(&self, object: &Securable) -> Privileges {
        let when = |holds: bool, privileges| if holds { privileges } else { Privileges::NONE };
        let [reads, writes] = [roles::READ_ALL_DATA, roles::WRITE_ALL_DATA].map(|role| self.has_privileges_of(role));
        match *object {
            Securable::Relation(oid) => {
                let writes = writes && builtin::relation(oid).is_none();
                when(reads, Privileges::SELECT)
                    | when(writes, Privileges::INSERT | Privileges::UPDATE | Privileges::DELETE)
            }
            Securable::Schema(oid) if Some(oid) == self.catalog.temporary_schema() => {
                Privileges::USAGE
                    | when(self.has(&Securable::Database(self.database), Privileges::TEMPORARY), Privileges::CREATE)
            }
            Securable::Schema(_) => when(reads || writes, Privileges::USAGE),
            _ => Privileges::NONE,
        }
    }

    /// The privileges that the role may grant on an object. An owner may grant even those that it has revoked from itself.
    pub fn grant_options(&self, object: &Securable) -> Privileges {
        match self.catalog.protection(self.database, object) {
            Some(protection) if self.has_privileges_of(protection.owner) => protection.class.valid(),
            Some(protection) => self.granted_by(&protection.items()).1,
            None => Privileges::NONE,
        }
    }

    /// True if the role has at least one of the privileges.
    pub fn has(&self, object: &Securable, privileges: Privileges) -> bool {
        self.is_superuser() || self.privileges(object).intersects(privileges)
    }

    /// Fails with 42501 unless the role has at least one of the privileges.
    pub fn require(&self, object: &Securable, privileges: Privileges) -> SqlResult<()> {
        if self.has(object, privileges) { Ok(()) } else { Err(self.denied(object)) }
    }

    /// False if the object has moved since the snapshot, to a schema on which the role has no USAGE.
    pub(super) fn may_use_new_schema_of(&self, object: Oid) -> bool {
        let Some(schema) = self.catalog.later.moved.get(&object) else { return true };
        let granted = schema.protection().map_or(Privileges::NONE, |protection| self.granted_by(&protection.items()).0);
        let held = granted | self.implicit_privileges(&Securable::Schema(schema.oid()));
        self.is_superuser() || held.intersects(Privileges::USAGE)
    }

    /// `permission denied for table t`.
    pub fn denied(&self, object: &Securable) -> SqlError {
        let (kind, name) = self.catalog.securable_name(self.database, object);
        SqlError::permission_denied(format!("permission denied for {kind} {name}"))
    }

    /// True if the role has one of the privileges on the relation, or on each of the columns.
    pub fn has_on_columns(&self, table: &TableDescriptor, columns: &[ColumnId], privileges: Privileges) -> bool {
        self.has(&Securable::Relation(table.oid), privileges)
            || columns.iter().all(|column| self.granted_by(table.column_acl(*column)).0.intersects(privileges))
    }

    /// True if the role has one of the privileges on the relation, or on at least one of its columns.
    pub fn has_on_any_column(&self, table: &TableDescriptor, privileges: Privileges) -> bool {
        self.has(&Securable::Relation(table.oid), privileges)
            || table.granted_columns().any(|(_, items)| self.granted_by(items).0.intersects(privileges))
    }

    // ---- row-level security ----

    /// True if the table's policies restrict this role.
    pub fn is_subject_to_policies(&self, table: &TableDescriptor) -> bool {
        self.restricting_versions(table).into_iter().any(|version| version.is_some())
    }

    /// The snapshot's version of the table and today's, each if its policies restrict this role. A row must pass those of both.
    pub fn restricting_versions<'t>(&self, table: &'t TableDescriptor) -> [Option<&'t TableDescriptor>; 2]
    where
        'a: 't,
    {
        let catalog: &'t Catalog = self.catalog;
        let earlier = catalog.later.earlier_policies.get(&table.oid).map(|then| &**then);
        [earlier, Some(table)].map(|version| version.filter(|version| self.is_restricted_by(version)))
    }

    fn is_restricted_by(&self, table: &TableDescriptor) -> bool {
        table.row_security
            && !self.has_attribute(|role| role.bypass_rls)
            && (table.force_row_security || !self.has_privileges_of(table.owner))
    }

    /// The policies for this role and command, including those FOR ALL. They are sorted by name.
    pub fn policies<'t>(&self, table: &'t TableDescriptor, command: PolicyCommand) -> Vec<&'t PolicyDescriptor> {
        let applies = |policy: &&PolicyDescriptor| {
            (policy.command == command || policy.command == PolicyCommand::All)
                && policy.roles.iter().any(|role| *role == PUBLIC_ROLE || self.has_privileges_of(*role))
        };
        table.policies.iter().filter(applies).collect()
    }

    /// True if the role could read these columns of every row, so that an error or a statistic may show their values.
    pub fn may_see_values(&self, table: &TableDescriptor, columns: &[ColumnId]) -> bool {
        !self.is_subject_to_policies(table) && self.has_on_columns(table, columns, Privileges::SELECT)
    }
}
