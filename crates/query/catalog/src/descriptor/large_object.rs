//! The metadata of a large object. It is stored with the object's data, and is not part of a catalog snapshot: a database may
//! have millions, and any query can create one.

use keyspace::IndexId;
use types::Oid;

use super::{Acl, AclClass, AclItem};

#[derive(Clone, Debug, PartialEq)]
pub struct LargeObject {
    pub owner: Oid,
    pub acl: Acl,
    /// In bytes, including holes.
    pub size: u64,
}

impl LargeObject {
    /// The indexes of a database's storage for large objects. Each key continues with the object's OID.
    pub const METADATA: IndexId = IndexId(1);
    pub const COMMENTS: IndexId = IndexId(2);
    pub const PAGES: IndexId = IndexId(3);
    pub const INDEXES: [IndexId; 3] = [LargeObject::METADATA, LargeObject::COMMENTS, LargeObject::PAGES];

    /// The ACL in effect.
    pub fn items(&self) -> Vec<AclItem> {
        self.acl.items.clone().unwrap_or_else(|| AclClass::LargeObject.default_items(self.owner))
    }

    pub fn mentions(&self, role: Oid) -> bool {
        self.owner == role || self.acl.items.iter().flatten().any(|item| item.grantee == role || item.grantor == role)
    }

    pub fn set_owner(&mut self, new: Oid) {
        let old = self.owner;
        self.replace_roles(&|role| Some(if role == old { new } else { role }));
    }

    /// Grants to and by a role for which `map` has no result are removed. Such an owner stays.
    pub fn replace_roles(&mut self, map: &dyn Fn(Oid) -> Option<Oid>) {
        self.owner = map(self.owner).unwrap_or(self.owner);
        if let Some(items) = &mut self.acl.items {
            let replace =
                |item: &AclItem| Some(AclItem { grantee: map(item.grantee)?, grantor: map(item.grantor)?, ..*item });
            *items = items.iter().filter_map(replace).collect();
            AclItem::merge(items);
        }
    }
}
