//! The objects with which a new cluster or a new database begins.

use std::sync::Arc;

use types::Oid;

use crate::builtin;
use crate::descriptor::{
    Acl, AclClass, AclItem, CommentDescriptor, DatabaseDescriptor, Descriptor, PUBLIC_ROLE, Privileges, RoleDescriptor,
    SchemaDescriptor,
};

/// The schema `public` of a new database, and its comment. `pg_dump` expects both.
pub fn public_schema(oid: Oid, database: &DatabaseDescriptor) -> [Descriptor; 2] {
    let owner = builtin::roles::DATABASE_OWNER;
    let schema = SchemaDescriptor {
        acl: Acl::of(public_schema_acl()),
        ..SchemaDescriptor::new(oid, database.oid, "public", owner)
    };
    let comment = CommentDescriptor { object: oid, texts: vec![(0, "standard public schema".to_owned())] };
    [Descriptor::Schema(Arc::new(schema)), Descriptor::Comment(Arc::new(comment))]
}

/// As in PostgreSQL 15, only the owner of a database can create objects in `public`.
pub fn public_schema_acl() -> Vec<AclItem> {
    let owner = builtin::roles::DATABASE_OWNER;
    vec![AclItem::new(owner, owner, AclClass::Schema.all()), AclItem::new(PUBLIC_ROLE, owner, Privileges::USAGE)]
}

/// A role with all attributes.
pub fn superuser(oid: Oid, name: &str) -> RoleDescriptor {
    RoleDescriptor {
        superuser: true,
        create_role: true,
        create_db: true,
        login: true,
        replication: true,
        bypass_rls: true,
        ..RoleDescriptor::new(oid, name)
    }
}
