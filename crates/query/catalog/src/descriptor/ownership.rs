//! Changes the owner or the ACL of a descriptor of any kind.

use std::sync::Arc;

use types::Oid;

use super::{Acl, AclItem, Descriptor, Securable};

impl Descriptor {
    /// The object, if it is of a kind that has privileges.
    pub fn securable(&self) -> Option<Securable> {
        Some(match self {
            Descriptor::Database(database) => Securable::Database(database.oid),
            Descriptor::Schema(schema) => Securable::Schema(schema.oid),
            Descriptor::Relation(table) => Securable::Relation(table.oid),
            Descriptor::Routine(routine) => Securable::Routine(routine.oid),
            Descriptor::Type(ty) => Securable::Type(ty.oid),
            _ => return None,
        })
    }

    /// It has no effect on a kind of object that has no privileges.
    pub fn set_acl(&mut self, acl: Acl) {
        if let Some((_, Some(stored))) = self.access_mut() {
            *stored = acl;
        }
    }

    /// The new owner also takes the old one's place in the ACLs, as grantee and as grantor.
    pub fn set_owner(&mut self, new: Oid) {
        let Some((owner, acl)) = self.access_mut() else { return };
        let old = std::mem::replace(owner, new);
        let replace = |items: &mut Vec<AclItem>| {
            let roles = items.iter_mut().flat_map(|item| [&mut item.grantee, &mut item.grantor]);
            roles.filter(|role| **role == old).for_each(|role| *role = new);
            AclItem::merge(items);
        };
        acl.and_then(|acl| acl.items.as_mut()).into_iter().for_each(replace);
        if let Descriptor::Relation(table) = self {
            let table = Arc::make_mut(table);
            table.column_acls.iter_mut().map(|(_, items)| items).chain(&mut table.row_type_acl.items).for_each(replace);
        }
    }

    fn access_mut(&mut self) -> Option<(&mut Oid, Option<&mut Acl>)> {
        macro_rules! with_acl {
            ($descriptor:expr) => {{
                let descriptor = Arc::make_mut($descriptor);
                (&mut descriptor.owner, Some(&mut descriptor.acl))
            }};
        }
        Some(match self {
            Descriptor::Database(database) => with_acl!(database),
            Descriptor::Schema(schema) => with_acl!(schema),
            Descriptor::Relation(table) => with_acl!(table),
            Descriptor::Routine(routine) => with_acl!(routine),
            Descriptor::Type(ty) => with_acl!(ty),
            Descriptor::Operator(operator) => (&mut Arc::make_mut(operator).owner, None),
            Descriptor::Collation(collation) => (&mut Arc::make_mut(collation).owner, None),
            Descriptor::EventTrigger(trigger) => (&mut Arc::make_mut(trigger).owner, None),
            Descriptor::TextSearch(object) => (&mut Arc::make_mut(object).owner, None),
            Descriptor::Extension(extension) => (Arc::make_mut(extension).owner.as_mut()?, None),
            Descriptor::Statistics(statistics) => (&mut Arc::make_mut(statistics).owner, None),
            Descriptor::Publication(publication) => (&mut Arc::make_mut(publication).owner, None),
            Descriptor::Subscription(subscription) => (&mut Arc::make_mut(subscription).owner, None),
            Descriptor::Role(_) | Descriptor::Comment(_) | Descriptor::Cast(_) => {
                return None;
            }
        })
    }
}
