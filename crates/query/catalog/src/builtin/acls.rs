//! The privileges that built-in objects have until GRANT or REVOKE changes them.

use super::{CAIRN, ROOT, is_builtin_schema, relation, roles};
use crate::descriptor::{Acl, AclClass, AclItem, PUBLIC_ROLE, Privileges, Securable, TableDescriptor};

/// The relations of `pg_catalog` that only superusers may read: they can hold secrets or users' data.
const PRIVATE: [&str; 11] = [
    "pg_authid",
    "pg_config",
    "pg_file_settings",
    "pg_hba_file_rules",
    "pg_ident_file_mappings",
    "pg_largeobject",
    "pg_replication_origin_status",
    "pg_shadow",
    "pg_statistic",
    "pg_statistic_ext_data",
    "pg_user_mapping",
];

/// The relations of `cairn` that every role may read. The others show keys and statements of all roles.
const PUBLIC_IN_CAIRN: [&str; 4] = ["branches", "fast_paths", "nodes", "settings"];

/// The OIDs of `lo_import` and `lo_export`, which use the server's files.
pub const FILE_FUNCTIONS: [u32; 3] = [764, 765, 767];

pub fn initial(object: &Securable) -> Acl {
    let with =
        |class: AclClass, grant: Option<AclItem>| Acl::of(class.default_items(ROOT).into_iter().chain(grant).collect());
    match *object {
        Securable::Schema(oid) if is_builtin_schema(oid) => {
            with(AclClass::Schema, Some(AclItem::new(PUBLIC_ROLE, ROOT, Privileges::USAGE)))
        }
        Securable::Relation(oid) => {
            relation(oid).map(|table| with(AclClass::Table, readers(table))).unwrap_or_default()
        }
        Securable::Routine(oid) if FILE_FUNCTIONS.contains(&oid.0) => {
            Acl::of(vec![AclItem::new(ROOT, ROOT, Privileges::EXECUTE)])
        }
        _ => Acl::default(),
    }
}

fn readers(table: &TableDescriptor) -> Option<AclItem> {
    let name = table.name.as_str();
    let grantee =
        if table.schema == CAIRN && !PUBLIC_IN_CAIRN.contains(&name) { roles::READ_ALL_STATS } else { PUBLIC_ROLE };
    (!PRIVATE.contains(&name)).then(|| AclItem::new(grantee, ROOT, Privileges::SELECT))
}
