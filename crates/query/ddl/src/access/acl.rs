//! Changes of one access control list, by the rules of PostgreSQL's `aclupdate`, and the place where the result is stored.

use std::sync::Arc;

use catalog::{
    Acl, AclItem, BuiltinAcls, Catalog, Descriptor, DescriptorKind, PUBLIC_ROLE, Principal, Privileges, Securable,
    builtin,
};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::DropBehavior;
use types::Oid;

use crate::Editor;

/// An ACL that is being changed.
pub struct AclEdit<'a> {
    pub catalog: &'a Catalog,
    pub database: Oid,
    pub owner: Oid,
    pub items: Vec<AclItem>,
}

impl AclEdit<'_> {
    /// Adds the privileges and grant options of `grant`.
    pub fn grant(&mut self, grant: AclItem) -> SqlResult<()> {
        if !grant.grantable.is_empty() {
            self.check_grant_option(grant)?;
        }
        self.items.extend((!grant.privileges.is_empty()).then_some(grant));
        AclItem::merge(&mut self.items);
        Ok(())
    }

    /// A grant option must not go back to a role from which the grantor has it: no REVOKE could then break the cycle.
    fn check_grant_option(&self, grant: AclItem) -> SqlResult<()> {
        let invalid = |message| Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, message));
        if grant.grantee == PUBLIC_ROLE {
            return invalid("grant options can only be granted to roles");
        }
        if grant.grantor == self.owner {
            return Ok(());
        }
        let mut without = AclEdit { items: self.items.clone(), ..*self };
        without.revoke_all(grant.grantee)?;
        match without.grant_options_of(grant.grantor).contains(grant.grantable) {
            true => Ok(()),
            false => invalid("grant options cannot be granted back to your own grantor"),
        }
    }

    /// Removes the privileges and grant options of `revoked`, and the grants that were made with those options.
    pub fn revoke(&mut self, revoked: AclItem, behavior: DropBehavior) -> SqlResult<()> {
        let position =
            self.items.iter().position(|item| (item.grantee, item.grantor) == (revoked.grantee, revoked.grantor));
        let Some(position) = position else { return Ok(()) };
        let item = &mut self.items[position];
        let lost = item.grantable & revoked.grantable;
        (item.privileges, item.grantable) = (item.privileges - revoked.privileges, item.grantable - revoked.grantable);
        if item.privileges.is_empty() {
            self.items.remove(position);
        }
        let lost = lost - self.grant_options_of(revoked.grantee);
        let is_dependent = |item: &&AclItem| item.grantor == revoked.grantee && item.privileges.intersects(lost);
        while let Some(dependent) = self.items.iter().find(is_dependent).copied() {
            if behavior == DropBehavior::Restrict {
                return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, "dependent privileges exist")
                    .with_hint("Use CASCADE to revoke them too."));
            }
            self.revoke(AclItem { privileges: lost, grantable: lost, ..dependent }, behavior)?;
        }
        Ok(())
    }

    /// Removes all that any grantor has granted to a role, with CASCADE.
    pub fn revoke_all(&mut self, grantee: Oid) -> SqlResult<()> {
        while let Some(item) = self.items.iter().find(|item| item.grantee == grantee).copied() {
            self.revoke(item, DropBehavior::Cascade)?;
        }
        Ok(())
    }

    fn grant_options_of(&self, role: Oid) -> Privileges {
        let principal = self.catalog.principal(self.database, role);
        match principal.has_privileges_of(self.owner) {
            true => Privileges::EVERY,
            false => principal.granted_by(&self.items).1,
        }
    }
}

/// The role in whose name `principal` grants or revokes `wanted`, with the grant options that this role has for them.
///
/// The owner's grants and a superuser's are all recorded as the owner's. Others use their own grant options, or those of
/// the inherited role that has the most.
pub fn best_grantor(principal: &Principal<'_>, owner: Oid, items: &[AclItem], wanted: Privileges) -> (Oid, Privileges) {
    if principal.is_superuser() {
        return (owner, wanted);
    }
    let options_of = |role: Oid| match role == owner {
        true => wanted,
        false => {
            items.iter().filter(|item| item.grantee == role).fold(Privileges::NONE, |all, item| all | item.grantable)
                & wanted
        }
    };
    let candidates = principal.inherited().iter().map(|role| (*role, options_of(*role)));
    candidates
        .min_by_key(|(_, options)| (wanted - *options).each().count())
        .unwrap_or((principal.role, Privileges::NONE))
}

/// Stores the ACL of any object but a column.
pub fn save(editor: &mut Editor<'_>, object: &Securable, acl: Acl) {
    let of_builtins = match object.is_shared() {
        true => (DescriptorKind::Role, builtin::ROOT),
        false => (DescriptorKind::Database, editor.database()),
    };
    let Some(mut descriptor) = editor.descriptor(object.descriptor().unwrap_or(of_builtins)) else { return };
    match (&mut descriptor, object) {
        (Descriptor::Relation(table), Securable::Type(_)) => Arc::make_mut(table).row_type_acl = acl,
        (stored, _) if object.descriptor().is_some() => stored.set_acl(acl),
        (Descriptor::Role(root), _) => replace_builtin(&mut Arc::make_mut(root).builtin_acls, object, acl),
        (Descriptor::Database(database), _) => replace_builtin(&mut Arc::make_mut(database).builtin_acls, object, acl),
        _ => {}
    }
    editor.save(descriptor);
}

fn replace_builtin(acls: &mut BuiltinAcls, object: &Securable, acl: Acl) {
    acls.retain(|(known, _)| known != object);
    acls.push((object.clone(), acl));
}
