//! Applies today's roles, privileges and policies to an older catalog.
//!
//! A transaction with a fixed snapshot, or a query AS OF SYSTEM TIME, reads the schema as it was. Access to it is decided by
//! the privileges that hold now, so that a revocation cannot be outlasted or bypassed by reading the past.

use std::sync::Arc;

use super::Catalog;
use crate::descriptor::*;

impl Catalog {
    /// This catalog with the roles, owners, ACLs and policies of the committed catalog `now`; `None` if it has them already.
    /// The transaction's own changes stay, and so does an object that has been dropped since.
    pub fn with_privileges_of(&self, now: &Catalog) -> Option<Catalog> {
        if self.privileges_version.unwrap_or(self.version) == now.version {
            return None;
        }
        let mut catalog = Catalog { privileges_version: Some(now.version), ..self.clone() };
        let is_committed = |id: &DescriptorId| !self.own.contains_key(id);
        for (id, entry) in now.differences_from(self).filter(|(id, _)| is_committed(id)) {
            match self.objects.descriptors.get(id) {
                _ if id.0 == DescriptorKind::Role => catalog.put(entry.committed, entry.descriptor.clone()),
                Some(old) => catalog.put(old.committed, with_privileges(&old.descriptor, &entry.descriptor)),
                None => {}
            }
        }
        for role in self.find_all::<RoleDescriptor>() {
            let id = (DescriptorKind::Role, role.oid);
            if is_committed(&id) && !now.objects.descriptors.contains_key(&id) {
                catalog.remove(id.0, id.1);
            }
        }
        Some(catalog)
    }
}

fn with_privileges(then: &Descriptor, now: &Descriptor) -> Descriptor {
    let mut descriptor = then.clone();
    match (&mut descriptor, now) {
        (Descriptor::Database(then), Descriptor::Database(now)) => *then = now.clone(),
        (Descriptor::Schema(then), Descriptor::Schema(now)) => {
            let then = Arc::make_mut(then);
            (then.owner, then.acl) = (now.owner, now.acl.clone());
        }
        (Descriptor::Routine(then), Descriptor::Routine(now)) => {
            let then = Arc::make_mut(then);
            (then.owner, then.acl) = (now.owner, now.acl.clone());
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
